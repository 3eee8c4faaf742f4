/** With `--read stale`, a node that knows no leader begins transactions on a state that may be old. */
import { describe, expect, it } from 'vitest';
import type { Db, Transaction } from '../../../src/client/client.js';
import { type SimCluster, simulate } from '../../../src/testing/sim/sim.js';

interface Case {
  /** Runs while the node is cut off, so that `write` has an effect only on the current state. */
  change(db: Db): Promise<unknown>;
  write(tx: Transaction): Promise<unknown>;
  holds(db: Db): Promise<boolean>;
}

const cases: Record<string, Case> = {
  delete: {
    change: (db) => db.set('absent', '1'),
    write: (tx) => tx.delete('absent'),
    holds: async (db) => !(await db.exists('absent')),
  },
  'set with ifAbsent': {
    change: (db) => db.delete('present'),
    write: (tx) => tx.set('present', '2', { ifAbsent: true }),
    holds: (db) => db.exists('present'),
  },
  expire: {
    change: (db) => db.set('absent', '1'),
    write: (tx) => tx.expire('absent', { ttlMs: 600_000 }),
    holds: async (db) => Number.isFinite(await db.ttl('absent')),
  },
  sadd: {
    change: (db) => db.srem('set', ['a']),
    write: (tx) => tx.sadd('set', ['a']),
    holds: (db) => db.sismember('set', 'a'),
  },
};

/** Returns a client of the leader, and one of a follower that has lost its leader. */
async function cutOffFollower(cluster: SimCluster, hasCollections: boolean) {
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const [db, stale] = [cluster.db({ nodes: [leader] }), cluster.db({ nodes: [follower], timeoutMs: 30_000 })];
  await db.set('present', '1');
  if (hasCollections) await db.sadd('set', ['a', 'b'], { timeoutMs: 30_000 });
  await stale.transaction((tx) => tx.get('present'));
  await cluster.sleep(500);
  cluster.partition(follower);
  await cluster.sleep(3_000);
  return { db, stale };
}

async function writesAgain(name: string, store: 'wasm' | 'js'): Promise<void> {
  await simulate({ nodes: 3, store, options: { read: 'stale' } }, async (cluster) => {
    const { change, write, holds } = cases[name]!;
    const { db, stale } = await cutOffFollower(cluster, store === 'wasm');
    await change(db);
    let runs = 0;
    await stale.transaction(async (tx) => {
      await write(tx);
      cluster.heal();
      if (++runs === 1) await cluster.sleep(2_000);
    });
    expect([runs, await holds(db)]).toEqual([2, true]);
  });
}

describe('a transaction that begins on a node that is cut off', () => {
  it.each(Object.keys(cases))('does not lose a %s that changes nothing in its snapshot', (name) =>
    writesAgain(name, 'wasm'));

  it('does not lose such a write in the TypeScript store', () => writesAgain('delete', 'js'));

  it('still only reads without a leader', () =>
    simulate({ nodes: 3, options: { read: 'stale' } }, async (cluster) => {
      const { db, stale } = await cutOffFollower(cluster, false);
      await db.set('present', '2');
      expect(await stale.transaction((tx) => tx.get('present'))).toBe('1');
    }));
});

it('a transaction that changes nothing does not conflict if the node has asked its leader', () =>
  simulate({ nodes: 3, options: { read: 'stale' } }, async (cluster) => {
    await cluster.leader();
    const db = cluster.db();
    let runs = 0;
    await db.transaction(async (tx) => {
      await tx.delete('k');
      if (++runs === 1) await db.set('k', '1');
    });
    expect([runs, await db.get('k')]).toEqual([1, '1']);
  }));
