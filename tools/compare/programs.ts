/** Finds third-party programs on the PATH, and loads packages that are not our dependencies. */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { delimiter, join } from 'node:path';
import type { Address } from '../../src/client/address.js';
import { packageFile } from '../../src/shared/env/package-files.js';

/** What to install where a program is missing. */
const packages = {
  cc: 'gcc',
  postgres: 'postgresql',
  etcd: 'etcd-server',
  'redis-server': 'redis-server',
  'redis-benchmark': 'redis-tools',
  'redis-cli': 'redis-tools',
} as const;
export type ProgramName = keyof typeof packages;

const debianPostgres = '/usr/lib/postgresql';

/** The path of the newest Redis or Valkey server on the PATH. */
function newestRedis(): string | undefined {
  const directories = (process.env.PATH ?? '').split(delimiter);
  const paths = directories.flatMap((directory) => [join(directory, 'redis-server'), join(directory, 'valkey-server')]);
  const found = paths.filter(existsSync).map((path) => ({ path, version: versionOf(path) ?? '' }));
  return found.sort((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }))[0]?.path;
}

/** Debian keeps the server programs of PostgreSQL off the PATH, in a directory for each version. */
export function pathOf(name: string): string {
  if (name === 'redis-server') return newestRedis() ?? name;
  const versions = existsSync(debianPostgres) ? readdirSync(debianPostgres).sort((a, b) => Number(b) - Number(a)) : [];
  return versions.map((version) => `${debianPostgres}/${version}/bin/${name}`).find(existsSync) ?? name;
}

/** The version of a program; undefined if it is not on the PATH. */
export const programVersion = (name: ProgramName): string | undefined => versionOf(pathOf(name));

function versionOf(path: string): string | undefined {
  try {
    const text = execFileSync(path, ['--version'], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
    return (/\d+\.\d+(\.\d+)?/.exec(text)?.[0] ?? 'unknown') + (text.startsWith('Valkey') ? ' (Valkey)' : '');
  } catch {
    return undefined;
  }
}

export const howToInstall = (name: ProgramName): string =>
  `${name} is not on the PATH (Debian: apt-get install ${packages[name]}; conda-forge has it too)`;

/** Runs the program to its end. It must not block this process, because a server stops when nobody reads its output. */
export function outputOf(name: ProgramName, args: readonly string[], input?: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = execFile(name, args, (error, stdout, stderr) => {
      if (error) reject(error.code === 'ENOENT' ? new Error(howToInstall(name)) : error);
      else resolve(stdout + stderr);
    });
    // A program that ends before it has read its input reports the cause itself.
    child.stdin!.on('error', () => {}).end(input);
  });
}

export const redisCli = ({ host, port }: Address, commands: string): Promise<string> =>
  outputOf('redis-cli', ['-h', host, '-p', `${port}`], commands);

/** Loads a package from a directory with its own lockfile. `T` declares the part that the caller uses. */
export function loadPackage<T>(directory: string, name: string): T {
  try {
    return createRequire(packageFile(`${directory}/`))(name) as T;
  } catch {
    throw new Error(`${name} is not installed (node scripts/packages.mjs ${directory})`);
  }
}
