import { expect, it } from 'vitest';
import { planOf } from '../../../tools/sim/plan.js';
import { workloadNames } from '../../../tools/sim/workloads/table.js';

it('one simulation in ten uses the twin, and `--store any` changes only the stores and the workloads that need the kernel', () => {
  const kinds = ['kill', 'pause'];
  const seeds = Array.from({ length: 1_000 }, (_, i) => i + 1);
  const usual = seeds.map((seed) => planOf(seed, { kinds }));
  const any = seeds.map((seed) => planOf(seed, { kinds, store: 'any' }));
  const twinShare = (plans: typeof usual) => plans.filter(({ stores }) => stores.includes('js')).length / plans.length;
  expect(twinShare(usual)).toBeCloseTo(1 / 10, 1);
  expect(twinShare(any)).toBeCloseTo(2 / 3, 1);
  const needKernel = [
    'client caches',
    'coordination',
    'deployments',
    'elements',
    'events',
    'gates',
    'hot field',
    'jobs',
    'journal',
    'messaging',
    'tables',
  ];
  for (const [i, plan] of usual.slice(0, 50).entries()) {
    const { stores } = any[i]!;
    const workloads = plan.workloads.filter((name) => !stores.includes('js') || !needKernel.includes(name));
    expect(any[i]).toEqual({ ...plan, stores, workloads });
  }
});

it('two simulations in three have about a third of the workloads, none has no workload, and each workload runs', () => {
  const drawn = Array.from({ length: 1_000 }, (_, i) => planOf(i + 1, { kinds: ['kill'] }).workloads);
  const usual = ['calls', 'freshness', 'functions', 'lists', 'mixed', 'registers', 'retries', 'scripts', 'singles'];
  const shares = drawn.map((names) => names.filter((name) => usual.includes(name)).length / usual.length);
  const narrow = shares.filter((share) => share < 1);
  expect(narrow.length / drawn.length).toBeCloseTo(2 / 3, 1);
  expect(narrow.reduce((sum, share) => sum + share) / narrow.length).toBeCloseTo(1 / 3, 1);
  expect(drawn.filter((names) => names.length === 0)).toEqual([]);
  expect(new Set(drawn.flat())).toEqual(new Set(workloadNames));
});
