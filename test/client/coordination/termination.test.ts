/** How waits, work and clients end, and what a user is told. */
import { once } from 'node:events';
import { expect, it } from 'vitest';
import { collect, inCluster, isolate, keysOf, tapped, track } from './support.js';

const one = { nodes: 1 };
const bad = (value: unknown) => value as never;
/** Rejects with an AbortError of Node.js. */
const stoppedBy = ({ signal }: { signal: AbortSignal }) => once(new EventTarget(), 'never', { signal });

it('waiting calls fail with the node’s address if the client has never reached a node', () =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster, { timeoutMs: 3_000 });
    isolate(cluster, host);
    const calls = [db.lock('a'), db.election('e').campaign('v'), db.watch('').next(), db.mirror('')];
    const ends = calls.map((call) => track<unknown>(call));
    const patient = track(db.lock('a', { timeoutMs: Number.POSITIVE_INFINITY }));
    await cluster.sleep(3_100);
    const error = { code: 'unreachable', message: expect.stringContaining('node1:8080: no connection') };
    expect(ends).toMatchObject(Array(4).fill({ error }));
    expect(patient.isSettled).toBe(false);
  }, one));

it('close() does not release a lock while its work is running, and that work can still write', () =>
  inCluster(async (cluster) => {
    const db = cluster.db();
    const working = track(
      db.withLock('a', { ttlMs: 500 }, async (lock) => {
        await once(lock.signal, 'abort');
        await cluster.sleep(2_000);
        return db.set('x', '1', { fence: lock });
      }),
    );
    await cluster.sleep(100);
    const next = track(cluster.db().lock('a'));
    const closing = track(db.close());
    await cluster.sleep(1_900);
    expect([next.isSettled, closing.isSettled]).toEqual([false, false]);
    await cluster.sleep(300);
    expect([working.value, next.isSettled, closing.isSettled]).toEqual([true, true, true]);
  }, one));

it('awaiting close() inside withLock does not deadlock, and releases the lock after the timeout', () =>
  inCluster(async (cluster) => {
    const db = cluster.db({ timeoutMs: 1_000 });
    await expect(db.withLock('a', () => db.close())).rejects.toMatchObject({ code: 'closed' });
    expect(await keysOf(cluster)).toEqual([]);
  }, one));

it('withLock rejects with lock-lost if its work is aborted by losing the lock', () =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster);
    const working = track(db.withLock('a', { ttlMs: 500 }, stoppedBy));
    await cluster.sleep(100);
    isolate(cluster, host);
    await cluster.until(() => working.isSettled);
    expect(working.error).toMatchObject({ code: 'lock-lost', definite: false, cause: { name: 'AbortError' } });
  }, one));

it('waiting for a mirror’s change after a revision resolves whether the change has arrived or arrives later', () =>
  inCluster(async (cluster) => {
    const db = cluster.db();
    const mirror = await db.mirror('p/');
    const { revision } = mirror;
    await db.set('p/a', '1');
    await cluster.sleep(100);
    const ends = [revision, mirror.revision, 1e9].map((after) => track(mirror.changed({ after })));
    const settled = () => cluster.sleep(100).then(() => ends.map(({ isSettled }) => isSettled));
    expect(await settled()).toEqual([true, false, false]);
    await db.set('p/a', '2');
    expect(await settled()).toEqual([true, true, false]);
  }, one));

it('a watch from a future revision starts with a reset, and a watch from the newest revision does not', () =>
  inCluster(async (cluster) => {
    const db = cluster.db();
    await db.set('p/a', '1');
    const { revision } = await db.mirror('p/');
    const [ahead, level] = [1e9, revision].map((after) => collect(db.watch('p/', { after })));
    await cluster.sleep(100);
    expect([ahead!.items, level!.items]).toMatchObject([[{ type: 'reset' }, { key: 'p/a', isLast: true }], []]);
  }, one));

it('a lock and a lease can be disposed of', () =>
  inCluster(async (cluster) => {
    const db = cluster.db();
    for (const held of [await db.lock('a'), await db.lease('k', 'v')]) await held[Symbol.asyncDispose]();
    expect(await keysOf(cluster)).toEqual([]);
  }, one));

it('API misuse gets an error that names the remedy or the key', () =>
  inCluster(async (cluster) => {
    const db = cluster.db();
    expect(() => db.json.set('j', Promise.resolve(1))).toThrow('await it');
    await db.set('text', 'a');
    const refusal = { code: 'not-an-integer', message: expect.stringContaining('"text"') };
    await expect(db.increment('text')).rejects.toMatchObject(refusal);
    await expect(db.limit('text', { max: 1, windowMs: 100 })).rejects.toMatchObject(refusal);
    const fenced = bad({ fence: await db.lock('a') });
    await expect(db.transaction((tx) => tx.set('k', 'v', fenced))).rejects.toThrow('transaction(fn, { fence })');
    const host = cluster.world.addHost('app');
    expect(() => cluster.world.network.partition([host], bad(cluster.nodes))).toThrow('node.host');
    expect(() => cluster.partition(bad(host))).toThrow('takes nodes');
    expect(() => cluster.db({ nodes: bad([1]) })).toThrow('cluster.node(1)');
    expect(() => cluster.db({ host: bad('app') })).toThrow('addHost');
  }, one));
