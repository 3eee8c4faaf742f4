/** Leases and registrations beside a successor that has the same key and value. */
import { describe, expect, it } from 'vitest';
import type { Db, DistributedError, Fence } from '../../../src/client/client.js';
import { defineTable, unchecked } from '../../../src/client/client.js';
import { collect, inCluster, isolate, keysOf, redis, tapped, track } from './support.js';

const one = { nodes: 1 };
const lost = { code: 'lock-lost' };

const fencedWrites = (db: Db, fence: Fence) => [
  () => db.set('app/x', '1', { fence }),
  () => db.rpush('app/list', ['a'], { fence }),
  () => db.blpop('app/list', { fence, timeoutMs: 1_000 }),
  () => db.transaction((tx) => tx.set('app/x', '2'), { fence }),
  () =>
    db.transaction(async (tx) => void (await tx.hset('app/hash', { f: await tx.get('app/x').then(String) })), {
      fence,
    }),
  () => db.transaction(() => {}, { fence }),
  () => db.table(defineTable('app/rows', { schema: unchecked<{ id: string }>() })).put({ id: 'a' }, { fence }),
];

describe('a lease', () => {
  it('does not delete the key of a restarted process as it closes', () =>
    inCluster(async (cluster) => {
      const [old, restarted] = [cluster.db(), cluster.db()];
      await old.lease('api', 'up');
      const lease = await restarted.lease('api', 'up');
      await old.close();
      await cluster.sleep(15_000);
      expect([lease.held, await restarted.get('api')]).toEqual([true, 'up']);
    }, one));

  it.each([
    0, 2,
  ])('is no fence once a successor has the same value, in database %i, for a restricted user', (database) =>
    inCluster(async (cluster) => {
      await redis(cluster, 'ACL SETUSER app on >secret-password ~app/* +@all -@admin');
      const db = cluster.db({ user: 'app', password: 'secret-password', database });
      const old = await db.lease('app/é', 'up');
      for (const write of fencedWrites(db, old)) await write();
      await db.rpush('app/list', ['b']);
      await cluster.db({ database }).lease('app/é', 'up');
      for (const write of fencedWrites(db, old)) await expect(write(), `${write}`).rejects.toMatchObject(lost);
    }, one));

  it('counts only the conditions of the caller in `failed`', () =>
    inCluster(async (cluster) => {
      const db = cluster.db();
      const fence = await db.lease('k', 'up');
      expect(await db.atomic().check('x', { exists: true }).commit({ fence })).toEqual({ ok: false, failed: 0 });
    }, one));

  it('is no fence after a DEL and another SET NX of the same value', () =>
    inCluster(async (cluster) => {
      const { db } = tapped(cluster);
      const fence = await db.lease('k', 'up', { ttlMs: 600_000 });
      await db.rpush('app/list', ['a']);
      await db.delete('k');
      await db.command('SET', 'k', 'up', 'NX', 'PX', '600000');
      for (const write of fencedWrites(db, fence)) await expect(write(), `${write}`).rejects.toMatchObject(lost);
    }));

  it('shares rounds among its fenced writes', () =>
    inCluster(async (cluster) => {
      const { db } = tapped(cluster);
      const fence = await db.lease('k', 'up');
      const { commit } = await cluster.status(await cluster.leader());
      await Promise.all(Array.from({ length: 200 }, (_, n) => db.set(`${n}`, 'v', { fence })));
      expect((await cluster.status(await cluster.leader())).commit - commit).toBeLessThan(20);
    }));

  it('leaves a value that its own fenced transaction has written', () =>
    inCluster(async (cluster) => {
      const db = cluster.db();
      const fence = await db.lease('job', 'running');
      await db.transaction((tx) => tx.set('job', 'done'), { fence });
      expect([await fence.release(), await db.get('job'), await keysOf(cluster)]).toEqual([false, 'done', ['job']]);
    }, one));
});

describe('a registration', () => {
  it('changes its value, keeps it through an outage, and reports that outage', () =>
    inCluster(async (cluster) => {
      const { db, host, warnings } = tapped(cluster);
      const events = collect(cluster.db().watch('api/'));
      await cluster.sleep(100);
      const registration = await db.space('api/').register('1', { state: 'up' }, { ttlMs: 600 });
      await cluster.sleep(2_000);
      await registration.update({ state: 'draining' });
      isolate(cluster, host);
      await expect(registration.update({ state: 'never' }, { timeoutMs: 100 })).rejects.toThrow();
      await cluster.sleep(30_000);
      cluster.heal();
      await cluster.sleep(5_000);
      expect([await registration.release(), await keysOf(cluster)]).toEqual([true, []]);
      await cluster.sleep(2_000);
      const seen = events.items.map(({ type, value }) => (type === 'set' ? JSON.parse(value).state : type));
      // The network delivers the rejected update after the outage.
      expect(seen).toEqual(['up', 'draining', 'expire', 'never', 'draining', 'delete']);
      expect(warnings).toEqual([expect.stringContaining('"api/1" may not be registered')]);
      await expect(registration.update({ state: 'up' })).rejects.toMatchObject(lost);
    }, one));

  it('yields to a successor, and returns when that has gone', () =>
    inCluster(async (cluster) => {
      const [db, next] = [cluster.db(), cluster.db()];
      const errors: DistributedError[] = [];
      const first = await db.register('api', 'old', { ttlMs: 600, onError: (error) => errors.push(error) });
      await next.register('api', 'new', { ttlMs: 600, onError: (error) => expect.unreachable(error.message) });
      await cluster.sleep(2_000);
      await expect(first.update('older')).rejects.toMatchObject(lost);
      expect([await db.get('api'), errors[0]]).toMatchObject(['new', lost]);
      await next.close();
      await cluster.sleep(250);
      expect(await db.get('api')).toBe('old');
    }, one));

  it('does not undo an update that overlaps with the renewal of a deleted key', () =>
    inCluster(async (cluster) => {
      const { db, sent } = tapped(cluster);
      const registration = await db.register('api', 'up', { ttlMs: 600 });
      await db.delete('api');
      await cluster.until(() => sent('RENEW') > 0);
      await cluster.sleep(0.05);
      await registration.update('draining');
      await cluster.sleep(1_000);
      expect(await db.get('api')).toBe('draining');
    }, one));

  it('is removed when its client closes, also while it is being requested', () =>
    inCluster(async (cluster) => {
      const db = cluster.db();
      await db.register('a', 'up');
      const pending = [track(db.register('b', 'up')), track(db.lease('c', 'up'))];
      await db.close();
      await cluster.sleep(5_000);
      expect([pending.map(({ error }) => error), await keysOf(cluster)]).toMatchObject([
        [{ code: 'closed' }, { code: 'closed' }],
        [],
      ]);
    }, one));
});

it.each([
  '+@all -acl -del',
  '+@all -acl -delex',
  '+@connection +get +set +pexpire +del +delex +scan +changes',
])('a user with the rules %s can lock, wait and lease', (rules) =>
  inCluster(async (cluster) => {
    await redis(cluster, `ACL SETUSER app on >secret-password ~jobs/a* ${rules}`);
    const db = cluster.db({ user: 'app', password: 'secret-password' });
    const [lock, lease] = [await db.lock('jobs/a', { ttlMs: 300 }), await db.lease('jobs/a1', 'up', { ttlMs: 300 })];
    const next = db.lock('jobs/a', { ttlMs: 300 });
    await cluster.sleep(1_000);
    expect([await lock.release(), await lease.release(), (await next).held]).toEqual([true, true, true]);
    await expect(db.get('\0lease:other\0lock:'.padEnd(42, '0'))).rejects.toMatchObject({ code: 'denied' });
  }, one));

it('db.command refuses an ACQUIRE that would block later calls', () =>
  inCluster(async (cluster) => {
    const db = cluster.db();
    const args = ['job', 'a'.repeat(24), 9_000, 'WAIT'];
    expect(() => db.command('ACQUIRE', ...args, 100)).toThrow('would block later calls');
    expect(await db.command('ACQUIRE', ...args, 0)).toHaveLength(3);
  }, one));
