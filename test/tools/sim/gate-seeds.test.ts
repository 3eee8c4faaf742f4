/** The simulation seeds of the gate; simulation.long.test.ts runs hundreds. */
import { expect, it } from 'vitest';
import { simulateSeeds } from '../../support/simulate.js';

// One process for each core: more would repeat the JIT warm-up.
it.concurrent.each([10_001, 10_011])('ten seeds from %i pass every checker under faults', {
  timeout: 1_800_000,
}, async (first) => {
  const { runs, faults, counts } = await simulateSeeds(first, first + 9);
  expect(runs).toBe(10);
  expect(Object.values(faults).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(2 * runs);
  for (const name of ['acknowledged', 'commits', 'mixed commits', 'mixed conflicts', 'elections', 'hashes'])
    expect(counts[name], name).toBeGreaterThan(runs);
});
