/** With `--read stale`, a write must not rely on what its node shows of a record. */
import { describe, expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { inCluster } from '../coordination/support.js';
import { clean, type User, Users, userOf } from './support.js';

const options = { read: 'stale' } as const;

describe.each([
  ['lags', 0],
  ['knows no leader', 3_000],
])('a node that %s, and lacks a record,', (_, cutOffMs) => {
  it.each<[string, (db: Db) => Promise<unknown>, User | undefined]>([
    ['a delete', (db) => db.table(Users).delete('u1'), undefined],
    ['an update', (db) => db.table(Users).update('u1', { score: 9 }), { ...userOf(1), score: 9 }],
    [
      'a deleteMany',
      (db) =>
        db
          .table(Users)
          .deleteMany('byTeam', { where: { team: 't1' } })
          .then(Boolean),
      undefined,
    ],
    [
      'an upsert',
      async (db) => (await db.table(Users).upsert('email', userOf(1), { score: 9 })).record,
      { ...userOf(1), score: 9 },
    ],
    ['a delete in a transaction', (db) => db.transaction((tx) => tx.table(Users).delete('u1')), undefined],
  ])('does not lose %s', (_, write, expected) =>
    inCluster(
      async (cluster) => {
        const leader = await cluster.leader();
        const follower = cluster.nodes.find((node) => node !== leader)!;
        const users = cluster.db({ nodes: [leader] }).table(Users);
        const stale = cluster.db({ nodes: [follower] });
        await stale.table(Users).insert(userOf(0));
        cluster.partition(follower);
        await cluster.sleep(cutOffMs);
        await users.insert(userOf(1));
        const written = write(stale);
        await cluster.sleep(200);
        cluster.heal();
        expect([await written, await users.get('u1')]).toEqual([expected ?? true, expected]);
      },
      { options },
    ));
});

it('an update of a missing record does not remove one that its transaction inserts meanwhile', () =>
  inCluster(
    async (cluster) => {
      const db = cluster.db();
      await db.table(Users).sync();
      for (const id of ['a', 'b'])
        await db.transaction((tx) => {
          const calls = [() => tx.table(Users).insert({ id }), () => tx.table(Users).update(id, {})];
          return Promise.all((id === 'a' ? calls : calls.reverse()).map((call) => call()));
        });
      expect([await db.table(Users).delete('c'), await db.table(Users).verify()]).toEqual([false, clean(2)]);
    },
    { nodes: 1, options },
  ));

it.each([0, 3_000])('anyOf reads a current snapshot although its node is cut off for %i ms', (cutOffMs) =>
  inCluster(
    async (cluster) => {
      const leader = await cluster.leader();
      const follower = cluster.nodes.find((node) => node !== leader)!;
      const stale = cluster.db({ nodes: [follower] }).table(Users);
      for (const n of [0, 1, 2, 3]) await stale.insert(userOf(n));
      cluster.partition(follower);
      await cluster.sleep(cutOffMs);
      await cluster
        .db({ nodes: [leader] })
        .table(Users)
        .update('u1', { team: 't2' });
      const anyOf = { team: ['t0', 't1'] };
      expect((await stale.page('byTeam', { anyOf, offset: 1 })).items).toEqual([userOf(3)]);
      expect(await stale.count('byTeam', { anyOf })).toBe(2);
    },
    { options },
  ));
