/**
 * Runs a check, which is a list of steps. A step is a list of lanes that work side by side, and a lane is a list of
 * stages. The terminal shows when a stage starts and ends, each failure as soon as the stage prints it, and the output
 * of a stage that has failed. The check's directory keeps each stage's output, and the results for `--resume`.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { failuresOf, runStage } from './runner.mjs';

/** How failure-reporter.mjs, seeds.mjs and the mutants begin the line of a failure. */
const failureLine = /^(FAILED|NOT CAUGHT): .*(?=\n)/gm;
const pollMs = 1_000;

const tell = (name, text) =>
  console.log(`[${(performance.now() / 60_000).toFixed(1).padStart(4)} min] ${name}: ${text}`);

const recordFile = (directory) => join(directory, 'results.json');

/** What the last run has left: its `subject`, its time so far in `ms`, and its `results` by stage. */
export function lastRecord(directory) {
  if (!existsSync(recordFile(directory))) throw new Error(`${directory}/ has no run to resume; leave out --resume`);
  return JSON.parse(readFileSync(recordFile(directory), 'utf8'));
}

/** A failed run is never resumed, because that would retry a stage until it passes. */
function resumedRecord(directory, subject) {
  const record = lastRecord(directory);
  const reasons = Object.keys({ ...subject, ...record.subject })
    .filter((field) => subject[field] !== record.subject[field])
    .map((field) => `its ${field} was ${record.subject[field] ?? 'none'}, and is now ${subject[field] ?? 'none'}`);
  if (!subject.commit) reasons.push('the tree has changes');
  reasons.push(...failuresOf(Object.values(record.results)).map((failure) => `it has failed: ${failure}`));
  if (reasons.length === 0) return record;
  throw new Error(['the last run cannot be resumed; leave out --resume', ...reasons].join('\n  '));
}

/** `keep` gets each failure at once, so that an interruption cannot hide it, but none that an interruption causes. */
async function runLogged(stage, log, signal, keep) {
  let shown = 0;
  const showFailures = () => {
    const failures = readFileSync(log, 'utf8').match(failureLine) ?? [];
    if (failures.length > shown && !signal.aborted) keep({ name: stage.name, failures });
    for (const line of failures.slice(shown)) tell(stage.name, line);
    shown = failures.length;
  };
  tell(stage.name, 'started');
  const timer = setInterval(showFailures, pollMs);
  const result = await runStage(stage, log, signal);
  clearInterval(timer);
  showFailures();
  if (signal.aborted) return result;
  keep(result);
  tell(stage.name, result.failures.length === 0 ? 'passed' : `failed; ${log} has:\n${readFileSync(log, 'utf8')}`);
  return result;
}

/**
 * Runs `steps` until one has failed. Lanes go on after a failed stage, so that one run shows all failures, unless
 * `bail` is set. `subject` says what is checked; it has no `commit` if the tree has changes.
 */
export async function runCheck(steps, { directory, subject: given, resume = false, bail = false }) {
  const subject = { ...given, 'Node.js': process.versions.node };
  const record = resume ? resumedRecord(directory, subject) : { subject, ms: 0, results: {} };
  if (!resume) rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const elapsedMs = () => record.ms + performance.now();
  const keep = (result) => {
    record.results[result.name] = result;
    writeFileSync(`${recordFile(directory)}.new`, JSON.stringify({ ...record, ms: elapsedMs() }), { flush: true });
    renameSync(`${recordFile(directory)}.new`, recordFile(directory));
  };
  const stop = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => stop.abort(name));
  const results = [];
  const runLane = async (stages) => {
    for (const stage of stages) {
      if (stop.signal.aborted) break;
      const earlier = stage.isSetup ? undefined : record.results[stage.name];
      if (earlier) tell(stage.name, 'passed before the interruption');
      results.push(earlier ?? (await runLogged(stage, join(directory, `${stage.name}.log`), stop.signal, keep)));
      if (bail && failuresOf(results).length > 0) stop.abort(`the failure of ${stage.name}`);
    }
  };
  for (const lanes of steps) if (failuresOf(results).length === 0) await Promise.all(lanes.map(runLane));
  const names = steps.flat(2).map(({ name }) => name);
  results.sort((a, b) => names.indexOf(a.name) - names.indexOf(b.name));
  return { results, ms: elapsedMs(), omitted: names.filter((name) => !results.some((one) => one.name === name)) };
}
