/**
 * Installs the packages of a directory with a lockfile, by what the lockfile and npm's list of installed packages say:
 * the root, or `test/redis` with the packages that only some tests need.
 *
 *     node scripts/packages.mjs test/redis      installs what is missing there
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { delimiter, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withLock } from './lock.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
export const say = (text) => process.stderr.write(`prepare: ${text}\n`);

/** The packages in a lockfile of npm, by directory; undefined if there is no such file. */
function packagesOf(lockfile) {
  try {
    return JSON.parse(readFileSync(lockfile, 'utf8')).packages;
  } catch (error) {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  }
}

/** The development dependencies that builds use. The others are for tests. */
export const compilers = ['@types/node', '@types/ws', 'assemblyscript', 'msgpackr', 'typescript'];
export const compilersWithPage = [...compilers, 'preact', 'uplot', 'vite'];

const directoryOf = (name) => `node_modules/${name}`;

/**
 * Whether node_modules has what package-lock.json lists, of the development dependencies `only` these, if given.
 * Optional packages may be absent, because they are for other systems.
 */
export function isInstalled(directory, only) {
  const wanted = packagesOf(join(directory, 'package-lock.json'));
  const present = packagesOf(join(directory, 'node_modules/.package-lock.json'));
  if (!wanted || !present) return false;
  return Object.entries(wanted).every(([path, entry]) => {
    if (path === '') return true;
    if (!present[path])
      return entry.optional === true || (entry.dev && only?.every((name) => directoryOf(name) !== path));
    return present[path].version === entry.version && existsSync(join(directory, path, 'package.json'));
  });
}

/** Runs a program with its output on stderr, because stdout belongs to the command that follows. Exits if it fails. */
export function run(what, command, args, cwd = root) {
  say(what);
  const { status, signal, error } = spawnSync(command, args, { cwd, stdio: ['ignore', 2, 2] });
  if (status === 0) return;
  say(`failed: ${what} (${error ? error.message : signal ? `killed by ${signal}` : `exit code ${status}`})`);
  process.exit(1);
}

/**
 * The program and arguments that run npm. On Windows `npm` is a batch file, which only a shell can start, and a shell
 * would split paths at spaces. So Node.js runs the script that is installed beside the batch file.
 */
export function npmCommand(args) {
  const { npm_execpath: caller, PATH = '' } = process.env;
  const directories = process.platform === 'win32' ? [...PATH.split(delimiter), dirname(process.execPath)] : [];
  const installed = directories.map((directory) => join(directory, 'node_modules/npm/bin/npm-cli.js'));
  const script = caller?.endsWith('.js') ? caller : installed.find(existsSync);
  return script ? [process.execPath, [script, ...args]] : ['npm', args];
}

/**
 * Arguments for npm. `ci` deletes node_modules and installs everything. `install` adds only what is missing, but would
 * remove the development dependencies that it is not told of.
 */
function whatToInstall(directory, only) {
  const packages = packagesOf(join(directory, 'package-lock.json'));
  const all = Object.keys(packages?.[''].devDependencies ?? {});
  const isKept = (name) => !only.includes(name) && existsSync(join(directory, directoryOf(name)));
  if (!only || all.some(isKept)) return ['ci', '--include=dev'];
  const named = all
    .filter((name) => only.includes(name))
    .map((name) => `${name}@${packages[directoryOf(name)].version}`);
  return ['install', '--omit=dev', '--no-save', '--save-prod', ...named];
}

export function install(directory, only) {
  // No dependency needs its install script, because the program does not use msgpackr's native addon.
  // Some packages for Redis name a newer Node.js than they need.
  const quietly = ['--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error', '--engine-strict=false'];
  // npm may run this while it packs this directory, or installs it into another one. Its settings there do not apply
  // here.
  const args = [...whatToInstall(directory, only), '--no-global', '--no-dry-run', '--no-json', ...quietly];
  run('installing dependencies', ...npmCommand(args), directory);
  if (isInstalled(directory, only)) return;
  say('failed: node_modules is not what package-lock.json asks for; is package.json newer than package-lock.json?');
  process.exit(1);
}

if (resolve(process.argv[1] ?? '') === fileURLToPath(import.meta.url)) {
  const directory = resolve(root, process.argv[2] ?? '.');
  await withLock(join(root, '.cache', 'packages.lock'), say, () => {
    if (!isInstalled(directory)) install(directory);
  });
}
