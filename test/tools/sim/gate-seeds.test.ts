/** Two random runs of the simulation, beside the scenarios; the release check runs a hundred. */
import { expect, it } from 'vitest';
import { gateSeeds } from '../../../tools/sim/coverage.js';
import { simulate } from '../../../tools/simulate.mjs';

it('two seeds pass every checker under faults', async () => {
  let runs = 0;
  for await (const result of simulate(gateSeeds().slice(0, 2))) {
    if (result.checker) expect.fail(`npm run sim -- --seed ${result.seed}\n${result.checker}: ${result.message}`);
    expect(result.counts.acknowledged).toBeGreaterThan(10);
    expect(Object.keys(result.faults)).not.toEqual([]);
    runs++;
  }
  expect(runs).toBe(2);
});
