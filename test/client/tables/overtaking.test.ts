/** A table's reads overtake the client's table writes, and nothing else. */
import { expect, it } from 'vitest';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { inCluster, tapped, track } from '../coordination/support.js';
import { idsOf, Users, userOf } from './support.js';

const diskMs = 100;

/** A client whose reads have met its writes, in a cluster whose writes are slow and whose reads are not. */
async function busyClient(cluster: SimCluster) {
  const client = tapped(cluster);
  const users = client.db.table(Users);
  await users.insert(userOf(0));
  for (const node of cluster.nodes) node.diskDelayMs = [diskMs, diskMs];
  let count = 0;
  /** Resolves when a table write is on its way. */
  const beginInsert = async () => {
    const insert = users.insert(userOf(3 * ++count));
    await cluster.sleep(5);
    return { insert, state: track(insert) };
  };
  const { insert } = await beginInsert();
  await Promise.all([users.get('u0'), insert]);
  return { ...client, users, beginInsert };
}

it('no read waits for an open table write, and each sees the acknowledged ones', () =>
  inCluster(async (cluster) => {
    const { users, beginInsert } = await busyClient(cluster);
    const { insert, state } = await beginInsert();
    expect(await users.get('u3')).toEqual(userOf(3));
    expect(await users.getMany(['u3'])).toEqual([userOf(3)]);
    expect(await users.getBy('email', { email: '3@example.com' })).toEqual(userOf(3));
    expect(idsOf(await users.page('byTeam'))).toEqual(['u0', 'u3']);
    expect(await users.count('id')).toBe(2);
    expect(state.isSettled).toBe(false);
    await insert;
    expect(await users.count('id')).toBe(3);
  }));

it.each([
  ['a plain write', ['DEL', 'app/users#r/u0']],
  ['a flush', ['FLUSHDB']],
])('a read sees %s that was not awaited', (_, [name, ...args]) =>
  inCluster(async (cluster) => {
    const { db, users, beginInsert } = await busyClient(cluster);
    await beginInsert();
    void db.command(name!, ...args);
    expect(await users.get('u0')).toBeUndefined();
  }));

it('a plain read still sees an open table write', () =>
  inCluster(async (cluster) => {
    const { db, beginInsert } = await busyClient(cluster);
    await beginInsert();
    expect(await db.exists('app/users#r/u6')).toBe(true);
  }));

it('with stale reads, all calls stay on one connection', () =>
  inCluster(
    async (cluster) => {
      const { users, beginInsert, packets } = await busyClient(cluster);
      await beginInsert();
      expect(await users.get('u6')).toEqual(userOf(6));
      expect(packets).not.toContain('PING\n');
    },
    { options: { read: 'stale' } },
  ));

it('reads see every acknowledged write while nodes are killed, and `close` ends both connections', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const users = db.table(Users);
    let isKilling = true;
    let next = 0;
    const loops = Array.from({ length: 4 }, async (_, at) => {
      while (isKilling) {
        const user = await users.insert(userOf(next++));
        await cluster.sleep(at);
        expect(await users.getBy('email', { email: user.email! })).toEqual(user);
        await cluster.sleep(10);
      }
    });
    for (const node of cluster.nodes) {
      await cluster.sleep(300);
      cluster.kill(node);
      await cluster.sleep(1_500);
      cluster.restart(node);
    }
    isKilling = false;
    await Promise.all(loops);
    expect(await users.count('id')).toBe(next);
    await db.close();
    await cluster.sleep(1_000);
    expect(cluster.nodes.map(({ running }) => running!.connections)).toEqual([0, 0, 0]);
  }));
