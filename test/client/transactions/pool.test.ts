/** Many transactions of one client: nesting, overload, connections and contention. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { CallOptions, Db } from '../../../src/client/client.js';
import { Pool } from '../../../src/client/core/pool.js';
import { inCluster } from '../coordination/support.js';
import { collectWarnings, together, withCluster } from './support.js';

function spyOnStorage(method: 'run' | 'disable') {
  const spy = vi.spyOn(AsyncLocalStorage.prototype, method);
  onTestFinished(() => spy.mockRestore());
  return spy;
}

const connectionCount = async (db: Db) => (await db.command<string>('CLIENT', 'LIST')).trim().split('\n').length;

describe('the pool', () => {
  it.each([
    [1, 3],
    [16, 16],
    [undefined, 100],
  ])('of size %s runs the nested transactions of %i callers', (poolSize, callers) =>
    withCluster(
      async (db) => {
        const [run, disable] = [spyOnStorage('run'), spyOnStorage('disable')];
        const nest = (depth: number): Promise<void> =>
          db.transaction(async (tx) => {
            await tx.get('a');
            if (depth > 1) await nest(depth - 1);
            void tx.increment('n');
          });
        await together(callers, () => nest(3));
        expect(await db.get('n')).toBe(String(3 * callers));
        expect(disable.mock.invocationCallOrder.at(-1)).toBeGreaterThan(run.mock.invocationCallOrder.at(-1)!);
        run.mockClear();
        await nest(1);
        // The last slot is always followed.
        expect(run).toHaveBeenCalledTimes(poolSize === 1 ? 1 : 0);
      },
      {},
      { poolSize },
    ));

  it('does not enable AsyncLocalStorage while it advances, and closes its idle connections beyond 16', () =>
    withCluster(async (db, cluster) => {
      const run = spyOnStorage('run');
      await together(300, (at) => db.transaction((tx) => tx.increment(`k${at}`)));
      expect([run.mock.calls.length, await connectionCount(db)]).toEqual([0, 1 + 63]);
      await cluster.sleep(31_000);
      expect(await connectionCount(db)).toBe(1 + 16);
    }));

  it('shares the connections that it has if the node accepts no more', () =>
    withCluster(
      async (db) => {
        const take = vi.spyOn(Pool.prototype, 'take');
        onTestFinished(() => take.mockRestore());
        await together(100, () => db.transaction((tx) => void tx.increment('n')));
        expect(await db.get('n')).toBe('100');
        expect(new Set(take.mock.results.map(({ value }) => value)).size).toBeLessThanOrEqual(64);
      },
      { options: { maxConnections: 5 } },
    ));

  it('keeps committing near its capacity under twice the load, and has all its slots afterwards', () =>
    withCluster(
      async (db, cluster) => {
        const outcomes: Promise<boolean>[] = [];
        // Four slots serve 8 a second, and 16 arrive.
        for (let n = 0; n < 16 * 30; n++) {
          const call = db.transaction((tx) => cluster.sleep(490).then(() => tx.set('a', '1')));
          outcomes.push(call.catch(() => false));
          await cluster.sleep(1_000 / 16);
        }
        const tenLateSeconds = (await Promise.all(outcomes)).slice(16 * 15, 16 * 25);
        expect(tenLateSeconds.filter(Boolean).length).toBeGreaterThan(72);
        await together(4, () => db.transaction(() => cluster.sleep(2_000)));
      },
      {},
      { poolSize: 4, timeoutMs: 3_000 },
    ));
});

describe('a pool without a free slot', () => {
  it('runs the transactions that its last slot has started side by side', () =>
    withCluster(
      async (db, cluster) => {
        const slow = (key: string) => db.transaction((tx) => cluster.sleep(300).then(() => tx.set(key, '1')));
        let followUps!: Promise<boolean[]>;
        await together(4, (at) =>
          db.transaction(async () => {
            if (at === 3) followUps = together(60, (n) => slow(`k${n}`));
            await cluster.sleep(50);
          }),
        );
        expect(await followUps).toEqual(Array(60).fill(true));
      },
      {},
      { poolSize: 4 },
    ));

  const awaitMemoized = (db: Db, callers: number) => {
    const cache = db.cache<number>('cached/', { ttlMs: 60_000 });
    const inner = () => db.transaction((tx) => tx.increment('loads'));
    return together(callers, (at) =>
      db.transaction(async (tx) => tx.set(`k${at}`, `${await cache.getOrSet('settings', inner)}`)).catch(() => false),
    );
  };

  it.each([100, 300])('of the default size lets %i functions await one memoized transaction', (callers) =>
    withCluster(async (db) => {
      collectWarnings();
      expect(await awaitMemoized(db, callers)).toEqual(Array(callers).fill(true));
      expect(await db.get('loads')).toBe('1');
    }));

  it('of the default size finds a memoized transaction behind many steady arrivals', () =>
    withCluster(async (db, cluster) => {
      collectWarnings();
      let inner: Promise<unknown> | undefined;
      const body = () => cluster.sleep(150).then(() => (inner ??= db.transaction((tx) => tx.increment('loads'))));
      expect(await together(400, (at) => cluster.sleep(at).then(() => db.transaction(body)))).toEqual(
        Array(400).fill(1),
      );
    }));

  it('of an explicit size warns of those functions', () =>
    withCluster(
      async (db) => {
        const warnings = collectWarnings();
        await awaitMemoized(db, 30);
        expect(warnings.filter((text) => text.includes('poolSize'))).toEqual([expect.stringContaining('nested')]);
      },
      {},
      { poolSize: 16, timeoutMs: 3_000 },
    ));

  it.each([
    ['an explicit size stays a limit for slow functions, also after nesting', 16, 16],
    ['the default size grows by 64 for each second in which no function ends', undefined, 192],
  ])('%s', (_, poolSize, expectedPeak) =>
    withCluster(
      async (db, cluster) => {
        collectWarnings();
        await together(70, () => db.transaction(() => db.transaction((tx) => tx.get('a'))));
        let [running, peak] = [0, 0];
        await together(200, async (at) => {
          await cluster.sleep(at);
          const work = async () => {
            peak = Math.max(peak, ++running);
            await cluster.sleep(1_900);
            running--;
          };
          await db.transaction(work, { timeoutMs: 60_000 });
        });
        expect(peak).toBe(expectedPeak);
      },
      {},
      { poolSize },
    ));

  it('does not take an outage for a deadlock', () =>
    withCluster(
      async (db, cluster) => {
        const warnings = collectWarnings();
        const resume = cluster.node(1).slowDisk(2_000, 2_000);
        void cluster.sleep(1_500).then(resume);
        await together(8, (at) => db.transaction((tx) => tx.increment(`k${at}`)));
        expect(warnings).toEqual([]);
      },
      {},
      { poolSize: 4 },
    ));

  it('serves transactions with a signal beside an overload with shorter deadlines', () =>
    withCluster(
      async (db, cluster) => {
        const work = () => cluster.sleep(200);
        let isLoaded = true;
        const load = together(60, async (at) => {
          await cluster.sleep(17 * at);
          while (isLoaded) await db.transaction(work, { timeoutMs: 1_000 }).catch(() => {});
        });
        await cluster.sleep(2_000);
        const { signal } = new AbortController();
        const outcomes = await Promise.allSettled([1, 2, 3].map(() => db.transaction(work, { signal })));
        isLoaded = false;
        await load;
        expect(outcomes.map(({ status }) => status)).toEqual(Array(3).fill('fulfilled'));
      },
      {},
      { poolSize: 4 },
    ));
});

describe('contention', () => {
  const slowIncrement = (db: Db, work: () => Promise<void>, options: CallOptions = {}) =>
    db.transaction(async (tx) => {
      const value = Number((await tx.get('hot', options)) ?? 0);
      await work();
      await tx.set('hot', String(value + 1));
    });

  it.each([
    [64, 60, {}],
    [16, 300, {}],
    [16, 60, { timeoutMs: 500 }],
  ])('fails none of %i callers with functions of %i ms, whose read has the options %j', (callers, workMs, options) =>
    withCluster(async (db, cluster) => {
      const endMs = cluster.now + 15_000;
      let commits = 0;
      await together(callers, async () => {
        for (; cluster.now < endMs; commits++) await slowIncrement(db, () => cluster.sleep(workMs), options);
      });
      expect(await db.get('hot')).toBe(String(commits));
      expect(commits).toBeGreaterThan(12_000 / workMs);
    }));

  it('does not queue a transaction on another key that gets the connection of a winner', () =>
    withCluster(async (db, cluster) => {
      const endMs = cluster.now + 6_000;
      const load = together(12, async () => {
        while (cluster.now < endMs) await slowIncrement(db, () => cluster.sleep(60)).then(() => cluster.sleep(100));
      });
      let longestMs = 0;
      for (await cluster.sleep(2_000); cluster.now < endMs; await cluster.sleep(50)) {
        const startMs = cluster.now;
        await db.transaction((tx) => tx.increment('unrelated'));
        longestMs = Math.max(longestMs, cluster.now - startMs);
      }
      await load;
      expect(longestMs).toBeLessThan(50);
    }));

  it('on one key does not slow down later transactions on other keys', () =>
    withCluster(async (db, cluster) => {
      const meanLoopMs = async (hotCount: number) => {
        const times = await together(16, async (at) => {
          for (let n = 0; n < hotCount; n++) await db.transaction((tx) => tx.increment('hot'));
          const start = cluster.now;
          for (let n = 0; n < 20; n++) await db.transaction((tx) => tx.increment(`own/${at}`));
          return cluster.now - start;
        });
        return times.reduce((sum, ms) => sum + ms) / times.length;
      };
      const calmMs = await meanLoopMs(0);
      expect(await meanLoopMs(1)).toBeLessThan(1.5 * calmMs);
    }));

  it('wastes few attempts in a queue that is longer than a second', () =>
    withCluster(
      async (db, cluster) => {
        cluster.node(1).disk.latency = () => 60;
        let [runs, commits] = [0, 0];
        await together(25, async () => {
          for (; commits < 150; commits++)
            await db.transaction((tx) => {
              if (commits >= 50 && commits < 150) runs++;
              return tx.increment('hot');
            });
        });
        expect(await db.get('hot')).toBe(String(commits));
        expect(runs).toBeLessThan(150);
      },
      {},
      { poolSize: 64 },
    ));
});

it('serves in call order again when the overload has ended', () =>
  inCluster(
    async (cluster) => {
      const db = cluster.db({ poolSize: 1 });
      const order: number[] = [];
      const job = (at: number, timeoutMs = 10_000) =>
        db.transaction(() => cluster.sleep(60).then(() => order.push(at)), { timeoutMs });
      await Promise.allSettled([job(0), job(1), job(2, 100)]);
      order.length = 0;
      await together(5, (at) => job(at));
      expect(order).toEqual([0, 1, 2, 3, 4]);
    },
    { nodes: 1 },
  ));
