/**
 * Runs a stage, and prints the summary of stages. Only tests count as passed, but every kind of failure as failed.
 *
 * A stage has a `name` and a `command`, and optionally `env`, and `report`, which names the kind of JSON file that the
 * command writes. One with `isSetup` installs or builds what is missing, so every run needs it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync, rmSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

/** This only ends a stage that hangs. A stage under `nice` gets little time on a busy machine. */
const timeout = '90m';

const slowest = (items, count) => items.toSorted((a, b) => b.ms - a.ms).slice(0, count);

function readTests({ testResults, numPassedTests }) {
  const failures = [];
  const cases = [];
  const files = testResults.map((file) => {
    const name = relative('.', file.name);
    for (const { fullName, duration } of file.assertionResults)
      if (duration) cases.push({ name: `${name}: ${fullName}`, ms: duration });
    // A test stays pending if its worker dies.
    const failed = file.assertionResults.filter(({ status }) => status === 'failed' || status === 'pending');
    for (const test of failed) failures.push(`${name}: ${test.fullName} (${test.status})`);
    if (file.status === 'failed' && failed.length === 0) failures.push(`${name}: failed outside its tests`);
    return { name, ms: file.endTime - file.startTime };
  });
  if (numPassedTests === 0 && failures.length === 0) failures.push('no test ran');
  return { tests: numPassedTests, files, cases, failures };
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

let countedCpuMs = 0;

/** The CPU time of the children that have ended since the last call, from `cutime` and `cstime` in proc(5). */
function takeCpuMs() {
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1).split(' ');
  const before = countedCpuMs;
  countedCpuMs = 10 * (Number(fields[13]) + Number(fields[14]));
  return countedCpuMs - before;
}

/** Returns the exit code, or the signal that has ended the command. */
async function execute({ command, env }, flags, output, signal) {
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

/** Writes the output to the file `log`. */
export async function runStage(stage, log, signal) {
  const started = performance.now();
  const file = resolve(`${log}.json`);
  rmSync(file, { force: true });
  const report = reports[stage.report];
  // A pipe would stay open as long as any process that a test has left behind.
  const descriptor = openSync(log, 'w');
  let result = { failures: [] };
  try {
    const code = await execute(stage, report?.flags(file) ?? [], descriptor, signal);
    if (report) result = report.read(JSON.parse(readFileSync(file, 'utf8')));
    if (code !== 0 && result.failures.length === 0) result.failures.push(`exited with ${code}`);
  } catch (error) {
    result.failures = [`no result: ${error.message}`];
  }
  if (signal.aborted) result.failures.push(`interrupted by ${signal.reason}`);
  closeSync(descriptor);
  return { name: stage.name, ms: performance.now() - started, cpuMs: takeCpuMs(), ...result };
}

export const failuresOf = (results) =>
  results.flatMap(({ name, failures }) => failures.map((one) => `${name}: ${one}`));

const sum = (results, field) => results.reduce((total, result) => total + (result[field] ?? 0), 0);

/** Prints the outcome of `runCheck`, and returns the exit code. */
export function summarize({ results, ms, omitted }) {
  const seconds = (time) => `${(time / 1000).toFixed(1).padStart(7)} s`;
  const row = (one) => `${seconds(one.ms)}  ${one.name}`;
  const all = (field) => results.flatMap((result) => result[field] ?? []);
  const stages = [...results, { name: 'total', ms, cpuMs: sum(results, 'cpuMs') }];
  const failures = [...failuresOf(results), ...(omitted.length > 0 ? [`not run: ${omitted.join(', ')}`] : [])];
  const sections = {
    'slowest cases': slowest(all('cases'), 40).map(row),
    'slowest files': slowest(all('files'), 20).map(row),
    'stages, with wall time and CPU time': stages.map((one) => `${seconds(one.ms)} ${seconds(one.cpuMs)}  ${one.name}`),
    failures,
  };
  for (const [title, lines] of Object.entries(sections))
    if (lines.length > 0) console.log(`\n=== ${title}\n${lines.join('\n')}`);
  console.log(`\n${sum(results, 'tests')} passed, ${failures.length} failed`);
  return failures.length === 0 ? 0 : 1;
}
