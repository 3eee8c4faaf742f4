import { expect, it } from 'vitest';
import {
  fullSeeds,
  gateSeeds,
  isEligible,
  lowRates,
  type SeedReport,
  shortfalls,
  workloads,
} from '../../../tools/sim/coverage.js';

const plenty = Object.fromEntries(
  workloads.flatMap(({ minimums }) => Object.keys(minimums).map((name) => [name, 1e6])),
);
const reportsWith = (counts: (seed: number) => object): SeedReport[] =>
  fullSeeds.map((seed) => ({
    seed,
    simulatedMs: 60_000,
    traceHash: 'a',
    faults: {},
    counts: { ...plenty, ...counts(seed) },
  }));

it("the gate's 20 seeds run each workload at least three times", () => {
  const seeds = gateSeeds();
  expect(seeds).toHaveLength(20);
  for (const workload of workloads)
    expect(seeds.filter((seed) => isEligible(workload, seed)).length, workload.name).toBeGreaterThanOrEqual(3);
});

it('a rate counts only the eligible seeds', () => {
  const consumers = workloads.find(({ name }) => name === 'consumers')!;
  const low = (eligible: number, other: number) =>
    lowRates(reportsWith((seed) => ({ 'entries handled twice': isEligible(consumers, seed) ? eligible : other })));
  expect(low(5, 0)).toEqual([]);
  expect(low(4, 100)).toEqual([expect.stringContaining('entries handled twice')]);
});

it('a complete run fails for a missing rare event, and for a trace that differs', () => {
  const good = reportsWith(() => ({}));
  expect(shortfalls(good, good)).toEqual([]);
  const bad = reportsWith((seed) => ({ repaired: Number(seed <= 3) }));
  expect(shortfalls(bad, [{ ...good[0]!, traceHash: 'b' }])).toEqual([
    'repaired: 3 in all, expected at least 4',
    'seed 1 is not deterministic',
  ]);
});
