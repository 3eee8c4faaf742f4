/** etcd's leases: their end, outages, and our other tools. */
import { expect, it, vi } from 'vitest';
import {
  attachedIn,
  attachmentMark,
  historyEnd,
  historyMark,
  KEY_HEAD_BYTES,
  spaceOf,
} from '../../../../src/core/store/history.js';
import type { Response } from '../../../../tools/sim/workloads/etcd/client.js';
import { change } from '../../../support/sim-clusters.js';
import { all, keysOf, numbered, scene } from './scene.js';

it('ends a lease at its deadline, with the keys that no other write has detached', async () => {
  const { cluster, call, ask, putAll, watch } = await scene();
  await call('LeaseGrant', { ID: 1, TTL: 5 });
  await call('LeaseGrant', { ID: 2, TTL: 600 });
  await putAll(['h/a', 'h/b', 'h/set', 'h/put', 'h/moved'], 'v', { lease: 1 });
  await ask('SET h/set v');
  await call('Put', { key: 'h/put' });
  await call('Put', { key: 'h/moved', lease: 2 });
  expect(await call('LeaseTimeToLive', { ID: 1, keys: true })).toMatchObject({ TTL: 4, keys: ['h/a', 'h/b'] });
  const { responses } = await watch(all);
  await cluster.sleep(3_000);
  await call('LeaseKeepAlive', { ID: 1 });
  const renewedAt = cluster.now;
  await cluster.until(() => responses.length > 1);
  expect(cluster.now - renewedAt).toSatisfy((ms: number) => ms > 4_950 && ms < 5_300);
  expect(responses[1]!.events).toMatchObject(['h/a', 'h/b'].map((key) => ({ type: 'DELETE', kv: { key } })));
  expect(keysOf(await call('Range', all))).toEqual(['h/moved', 'h/put', 'h/set']);
  expect(await call('LeaseLeases')).toMatchObject({ leases: [{ ID: 2 }] });
});

it.each([
  ['a failover', [1], 0],
  ['an outage of a minute', [1, 2, 3], 60_000],
])('gives a lease its whole TTL again after %s', async (_, ids, downMs) => {
  const { cluster, call, clientOf } = await scene();
  await call('LeaseGrant', { ID: 1, TTL: 10 });
  await call('Put', { key: 'h/a', lease: 1 });
  await cluster.sleep(9_500);
  for (const id of ids) cluster.kill(cluster.node(id));
  await cluster.sleep(downMs);
  if (downMs > 0) for (const id of ids) cluster.restart(cluster.node(id));
  await cluster.leader();
  await cluster.sleep(8_500);
  expect(await clientOf(2).call('Range', all)).toMatchObject({ count: 1 });
  expect(await clientOf(2).call('LeaseTimeToLive', { ID: 1 })).toMatchObject({ TTL: 1 });
  await cluster.sleep(2_500);
  expect(await clientOf(2).call('Range', all)).toMatchObject({ count: 0 });
});

it.each([
  ['gives a lease its whole TTL again after', 30_000, false],
  ['counts a renewal that has waited for', 3_000, true],
])('%s a stall of all disks', async (_, ms, renews) => {
  const { cluster, call, client } = await scene();
  await call('LeaseGrant', { ID: 1, TTL: 2 });
  for (const { disk } of cluster.nodes) disk.hold();
  client.call('Put', { key: 'h/a' }).catch(() => {});
  await cluster.sleep(500);
  if (renews) void client.call('LeaseKeepAlive', { ID: 1 });
  await cluster.sleep(ms);
  for (const { disk } of cluster.nodes) disk.letGo();
  await cluster.sleep(1_500);
  expect(await call('LeaseKeepAlive', { ID: 1 })).toMatchObject({ TTL: 2 });
});

it.each([
  ['a revocation', 1],
  ['its deadline', 1],
  ['its deadline', 3],
])('deletes the 6,000 keys of a lease in one revision at %s, with node %i as the leader', async (cause, leader) => {
  const { cluster, call, putAll, watch, expectAgreement } = await scene();
  await change(cluster, { request: 'transfer', to: leader });
  await call('LeaseGrant', { ID: 1, TTL: 20 });
  await putAll(numbered(6_000), 'v', { lease: 1 });
  expect((await call('LeaseTimeToLive', { ID: 1, keys: true })).keys).toEqual(numbered(6_000));
  const { responses } = await watch(all);
  if (cause === 'a revocation') {
    await call('LeaseRevoke', { ID: 1 });
    expect(await call('Range', all)).toMatchObject({ count: 0 });
  }
  await cluster.until(() => responses.length > 1);
  const { events, header } = responses[1]!;
  expect([events.length, ...new Set(events.map(({ kv }) => kv.mod_revision))]).toEqual([6_000, header.revision]);
  await call('LeaseGrant', { ID: 1, TTL: 20 });
  await expectAgreement();
});

it('leaves no record behind once leases have ended and their history is compacted', async () => {
  const { cluster, call, putAll, nodeOf, revision, ask } = await scene({ prefix: undefined });
  for (const ID of [1, 2, 3]) {
    await call('LeaseGrant', { ID, TTL: 2 });
    await putAll(['h/shared', `h/${ID}`], 'v', { lease: ID });
    await call('LeaseKeepAlive', { ID });
  }
  await ask('DEL h/1');
  await cluster.sleep(3_000);
  await ask('SELECT 1', 'SET other 1');
  await call('Compact', { revision: await revision() });
  await cluster.sleep(3_000);
  const letters = nodeOf(1)
    .replica.store.keys(historyMark, historyEnd, 100, 0)
    .map((key) => key[KEY_HEAD_BYTES - 1]);
  expect(letters).toEqual(['r', 'x', 'f', 't']);
});

it('forgets the keys that another interface has deleted from a living lease, with their history', async () => {
  const { cluster, call, putAll, nodeOf, revision, ask } = await scene({ prefix: undefined });
  await call('LeaseGrant', { ID: 1, TTL: 600 });
  await putAll(['h/gone', 'h/again'], 'v', { lease: 1 });
  await ask('DEL h/gone h/again');
  await putAll(['h/again'], 'v', { lease: 1 });
  await call('Compact', { revision: await revision() });
  await cluster.sleep(3_000);
  const records = nodeOf(1).replica.store.keys(attachmentMark, spaceOf(0, 'b'), 100, 0);
  expect(records.map(attachedIn)).toEqual(['h/again']);
});

it('shows the lease of an old version', async () => {
  const { call, ask } = await scene();
  const revisions: number[] = [];
  for (const lease of [1, 2, 0]) {
    if (lease) await call('LeaseGrant', { ID: lease, TTL: 600 });
    revisions.push((await call('Put', { key: 'h/a', lease })).header.revision);
  }
  await ask('DEL h/a', `LEASE h/a v ${'a'.repeat(24)} 60000`);
  const leases: unknown[] = [];
  for (const revision of [...revisions, 0]) leases.push((await call('Range', { ...all, revision })).kvs[0]?.lease);
  expect(leases).toEqual([1, 2, 0, 0]);
});

it('REVERT neither deletes nor restores the keys of a lease', async () => {
  const { call, ask, putAll, revision } = await scene();
  for (const ID of [1, 2]) await call('LeaseGrant', { ID, TTL: 600 });
  await putAll(['h/ended'], 'v', { lease: 1 });
  const start = await revision();
  await call('LeaseRevoke', { ID: 1 });
  await putAll(['h/alive'], 'v', { lease: 2 });
  await putAll(['h/plain']);
  expect(await ask(`REVERT h/ h0 ${start}`)).toBe(1);
  expect(keysOf(await call('Range', all))).toEqual(['h/alive']);
});

it('keeps a history from being removed while a lease has one of its keys', async () => {
  const { call, ask, request } = await scene();
  await request({ action: 'add', prefix: btoa('i/') });
  await call('LeaseGrant', { ID: 1, TTL: 600 });
  for (const key of ['h/a', 'i/a']) await call('Put', { key, lease: 1 });
  expect((await request({ action: 'remove' })).error).toMatch(/belong to leases of etcd's API/);
  await ask('SET h/a detached');
  expect(await request({ action: 'remove' })).toEqual({ done: true });
  await call('LeaseRevoke', { ID: 1 });
  expect(await ask('KEYS *')).toEqual(['h/a']);
});

it('keeps a lease whose renewals wait behind a backlog after a short stall, and ends a dead one', async () => {
  const { cluster, call, client, clientOf } = await scene();
  for (const ID of [1, 2]) await call('LeaseGrant', { ID, TTL: 3 });
  await cluster.sleep(1_500);
  for (const { disk } of cluster.nodes) disk.hold();
  for (let i = 0; i < 12; i++)
    clientOf(1)
      .client.call('Put', { key: `h/${i}`, value: 'v'.repeat(1e6) })
      .catch(() => {});
  await cluster.sleep(100);
  const seconds: number[] = [];
  const stream = client.open('LeaseKeepAlive', { message: ({ TTL }) => seconds.push(TTL), end() {} });
  for (let i = 0; i < 6; i++, await cluster.sleep(500)) stream.send({ ID: 1 });
  for (const { disk } of cluster.nodes) disk.letGo();
  await cluster.until(() => seconds.length === 6);
  expect(seconds).toEqual(Array(6).fill(3));
  await cluster.sleep(7_000);
  expect(await call('LeaseLeases')).toMatchObject({ leases: [] });
});

it('renews the leases of a stream in shared requests, and answers in order', async () => {
  const { cluster, client, settled, revision } = await scene();
  const ids = Array.from({ length: 2_000 }, (_, i) => i + 1);
  await settled(Promise.all(ids.map((ID) => client.call('LeaseGrant', { ID, TTL: 100 + ID }))));
  const start = await revision();
  const responses: Response[] = [];
  const stream = client.open('LeaseKeepAlive', { message: (response) => responses.push(response), end() {} });
  for (const ID of [...ids, 9_999, 1]) stream.send({ ID });
  await cluster.until(() => responses.length === 2_002);
  expect(responses.map(({ TTL }) => TTL)).toEqual([...ids.map((id) => 100 + id), 0, 101]);
  expect((await revision()) - start).toBeLessThan(20);
});

it('ends 2,000 leases that are due together within a second', async () => {
  const { cluster, client, call, settled } = await scene();
  await settled(Promise.all(Array.from({ length: 2_000 }, () => client.call('LeaseGrant', { TTL: 5 }))));
  expect((await call('LeaseLeases')).leases).toHaveLength(2_000);
  await cluster.sleep(6_000);
  expect((await call('LeaseLeases')).leases).toEqual([]);
});

it('renews the leases of many streams in one request', async () => {
  const { call, client, settled, nodeOf } = await scene();
  const ids = Array.from({ length: 50 }, (_, i) => i + 1);
  for (const ID of ids) await call('LeaseGrant', { ID, TTL: 100 + ID });
  const executeCall = vi.spyOn(nodeOf(2).executor.dispatcher, 'executeCall');
  const replies = await settled(Promise.all([...ids, 99].map((ID) => client.call('LeaseKeepAlive', { ID }))));
  expect(replies.map(({ TTL }) => TTL)).toEqual([...ids.map((ID) => 100 + ID), 0]);
  expect(executeCall.mock.calls.length).toBeLessThan(10);
});
