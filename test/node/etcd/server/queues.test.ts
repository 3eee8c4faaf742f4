/** The services Lock and Election. */
import { expect, it } from 'vitest';
import type { Status } from '../../../../src/node/etcd/errors.js';
import { etcdServerOf, type Response } from '../../../../tools/sim/workloads/etcd/client.js';
import { all, keysOf, scene } from './scene.js';

async function withLeases() {
  const base = await scene();
  for (const ID of [10, 11, 12]) await base.call('LeaseGrant', { ID, TTL: 600 });
  /** Begins a call on a node, and gives it time to wait. */
  async function begin(name: string, request: object, id = 2) {
    const responses: Response[] = [];
    const ends: (Status | undefined)[] = [];
    const { client } = base.clientOf(id);
    const stream = client.open(name, { message: (one) => responses.push(one), end: (error) => ends.push(error) });
    stream.send({ name: 'h/q', ...request });
    await base.cluster.sleep(200);
    return { stream, responses, ends };
  }
  return { ...base, begin, keys: async () => keysOf(await base.call('Range', all)) };
}

it("grants a lock in the order of its callers, on the keys of Go's mutex", async () => {
  const { cluster, call, begin, keys } = await withLeases();
  await call('Put', { key: 'h/q/c', lease: 12 });
  const [first, second] = [await begin('Lock', { lease: 11 }), await begin('Lock', { lease: 10 }, 1)];
  const holders = async () => {
    await cluster.sleep(200);
    return [first, second].map(({ responses }) => responses[0]?.key);
  };
  expect([await keys(), await holders()]).toEqual([
    ['h/q/a', 'h/q/b', 'h/q/c'],
    [undefined, undefined],
  ]);
  await call('LeaseRevoke', { ID: 12 });
  expect(await holders()).toEqual(['h/q/b', undefined]);
  await call('Unlock', { key: 'h/q/b' });
  expect(await holders()).toEqual(['h/q/b', 'h/q/a']);
  await expect(call('Lock', { name: 'h/q', lease: 12 })).rejects.toThrow('etcdserver: requested lease not found');
  expect((await call('Lock', { name: 'h/without-lease' })).key).toMatch(/^h\/without-lease\/[\da-f]{16}$/);
});

it('leaves no key and no watcher of a waiter that disconnects, and grants nothing to one whose lease has ended', async () => {
  const { cluster, call, begin, keys } = await withLeases();
  await call('Lock', { name: 'h/q', lease: 10 });
  const [leaving, expiring] = [await begin('Lock', { lease: 11 }), await begin('Lock', { lease: 12 })];
  const services = etcdServerOf(cluster.node(2))!;
  expect([services.figures.watchers, services.load.calls]).toEqual([2, 2]);
  leaving.stream.close();
  await cluster.sleep(200);
  expect(await keys()).toEqual(['h/q/a', 'h/q/c']);
  await call('LeaseRevoke', { ID: 12 });
  await call('Unlock', { key: 'h/q/a' });
  await cluster.sleep(200);
  expect([expiring.responses, expiring.ends]).toEqual([[], [{ code: 2, text: 'mutex: session is expired' }]]);
  expect([services.figures.watchers, services.load.calls]).toEqual([0, 0]);
});

it('keeps a waiter through an outage of a minute', async () => {
  const { cluster, call, clientOf, begin } = await withLeases();
  await call('Lock', { name: 'h/q', lease: 10 });
  const waiter = await begin('Lock', { lease: 11 });
  cluster.partition(cluster.node(2));
  const late = await begin('Lock', { lease: 12 });
  await clientOf(1).call('Unlock', { key: 'h/q/a' });
  await cluster.sleep(60_000);
  cluster.heal();
  await cluster.until(() => waiter.responses.length > 0);
  await call('Unlock', { key: 'h/q/b' });
  await cluster.until(() => late.responses.length > 0);
  expect(late.responses[0]!.key).toBe('h/q/c');
});

it('does not take the lock from a client that has asked again on another node', async () => {
  const { cluster, call, clientOf, begin, keys } = await withLeases();
  await call('Lock', { name: 'h/q', lease: 10 });
  const stuck = await begin('Lock', { lease: 11 });
  cluster.partition(cluster.node(2));
  stuck.stream.close();
  await clientOf(1).call('Unlock', { key: 'h/q/a' });
  await clientOf(1).call('Lock', { name: 'h/q', lease: 11 });
  await cluster.sleep(20_000);
  cluster.heal();
  await cluster.until(() => etcdServerOf(cluster.node(2))!.load.calls === 0);
  expect(await keys()).toEqual(['h/q/b']);
});

it('elects one candidate at a time, and shows an observer each value of a leader', async () => {
  const { cluster, call, begin } = await withLeases();
  await expect(call('Leader', { name: 'h/q' })).rejects.toThrow('election: no leader');
  const observer = await begin('Observe', {});
  const { leader } = await call('Campaign', { name: 'h/q', lease: 10, value: 'first' });
  const next = await begin('Campaign', { lease: 11, value: 'third' });
  await call('Proclaim', { leader, value: 'second' });
  expect([(await call('Leader', { name: 'h/q' })).kv.value, next.responses]).toEqual(['second', []]);
  await call('Resign', { leader });
  await cluster.sleep(200);
  expect(next.responses).toMatchObject([{ leader: { name: 'h/q', key: 'h/q/b', lease: 11 } }]);
  expect(observer.responses.map(({ kv }) => kv.value)).toEqual(['first', 'second', 'third']);
  await expect(call('Proclaim', { leader, value: 'late' })).rejects.toThrow('election: not leader');
  await expect(call('Resign', {})).rejects.toThrow('"leader" field must be provided');
  observer.stream.close();
  await cluster.until(() => etcdServerOf(cluster.node(2))!.load.calls === 0);
});

it('ends its waiters when the node stops', async () => {
  const { cluster, call, begin, settled } = await withLeases();
  await call('Lock', { name: 'h/q', lease: 10 });
  const { ends } = await begin('Lock', { lease: 11 });
  await settled(cluster.node(2).running!.stop());
  await cluster.until(() => ends.length > 0);
  expect(ends).toEqual([{ code: 14, text: 'etcdserver: server stopped' }]);
});
