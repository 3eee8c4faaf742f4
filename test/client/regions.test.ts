/** A client beside node 1, which is 70 ms from the other nodes. */
import { expect, it } from 'vitest';
import { calm } from '../../src/testing/sim/network.js';
import type { SimCluster } from '../../src/testing/sim/sim.js';
import { inCluster, tapped } from './coordination/support.js';

/** Returns a client that has moved on from node 1, which is down. */
async function displacedClient(cluster: SimCluster, distantNodes = cluster.nodes.slice(1)) {
  const client = tapped(cluster);
  const far = { ...calm, delayMs: [35, 35] as const };
  for (const { host } of distantNodes)
    for (const near of [client.host, cluster.node(1).host]) {
      cluster.world.network.between(near, host, far);
      cluster.world.network.between(host, near, far);
    }
  await client.db.set('k', 'v');
  cluster.kill(cluster.node(1));
  await cluster.sleep(4_000);
  await client.db.set('k', 'v');
  const nodeId = async () => (await client.db.command<{ id: number }>('STATUS')).id;
  return { ...client, nodeId };
}

for (const seed of [1, 2, 3])
  it(
    `returns to its restarted node under load, with no failed or reordered call (seed ${seed})`,
    { tags: seed > 1 ? ['slow'] : [] },
    () =>
      inCluster(
        async (cluster) => {
          const { db, nodeId, wires } = await displacedClient(cluster);
          const calls: Promise<unknown[]>[] = [];
          for (let at = 0; at < 400; at++) {
            if (at === 140) cluster.restart(cluster.node(1));
            const transaction = db.transaction((tx) => tx.set(`t${at}`, 'v').then(() => at));
            calls.push(Promise.all([transaction, db.command('INCR', 'n'), db.get('n'), db.publish('news', 'x')]));
            await cluster.sleep(50);
          }
          expect(await Promise.all(calls)).toEqual(calls.map((_, at) => [at, at + 1, `${at + 1}`, 0]));
          expect(await nodeId()).toBe(1);
          const used = wires.filter(({ heardMs }) => heardMs > Math.max(...wires.map((wire) => wire.heardMs)) - 1_000);
          expect(new Set(used.map(({ address }) => address.host))).toEqual(new Set([cluster.node(1).host.name]));
        },
        { seed },
      ),
  );

it.each(['is no nearer', 'is cut off', 'shares a network with the others'])('stays away if its node %s', (state) =>
  inCluster(async (cluster) => {
    const distantNodes = { 'is no nearer': cluster.nodes, 'is cut off': cluster.nodes.slice(1) }[state] ?? [];
    const { nodeId, wires } = await displacedClient(cluster, [...distantNodes]);
    const wireCount = wires.length;
    if (state === 'is cut off') cluster.partition(cluster.node(1));
    cluster.restart(cluster.node(1));
    for (let second = 0; second < 20; second++) {
      expect(await nodeId()).not.toBe(1);
      await cluster.sleep(1_000);
    }
    expect(wires.length - wireCount).toBeLessThanOrEqual(distantNodes.length === 0 ? 0 : 6);
  }));

it('reads what its transactions have committed on the distant node meanwhile, also with stale reads', () =>
  inCluster(
    async (cluster) => {
      const { db, nodeId } = await displacedClient(cluster);
      for (const { host } of cluster.nodes.slice(1))
        cluster.world.network.between(host, cluster.node(1).host, { ...calm, delayMs: [60, 60] });
      cluster.restart(cluster.node(1));
      await db.transaction(async (tx) => {
        while ((await nodeId()) !== 1) await tx.get(`at ${cluster.now}`);
        await tx.set('k', 'new');
      });
      expect(await db.get('k')).toBe('new');
    },
    { options: { read: 'stale' } },
  ));

it('stops a comparison when it is closed', () =>
  inCluster(async (cluster) => {
    const { db, wires } = await displacedClient(cluster);
    cluster.restart(cluster.node(1));
    await cluster.sleep(6_000);
    await db.get('k');
    await db.close();
    const wireCount = wires.length;
    await cluster.sleep(3_000);
    expect(wires).toHaveLength(wireCount);
  }));

it('stays away while its node is slow to reach the leader, tries less and less often, and returns afterwards', () =>
  inCluster(async (cluster) => {
    const { nodeId, packets } = await displacedClient(cluster);
    const setDelay = (ms: number) => {
      for (const { host } of cluster.nodes.slice(1))
        cluster.world.network.between(cluster.node(1).host, host, { ...calm, delayMs: [ms, ms] });
    };
    setDelay(300);
    cluster.restart(cluster.node(1));
    for (const endMs = cluster.now + 120_000; cluster.now < endMs; await cluster.sleep(500))
      expect(await nodeId()).not.toBe(1);
    // Each comparison tries two nodes.
    expect(packets.filter((packet) => packet === 'SESSION CLOSE\n')).toHaveLength(2 * 4);
    setDelay(1);
    for (const endMs = cluster.now + 65_000; (await nodeId()) !== 1; await cluster.sleep(500))
      expect(cluster.now).toBeLessThan(endMs);
  }));
