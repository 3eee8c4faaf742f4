/** What `npm run faults` and `npm run mutants` share: a copy of the tree, and faults planted in it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('..', import.meta.url));
const folders = ['src', 'test', 'docs', 'assembly', 'scripts', 'tools', 'build', 'dist'];
const files = ['package.json', 'tsconfig.json', 'asconfig.json', 'vitest.config.ts', 'README.md', 'ARCHITECTURE.md'];

const copies = 2;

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
  return copy;
}

/** Runs a script of Node.js in the copy. */
async function run(copy, args) {
  const child = spawn(process.execPath, args, { cwd: copy, stdio: ['ignore', 'ignore', 'pipe'] });
  const [chunks, [status]] = await Promise.all([child.stderr.toArray(), once(child, 'close')]);
  return { status, stderr: chunks.join('') };
}

export const inKernel = (fault) => fault.edits.some((edit) => edit.file.startsWith('assembly/'));

/** Makes one of the builds in scripts/stamp.mjs. */
export async function build(copy, name) {
  const { status, stderr } = await run(copy, ['scripts/build.mjs', name]);
  if (status !== 0) throw new Error(`the build '${name}' failed:\n${stderr}`);
}

/** Undoes `build` in one directory of outputs. A copy takes a fraction of the time of a second build. */
export function restoreOutputs(copy, folder) {
  cpSync(join(root, folder), join(copy, folder), { recursive: true });
}

/**
 * Plants a fault: a list of exact replacements; each text occurs exactly once in its file. Returns a function that
 * removes the fault.
 */
export function plant(copy, fault) {
  const before = new Map();
  for (const { file, search, replace } of fault.edits) {
    const path = join(copy, file);
    const text = readFileSync(path, 'utf8');
    const places = text.split(search).length - 1;
    if (places !== 1)
      throw new Error(`${fault.name}: ${file} has ${places} places like ${JSON.stringify(search)}, not 1`);
    if (!before.has(path)) before.set(path, text);
    writeFileSync(
      path,
      text.replace(search, () => replace),
    );
  }
  return () => {
    for (const [path, text] of before) writeFileSync(path, text);
  };
}

/** Whether a failure shows only that the planted code uses a name that does not exist. */
export const isBrokenEdit = (message) => /is not (a function|a constructor|defined)|SyntaxError/.test(message);

/** Runs one test. Its result is `passed`, `failed`, or `missing` if it did not run. `suite` is a pattern. */
export async function runTest(copy, { test, title }, suite = '') {
  const report = join(copy, 'report.json');
  rmSync(report, { force: true });
  const pattern = `${suite}${title.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')}$`;
  const flags = ['--testNamePattern', pattern, '--reporter=json', `--outputFile=${report}`];
  const { stderr } = await run(copy, ['node_modules/vitest/vitest.mjs', 'run', test, ...flags]);
  if (!existsSync(report)) return { result: 'missing', detail: stderr.trim().split('\n').at(-1) };
  const results = JSON.parse(readFileSync(report, 'utf8')).testResults.flatMap((file) => file.assertionResults);
  const ran = results.filter((one) => one.title === title && ['passed', 'failed'].includes(one.status));
  const failed = ran.find((one) => one.status === 'failed');
  if (failed) return { result: 'failed', detail: (failed.failureMessages[0] ?? '').split('\n')[0] };
  return { result: ran.length > 0 ? 'passed' : 'missing', detail: '' };
}

/** The verdict on a bug, from the results of its test without and with it. */
export function testVerdict(without, planted) {
  return {
    isCaught: without.result === 'passed' && planted.result === 'failed' && !isBrokenEdit(planted.detail),
    detail: `test ${without.result} without it, ${planted.result} with it; ${without.detail || planted.detail}`,
  };
}

/** The bugs of a file that the words select. A word is a whole name, or else a part of names. */
export function chooseBugs(file, words) {
  const all = JSON.parse(readFileSync(file, 'utf8'));
  const named = (word) => all.find(({ name }) => name === word) ?? all.filter(({ name }) => name.includes(word));
  const chosen = words.length === 0 ? all : [...new Set(words.flatMap(named))];
  if (chosen.length > 0) return chosen;
  console.error(`no name in ${file} contains ${words.join(' or ')}`);
  process.exit(2);
}

/** Tries bugs in copies that work side by side, and prints each verdict. Returns the exit code. */
export async function tryAll(bugs, makeCopy, tryBug) {
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
  const queue = [...bugs];
  const missed = [];
  const work = async () => {
    const copy = makeCopy();
    for (let bug = queue.shift(); bug; bug = queue.shift()) {
      const started = performance.now();
      const { isCaught, detail } = await tryBug(copy, bug).catch((error) => ({ detail: error.message }));
      const seconds = ((performance.now() - started) / 1000).toFixed(0);
      console.log(`${isCaught ? 'caught' : 'NOT CAUGHT'}: ${bug.name} (${seconds} s)\n  ${detail}`);
      if (!isCaught) missed.push(bug.name);
    }
  };
  await Promise.all(bugs.slice(0, copies).map(work));
  console.log(`\n${bugs.length - missed.length} of ${bugs.length} caught`);
  for (const name of missed) console.log(`not caught: ${name}`);
  return missed.length === 0 ? 0 : 1;
}
