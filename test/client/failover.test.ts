/** The client of `connect` while nodes fail, in simulated time. */
import { describe, expect, it } from 'vitest';
import { type SimCluster, type SimNode, simulate } from '../../src/sim/sim.js';

async function leaderAndFollower(cluster: SimCluster): Promise<[SimNode, SimNode]> {
  const leader = await cluster.leader();
  await cluster.sleep(500);
  return [leader, cluster.nodes.find((node) => node !== leader)!];
}

describe('calls', () => {
  const faults = {
    killed: { limitMs: 1_500, strike: (cluster: SimCluster, node: SimNode) => cluster.kill(node) },
    frozen: { limitMs: 3_000, strike: (_: SimCluster, node: SimNode) => node.host.pause() },
    'without power': { limitMs: 3_000, strike: (cluster: SimCluster, node: SimNode) => cluster.powerOff(node) },
    'cut off': { limitMs: 3_000, strike: (cluster: SimCluster, node: SimNode) => cluster.partition(node) },
  };

  it.each(Object.entries(faults))('go on in time, once and in order, when the leader is %s', async (_, fault) => {
    for (const seed of [1, 2, 3])
      await simulate({ seed }, async (cluster) => {
        const [leader, follower] = await leaderAndFollower(cluster);
        const clients = [leader, follower].map((node) => cluster.db({ nodes: [node] }));
        await Promise.all(clients.map((db, at) => db.set(`n${at}`, '0')));
        const counts = clients.map((db, at) => Promise.all(Array.from({ length: 20 }, () => db.increment(`n${at}`))));
        await cluster.sleep(seed);
        const start = cluster.now;
        fault.strike(cluster, leader);
        const after = await Promise.all(clients.map((db, at) => db.increment(`n${at}`)));
        expect(cluster.now - start).toBeLessThan(fault.limitMs);
        expect(after).toEqual([21, 21]);
        for (const count of counts) expect(await count).toEqual(Array.from({ length: 20 }, (_, at) => at + 1));
      });
  });
});

describe('transactions', () => {
  it('commit once each, under contention and while their node dies', async () => {
    await simulate({}, async (cluster) => {
      const [leader] = await leaderAndFollower(cluster);
      const db = cluster.db({ nodes: [leader], poolSize: 4 });
      const add = () => db.transaction(async (tx) => tx.set('n', String(Number((await tx.get('n')) ?? 0) + 1)));
      const all = Promise.all(Array.from({ length: 12 }, add));
      await cluster.sleep(25);
      cluster.kill(leader);
      await all;
      expect(await db.get('n')).toBe('12');
      await db.close();
    });
  });
});
