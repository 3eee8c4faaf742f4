/** The deadline of `job.commit` stands still during an outage, and only then. */
import { expect, it, vi } from 'vitest';
import { DistributedError, type Transaction } from '../../../src/client/client.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { isolate, track } from '../coordination/support.js';
import { add, onOneNode } from './support.js';

const options = { group: 'g', claimAfterMs: 100_000 };

it('commits that have conflicted, or are on their way, outlast an outage', () =>
  onOneNode(async ({ db, host }, cluster) => {
    await add(db, 30);
    const onError = vi.fn();
    let runs = 0;
    db.work('s', { ...options, concurrency: 10, onError }, (job) => {
      runs++;
      return job.commit(async (tx) => tx.set('n', `${Number((await tx.get('n')) ?? 0) + 1}`));
    });
    await cluster.until(() => runs > 15);
    isolate(cluster, host);
    await cluster.sleep(25_000);
    cluster.heal();
    await cluster.sleep(15_000);
    expect([onError.mock.calls.length, runs, await db.get('n')]).toEqual([0, 30, '30']);
  }));

async function readForEver(tx: Transaction): Promise<void> {
  for (;;) await tx.get('a');
}

async function missAnotherCluster(_: Transaction, cluster: SimCluster): Promise<void> {
  await cluster.sleep(100);
  throw new DistributedError('unreachable', 'another cluster is down');
}

it.each([
  ['makes too many calls for its deadline', readForEver],
  ['cannot reach another cluster', missAnotherCluster],
  ['hangs', () => new Promise<void>(() => {})],
])('a commit whose function %s fails after one run', (_, body) =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    const onError = vi.fn();
    const run = vi.fn((tx: Transaction) => body(tx, cluster));
    cluster.db({ timeoutMs: 1_000 }).work('s', { ...options, onError }, (job) => job.commit(run));
    await cluster.sleep(2_500);
    expect([run.mock.calls.length, onError.mock.calls.length]).toEqual([1, 1]);
  }));

it.each([
  ['it has a timeoutMs', { timeoutMs: 10_000 }],
  ['its worker closes', undefined],
])('a commit ends during an outage if %s', (_, commitOptions) =>
  onOneNode(async ({ db, host }, cluster) => {
    await add(db, 1);
    const onError = vi.fn();
    const worker = db.work('s', { ...options, onError }, (job) => {
      isolate(cluster, host);
      return job.commit(() => {}, commitOptions);
    });
    await cluster.sleep(15_000);
    if (!commitOptions) track(worker.close());
    await cluster.sleep(11_000);
    expect(onError.mock.calls.map(([{ code }]) => code)).toEqual(['unreachable']);
  }));

it('a commit leaves no timer running', () =>
  onOneNode(async ({ db, engine }, cluster) => {
    await add(db, 1);
    const body = vi.fn();
    const worker = db.work('s', options, (job) => job.commit(body));
    await cluster.until(() => body.mock.calls.length === 1);
    await worker.close();
    await db.close();
    const after = vi.spyOn(engine, 'after');
    await cluster.sleep(5_000);
    expect(after).not.toHaveBeenCalled();
  }));
