/** Loads the simulator of a released program, of another checkout, or of this one. */
import { existsSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { packageFile } from '../../src/env/package-files.js';
import { simulate } from '../../src/sim/sim.js';
import { unpack } from './released.js';

const root = fileURLToPath(packageFile('.'));

/** The releases whose client has all calls of the grid, oldest first. */
export const releases: readonly string[] = ['0.8', '0.9', '0.10', '0.11'];
export const lastRelease = releases.at(-1)!;
export const workingTree = 'tree';

export interface Program {
  readonly name: string;
  readonly simulate: typeof simulate;
}

/** `name` is a release, `tree`, or the directory of a built checkout. A release is unpacked below `scratch`. */
export async function loadProgram(name: string, scratch: string): Promise<Program> {
  if (name === workingTree) return { name, simulate };
  const isRelease = releases.includes(name);
  const directory = isRelease ? join(scratch, name) : resolve(name);
  if (isRelease && !existsSync(directory)) {
    unpack(name, 'program', directory);
    symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  }
  const module = join(directory, 'dist', 'sim', 'sim.js');
  if (!existsSync(module))
    throw new Error(`'${name}' is not ${releases.join(', ')}, ${workingTree} or a built checkout`);
  const loaded: Pick<Program, 'simulate'> = await import(pathToFileURL(module).href);
  return { name, simulate: loaded.simulate };
}
