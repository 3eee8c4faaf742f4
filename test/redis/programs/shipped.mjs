/** Runs a file of tests that a package ships, as it is. Its runner and its servers are replaced through its imports. */
import { readFileSync } from 'node:fs';
import { compileFunction } from 'node:vm';

export const shipped = (path) => readFileSync(new URL(`../node_modules/${path}`, import.meta.url), 'utf8');

/** `source` is CommonJS. It can import nothing but `modules`, so no client of its own finds another server. */
export function load(source, modules, globals = {}) {
  const names = { exports: {}, require: (name) => modules[name], ...globals };
  compileFunction(source, Object.keys(names))(...Object.values(names));
}
