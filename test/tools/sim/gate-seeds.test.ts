/** A few random runs of the simulation, beside the scenarios; the release check runs hundreds. */
import { expect, it } from 'vitest';
import { gateSeeds, lowRates, type SeedReport } from '../../../tools/sim/coverage.js';
import { simulate } from '../../../tools/simulate.mjs';

async function run(seeds: readonly number[]): Promise<SeedReport[]> {
  const reports: SeedReport[] = [];
  for await (const result of simulate(seeds)) {
    if (result.checker) expect.fail(`npm run sim -- --seed ${result.seed}\n${result.checker}: ${result.message}`);
    reports.push(result);
  }
  return reports;
}

async function runTen(seeds: readonly number[]): Promise<SeedReport[]> {
  const reports = await run(seeds);
  const sum = (numbers: readonly number[]) => numbers.reduce((total, number) => total + number, 0);
  expect(reports).toHaveLength(10);
  expect(sum(reports.flatMap(({ faults }) => Object.values(faults)))).toBeGreaterThan(20);
  for (const name of ['acknowledged', 'commits', 'mixed commits', 'mixed conflicts', 'elections', 'hashes'])
    expect(sum(reports.map(({ counts }) => counts[name] ?? 0)), name).toBeGreaterThan(10);
  return reports;
}

it('two seeds pass every checker under faults', async () => {
  const reports = await run(gateSeeds().slice(0, 2));
  expect(reports).toHaveLength(2);
  for (const { counts, faults } of reports) {
    expect(counts.acknowledged).toBeGreaterThan(10);
    expect(Object.keys(faults)).not.toEqual([]);
  }
});

it('20 seeds pass every checker under faults, and reach half of each minimum', {
  tags: ['slow'],
  timeout: 1_800_000,
}, async () => {
  const seeds = gateSeeds();
  // One process for each core: more would repeat the JIT warm-up.
  const reports = await Promise.all([runTen(seeds.slice(0, 10)), runTen(seeds.slice(10))]);
  expect(lowRates(reports.flat(), 0.5)).toEqual([]);
});
