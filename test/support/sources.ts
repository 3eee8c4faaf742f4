/** The files of the project as tests read them. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('../..', import.meta.url));

/** Tests compare these paths as text, so they use `/` on every platform. */
export const fromRoot = (path: string): string => relative(root, path).replaceAll(sep, '/');

/** Paths of all files under a directory with one of the endings, relative to the root, without packages. */
export function filesUnder(directory: string, ...endings: readonly string[]): string[] {
  const entries = readdirSync(join(root, directory), { withFileTypes: true, recursive: true });
  return entries
    .filter((entry) => entry.isFile() && endings.some((ending) => entry.name.endsWith(ending)))
    .map((entry) => fromRoot(join(entry.parentPath, entry.name)))
    .filter((path) => !path.includes('node_modules'))
    .sort();
}

export const read = (path: string): string => readFileSync(join(root, path), 'utf8');

/** Every line of a file that matches, as `path:line text`. */
export function linesWith(path: string, pattern: RegExp): string[] {
  return read(path)
    .split('\n')
    .flatMap((line, i) => (pattern.test(line) ? [`${path}:${i + 1} ${line.trim()}`] : []));
}
