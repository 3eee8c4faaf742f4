/** Runs the jobs of `.ci/full` that are one `command`. Their output is kept, because jobs run side by side. */
import { spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readFileSync, rmSync } from 'node:fs';
import { resolve } from 'node:path';

/** This timeout only catches a hung job. */
const jobTimeout = '90m';
const logDirectory = '.ci/logs';

const pathOf = ({ name }, ending) => resolve(logDirectory, `${name.replace(/[^\w.]+/g, '-')}.${ending}`);

async function execute(job, signal, args = [], env = {}) {
  mkdirSync(logDirectory, { recursive: true });
  // A pipe would stay open as long as any process that a test has left behind.
  const output = openSync(pathOf(job, 'log'), 'w');
  // `timeout` forwards an abort to the job's whole process group.
  const child = spawn('timeout', ['--verbose', '--kill-after=15', jobTimeout, ...job.command, ...args], {
    stdio: ['ignore', output, output],
    env: { ...process.env, NO_COLOR: '1', ...env },
    signal,
  });
  closeSync(output);
  const [code] = await once(child, 'exit');
  return code === 0 ? { outcome: 'passed' } : { outcome: 'failed', log: readFileSync(pathOf(job, 'log'), 'utf8') };
}

export async function* runCommand([job], { signal }) {
  yield await execute(job, signal);
}

export async function* runTestFile([job], { records, signal }) {
  // A failed file keeps its seed, because a pass with another one would hide the failure.
  const latest = records.latest(job);
  const failedSeed = latest?.outcome === 'failed' ? latest.fastCheckSeed : undefined;
  const fastCheckSeed = process.env.FAST_CHECK_SEED ?? failedSeed ?? `${randomInt(2 ** 31)}`;
  const report = pathOf(job, 'json');
  rmSync(report, { force: true });
  const reporters = ['--reporter=verbose', '--reporter=json', `--outputFile.json=${report}`];
  const result = { ...(await execute(job, signal, reporters, { FAST_CHECK_SEED: fastCheckSeed })), fastCheckSeed };
  if (result.outcome === 'failed') return yield result;
  const tests = JSON.parse(readFileSync(report, 'utf8')).numPassedTests;
  yield tests > 0 ? { ...result, tests } : { ...result, outcome: 'failed', detail: 'no test ran' };
}
