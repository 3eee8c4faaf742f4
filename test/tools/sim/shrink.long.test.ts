import { expect, it } from 'vitest';
import { Violation } from '../../../tools/sim/check/violation.js';
import { main } from '../../../tools/sim/main.js';
import { planOf } from '../../../tools/sim/plan.js';
import type { runPlan } from '../../../tools/sim/run.js';
import { shrink } from '../../../tools/sim/shrink.js';

/** Runs of a product in which two faults do harm only together. */
function harmedBy(...numbers: readonly number[]): typeof runPlan {
  return async (plan, { tell, onFault } = {}) => {
    const left = new Set(numbers);
    for (const fault of plan.faults) {
      const { number, kind, at } = fault;
      onFault?.(fault);
      tell?.(at, 'fault', `${number} ${kind}`);
      tell?.(at, 'fault', 'a line without a number');
      left.delete(number);
      if (left.size === 0) throw new Violation('durability', `a write is lost at ${at} ms`);
    }
    return { plan, simulatedMs: plan.ms, traceHash: '0', faults: {}, counts: {} };
  };
}

it('a failing simulation is shrunk to the faults that cause the failure, and the printed command replays it', async () => {
  const run = harmedBy(5, 11);
  const told: string[] = [];
  expect(await main(['--seed', '5'], (line) => told.push(line), run)).toBe(1);
  expect(told[0]).toMatch(/^seed 5 FAILED: durability: a write is lost/);
  expect(told[1]).toMatch(/^shrunk from \d+ to 2 faults in \d+ runs:$/);
  const command = 'replay: npm run sim -- ';
  const replay = told.at(-1)!;
  expect(replay).toBe(`${command}--seed 5 --only 5,11 --trace`);

  const again: string[] = [];
  const flags = replay.slice(command.length).split(' ');
  expect(await main([...flags, '--no-shrink'], (line) => again.push(line), run)).toBe(1);
  expect(again.filter((line) => !line.includes(' fault '))).toEqual([told[0], ...told.slice(2)]);
});

it('shrinking first drops the faults that had not begun before the failure', async () => {
  const plan = planOf(7, { kinds: ['kill'] });
  const run = harmedBy(5);
  const tried: number[] = [];
  const error = new Violation('durability', 'a write is lost');
  await shrink(plan, error, performance.now() + 60_000, (each, options) => {
    tried.push(each.faults.length);
    return run(each, options);
  });
  expect(plan.faults.length).toBeGreaterThan(6);
  expect(tried.slice(0, 2)).toEqual([plan.faults.length, 6]);
});
