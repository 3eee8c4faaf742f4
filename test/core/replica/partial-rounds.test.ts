/** The leader confirms frequent reads with its quickest followers first. */
import { expect, it } from 'vitest';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { calm } from '../../../src/testing/sim/network.js';

const askedRounds = (node: SimNode): number => (node.running as NodeRuntime).replica.meters.askedRounds;

async function reading(size: number) {
  const cluster = new SimCluster('partial', Array(size).fill('wasm'), {});
  cluster.world.network.conditions = { ...calm, delayMs: [0.1, 0.2] };
  cluster.startAll();
  const leader = await cluster.leader();
  const client = cluster.client(leader);
  await client.ask('SET a 1');
  /** Returns how long the read took. */
  const read = async (): Promise<number> => {
    const beganMs = cluster.now;
    expect(await client.ask('GET a')).toBe('"1"');
    return cluster.now - beganMs;
  };
  return { cluster, client, read, followers: cluster.nodes.filter((node) => node !== leader) };
}

it.each([
  3, 5,
])('of %i nodes, most rounds ask only a majority, and each follower is asked now and then', async (size) => {
  const { read, followers } = await reading(size);
  for (let count = 0; count < 1_000; count++) await read();
  const counts = followers.map(askedRounds);
  expect(counts.reduce((sum, count) => sum + count)).toBeLessThan(1_000 * 0.6 * followers.length);
  expect(Math.min(...counts)).toBeGreaterThan(3);
});

it('a follower that freezes delays one read by a few milliseconds', async () => {
  const { cluster, read, followers } = await reading(3);
  let delayedReads = 0;
  for (let turn = 0; turn < 20; turn++) {
    for (let count = 0; count < 7; count++) await read();
    const { host } = followers[turn % 2]!;
    host.pause();
    const firstMs = await read();
    expect(firstMs).toBeLessThan(8);
    if (firstMs > 3) delayedReads++;
    // A round that waits for the frozen follower is widened only after 3 ms.
    for (let count = 0; count < 3; count++) expect(await read()).toBeLessThan(3);
    host.resume();
    await cluster.sleep(13);
  }
  expect(delayedReads).toBeGreaterThan(0);
});

it('a partial round confirms nothing without a majority', async () => {
  const { client, read, followers } = await reading(3);
  for (let count = 0; count < 7; count++) await read();
  for (const { host } of followers) host.pause();
  expect(await client.ask('GET a', 20_000)).toMatch(/^ERR (no-leader|timeout) /);
});
