/** A cluster whose record of the members is full of removed ones. */
import { expect, it, onTestFinished, vi } from 'vitest';
import * as ask from '../../../../src/core/replica/membership/ask.js';
import { Kind, type Member, maxRecordBytes } from '../../../../src/core/replica/membership/members.js';
import type { ReplicaHost } from '../../../../src/core/replica/replica.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import type { ClusterStatus } from '../../../../src/shared/protocol/cluster.js';
import type { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { alone, change, joining, statusOf, voters } from '../../../support/sim-clusters.js';

/** Each takes 40 bytes of the record. */
const removed = (id: number): Member => ({
  id,
  kind: Kind.removed,
  address: `gone-${id}.test:800`,
  identity: new Uint8Array(16),
});

/** Lets node 1 commit a record that has no space for another member. */
async function fill(cluster: SimCluster): Promise<void> {
  const { replica } = cluster.node(1).running as NodeRuntime;
  const own = replica.roster.members;
  const count = Math.floor((maxRecordBytes - 4 - 32 * own.length) / 40);
  const next = [...own, ...Array.from({ length: count }, (_, at) => removed(1_000 + at))];
  let isDone = false;
  replica.changes.add(
    (members) => (members.length > count ? { kind: 'reached' } : { kind: 'step', next, log: '' }),
    ({ ok }) => {
      isDone = ok;
    },
  );
  replica.wake();
  await cluster.until(() => isDone);
}

const listedIds = async (cluster: SimCluster, id: number) =>
  (await statusOf(cluster, cluster.node(id))).members.map((member) => member.id);

it('a full member record admits new ids by dropping as few of the oldest removed members as possible', async () => {
  const cluster = await alone('full record');
  cluster.start(cluster.node(2), joining(1));
  await voters(cluster, [1, 2]);
  await fill(cluster);
  const before = await listedIds(cluster, 1);
  expect(await change(cluster, { request: 'remove', id: 2 })).not.toHaveProperty('error');
  expect(await listedIds(cluster, 1)).toEqual(before);
  for (const id of [3, 4]) cluster.start(cluster.node(id), joining(1));
  await voters(cluster, [1, 3, 4]);
  expect(await listedIds(cluster, 4)).toEqual([1, 2, 3, 4, ...before.slice(4)]);
  expect(await cluster.ask(cluster.node(3), 'SET k v')).toBe('OK');
});

it.each([
  [false, 'is an old copy'],
  [true, undefined],
])('an unknown voter in an uncommitted member record marks the data directory as an old copy, unless the record is full (full: %s)', async (isFull, text) => {
  const cluster = await alone('forgotten voter');
  if (isFull) await fill(cluster);
  const node = cluster.node(1);
  const own = await statusOf(cluster, node);
  const forgotten = { ...own.members[0]!, id: 9, address: 'node9:8080', identity: 'f'.repeat(32) };
  const stale: ClusterStatus = { ...own, id: 9, asOf: own.asOf + 9, committed: false, members: [forgotten] };
  const askStatus = vi.spyOn(ask, 'askStatus');
  onTestFinished(() => askStatus.mockRestore());
  askStatus.mockImplementationOnce((_env, _address, _ms, heard) => {
    heard(stale, '', false);
    return () => {};
  });
  (node.running as unknown as ReplicaHost).choice.clusterDiscovery.onRefused(forgotten.address);
  await cluster.sleep(100);
  expect(node.failure?.match(/is an old copy/)?.[0]).toBe(text);
});
