/** Finds, builds and runs the programs of other projects, and loads etcd's clients for Node.js. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';
import { hangMs, until } from '../../../support/cluster.js';
import { assertPackages } from '../../../support/packages.js';
import { root } from '../../../support/sources.js';
import { find, Process } from '../../../system/deploy/programs.js';

const outputOf = (command: string, ...args: string[]): string =>
  execFileSync(command, args, { cwd: root, encoding: 'utf8', stdio: 'pipe', maxBuffer: 2 ** 26 }).trim();

const cached = (part: string, program: string) => join(homedir(), '.cache/distributed/etcd', part, 'usr/bin', program);
const isEtcdOnPath = () => `${spawnSync('etcd', ['--version']).stdout}`.startsWith('etcd Version: 3.5.');

/** For each part of `.ci/packages`, a file that shows that it is installed. */
const parts = {
  etcd: () => (isEtcdOnPath() ? find('etcd') : cached('etcd', 'etcd')),
  patroni: () => '/usr/bin/patroni',
  python: () => '/usr/lib/python3/dist-packages/etcd3',
  traefik: () => cached('traefik', 'traefik'),
  kubernetes: () => cached('kubernetes', 'kube-apiserver'),
};

/** Returns the directory of a part's programs, and throws if the part is missing. */
export function installed(part: keyof typeof parts): string {
  const file = parts[part]();
  if (!existsSync(file)) throw new Error(`${file} is missing; run .ci/packages ${part}`);
  return dirname(file);
}

/** Compiles a program of one file with etcd's Go client. Returns the path of the result, which is in `directory`. */
export function compileGo(source: string, directory: string): string {
  const program = join(directory, 'program');
  outputOf(join(root, 'test/node/etcd/build-go'), source, program);
  return program;
}

export const packagesDirectory = join(root, 'test/apps/bench/etcd');

/** Loads `etcd3` or one of its dependencies. `T` declares the part that the caller uses. */
export function loadPackage<T>(name: string): T {
  assertPackages('test/apps/bench/etcd');
  return createRequire(join(packagesDirectory, 'package.json'))(name) as T;
}

export const flagsOf = (flags: Readonly<Record<string, string | number>>): string[] =>
  Object.entries(flags).map(([name, value]) => `--${name}=${value}`);

/** Starts a process that runs until the test ends. */
export function background(command: readonly string[], cwd: string, env: NodeJS.ProcessEnv = {}): Process {
  const started = new Process(command, { cwd, env });
  onTestFinished(() => started.kill());
  return started;
}

/** Waits for a condition that needs a process. Fails at once if that has ended, and adds its output to any failure. */
export async function whileRunning<T>(
  running: Process,
  what: string,
  attempt: () => Promise<T | undefined | false> | T | undefined | false,
): Promise<T> {
  try {
    const result = await until<T | 'ended'>(what, hangMs, () => (running.code === undefined ? attempt() : 'ended'));
    if (running.code !== undefined) throw new Error(`exit code ${running.code} before: ${what}`);
    return result as T;
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${running.log.slice(-4_000)}`);
  }
}
