/** Many transactions of one client: nesting, overload, connections and contention. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { Pool } from '../../../src/client/core/pool.js';
import { together, withCluster } from './support.js';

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

describe('contention', () => {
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
