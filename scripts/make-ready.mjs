/**
 * Makes a clone ready: installs and builds what is missing or outdated. If nothing is, it takes well under half a
 * second. It runs before `npm start` and `npm test`, so it uses only Node.js itself. With `--runtime` it installs and
 * builds only what a node needs to run, in a third of the time. `--tools` adds tools/ and the bundle, which benchmarks
 * must run as users do. With `--page` it builds the web page, with `--package` what the package holds, and without a
 * flag all, with the packages of tests.
 * `--smoke` leaves out only the kernels with test exports, which `npm test` does not load.
 *
 * Contents decide what is outdated, never the times of files, because a check-out, a copy or another clock changes
 * those:
 * - Dependencies: node_modules has every package of package-lock.json in the same version (npm keeps a list of what it
 *   installed there), and its directory exists.
 * - Build: the hashes of all sources and all outputs are those that the last successful build noted.
 *
 * A lock file lets one process work at a time. A process that has waited for it checks again, and then finds nothing to
 * do.
 */

import { existsSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withLock } from './lock.mjs';
import { generateNumbers } from './numbers.mjs';
import { compilers, compilersWithPage, install, isInstalled, run, say } from './packages.mjs';
import { allBuilds, outdated, packageBuilds, runtimeBuilds } from './stamp.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));

/**
 * npm has just installed this directory, and runs this script as the last step. So it left out on purpose what is
 * missing.
 */
function wasJustInstalled() {
  const { npm_lifecycle_event: event, npm_config_local_prefix: directory } = process.env;
  return event === 'prepare' && directory !== undefined && resolve(directory) === resolve(root);
}

/** npm hides the output of a dependency's scripts, so its user would see only a spinner. */
function showProgress(text) {
  const { npm_lifecycle_event: event, npm_config_loglevel: level } = process.env;
  if (event !== 'prepare' || level === 'silent' || process.stderr.isTTY) return;
  try {
    writeFileSync('/dev/tty', `\rdistributed: ${text}\n`, { flag: 'r+' });
  } catch {
    // There is no terminal.
  }
}

const titles = {
  program: 'the program',
  commonjs: 'CommonJS',
  bundle: 'the bundle',
  page: 'the web page',
  release: 'the kernel',
};

const [flag] = process.argv.slice(2);
// A program may have installed this clone by its path, and an old library does not work with a new kernel.
const library = existsSync(join(root, 'dist', 'cjs')) ? ['commonjs', 'bundle'] : [];
const buildsByFlag = {
  '--runtime': [...runtimeBuilds, ...library],
  '--tools': [...runtimeBuilds, 'bundle', 'tools'],
  '--page': ['page'],
  '--package': packageBuilds,
};
const testBuilds = allBuilds(root).filter((build) => flag !== '--smoke' || !build.startsWith('test-'));
const wanted = buildsByFlag[flag] ?? testBuilds;
const needsVite = wanted.includes('page') || wanted.includes('bundle');
const needed = buildsByFlag[flag] && (needsVite ? compilersWithPage : compilers);
const stale = () => outdated(root, wanted);

if (wasJustInstalled() && !isInstalled(root, needed)) {
  if (stale().length > 0)
    say('not built, because development dependencies were left out; `npm start` installs them, and builds');
} else if (!isInstalled(root, needed) || stale().length > 0) {
  await withLock(join(root, '.cache', 'prepare.lock'), say, async () => {
    if (!isInstalled(root, needed)) {
      showProgress('installing the tools for its build');
      install(root, needed);
    }
    // Only the new constants show whether the kernels are outdated.
    if (wanted.includes('numbers')) await generateNumbers(root);
    const builds = stale();
    // Compiling the program invalidates the bundle, even if no source has changed.
    if (builds.includes('program') && wanted.includes('bundle') && !builds.includes('bundle')) builds.push('bundle');
    if (builds.length === 0) return;
    showProgress(`building ${builds.map((build) => titles[build] ?? build).join(', ')}; this happens once`);
    run('building', process.execPath, [join(root, 'scripts', 'build.mjs'), ...builds]);
  });
}
