/** Applications of locks and semaphores. `workMs` is the time for which a caller holds one. */
import type { Lock } from '../../src/client/client.js';
import type { Application, Context } from './cell.js';
import type { KeyOf } from './transactions.js';

/** Returns a function that works, and reports more than `permits` holders of one name at a time. */
function exclusiveWork({ sleep, wrong }: Context, permits: number, workMs: number) {
  const holders = new Map<string, number>();
  const add = (name: string, n: number) => holders.set(name, (holders.get(name) ?? 0) + n);
  return async (name: string): Promise<void> => {
    add(name, 1);
    if (holders.get(name)! > permits) wrong(`${name} had more holders than ${permits}`);
    await sleep(workMs);
    add(name, -1);
  };
}

/** Returns a function that increments a counter by a read and a write, which only the lock makes atomic. */
function guardedIncrement(context: Context, workMs: number) {
  const work = exclusiveWork(context, 1, workMs);
  return async (caller: number, key: string, lock: Lock): Promise<void> => {
    const db = context.db(caller);
    const value = Number((await db.get(key)) ?? 0);
    await work(key);
    await context.totals.track(key, db.set(key, `${value + 1}`, { fence: lock }));
  };
}

export const withLock =
  (keyOf: KeyOf, workMs: number, optionsOf?: (context: Context) => { signal: AbortSignal }): Application =>
  (context) => {
    const increment = guardedIncrement(context, workMs);
    return (caller) => {
      const key = keyOf(caller);
      return context
        .db(caller)
        .withLock(`lock/${key}`, { ...optionsOf?.(context) }, (lock) => increment(caller, key, lock));
    };
  };

/** Polls `tryLock`, with pauses of up to 100 ms. A call is one acquisition. */
export const polling =
  (workMs: number): Application =>
  async (context) => {
    const increment = guardedIncrement(context, workMs);
    return async (caller) => {
      for (;;) {
        const lock = await context.db(caller).tryLock('lock');
        if (lock) return increment(caller, 'counter', lock).finally(() => lock.release());
        if (!context.isLoaded()) return;
        await context.sleep(context.random.between(1, 100));
      }
    };
  };

export const semaphore =
  (permits: number, workMs: number): Application =>
  (context) => {
    const work = exclusiveWork(context, permits, workMs);
    return (caller) => {
      const db = context.db(caller);
      return db.semaphore('permits', permits).withPermit(async () => {
        await work('permits');
        await context.totals.track('counter', db.increment('counter'));
      });
    };
  };

/** A transaction that a lock fences. */
export const fencedTransaction =
  (keyOf: KeyOf, workMs: number): Application =>
  ({ db, totals, sleep }) =>
  (caller) => {
    const key = keyOf(caller);
    return db(caller).withLock(`lock/${key}`, (fence) => {
      const transaction = db(caller).transaction(
        async (tx) => {
          const value = Number((await tx.get(key)) ?? 0);
          await sleep(workMs);
          await tx.set(key, `${value + 1}`);
        },
        { fence },
      );
      return totals.track(key, transaction);
    });
  };
