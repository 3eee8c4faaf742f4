/** The delays of a real network and disk, for any server. Two small C programs make them, on Linux, without root. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Program, type Service, serve } from '../../../src/apps/bench/program.js';
import { packageFile } from '../../../src/shared/env/package-files.js';
import { howToInstall, programVersion } from '../programs.js';

export interface Delays {
  readonly roundTripMs: number;
  /** The latency added to each durable write. */
  readonly diskMs: number;
}

export function compiled(name: string, directory: string): string {
  if (process.platform !== 'linux') throw new Error('delays of network and disk need Linux');
  const path = join(directory, name);
  if (existsSync(path)) return path;
  if (programVersion('cc') === undefined) throw new Error(howToInstall('cc'));
  execFileSync('cc', ['-O2', '-o', path, fileURLToPath(packageFile(`tools/compare/delay/${name}.c`))]);
  return path;
}

/** Like `Program.start`, but on a slower disk. */
export function onSlowDisk({ diskMs }: Delays): typeof Program.start {
  return (command, args, directory, ready) =>
    Program.start(compiled('slow-disk', directory), [`${diskMs * 1_000}`, command, ...args], directory, ready);
}

/** Starts a relay that forwards each port in `from` to the matching port in `to`, with network latency. */
export function startRelay({ roundTripMs }: Delays, from: readonly number[], to: readonly number[]): Promise<Service> {
  const args = [roundTripMs * 500, ...from.flatMap((port, i) => [port, to[i]])].map(String);
  return serve(from, async (directory) => [
    await Program.start(compiled('relay', directory), args, directory, 'relay listens'),
  ]);
}
