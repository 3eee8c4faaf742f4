/**
 * Runs a suite, which is `.ci/full` or `.ci/search`. It starts before the install, so it uses only Node.js itself.
 *
 * Unlike the gate, a suite goes on after a failed stage, and resumes after an interruption (progress.mjs). Only a run
 * in which every stage has ended on the same product writes a record (records.mjs) and the results page (report.mjs).
 */
import { writeFileSync } from 'node:fs';
import { Progress } from './progress.mjs';
import { recordPath, writeJson } from './records.mjs';
import { recordOf, renderPage, resultsPage } from './report.mjs';
import { failuresOf, interruption, runStage, runUntilFailure, summarize } from './runner.mjs';

/** These variables change the sizes, seeds or programs of tests, so a run with one would not be what the page says. */
const testOptions = [
  /^(SOAK|LOG_CRASH|LOG_FLIP|FUZZ|DIFFERENTIAL|ORDER|READER|STEPS|RDB)_/,
  /(^|_)(SEEDS?|MIB)$/,
  /^(TEST_SIZE|CASES|DISASTERS|FULL_SIZE|FOLLOW_REDIS|GOLDEN)$/,
];

const usage = (name, stages) => `.ci/${name} [STAGE ...]

Runs the stages that have not passed on the present product, and writes .ci/records/${name}.json and "How it is tested".
With names, it runs only these stages, and writes neither.

Stages: ${stages.join(' ')}

Exit codes: 0 all passed, 1 a stage has failed or not ended, 2 wrong usage.`;

/** Two queues run side by side, and each takes the next stage that has it in `queues`. The others then run alone. */
async function runStages(stages, progress, signal) {
  const remaining = new Set(stages.filter(({ name }) => progress.latest(name)?.failures.length !== 0));
  const drain = async (queue) => {
    for (const stage of remaining) {
      if (queue && !stage.queues?.includes(queue)) continue;
      remaining.delete(stage);
      const isQuiet = queue === 'computation' && stages.length > 1;
      const result = signal.aborted || (await runStage({ timeout: '150m', ...stage }, signal, isQuiet));
      if (signal.aborted) throw new Error(`interrupted by ${signal.reason}; the same command resumes`);
      progress.add(result);
    }
  };
  for (const { reason } of await Promise.allSettled(['processes', 'computation'].map(drain))) if (reason) throw reason;
  await drain();
}

/** `stagesOf` takes a fresh seed. Returns the exit code. */
export async function runSuite({ name, preparation, stagesOf }, args) {
  const progress = new Progress(name);
  const all = stagesOf(progress.freshSeed);
  const names = all.map((stage) => stage.name);
  if (args.some((arg) => !names.includes(arg))) {
    console.log(usage(name, names));
    return args.includes('--help') ? 0 : 2;
  }
  const stages = all.filter((stage) => args.length === 0 || args.includes(stage.name));
  const latest = () => stages.flatMap((stage) => progress.latest(stage.name) ?? []);
  for (const variable of Object.keys(process.env))
    if (testOptions.some((pattern) => pattern.test(variable))) delete process.env[variable];
  const signal = interruption();
  const prepared = await runUntilFailure(preparation, signal);
  if (failuresOf(prepared).length > 0) return summarize(prepared);
  // A run that is killed after it has printed a failure must keep its seed too.
  progress.save();
  try {
    await runStages(stages, progress, signal);
    if (args.length > 0) return summarize(latest());
    writeJson(recordPath(name), recordOf(name, names, progress));
    writeFileSync(resultsPage, renderPage());
  } catch (error) {
    return summarize([...latest(), { name: 'unfinished', ms: 0, failures: [error.message] }]);
  }
  const code = summarize(latest());
  if (code === 0) progress.clear();
  return code;
}
