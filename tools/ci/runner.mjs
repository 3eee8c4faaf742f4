/**
 * Runs stages and prints their summary. Only tests count as passed, but every kind of failure counts as failed.
 *
 * A stage has a `name` and a `command`, and optionally `env`, `timeout`, a `log` file for its output, and `report`,
 * which names the kind of JSON file that the command writes.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

/** This timeout only catches a hung stage; it is not a performance check. */
const defaultTimeout = '45m';

function readTests({ testResults, numPassedTests }) {
  const failures = [];
  const files = testResults.map((file) => {
    const name = relative('.', file.name);
    // A test stays pending if its worker dies.
    const failed = file.assertionResults.filter(({ status }) => status === 'failed' || status === 'pending');
    for (const test of failed) failures.push(`${name}: ${test.fullName} (${test.status})`);
    if (file.status === 'failed' && failed.length === 0) failures.push(`${name}: failed outside its tests`);
    return { name, ms: file.endTime - file.startTime };
  });
  if (numPassedTests === 0 && failures.length === 0) failures.push('no test ran');
  return { tests: numPassedTests, files, failures };
}

function readBugs(verdicts) {
  const failures = verdicts.flatMap(({ name, isCaught }) => (isCaught ? [] : `not caught: ${name}`));
  const bugs = verdicts.map(({ name, isCaught }) => ({ name, isCaught }));
  return { bugs, failures: bugs.length > 0 ? failures : ['no bug was tried'] };
}

const reporters = ['default', 'json', fileURLToPath(new URL('failure-reporter.mjs', import.meta.url))];
const vitestFlags = (file) => [...reporters.map((name) => `--reporter=${name}`), `--outputFile.json=${file}`];

/** For each kind of report: the flags that ask for it, and what it adds to the result of the stage. */
const reports = {
  tests: { flags: vitestFlags, read: readTests },
  bugs: { flags: (file) => ['--json', file], read: readBugs },
  result: { flags: (file) => ['--json', file], read: (result) => result },
};

/** Aborts when the process is told to end. */
export function interruption() {
  const interrupt = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interrupt.abort(name));
  return interrupt.signal;
}

/** Returns the exit code, or the signal that has ended the command. */
async function execute({ command, env, timeout = defaultTimeout }, flags, output, signal) {
  const child = spawn('timeout', ['--verbose', '--kill-after=15', timeout, ...command, ...flags], {
    stdio: ['ignore', output, output],
    env: { ...process.env, ...env },
  });
  // `timeout` forwards the signal to the stage's whole process group.
  const stop = () => child.kill('SIGTERM');
  signal.addEventListener('abort', stop);
  const [code, killedBy] = await once(child, 'exit').finally(() => signal.removeEventListener('abort', stop));
  return code ?? killedBy;
}

/** With `isQuiet`, the output is printed only at the end. */
export async function runStage(stage, signal, isQuiet) {
  const started = performance.now();
  const directory = mkdtempSync(join(tmpdir(), 'distributed-ci-'));
  const file = join(directory, 'report.json');
  const log = stage.log ?? join(directory, 'output');
  const report = reports[stage.report];
  // A pipe would stay open as long as any process that a test has left behind.
  const descriptor = openSync(log, 'w');
  const isLive = !isQuiet && !stage.log;
  if (isLive) console.log(`\n=== ${stage.name}`);
  let result = { failures: [] };
  try {
    const code = await execute(stage, report?.flags(file) ?? [], isLive ? 'inherit' : descriptor, signal);
    if (report) result = report.read(JSON.parse(readFileSync(file, 'utf8')));
    if (code !== 0 && result.failures.length === 0) result.failures.push(`exited with ${code}`);
  } catch (error) {
    result.failures = [`no result: ${error.message}`];
  }
  if (signal.aborted) result.failures.push(`interrupted by ${signal.reason}`);
  closeSync(descriptor);
  if (isQuiet) process.stdout.write(`\n=== ${stage.name}\n${readFileSync(log, 'utf8')}`);
  rmSync(directory, { recursive: true });
  return { name: stage.name, ms: performance.now() - started, ...result };
}

export const failuresOf = (results) =>
  results.flatMap(({ name, failures }) => failures.map((one) => `${name}: ${one}`));

const sum = (results, field) => results.reduce((total, result) => total + (result[field] ?? 0), 0);

/** Runs stages until one fails, and returns the results. The stages of an inner list run side by side. */
export async function runUntilFailure(stages, signal) {
  const results = [];
  for (const group of stages) {
    results.push(...(await Promise.all([group].flat().map((stage, i) => runStage(stage, signal, i > 0)))));
    if (failuresOf(results).length > 0) break;
  }
  return results;
}

/** Prints the results, and returns the exit code. */
export function summarize(results) {
  const row = ({ name, ms }) => `${(ms / 1000).toFixed(0).padStart(5)} s  ${name}`;
  const files = results.flatMap((stage) =>
    (stage.files ?? []).map(({ name, ms }) => ({ name: `${stage.name}: ${name}`, ms })),
  );
  const failures = failuresOf(results);
  const sections = {
    'slowest files': files
      .sort((a, b) => b.ms - a.ms)
      .slice(0, 20)
      .map(row),
    stages: [...results, { name: 'total', ms: performance.now() }].map(row),
    failures,
  };
  for (const [title, lines] of Object.entries(sections))
    if (lines.length > 0) console.log(`\n=== ${title}\n${lines.join('\n')}`);
  console.log(`\n${sum(results, 'tests')} passed, ${failures.length} failed`);
  return failures.length === 0 ? 0 : 1;
}
