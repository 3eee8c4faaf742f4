/** A copy of the tree, and bugs planted in it: for `npm run faults` and `npm run mutants`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { bundleEntryFiles } from '../scripts/stamp.mjs';

export const root = fileURLToPath(new URL('..', import.meta.url));
const folders = ['src', 'test', 'docs', 'assembly', 'scripts', 'tools', 'build', 'dist'];
const files = ['package.json', 'tsconfig.json', 'asconfig.json', 'vitest.config.ts', 'README.md', 'ARCHITECTURE.md'];

/** Makes a copy of the tree in which tests can run. It lasts until this process exits. */
export function copyTree() {
  const copy = mkdtempSync(join(tmpdir(), 'distributed-planted-'));
  process.once('exit', () => rmSync(copy, { recursive: true, force: true }));
  const filter = (source, target) => {
    const isPackages = basename(source) === 'node_modules';
    if (isPackages) symlinkSync(source, target);
    return !isPackages;
  };
  for (const name of [...folders, ...files, 'node_modules'])
    cpSync(join(root, name), join(copy, name), { recursive: true, filter });
  // Without its bundle, the program runs the modules of dist/, into which bugs are compiled.
  for (const path of bundleEntryFiles) rmSync(join(copy, path), { force: true });
  return copy;
}

/** Runs a script of Node.js in the copy. */
export async function run(copy, args) {
  const child = spawn(process.execPath, args, { cwd: copy, stdio: ['ignore', 'ignore', 'pipe'] });
  const kill = () => child.kill();
  process.once('exit', kill);
  const [chunks, [status]] = await Promise.all([child.stderr.toArray(), once(child, 'close')]);
  process.off('exit', kill);
  return { status, stderr: chunks.join('') };
}

export const inKernel = (bug) => bug.edits.some((edit) => edit.file.startsWith('assembly/'));

/** Compiles one file by itself, with the options of tsconfig.json that matter for that. */
function transpile(source, fileName) {
  // An import would first scan all of the compiler for its exports.
  const ts = createRequire(import.meta.url)('typescript6');
  const compilerOptions = { target: ts.ScriptTarget.ES2023, module: ts.ModuleKind.ESNext, verbatimModuleSyntax: true };
  return ts.transpileModule(source, { compilerOptions, fileName }).outputText;
}

/** The new text of each file that a bug changes, also in dist/. Each text to replace must occur exactly once. */
function editedFiles(copy, { name, edits }) {
  const texts = new Map();
  for (const { file, search, replace } of edits) {
    const parts = (texts.get(file) ?? readFileSync(join(copy, file), 'utf8')).split(search);
    if (parts.length !== 2)
      throw new Error(`${name}: ${file} has ${parts.length - 1} places like ${JSON.stringify(search)}, not 1`);
    texts.set(file, parts.join(replace));
  }
  for (const [file, text] of [...texts])
    if (file.startsWith('src/')) texts.set(file.replace(/^src/, 'dist').replace(/\.ts$/, '.js'), transpile(text, file));
  return texts;
}

/** Plants a bug in the source and in dist/, but compiles no kernel. */
export function plant(copy, bug) {
  const texts = editedFiles(copy, bug);
  for (const [file, text] of texts) writeFileSync(join(copy, file), text);
  return [...texts.keys()];
}

/** Calls `use` while a bug is planted. A bug in assembly/ is compiled into `kernel`, a target of asconfig.json. */
export async function withBug(copy, bug, kernel, use) {
  const changed = plant(copy, bug);
  try {
    if (inKernel(bug)) {
      changed.push(`build/${kernel}.wasm`);
      const { status, stderr } = await run(copy, ['scripts/build-kernel.mjs', kernel]);
      if (status !== 0) throw new Error(`the kernel '${kernel}' was not compiled:\n${stderr}`);
    }
    return await use();
  } finally {
    for (const file of changed) cpSync(join(root, file), join(copy, file));
  }
}

/** Whether a failure shows only that the planted code uses a name that does not exist. */
export const isBrokenEdit = (message) => /is not (a function|a constructor|defined)|SyntaxError/.test(message);
