/**
 * Runs the stages of the release check in lanes that work side by side. Each stage writes its output to a file. The
 * terminal shows when a stage starts and ends, and each failure as soon as the stage prints it.
 */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { failuresOf, interruption, runStage } from './runner.mjs';

export const logDirectory = '.ci/logs';

/** How failure-reporter.mjs, seeds.mjs and the mutants begin the line of a failure. */
const failureLine = /^(FAILED|NOT CAUGHT): .*(?=\n)/gm;
const pollMs = 1_000;
/** Longer than the whole check, because a stage under `nice` gets little time on a busy machine. */
const timeout = '90m';

const minutes = (ms) => (ms / 60_000).toFixed(1);
const tell = (name, text) => console.log(`[${minutes(performance.now()).padStart(4)} min] ${name}: ${text}`);

async function runLogged(stage, signal) {
  const log = join(logDirectory, `${stage.name}.log`);
  writeFileSync(log, '');
  let shown = 0;
  const showFailures = () => {
    const lines = readFileSync(log, 'utf8').match(failureLine) ?? [];
    for (const line of lines.slice(shown)) tell(stage.name, line);
    shown = lines.length;
  };
  tell(stage.name, 'started');
  const timer = setInterval(showFailures, pollMs);
  const result = await runStage({ timeout, ...stage, log }, signal);
  clearInterval(timer);
  showFailures();
  const verdict = result.failures.length === 0 ? 'passed' : `failed; see ${log}`;
  tell(stage.name, [verdict, ...result.failures].join('\n  '));
  return result;
}

/**
 * Runs the `preparation` until a stage fails, and then the `lanes`. They go on after a failed stage, so that one run
 * shows all failures, unless `bail` is set. Returns the results, among them a failure if a stage has not run.
 */
export async function runLanes({ preparation, lanes }, bail) {
  rmSync(logDirectory, { recursive: true, force: true });
  mkdirSync(logDirectory, { recursive: true });
  const failure = new AbortController();
  const signal = AbortSignal.any([interruption(), failure.signal]);
  const runLane = async (stages, stopsAtFailure) => {
    const results = [];
    for (const stage of stages) {
      if (signal.aborted) break;
      results.push(await runLogged(stage, signal));
      if (stopsAtFailure && failuresOf(results).length > 0) failure.abort(`the failure of ${stage.name}`);
    }
    return results;
  };
  const prepared = await runLane(preparation, true);
  const results = [prepared, ...(await Promise.all(lanes.map((lane) => runLane(lane, bail))))].flat();
  const omitted = [preparation, ...lanes].flat().filter(({ name }) => !results.some((one) => one.name === name));
  if (omitted.length === 0) return results;
  return [...results, { name: 'not run', ms: 0, failures: [omitted.map(({ name }) => name).join(', ')] }];
}
