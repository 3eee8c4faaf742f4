/** The simulation seeds of the gate; simulation.long.test.ts runs hundreds. */
import { expect, it } from 'vitest';
import { simulateSeeds } from '../../support/simulate.js';

it.each([10_001, 10_006, 10_011, 10_016])('five seeds from %i pass every checker under faults', async (first) => {
  const { runs, faults, counts } = await simulateSeeds(first, first + 4);
  expect(runs).toBe(5);
  expect(Object.values(faults).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(2 * runs);
  for (const name of ['acknowledged', 'commits', 'elections', 'hashes'])
    expect(counts[name], name).toBeGreaterThan(runs);
});
