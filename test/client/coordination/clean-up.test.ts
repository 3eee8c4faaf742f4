/** A lock that its client has given up must not block others until its TTL ends. */
import { expect, it } from 'vitest';
import { inCluster, keysOf, tapped, track } from './support.js';

const one = { nodes: 1 };
const longLived = { ttlMs: 500_000 };

it('a release that has failed is sent again after an outage that is longer than the timeout', () =>
  inCluster(async (cluster) => {
    const lock = await tapped(cluster, { timeoutMs: 1_000 }).db.lock('a', longLived);
    cluster.kill(cluster.node(1));
    await cluster.sleep(100);
    await expect(lock.release()).rejects.toMatchObject({ definite: true });
    await cluster.sleep(20_000);
    cluster.restart(cluster.node(1));
    await cluster.sleep(10_000);
    expect(await keysOf(cluster)).toEqual([]);
  }, one));

it('a lock and a lease that have expired only by the clock of their client are deleted', () =>
  inCluster(async (cluster) => {
    const { db, engine } = tapped(cluster);
    const claims = [await db.lock('a', longLived), await db.lease('b', 'up', longLived)];
    engine.leaseNow = () => engine.now() + longLived.ttlMs;
    expect(claims.map(({ held }) => held)).toEqual([false, false]);
    await cluster.sleep(100);
    expect(await keysOf(cluster)).toEqual([]);
  }, one));

it('a waiter that loses its place lets the next waiter of its client go first', () =>
  inCluster(async (cluster) => {
    const db = cluster.db();
    const lock = await db.lock('a');
    const waiters = [track(db.lock('a', { ttlMs: 600 })), track(db.lock('a', longLived))];
    await cluster.sleep(100);
    await db.delete((await keysOf(cluster)).sort().find((key) => key.includes('~'))!);
    await cluster.sleep(1_000);
    await lock.release();
    await cluster.sleep(100);
    expect(waiters.map(({ value }) => value?.held)).toEqual([undefined, true]);
  }, one));
