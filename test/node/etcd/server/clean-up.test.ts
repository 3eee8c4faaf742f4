/** What watchers, calls and leases give back when they end. */
import { expect, it } from 'vitest';
import { Allocation } from '../../../../src/node/server/clients/memory/pool.js';
import { etcdServerOf } from '../../../../tools/sim/workloads/etcd/client.js';
import { all, numbered, scene } from './scene.js';

it('gives the places of watchers that have ended to new ones', async () => {
  const { cluster, watch } = await scene();
  const requests = Array(1_000).fill({ key: 'h/'.padEnd(16_000, 'k') });
  (await watch(...requests)).stream.close();
  await cluster.until(() => etcdServerOf(cluster.node(2))!.figures.watchers === 0);
  const { responses } = await watch(...requests);
  expect(responses.filter(({ canceled }) => canceled)).toHaveLength(0);
});

it('keeps no place in a pool for a large revision whose events are all filtered', async () => {
  const { cluster, call, putAll, watch, nodeOf } = await scene();
  await putAll(numbered(3_000));
  const { events } = await watch({ ...all, filters: ['NODELETE'] });
  await call('DeleteRange', all);
  await putAll(['h/later']);
  await cluster.until(() => events().length === 1);
  // Only the oldest reservation of a pool may exceed it.
  const pool = nodeOf(2).connections.memory.pools.medium_replies;
  expect(pool.reserve(new Allocation(pool), pool.limitBytes + 1, () => {})).toBe(true);
});

it('counts a call whose client has left until its work ends', async () => {
  const { cluster, client, pooledBytes } = await scene();
  const { load } = etcdServerOf(cluster.node(2))!;
  for (const { disk } of cluster.nodes) disk.hold();
  const stream = client.open('Put', { message() {}, end() {} });
  stream.send({ key: 'h/a', value: 'v'.repeat(10_000) });
  stream.close();
  await cluster.sleep(500);
  expect(load.calls).toBe(1);
  for (const { disk } of cluster.nodes) disk.letGo();
  await cluster.until(() => load.calls === 0);
  expect([client.peer.calls, pooledBytes()]).toEqual([0, 0]);
});

it('deletes the keys of one large lease after another', async () => {
  const { cluster, call, putAll, watch } = await scene();
  for (const ID of [1, 2]) {
    await call('LeaseGrant', { ID, TTL: 10 });
    await putAll(numbered(3_000, `h/${ID}/`), 'v', { lease: ID });
  }
  const { events } = await watch(all);
  await cluster.until(() => events().length === 6_000);
  expect(await call('Range', all)).toMatchObject({ count: 0 });
});

it('grants the id of a large lease again only when its keys are gone', async () => {
  const { call, client, putAll, settled } = await scene();
  await call('LeaseGrant', { ID: 1, TTL: 600 });
  await putAll(numbered(3_000), 'v', { lease: 1 });
  const revoked = client.call('LeaseRevoke', { ID: 1 });
  await expect(call('LeaseGrant', { ID: 1, TTL: 600 })).rejects.toThrow('etcdserver: lease already exists');
  await settled(revoked);
  await call('LeaseGrant', { ID: 1, TTL: 600 });
  expect(await call('LeaseTimeToLive', { ID: 1, keys: true })).toMatchObject({ keys: [] });
});
