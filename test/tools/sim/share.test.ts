/** A few seeds of the simulation, for a quick check; simulation.long.test.ts runs hundreds. */
import { expect, it } from 'vitest';
import { simulateSeeds } from '../../support/simulate.js';

const seeds = { first: 10_001, last: 10_004 };

it('a few clusters keep all promises under faults', async () => {
  const { runs, faults, counts } = await simulateSeeds(seeds.first, seeds.last);
  expect(runs).toBe(seeds.last - seeds.first + 1);
  expect(Object.values(faults).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(2 * runs);
  for (const name of ['acknowledged', 'commits', 'elections', 'hashes'])
    expect(counts[name], name).toBeGreaterThan(runs);
});
