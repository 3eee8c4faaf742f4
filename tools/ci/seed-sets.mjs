/** The sets of simulation seeds that `.ci/full` and `.ci/search` run. This module needs the build. */

import { aimedRuns, fullSeeds, nondeterministic, repeatedSeeds, shortfalls } from '../../build/tools/sim/coverage.js';
import { missedCounters } from '../../build/tools/sim/scenario.js';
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

/** Runs the first fixed seeds, some twice. While a coverage minimum is missed, `aimedRuns` and more seeds follow. */
async function runRelease(simulate) {
  const { reports, failures } = await runBatches(batchesOf(fullSeeds.slice(0, releaseSeeds)), simulate);
  const repeats = await runBatches(batchesOf(repeatedSeeds.filter((seed) => seed <= releaseSeeds)), simulate);
  const aimedCounts = {};
  const lacking = (repeated = []) => shortfalls(reports, repeated, 0, aimedCounts);
  for (const [counter, flags] of Object.entries(aimedRuns)) {
    if (!lacking().some((text) => text.startsWith(`${counter}:`))) continue;
    const aimed = await runBatches([{ seeds: range(1, batchSeeds), flags }], simulate);
    aimedCounts[counter] = aimed.reports.reduce(
      (sum, { counts, faults }) => sum + (counts[counter] ?? faults[counter] ?? 0),
      0,
    );
    failures.push(...aimed.failures);
  }
  const rest = fullSeeds.slice(releaseSeeds);
  while (rest.length > 0 && failures.length === 0 && lacking().length > 0) {
    const more = await runBatches(batchesOf(rest.splice(0, processes * batchSeeds)), simulate);
    reports.push(...more.reports);
    failures.push(...more.failures);
  }
  return { reports, failures: [...failures, ...repeats.failures, ...lacking(repeats.reports)] };
}

/** The time limit may end this early, so the seeds of a release come last, and the minimums need a complete run. */
async function runSearch(simulate) {
  const repeats = await runBatches(batchesOf(repeatedSeeds), simulate);
  const seeds = [...new Set([...repeatedSeeds.toReversed(), ...fullSeeds.toReversed()])];
  const { reports, failures } = await runBatches(batchesOf(seeds), simulate);
  const check = reports.length === seeds.length ? shortfalls : nondeterministic;
  return { reports, failures: [...failures, ...repeats.failures, ...check(reports, repeats.reports)] };
}

/** Coverage needs all seeds of a scenario. `unjudged` has those that the time limit or a failure has left fewer. */
async function runScenarios(simulate, first) {
  const seeds = range(first, seedsPerScenario);
  const batches = Object.keys(scenarios).map((name) => ({ seeds, flags: ['--scenario', name] }));
  const { reports, failures } = await runBatches(batches, simulate);
  const unjudged = [];
  for (const [name, scenario] of Object.entries(scenarios)) {
    const runs = reports.filter((report) => report.scenario === name);
    const replay = `npm run sim -- --seeds ${first}-${seeds.at(-1)} --scenario ${name}`;
    if (runs.length < seeds.length) unjudged.push(name);
    else failures.push(...missedCounters(scenario, runs).map((one) => `${replay}: most runs have not reached: ${one}`));
  }
  return { reports, failures, unjudged };
}

/** Each returns the `reports` of the seeds that have passed, and a text for each of the `failures`. */
export const seedSets = {
  release: runRelease,
  search: runSearch,
  fresh: (simulate, first) => runBatches(batchesOf(range(first, freshSeeds)), simulate),
  scenarios: runScenarios,
};
