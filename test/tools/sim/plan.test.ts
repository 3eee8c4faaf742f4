import { expect, it } from 'vitest';
import { planOf } from '../../../tools/sim/plan.js';

it('one simulation in ten uses the twin, and `--store any` changes only the stores and the workloads that need the kernel', () => {
  const kinds = ['kill', 'pause'];
  const seeds = Array.from({ length: 1_000 }, (_, i) => i + 1);
  const usual = seeds.map((seed) => planOf(seed, { kinds }));
  const any = seeds.map((seed) => planOf(seed, { kinds, store: 'any' }));
  const twinShare = (plans: typeof usual) => plans.filter(({ stores }) => stores.includes('js')).length / plans.length;
  expect(twinShare(usual)).toBeCloseTo(1 / 10, 1);
  expect(twinShare(any)).toBeCloseTo(2 / 3, 1);
  const needKernel = ['client caches', 'coordination', 'deployments', 'elements', 'events', 'journal', 'messaging'];
  for (const [i, plan] of usual.slice(0, 50).entries()) {
    const { stores } = any[i]!;
    const workloads = plan.workloads.filter((name) => !stores.includes('js') || !needKernel.includes(name));
    expect(any[i]).toEqual({ ...plan, stores, workloads });
  }
});
