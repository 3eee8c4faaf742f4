import { expect, it } from 'vitest';
import { planOf } from '../../../tools/sim/plan.js';

it('one simulation in ten uses the twin, and `--store any` changes only the choice of stores', () => {
  const kinds = ['kill', 'pause'];
  const seeds = Array.from({ length: 1_000 }, (_, i) => i + 1);
  const usual = seeds.map((seed) => planOf(seed, { kinds }));
  const any = seeds.map((seed) => planOf(seed, { kinds, store: 'any' }));
  const twinShare = (plans: typeof usual) => plans.filter(({ stores }) => stores.includes('js')).length / plans.length;
  expect(twinShare(usual)).toBeCloseTo(1 / 10, 1);
  expect(twinShare(any)).toBeCloseTo(2 / 3, 1);
  for (const [i, plan] of usual.slice(0, 50).entries()) expect({ ...any[i], stores: plan.stores }).toEqual(plan);
});
