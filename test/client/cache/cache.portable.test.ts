/** `db.cache` in simulated clusters. */
import { runInNewContext } from 'node:vm';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { KeyvDistributed } from '../../../src/client/cache/keyv.js';
import { Remote } from '../../../src/client/cache/remote.js';
import type { CacheOptions } from '../../../src/client/client.js';
import { Engine } from '../../../src/client/core/engine.js';
import { DistributedError } from '../../../src/client/core/errors.js';
import { cacheRequest } from '../../../src/shared/protocol/cluster.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { change } from '../../support/sim-clusters.js';
import { inCluster, isolate, keysOf, redis, tapped, track } from '../coordination/support.js';

function app(cluster: SimCluster, options: Partial<CacheOptions> = {}, database = 0) {
  const client = tapped(cluster, { database });
  return { ...client, cache: client.db.cache<unknown>('é/', { ttlMs: 600_000, ...options }) };
}
type App = ReturnType<typeof app>;

/** A test with two processes. */
const withTwo = (test: (cluster: SimCluster, a: App, b: App) => Promise<void>) => () =>
  inCluster((cluster) => test(cluster, app(cluster), app(cluster)));

const slow = (cluster: SimCluster, ms: number, value: unknown) => vi.fn(() => cluster.sleep(ms).then(() => value));
const hangs = () => new Promise(() => {});

describe('values', () => {
  it(
    "are JSON or bytes, and callers cannot mutate each other's copies",
    withTwo(async (_, { cache }) => {
      for (const value of [null, 0, '', '?', { a: ['😀'] }, Buffer.alloc(0), Buffer.from([0, 255]), 'x'.repeat(2e6)]) {
        await cache.set('k', value);
        expect([await cache.get('k'), await cache.get('k')]).toEqual([value, value]);
      }
      for (const make of [() => [1], () => Buffer.from([1])]) {
        await cache.delete('k');
        for (let call = 0; call < 3; call++) ((await cache.getOrSet('k', make)) as number[])[0] = 2;
        expect(await cache.get('k')).toEqual(make());
      }
      await cache.getOrSet('large', () => 'x'.repeat(2e6));
      expect(await cache.get('large')).toHaveLength(2e6);
    }),
  );

  it.each([
    'json',
    'msgpack',
  ] as const)('with %s encoding, __proto__ is stored as data, and callers do not share nested objects', (encoding) =>
    inCluster(async (cluster) => {
      const { cache } = app(cluster, { encoding });
      for (const depth of [0, 100]) {
        const text = `{"__proto__":{"a":[1]},"deep":${'['.repeat(depth)}0${']'.repeat(depth)}}`;
        await cache.set('k', JSON.parse(text));
        for (const value of [...(await Promise.all([cache.get('k'), cache.get('k')])), await cache.get('k')]) {
          expect([JSON.stringify(value), Object.getPrototypeOf(value)]).toEqual([text, Object.prototype]);
          Object.values(value as object)[0].a.push(2);
        }
      }
    }));

  it(
    'getOrSet returns a value that JSON cannot preserve, stores nothing, and warns once',
    withTwo(async (_, { cache, warnings }) => {
      const compute = () => ({ average: 0 / 0 });
      const [one, other] = await Promise.all([cache.getOrSet('k', compute), cache.getOrSet('k', compute)]);
      expect([one, other, one === other]).toEqual([compute(), compute(), false]);
      expect([await cache.get('k'), await cache.getOrSet('k', () => 1n)]).toEqual([undefined, 1n]);
      expect(warnings.filter((text) => text.includes('did not store'))).toEqual([expect.stringContaining('NaN')]);
      expect([await cache.getOrSet('k', () => 2), await cache.get('k')]).toEqual([2, 2]);
    }),
  );

  it('a value that JSON cannot preserve is refused, and MessagePack preserves it', () =>
    inCluster(async (cluster) => {
      const packed = app(cluster, { encoding: 'msgpack' });
      const lossy = [
        new Set(['a']),
        new Map([[null, { a: 1 }]]),
        new ArrayBuffer(2),
        Buffer.from('a'),
        Float64Array.of(1),
      ];
      for (const inner of lossy) {
        const { cache } = app(cluster);
        await cache.set('k', { empty: {}, date: new Date() });
        expect(() => cache.set('k', { inner })).toThrow(`the ${inner.constructor.name} in`);
        expect(await cache.getOrSet('j', () => ({ inner }))).toEqual({ inner });
      }
      const value = { lossy, others: [new Date(-5), 1n, -(2n ** 90n), 2 ** 53, 0.1, undefined, new Map(), {}, /a/g] };
      for (let call = 0; call < 4; call++) {
        const got = (await packed.cache.getOrSet('k', () => value)) as typeof value;
        expect(got).toStrictEqual(value);
        (got.lossy[3] as Buffer).fill(0);
      }
      await packed.db.bytes.set('é/cut', Buffer.from('%\x92\x01', 'latin1'));
      expect([await packed.cache.get('cut'), await app(cluster).cache.get('k')]).toEqual([undefined, undefined]);
      expect(() => packed.cache.set('k', Object.assign(value, { value }))).toThrow(/circular/);
    }));

  it('a value of an unusual type is preserved or refused, but never silently changed', () =>
    inCluster(async (cluster) => {
      const [json, { cache }] = [app(cluster), app(cluster, { encoding: 'msgpack' })];
      const texts = [-0, `\ufeff${'x'.repeat(300)}`, { '\ud800': `\udc00${'x'.repeat(300)}` }];
      const views = [runInNewContext('Int16Array.of(1, 2).subarray(1)'), new (class extends Float32Array {})(1)];
      expect(await cache.getOrSet('k', () => [texts, views])).toStrictEqual([
        texts,
        [Int16Array.of(2), Float32Array.of(0)],
      ]);
      for (const opaque of [new URLSearchParams('a=1'), new Error('a'), Promise.resolve()])
        expect(() => cache.set('k', { opaque })).toThrow(opaque.constructor.name);
      const page = { query: new URLSearchParams('a=1'), rows: [1] };
      Object.assign(page.rows, { page });
      expect(() => json.cache.set('k', page)).toThrow('URLSearchParams');
    }));

  it('the Keyv iterator also yields values that are too large for a listing reply', () =>
    inCluster(
      async (cluster) => {
        const store = new KeyvDistributed(app(cluster).db, 'é/', { ttlMs: 60_000, timeoutMs: 10_000 });
        const lengths = { a: 1, b: 8 * 1024 ** 2 - 200, c: 2 };
        for (const [key, length] of Object.entries(lengths)) await store.set(key, Buffer.alloc(length, 'x'));
        const found: Record<string, number> = {};
        for await (const [key, value] of store.iterator<Buffer>()) found[key] = value.length;
        expect(found).toEqual(lengths);
      },
      { nodes: 1 },
    ));

  it(
    'a value written by another program is a miss, and undefined is not stored',
    withTwo(async (cluster, { db, cache }) => {
      expect(await cache.getOrSet('k', () => undefined)).toBeUndefined();
      await cluster.sleep(1_500);
      expect(await keysOf(cluster)).toEqual([]);
      for (const foreign of ['', '{}', '={', '?']) {
        await db.set(`é/${foreign}`, foreign);
        expect([await cache.getOrSet(foreign, () => 1), await cache.get(foreign)]).toEqual([1, 1]);
      }
    }),
  );

  it(
    'values expire, and clear() removes values but not locks',
    withTwo(async (cluster, { db, cache }) => {
      await Promise.all([cache.set('short', 1, { ttlMs: 200 }), cache.set('k', 1), db.lock('é/lock')]);
      expect([await cache.get('short'), await cache.get('k')]).toEqual([1, 1]);
      await cluster.sleep(200);
      expect([await cache.get('short'), await cache.clear(), await cache.get('k')]).toEqual([undefined, 1, undefined]);
      expect(await keysOf(cluster)).toHaveLength(1);
    }),
  );

  it(
    'invalid values and options throw synchronously',
    withTwo(async (_, { db, cache }) => {
      expect(() => db.cache('', { ttlMs: 1 })).toThrow(/prefix must not be empty/);
      expect(() => db.cache('p', undefined as never)).toThrow(/ttlMs must be/);
      expect(() => db.cache('p', {} as never)).toThrow(/ttlMs must be/);
      expect(() => cache.set('k', 1, { ttl: 1 } as never)).toThrow(/no option 'ttl'/);
      expect(() => cache.getOrSet('k', 1 as never)).toThrow(/compute must be a function/);
      expect(db.cache('é/', { ttlMs: 600_000 })).toBe(cache);
      await db.close();
      await expect(cache.get('k')).rejects.toMatchObject({ code: 'closed' });
    }),
  );
});

describe('the value for a cache miss', () => {
  it(
    'is computed once across all processes, even if that outlasts a lease',
    withTwo(async (cluster, a, b) => {
      const compute = slow(cluster, 8_000, 'v');
      const calls: Promise<unknown>[] = [];
      for (; calls.length < 100; await cluster.sleep(150))
        for (const { cache } of [a, b]) calls.push(cache.getOrSet('k', compute));
      expect(new Set(await Promise.all(calls))).toEqual(new Set(['v']));
      expect(compute).toHaveBeenCalledOnce();
    }),
  );

  it(
    'is neither stored nor given to later callers if the key is deleted during its computation',
    withTwo(async (cluster, a, b) => {
      const { cache } = app(cluster, { maxStaleMs: 100 });
      const first = cache.getOrSet('k', slow(cluster, 800, 'old'));
      await cluster.sleep(100);
      await b.cache.delete('k');
      await cluster.sleep(200);
      expect([await cache.getOrSet('k', () => 'new'), await first, await a.cache.get('k')]).toEqual([
        'new',
        'old',
        'new',
      ]);
    }),
  );

  it(
    "is computed by the next process when the first one's function throws",
    withTwo(async (cluster, a, b) => {
      const failing = track(a.cache.getOrSet('k', () => cluster.sleep(200).then(() => Promise.reject('broken'))));
      await cluster.sleep(100);
      const next = track(b.cache.getOrSet('k', () => 'v'));
      await cluster.sleep(150);
      expect([failing.error, next.value]).toEqual(['broken', 'v']);
    }),
  );

  it.each<() => unknown>([
    () => undefined,
    () => Promise.reject('broken'),
    () => 1n,
    () => 'x'.repeat(9e6),
  ])('is computed by all waiters in parallel if the first result is not stored (%#)', (result) =>
    inCluster(async (cluster) => {
      const caches = Array.from({ length: 5 }, () => app(cluster).cache);
      const began = cluster.now;
      await Promise.allSettled(caches.map((cache) => cache.getOrSet('k', () => cluster.sleep(500).then(result))));
      expect(cluster.now - began).toBeLessThan(1_400);
    }));

  it.each([
    false,
    true,
  ])('overwrites the marker of an earlier undefined result, unless the key is deleted meanwhile (deleted: %s)', (isDeleted) =>
    withTwo(async (cluster, a, b) => {
      await a.cache.getOrSet('k', () => undefined);
      const call = b.cache.getOrSet('k', slow(cluster, 7_000, 'v'));
      await cluster.sleep(100);
      if (isDeleted) await a.cache.delete('k').then(() => a.cache.getOrSet('k', () => undefined));
      expect([await call, await a.cache.get('k')]).toEqual(['v', isDeleted ? undefined : 'v']);
    })());

  it.each([
    [undefined, [undefined, 1, 1]],
    [8_000, ['v', 0, 0]],
  ])('is either stored or causes a warning if computing it blocks the thread for 6 s (leaseMs: %s)', (leaseMs, expected) =>
    inCluster(async (cluster) => {
      const { cache, host, warnings } = app(cluster, { leaseMs });
      await cache.getOrSet('k', async () => {
        host.pause();
        await cluster.sleep(6_000);
        host.resume();
        return 'v';
      });
      const reports = warnings.filter((text) => text.includes('leaseMs'));
      expect([await cache.get('k'), cache.stats.expiredLeases, reports.length]).toEqual(expected);
    }));

  it.each([0, 1])('is computed and stored by a waiter in process %i if the first computation hangs', (at) =>
    withTwo(async (cluster, ...apps) => {
      void apps[0].cache.getOrSet('k', hangs);
      await cluster.sleep(100);
      const waiter = track(apps[at]!.cache.getOrSet('k', () => 'v'));
      await cluster.sleep(10_100);
      expect([waiter.value, await apps[1].cache.get('k')]).toEqual(['v', 'v']);
    })());

  it('is stored even if every computation takes longer than maxWaitMs', () =>
    inCluster(async (cluster) => {
      const { cache } = app(cluster, { maxWaitMs: 400 });
      const compute = slow(cluster, 1_000, 'v');
      const all = track(Promise.all(Array.from({ length: 50 }, () => cache.getOrSet('k', compute))));
      await cluster.sleep(2_000);
      expect([all.isSettled, await cache.get('k'), compute.mock.calls.length]).toEqual([true, 'v', 3]);
    }));
});

describe('a local copy', () => {
  it(
    'serves hits without a request, marks its key as recently used on the server, and is dropped when the cache is idle',
    withTwo(async (cluster, a) => {
      await a.cache.set('k', 1);
      for (let call = 0; call < 100; call++, await cluster.sleep(100)) expect(await a.cache.get('k')).toBe(1);
      expect(a.cache.stats).toMatchObject({ localHits: 99, remoteHits: 1, localKeys: 1 });
      expect(a.sent('EXISTS')).toBeGreaterThan(0);
      await cluster.sleep(62_000);
      const polls = a.sent('CHANGES');
      await cluster.sleep(2_000);
      expect([a.cache.stats.localBytes, a.sent('CHANGES')]).toEqual([0, polls]);
    }),
  );

  it.each([0, 3])('is dropped by any change of its key in database %i', (database) =>
    inCluster(
      async (cluster) => {
        const [a, b, key] = [app(cluster, {}, database), app(cluster, {}, database), 'k é'];
        const overrun = () => b.db.set('other', 'x'.repeat(10_000));
        const flushes = [() => b.db.command('FLUSHDB'), () => redis(cluster, 'FLUSHALL')];
        for (const write of [() => b.cache.set(key, 2), () => b.cache.delete(key), ...flushes, overrun]) {
          await b.cache.set(key, 1);
          expect([await a.cache.get(key), a.cache.stats.localKeys]).toEqual([1, 1]);
          await write();
          await cluster.sleep(50);
          expect(a.cache.stats.localKeys).toBe(0);
        }
      },
      { options: { changeRingBytes: 4_096 } },
    ));

  it(
    "is not kept if its invalidation arrives before the read's reply",
    withTwo(async (cluster, a, b) => {
      await Promise.all([a.cache.get('other'), b.cache.set('k', 'old')]);
      const { find } = Remote.prototype;
      const late = vi.spyOn(Remote.prototype, 'find').mockImplementation(async function (this: Remote, key) {
        const found = await find.call(this, key);
        await b.cache.set('k', 'new');
        return cluster.sleep(50).then(() => found);
      });
      expect(await a.cache.get('k').finally(() => late.mockRestore())).toBe('old');
      expect(await a.cache.get('k')).toBe('new');
    }),
  );

  it(
    'is dropped at once by a write through another cache of the client',
    withTwo(async (_, { db, cache }) => {
      await cache.set('a/k', 1);
      await cache.get('a/k');
      void db.cache('é/a/', { ttlMs: 1_000 }).set('k', 2);
      expect(await cache.get('a/k')).toBe(2);
    }),
  );

  it('is kept while it gets hits, and all copies stay within the byte limit', () =>
    inCluster(async (cluster) => {
      const { cache } = app(cluster, { maxLocalBytes: 10_000 });
      for (let n = 0; n < 50; n++) {
        await cache.set(`${n}`, 'x'.repeat(1_000));
        for (const key of [`${n}`, '0']) await cache.get(key);
        expect(cache.stats.localBytes).toBeLessThanOrEqual(10_000);
      }
      expect(cache.stats.localHits).toBe(50);
    }));

  it(
    '200 concurrent reads of a key share one request, and keys are touched in batches of 100',
    withTwo(async (cluster, { cache, sent }) => {
      const keys = Array.from({ length: 1_000 }, (_, n) => `${n}`);
      await Promise.all(keys.map((key) => cache.set(key, 1)));
      expect(await Promise.all(keys.slice(0, 200).map(() => cache.get('0')))).toEqual(Array(200).fill(1));
      expect(sent('ENTRY')).toBe(1);
      for (const restMs of [8_000, 200])
        await Promise.all([...keys.map((key) => cache.get(key)), cluster.sleep(restMs)]);
      expect([sent('ENTRY'), sent('EXISTS')]).toEqual([1_000, 10]);
    }),
  );

  it('Keyv namespaces share one change feed and one byte limit, and clearing a namespace leaves the others intact', () =>
    inCluster(async (cluster) => {
      const { db, polling } = tapped(cluster);
      const stores = Array.from(
        { length: 30 },
        () => new KeyvDistributed(db, 'é/', { ttlMs: 60_000, maxLocalBytes: 4_000 }),
      );
      for (const [n, store] of stores.entries()) {
        store.namespace = `tenant${n}`;
        expect([await store.set('k', n), await store.get('k')]).toEqual([true, n]);
      }
      await stores[2]!.clear();
      expect(await Promise.all([1, 2, 29].map((n) => stores[n]!.get('k')))).toEqual([1, undefined, 29]);
      expect([polling.size, stores[1]!.stats.localHits, stores[29]!.stats.localHits]).toEqual([1, 0, 1]);
    }));

  it('is not taken from a node with --read stale', () =>
    inCluster(
      async (cluster) => {
        const { cache } = app(cluster);
        await cache.set('k', 1);
        expect([await cache.get('k'), cache.stats.localKeys]).toEqual([1, 0]);
      },
      { options: { read: 'stale' } },
    ));
});

describe('a write that fails in an outage', () => {
  /** Stores `k` and `other`, and lets the write fail. */
  async function fail(cluster: SimCluster, { cache, host }: App, write: () => Promise<unknown>): Promise<void> {
    await Promise.all([cache.set('k', 'old'), cache.set('other', 1)]);
    isolate(cluster, host);
    await cache.get('opens the breaker');
    await expect(write()).rejects.toMatchObject({ code: 'unreachable' });
  }
  const pendingOf = ({ cache: { stats } }: App) => [stats.pendingDeletes, stats.pendingClears];

  it.each<[string, (cache: App['cache']) => Promise<unknown>, number[], string[]]>([
    ['delete', (cache) => cache.delete('k'), [1, 0], ['é/other']],
    ['set', (cache) => cache.set('k', 'new'), [1, 0], ['é/other']],
    ['clear', (cache) => cache.clear(), [0, 1], []],
    ['too many', (cache) => Promise.all(Array.from({ length: 10_001 }, (_, n) => cache.delete(`${n}`))), [0, 1], []],
  ])('hides the old value, and deletes it later: %s', (_, write, pending, left) =>
    withTwo(async (cluster, a) => {
      await fail(cluster, a, () => write(a.cache));
      expect(pendingOf(a)).toEqual(pending);
      const throughAnother = a.db.cache('é', { ttlMs: 1, timeoutMs: 60_000 }).get('/k');
      cluster.heal();
      expect(await throughAnother).toBeUndefined();
      await cluster.sleep(500);
      expect([pendingOf(a), await keysOf(cluster)]).toEqual([[0, 0], left]);
    })());

  it(
    'a later read does not return the old value, even if it is answered before the write fails',
    withTwo(async (cluster, { cache }) => {
      await cache.set('k', 'old');
      const failing = vi.spyOn(Engine.prototype, 'write').mockImplementationOnce(async () => {
        await cluster.sleep(100);
        throw new DistributedError('unreachable', 'no leader');
      });
      onTestFinished(() => failing.mockRestore());
      const results = await Promise.all([cache.delete('k').catch(({ code }) => code), cache.get('k')]);
      expect(results).toEqual(['unreachable', undefined]);
    }),
  );

  it.each<[string, (cache: App['cache']) => Promise<unknown>]>([
    ['set', (cache) => cache.set('k', 'older')],
    ['clear', (cache) => cache.clear()],
  ])('stays pending when an older %s succeeds after it', (_, olderWrite) =>
    withTwo(async (cluster, a) => {
      await a.cache.set('k', 'old');
      const { write } = Engine.prototype;
      let release: (() => void) | undefined;
      // The reply to the older write is late, and all later writes fail.
      const writes = vi.spyOn(Engine.prototype, 'write').mockRejectedValue(new DistributedError('timeout', 'late'));
      onTestFinished(() => writes.mockRestore());
      writes.mockImplementationOnce(async function (this: Engine, ...args) {
        const reply = await write.apply(this, args);
        await new Promise<void>((resolve) => {
          release = resolve;
        });
        return reply;
      });
      const older = olderWrite(a.cache);
      await cluster.until(() => release !== undefined);
      await expect(a.cache.delete('k')).rejects.toMatchObject({ code: 'timeout' });
      release!();
      await older;
      expect([pendingOf(a), await a.cache.get('k')]).toEqual([[1, 0], undefined]);
      writes.mockRestore();
      await cluster.until(() => a.cache.stats.pendingDeletes === 0);
      expect(await keysOf(cluster)).toEqual([]);
    })());

  it.each([
    ['denied', 0],
    ['disk-full', 1],
  ] as const)('the pending delete is kept, or dropped with a warning, depending on the retry’s error: %s', (code, kept) =>
    withTwo(async (cluster, a) => {
      await fail(cluster, a, () => a.cache.delete('k'));
      const refusing = vi.spyOn(Engine.prototype, 'write').mockRejectedValue(new DistributedError(code, 'refused'));
      cluster.heal();
      await cluster.sleep(6_500);
      refusing.mockRestore();
      expect([pendingOf(a)[0], a.warnings.filter((text) => text.endsWith('refused')).length]).toEqual([kept, 1 - kept]);
      await a.cache.set('k', 'new');
      await cluster.sleep(2_000);
      expect(await a.cache.get('k')).toBe('new');
    })());

  it(
    'gets a warning if it fails during close',
    withTwo(async (cluster, { db, cache, host, warnings }) => {
      await cache.set('k', 1);
      isolate(cluster, host);
      await Promise.allSettled([cache.delete('k'), db.close()]);
      expect(warnings.at(-1)).toContain('closed first');
    }),
  );

  it.each([true, false])('is retried once more by close, which warns if that fails (outage over: %s)', (isHealed) =>
    withTwo(async (cluster, a, b) => {
      await fail(cluster, a, () => a.cache.delete('k'));
      if (isHealed) cluster.heal();
      await a.db.close();
      const hasWarned = a.warnings.some((text) => text.includes('closed first'));
      expect([await b.cache.get('k'), hasWarned]).toEqual(isHealed ? [undefined, false] : ['old', true]);
    })());
});

describe('under failures', () => {
  it(
    'a computation started during an outage is not shared with callers after the outage',
    withTwo(async (cluster, a, b) => {
      await a.cache.get('k');
      isolate(cluster, a.host);
      void a.cache.getOrSet('k', slow(cluster, 8_000, 'old'));
      await cluster.sleep(600);
      cluster.heal();
      await b.cache.set('k', 'new');
      await cluster.sleep(2_500);
      expect(await a.cache.getOrSet('k', hangs)).toBe('new');
    }),
  );

  it(
    'in an outage, reads miss after a single timeout and writes reject; afterwards the cache recovers',
    withTwo(async (cluster, { cache, host }) => {
      await cache.set('k', 'stored');
      await cache.get('k');
      isolate(cluster, host);
      await cluster.sleep(1_001);
      const began = cluster.now;
      expect(await cache.get('k')).toBeUndefined();
      const compute = slow(cluster, 10, 'computed');
      expect(await Promise.all([1, 2].map(() => cache.getOrSet('k', compute)))).toEqual(['computed', 'computed']);
      await expect(cache.delete('other')).rejects.toMatchObject({ code: 'unreachable', definite: true });
      expect(cluster.now - began).toBeLessThan(520);
      expect(cache.stats).toMatchObject({ unavailable: 3, computations: 1, misses: 3 });
      cluster.heal();
      await cluster.sleep(6_000);
      expect(await cache.getOrSet('k', compute)).toBe('stored');
      await cache.delete('k');
    }),
  );

  it('all writes of a burst are stored, even if the whole burst takes longer than the timeout', () =>
    inCluster(async (cluster) => {
      const { db, cache } = app(cluster);
      const { write } = Engine.prototype;
      let queue: Promise<unknown> = db.get('connected');
      const busy = vi.spyOn(Engine.prototype, 'write').mockImplementation(function (this: Engine, words, options) {
        const deadline = cluster.now + options!.timeoutMs!;
        const send = () => write.call(this, words, { ...options, timeoutMs: Math.max(deadline - cluster.now, 0) });
        queue = queue.then(() => cluster.sleep(50));
        return queue.then(send);
      });
      onTestFinished(() => busy.mockRestore());
      const keys = Array.from({ length: 30 }, (_, n) => `${n}`);
      await Promise.all(keys.map((key) => cache.getOrSet(key, () => key)));
      expect(await Promise.all(keys.map((key) => cache.get(key)))).toEqual(keys);
      await expect(Promise.all(Array.from({ length: 110 }, () => cache.delete('k')))).rejects.toThrow(/deadline/);
    }));

  it(
    'a process pause is not treated as an outage',
    withTwo(async (cluster, { cache, host }) => {
      const setting = cache.set('k', 1);
      host.pause();
      await cluster.sleep(2_000);
      host.resume();
      await setting;
      expect(await cache.get('k')).toBe(1);
    }),
  );

  it.each(['requested', 'held'])('a lease that is %s in a short outage is released', (state) =>
    withTwo(async (cluster, a, b) => {
      await a.cache.set('other', 1);
      const freeze = () => cluster.nodes.map(({ host }) => host.pause());
      const { write } = Remote.prototype;
      const spy = vi.spyOn(Remote.prototype, 'write').mockImplementation(function (this: Remote, ...args) {
        spy.mockRestore();
        if (state === 'requested') freeze();
        return write.apply(this, args);
      });
      await a.cache.getOrSet('k', async () => {
        if (state === 'held') freeze();
        return (await a.cache.get('other')) ?? 'unstored';
      });
      for (const { host } of cluster.nodes) host.resume();
      await cluster.sleep(2_500);
      expect(await b.db.get('é/k')).toBeUndefined();
    })());

  it(
    'close releases the leases, and pending getOrSet calls still return',
    withTwo(async (cluster, { db, cache }) => {
      const call = cache.getOrSet('k', slow(cluster, 500, 'v'));
      await cluster.sleep(100);
      await db.close();
      expect([await keysOf(cluster), await call]).toEqual([[], 'v']);
      await expect(cache.getOrSet('k', () => 1)).rejects.toMatchObject({ code: 'closed' });
    }),
  );

  it(
    'the cache stays usable for work that close() is waiting for',
    withTwo(async (cluster, { db, cache }) => {
      const use = async () => [await cache.getOrSet('k', () => 1), await cache.get('k')];
      const work = track(db.withLock('lock', () => cluster.sleep(500).then(use)));
      await cluster.sleep(200);
      await db.close();
      expect(work).toMatchObject({ value: [1, 1] });
    }),
  );

  it('a computed value that the cluster refuses is still returned, and its lease is released', () =>
    inCluster(
      async (cluster) => {
        const { cache } = app(cluster);
        for (const length of [1_040_000, 9e6]) {
          expect(await cache.getOrSet('k', () => 'x'.repeat(length))).toHaveLength(length);
          await expect(cache.set('k', 'x'.repeat(length))).rejects.toMatchObject({ definite: true });
        }
        await cluster.sleep(1_500);
        expect([cache.stats.refused, cache.stats.pendingDeletes, await keysOf(cluster)]).toEqual([4, 0, []]);
      },
      { options: { memoryLimitBytes: 1024 ** 2 } },
    ));

  it(
    'the client warns once if the prefix is not declared as a cache',
    withTwo(async (cluster, a) => {
      await change(cluster, cacheRequest('é', true, 2));
      const declared = app(cluster, {}, 2);
      for (const { cache } of [a, declared, a, declared]) await cache.set('k', 1);
      expect([a.warnings, declared.warnings]).toEqual([[expect.stringContaining('distributed cache add "é/"')], []]);
    }),
  );
});
