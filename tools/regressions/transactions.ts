/** Applications of `db.transaction`. `workMs` is the time that a function spends between its read and its write. */
import type { TransactionOptions } from '../../src/client/client.js';
import type { Application, Context } from './cell.js';

export type KeyOf = (caller: number) => string;
export const separateKeys: KeyOf = (caller) => `counter/${caller % 1_000}`;
export const hotKey: KeyOf = () => 'counter';

interface Update extends TransactionOptions {
  readonly caller: number;
  readonly key: string;
  readonly work: () => Promise<unknown>;
  readonly readTimeoutMs?: number;
}

/** Reads a counter, works, and writes the next value. */
function update({ db, totals }: Context, { caller, key, work, readTimeoutMs, ...options }: Update): Promise<void> {
  const transaction = db(caller).transaction(async (tx) => {
    const value = Number((await tx.get(key, readTimeoutMs ? { timeoutMs: readTimeoutMs } : {})) ?? 0);
    await work();
    await tx.set(key, `${value + 1}`);
  }, options);
  return totals.track(key, transaction);
}

export const counter =
  (keyOf: KeyOf, workMs: number, optionsOf?: (context: Context) => Partial<Update>): Application =>
  (context) =>
  (caller) =>
    update(context, { caller, key: keyOf(caller), work: () => context.sleep(workMs), ...optionsOf?.(context) });

/** A signal that ends the process, and so never aborts during a call. */
export const shutdownSignal = ({ shutdown }: Context) => ({ signal: shutdown });

/** `AbortSignal.timeout`, in simulated time. */
export const deadlineSignal =
  (ms: number) =>
  ({ sleep }: Context) => {
    const deadline = new AbortController();
    void sleep(ms).then(() => deadline.abort(new DOMException('The operation timed out.', 'TimeoutError')));
    return { signal: deadline.signal };
  };

export const paused =
  (application: Application, pauseMs: number): Application =>
  async (context) => {
    const call = await application(context);
    return (caller) => context.sleep(pauseMs).then(() => call(caller));
  };

/** Measures one application, while `callers` loops call another one through the same client. */
export const beside =
  (measured: Application, other: Application, callers: number, pauseMs: number): Application =>
  async (context) => {
    const call = await other(context);
    const loop = async (caller: number): Promise<void> => {
      while (context.isLoaded()) {
        // Whether the other application fails is the subject of another cell.
        await Promise.allSettled([call(caller)]);
        await context.sleep(pauseMs);
      }
    };
    for (let caller = 0; caller < callers; caller++) context.spawn(loop(caller));
    return measured(context);
  };

/** An order checks the stock of one of `items` items, lowers it, and appends to an outbox. */
export const order =
  (items: number, workMs: number): Application =>
  async ({ db, totals, random, sleep, wrong }) => {
    const initialStock = 1_000_000;
    for (let item = 0; item < items; item++) await db().hset(`stock/${item}`, { count: `${initialStock}` });
    const seen = new Set<string>();
    return async (caller) => {
      const item = random.integer(0, items - 1);
      const transaction = db(caller).transaction(async (tx) => {
        const stock = Number(await tx.hget(`stock/${item}`, 'count'));
        await sleep(workMs);
        const left = await tx.hincrby(`stock/${item}`, 'count', -1);
        await tx.rpush('outbox', [`${item}`]);
        await tx.increment(`sold/${item}`);
        return { stock, left };
      });
      const { stock, left } = await totals.track(`sold/${item}`, transaction);
      if (left !== stock - 1) wrong('hincrby did not lower the stock that hget had read');
      if (seen.has(`${item}/${stock}`)) wrong('two orders have read the same stock');
      seen.add(`${item}/${stock}`);
    };
  };

/** Moves one unit between two of `count` accounts. Every tenth call is an audit, which reads them all. */
export const transfer =
  (count: number, workMs: number): Application =>
  ({ db, random, sleep, wrong }) => {
    const accounts = Array.from({ length: count }, (_, i) => `account/${i}`);
    const audit = async (caller: number): Promise<void> => {
      const balances = await db(caller).transaction((tx) => tx.getMany(accounts));
      if (balances.reduce((sum, balance) => sum + Number(balance ?? 0), 0) !== 0) wrong('the balances do not add up');
    };
    return (caller) => {
      if (random.chance(0.1)) return audit(caller);
      const from = random.pick(accounts);
      const to = random.pick(accounts.filter((account) => account !== from));
      return db(caller).transaction(async (tx) => {
        const [source = 0, target = 0] = await Promise.all([tx.get(from), tx.get(to)]);
        await sleep(workMs);
        await tx.set(from, `${Number(source) - 1}`);
        await tx.set(to, `${Number(target) + 1}`);
      });
    };
  };

/** One function that always reads the hot key, and writes it in a share of its calls. */
export const sometimesWrites =
  (share: number, workMs: number): Application =>
  ({ db, totals, random, sleep }) =>
  (caller) => {
    const writes = random.chance(share);
    const transaction = db(caller).transaction(async (tx) => {
      const value = Number((await tx.get('counter')) ?? 0);
      await sleep(workMs);
      if (writes) await tx.set('counter', `${value + 1}`);
    });
    return writes ? totals.track('counter', transaction) : transaction;
  };

/** Relies on calls that resolve in order: it awaits only a write that it has called after its read. */
export const readInCallback: Application =
  ({ db, totals }) =>
  (caller) => {
    const key = separateKeys(caller);
    const transaction = db(caller).transaction(async (tx) => {
      let value = 0;
      const read = tx.get(key).then((stored) => {
        value = Number(stored ?? 0);
      });
      await tx.set(`checked/${caller}`, 'yes');
      await tx.set(key, `${value + 1}`);
      await read;
    });
    return totals.track(key, transaction);
  };

/** Each function awaits `children` transactions of its own, down to `depth` levels below it. */
export const nested =
  (children: number, depth: number, workMs: number): Application =>
  (context) =>
  (caller) => {
    const level = (key: string, below: number): Promise<void> => {
      const descend = () => Promise.all(Array.from({ length: children }, (_, i) => level(`${key}/${i}`, below - 1)));
      return update(context, { caller, key, work: below > 0 ? descend : () => context.sleep(workMs) });
    };
    return level(separateKeys(caller), depth);
  };

/** All functions await one inner transaction, which the first of them starts through `db.cache`. */
export const memoizedInner: Application = (context) => (caller) => {
  const inner = async (): Promise<string> => {
    await update(context, { caller, key: 'settings', work: () => context.sleep(5) });
    return 'loaded';
  };
  const work = () => context.db(caller).cache('cached/', { ttlMs: 1_000 }).getOrSet('settings', inner);
  return update(context, { caller, key: separateKeys(caller), work });
};

/** A burst of `size` functions, the last of which starts `count` transactions and does not await them. */
export const followUps =
  (size: number, count: number, workMs: number): Application =>
  (context) =>
  async (caller) => {
    const sleep = () => context.sleep(workMs);
    const started: Promise<void>[] = [];
    const startFollowUps = async (): Promise<void> => {
      for (let i = started.length; i < count; i++) {
        started.push(update(context, { caller, key: `follow-up/${i}`, work: sleep }));
        context.spawn(started[i]!);
      }
    };
    const member = (i: number) =>
      update(context, { caller, key: `burst/${i}`, work: i < size - 1 ? sleep : startFollowUps });
    await Promise.all(Array.from({ length: size }, (_, i) => member(i)));
    await Promise.allSettled(started);
  };

/** The first client writes values of `bytes`, after each of the next four has left 63 idle connections in its pool. */
export const besideIdlePools =
  (bytes: number): Application =>
  async ({ db, sleep }) => {
    const fill = (at: number) => db(1 + (at % 4)).transaction((tx) => tx.get('a').then(() => sleep(500)));
    await Promise.all(Array.from({ length: 4 * 63 }, (_, at) => fill(at)));
    await sleep(1_000);
    await db().transaction((tx) => tx.get('value'));
    return () => db().transaction((tx) => tx.get('value').then(() => tx.set('value', 'v'.repeat(bytes))));
  };
