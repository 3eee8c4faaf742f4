/** A client beside node 1, which is 70 ms from the other nodes. */
import { expect, it } from 'vitest';
import type { Db } from '../../src/client/db/db.js';
import { calm } from '../../src/sim/network.js';
import type { SimCluster, SimHost } from '../../src/sim/sim.js';
import { collect, inCluster, tapped } from './coordination/support.js';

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

it.each([1, 2, 3])('returns to its restarted node under load, with no failed or reordered call (seed %i)', (seed) =>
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
  ));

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

const setDelays = (cluster: SimCluster, near: readonly SimHost[], far: readonly SimHost[], ms: number) => {
  for (const one of near)
    for (const other of far) {
      cluster.world.network.between(one, other, { ...calm, delayMs: [ms, ms] });
      cluster.world.network.between(other, one, { ...calm, delayMs: [ms, ms] });
    }
};

/** Makes calls for a minute, of which every `writeEvery`th is a write, and returns the time of one more read. */
async function readMsAfterLoad(cluster: SimCluster, db: Db, writeEvery: number): Promise<number> {
  for (let n = 1, endMs = cluster.now + 60_000; cluster.now < endMs; n++, await cluster.sleep(100))
    await (n % writeEvery === 0 ? db.set('k', 'v') : db.get('k'));
  await db.get('k');
  const beganMs = cluster.now;
  await db.get('k');
  return cluster.now - beganMs;
}

it.each([
  ['reads returns', 20, true],
  ['writes stays away', 1, false],
])('with stale reads and a node that is slow to reach the leader, a client that mostly %s', (_, writeEvery, isNear) =>
  inCluster(
    async (cluster) => {
      const { db } = await displacedClient(cluster);
      const others = cluster.nodes.slice(1).map(({ host }) => host);
      setDelays(cluster, [cluster.node(1).host], others, 150);
      cluster.restart(cluster.node(1));
      expect((await readMsAfterLoad(cluster, db, writeEvery)) < 10).toBe(isNear);
    },
    { options: { read: 'stale' } },
  ));

it('with stale reads, a client that mostly reads does not leave a slow node for a distant one', () =>
  inCluster(
    async (cluster) => {
      const leader = await cluster.leader();
      const home = cluster.nodes.find((node) => node !== leader)!;
      const others = cluster.nodes.filter((node) => node !== home).map(({ host }) => host);
      const { db, host, packets, polling } = tapped(cluster, {}, [home]);
      collect(db.watch('other'));
      await cluster.sleep(20_000);
      setDelays(cluster, [host], others, 35);
      setDelays(cluster, [home.host], others, 100);
      expect(await readMsAfterLoad(cluster, db, 20)).toBeLessThan(10);
      expect([packets.includes('SESSION CLOSE\n'), polling.size]).toEqual([true, 1]);
    },
    { options: { read: 'stale' } },
  ));
