/**
 * Ordinary applications with many callers, in simulated time. No call may fail or hang, and the totals must be exact,
 * also if the leader dies.
 */
import { describe, expect, it } from 'vitest';
import { type Db, defineTable, type Lock, type TransactionOptions, unchecked } from '../../src/client/client.js';
import { type SimCluster, simulate } from '../../src/testing/sim/sim.js';

const callsEach = 3;
const workMs = 60;
const range = (length: number) => Array.from({ length }, (_, i) => i);

/** One unit of work, which adds one to the key `total`. */
type Call = (db: Db, caller: number) => Promise<unknown>;
type Application = (cluster: SimCluster, signal: AbortSignal) => Call;

const update = (db: Db, key: string, work: () => Promise<unknown>, options?: TransactionOptions) =>
  db.transaction(async (tx) => {
    const value = Number((await tx.get(key)) ?? 0);
    await work();
    await tx.set(key, `${value + 1}`);
  }, options);

/** Returns a function that works, and fails if more than `permits` callers do so at once. */
function exclusiveWork(cluster: SimCluster, permits: number) {
  let holders = 0;
  return async () => {
    expect(++holders).toBeLessThanOrEqual(permits);
    await cluster.sleep(workMs);
    holders--;
  };
}

/** Increments by a read and a write, which only the lock makes atomic. */
async function guardedIncrement(db: Db, fence: Lock, work: () => Promise<void>): Promise<void> {
  const value = Number((await db.get('total')) ?? 0);
  await work();
  await db.set('total', `${value + 1}`, { fence });
}

const applications: Record<string, Application> = {
  'transactions on one key': (cluster, signal) => (db) => update(db, 'total', () => cluster.sleep(workMs), { signal }),

  'nested transactions': (cluster) => async (db, caller) => {
    const child = (i: number) => update(db, `${caller}/${i}`, () => cluster.sleep(workMs));
    await update(db, `${caller}`, () => Promise.all(range(2).map(child)));
    expect(new Set(await db.getMany([`${caller}`, `${caller}/0`, `${caller}/1`])).size).toBe(1);
    await db.increment('total');
  },

  'transfers with audits': (cluster) => async (db) => {
    const accounts = range(20).map((i) => `account/${i}`);
    const from = cluster.random.pick(accounts);
    const to = cluster.random.pick(accounts.filter((account) => account !== from));
    await db.transaction(async (tx) => {
      const [source = 0, target = 0] = await Promise.all([tx.get(from), tx.get(to)]);
      await cluster.sleep(workMs);
      await tx.set(from, `${Number(source) - 1}`);
      await tx.set(to, `${Number(target) + 1}`);
    });
    const balances = await db.transaction((tx) => tx.getMany(accounts));
    expect(balances.reduce((sum, balance) => sum + Number(balance ?? 0), 0)).toBe(0);
    await db.increment('total');
  },

  withLock: (cluster) => {
    const work = exclusiveWork(cluster, 1);
    return (db) => db.withLock('lock', (lock) => guardedIncrement(db, lock, work));
  },

  'polls of tryLock': (cluster) => {
    const work = exclusiveWork(cluster, 1);
    return async (db) => {
      for (;;) {
        const lock = await db.tryLock('lock');
        if (lock) return guardedIncrement(db, lock, work).finally(() => lock.release());
        await cluster.sleep(cluster.random.between(100, 2_000));
      }
    };
  },

  'fenced transactions': (cluster) => (db) =>
    db.withLock('lock', (fence) => update(db, 'total', () => cluster.sleep(workMs), { fence })),

  'a semaphore': (cluster) => {
    const work = exclusiveWork(cluster, 5);
    return (db) => db.semaphore('permits', 5).withPermit(() => work().then(() => db.increment('total')));
  },

  'jobs of a list': (cluster) => async (db) => {
    await Promise.all([db.blpop('jobs'), cluster.sleep(workMs).then(() => db.rpush('jobs', ['job']))]);
    await db.increment('total');
  },

  'jobs that a transaction acknowledges': (_, signal) => async (db) => {
    await db.xadd('jobs', { key: 'total' });
    for await (const { id } of db.consume('jobs', { group: 'workers', claimAfterMs: 5_000, signal })) {
      const isDone = await db.transaction(async (tx) => {
        if ((await tx.xack('jobs', 'workers', [id])) === 0) return false;
        await tx.set('total', `${Number((await tx.get('total')) ?? 0) + 1}`);
        return true;
      });
      if (isDone) return;
    }
  },
};

describe.each([
  { callers: 64, clients: 1, hasFailover: false, tags: ['slow'] },
  { callers: 16, clients: 8, hasFailover: true, tags: [] },
])('$callers callers on $clients clients (failover: $hasFailover)', ({ callers, clients, hasFailover, tags }) => {
  it.each(Object.entries(applications))('%s', { tags }, async (_, application) => {
    await simulate({ seed: 1, limitMs: 120_000 }, async (cluster) => {
      // A client's random numbers come from its host, so clients of one host would back off in step.
      const dbs = range(clients).map((i) => cluster.db({ host: cluster.world.addHost(`application${i}`) }));
      const leader = await cluster.leader();
      const call = application(cluster, new AbortController().signal);
      const loop = async (caller: number) => {
        for (let i = 0; i < callsEach; i++) await call(dbs[caller % clients]!, caller);
      };
      const failover = hasFailover && cluster.sleep(1.5 * workMs).then(() => cluster.kill(leader));
      await Promise.all([failover, ...range(callers).map(loop)]);
      expect(await cluster.db().get('total')).toBe(`${callers * callsEach}`);
    });
  });
});

it('a listing has every record in order, although its pages exceed the 1 MiB of a reply', () =>
  simulate({ seed: 1 }, async (cluster) => {
    const schema = unchecked<{ id: string; rank: number; text: string }>();
    const posts = cluster.db().table(defineTable('posts', { schema, indexes: { byRank: ['rank'] } }));
    for (const rank of range(400)) await posts.insert({ id: `${rank}`, rank, text: 'x'.repeat(6_000) });
    const ranks: number[] = [];
    for await (const { rank } of posts.list('byRank')) ranks.push(rank);
    expect(ranks).toEqual(range(400));
  }));
