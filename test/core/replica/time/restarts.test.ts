/** A restart does not give back the TTL that has passed since the last write. */
import { expect, it } from 'vitest';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';

async function started(size: number): Promise<SimCluster> {
  const cluster = new SimCluster('lifetimes', Array(size).fill('wasm'));
  cluster.startAll();
  await cluster.leader();
  await cluster.sleep(2_000);
  return cluster;
}

async function stop(cluster: SimCluster, node: SimNode): Promise<void> {
  let hasStopped = false;
  void node.running!.stop().then(() => (hasStopped = true));
  await cluster.until(() => hasStopped);
  cluster.kill(node);
}

/** The longest time by which `restart` prolongs a TTL, at any phase of the leader's records. */
async function addedMs(size: number, restart: (cluster: SimCluster) => Promise<void>): Promise<number> {
  const cluster = await started(size);
  let longest = 0;
  for (let quietMs = 25_000; quietMs < 29_000; quietMs += 900) {
    const end = cluster.now + 100_000;
    expect(await cluster.ask(cluster.node(1), 'SET k v PX 100000')).toBe('OK');
    await cluster.sleep(quietMs);
    await restart(cluster);
    const left = Number((await cluster.ask(await cluster.leader(), 'PTTL k'))!.split(' ')[1]);
    expect(cluster.now + left).toBeGreaterThanOrEqual(end - 1);
    longest = Math.max(longest, cluster.now + left - end);
  }
  return longest;
}

it.each([1, 3])('a crash of all %i nodes extends a TTL by at most 5 s', async (size) => {
  const added = await addedMs(size, async (cluster) => {
    for (const node of cluster.nodes) cluster.kill(node);
    for (const node of cluster.nodes) cluster.restart(node);
  });
  expect(added).toBeLessThan(5_000);
});

it.each([1, 3])('a clean rolling restart of %i nodes extends a TTL by at most 1 s', async (size) => {
  const added = await addedMs(size, async (cluster) => {
    const leader = await cluster.leader();
    for (const node of [...cluster.nodes.filter((one) => one !== leader), leader]) {
      await stop(cluster, node);
      cluster.restart(node);
      await cluster.sleep(300);
    }
  });
  expect(added).toBeLessThan(1_000);
});

it('an idle cluster writes no entries to advance log time if only sessions have TTLs, or if the disks are full', async () => {
  const cluster = await started(1);
  const node = cluster.node(1);
  async function entriesWhileIdle(): Promise<number> {
    await cluster.sleep(2_000);
    const { commit } = await cluster.status(node);
    await cluster.sleep(20_000);
    return (await cluster.status(node)).commit - commit;
  }
  expect(await cluster.ask(node, 'SESSION')).toMatch(/\d/);
  expect(await entriesWhileIdle()).toBe(0);
  await cluster.ask(node, 'SET k v PX 100000');
  expect(await entriesWhileIdle()).toBe(5);
  node.disk.capacity = 0;
  expect(await entriesWhileIdle()).toBe(0);
});
