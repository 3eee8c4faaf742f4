/** The sets of simulation seeds that `.ci/full` and `.ci/search` run. This module needs the build. */
import { aimedRuns, fullSeeds, repeatedSeeds, shortfalls } from '../../build/tools/sim/coverage.js';
import { scenarios } from '../../build/tools/sim/scenarios.js';

const releaseSeeds = 240;
const freshSeeds = 240;
const seedsPerScenario = 10;
/** The seeds of one process. Fewer would repeat its JIT warm-up more often. */
const batchSeeds = 20;
const processes = 2;

const range = (first, length) => Array.from({ length }, (_, i) => first + i);

const batchesOf = (seeds) =>
  range(0, Math.ceil(seeds.length / batchSeeds)).map((i) => ({
    seeds: seeds.slice(i * batchSeeds, (i + 1) * batchSeeds),
    flags: [],
  }));

/** `simulate` is that of tools/simulate.mjs. */
async function runBatches(batches, simulate) {
  const reports = [];
  const failures = [];
  const drain = async () => {
    for (let batch = batches.shift(); batch; batch = batches.shift())
      for await (const result of simulate(batch.seeds, { flags: batch.flags })) {
        const replay = ['npm run sim -- --seed', result.seed, ...batch.flags].join(' ');
        if (result.checker) failures.push(`${replay}: ${result.checker}: ${result.message}`);
        else reports.push(result);
      }
  };
  await Promise.all(range(0, processes).map(drain));
  return { reports, failures };
}

/** Runs a batch of `runs` for each of their counters that `reports` lack. */
async function runAimed(runs, reports, simulate) {
  const lacking = shortfalls(reports, []);
  const [counts, failures] = [{}, []];
  const runOne = async ([counter, flags]) => {
    if (!lacking.some((text) => text.startsWith(`${counter}:`))) return;
    const aimed = await runBatches([{ seeds: range(1, batchSeeds), flags }], simulate);
    counts[counter] = aimed.reports.reduce((sum, report) => sum + (report.counts[counter] ?? 0), 0);
    failures.push(...aimed.failures);
  };
  await Promise.all(Object.entries(runs).map(runOne));
  return { counts, failures };
}

/**
 * Runs the first `count` fixed seeds, and some of them twice. While a coverage minimum is not reached, it goes on with
 * `aimedFlags` and then the other fixed seeds, so a short run has the same minimums as a long one.
 */
async function runFixed(count, minHours, simulate, aimedFlags = {}) {
  const { reports, failures } = await runBatches(batchesOf(fullSeeds.slice(0, count)), simulate);
  const repeats = await runBatches(batchesOf(repeatedSeeds.filter((seed) => seed <= count)), simulate);
  const aimed = await runAimed(aimedFlags, reports, simulate);
  failures.push(...aimed.failures);
  const lacking = (repeated) => shortfalls(reports, repeated, minHours, aimed.counts);
  const rest = fullSeeds.slice(count);
  while (rest.length > 0 && failures.length === 0 && lacking([]).length > 0) {
    const more = await runBatches(batchesOf(rest.splice(0, processes * batchSeeds)), simulate);
    reports.push(...more.reports);
    failures.push(...more.failures);
  }
  return { reports, failures: [...failures, ...repeats.failures, ...lacking(repeats.reports)] };
}

/** Each returns the `reports` of the seeds that have passed, and a text for each of the `failures`. */
export const seedSets = {
  release: (simulate) => runFixed(releaseSeeds, 0, simulate, aimedRuns),
  search: (simulate) => runFixed(fullSeeds.length, undefined, simulate),
  fresh: (simulate, first) => runBatches(batchesOf(range(first, freshSeeds)), simulate),
  scenarios: (simulate, first) =>
    runBatches(
      Object.keys(scenarios).map((name) => ({ seeds: range(first, seedsPerScenario), flags: ['--scenario', name] })),
      simulate,
    ),
};
