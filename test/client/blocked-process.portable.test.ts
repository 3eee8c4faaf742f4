/** A process that is blocked past a deadline blames no node. The node runs on another thread, and goes on meanwhile. */
import { setImmediate } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connect, type Db } from '../../src/client/client.js';
import { startTestServer, type TestServer } from '../../src/testing/test-server/test-server.js';
import { inCluster, tapped, track } from './coordination/support.js';
import { rejectionOf } from './transactions/support.js';

const blamesBlock = expect.stringMatching(/this process was blocked or paused for at least \d+ ms/);
const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

let server: TestServer;
let db: Db;
beforeAll(async () => {
  server = await startTestServer();
  db = connect(server.url, { timeoutMs: 60_000 });
  await db.transaction((tx) => tx.set('a', '1'));
});
afterAll(() => db.close().then(() => server.stop()));

it('a function that blocks past the deadline commits nothing', async () => {
  const call = db.transaction((tx) => void [tx.set('a', '2'), block(2_100)], { timeoutMs: 2_000 });
  expect(await rejectionOf(call)).toMatchObject({ definite: true, message: blamesBlock });
  await setImmediate();
  expect(await db.get('a')).toBe('1');
});

/** In the event loop, timers come before sockets. A simulated host has that order if the reply is late enough. */
it.each([
  ['write', (client: Db) => client.increment('n', 1, { timeoutMs: 400 })],
  ['transaction', (client: Db) => client.transaction((tx) => tx.increment('n'), { timeoutMs: 400 })],
])('a %s gets the reply that has arrived during the block', (_, call) =>
  inCluster(
    async (cluster) => {
      const { db: client, host } = tapped(cluster);
      const [{ network }, node] = [cluster.world, cluster.node(1).host];
      // A real socket gives all that has arrived to one read.
      network.between(node, host, { ...network.conditionsOf(node, host), joinChance: 0, splitChance: 0 });
      await call(client);
      cluster.node(1).slowDisk(150, 150);
      const result = track(call(client));
      await cluster.sleep(90);
      host.pause();
      await cluster.sleep(1_000);
      host.resume();
      await cluster.sleep(10);
      expect(result).toMatchObject({ value: 2 });
    },
    { nodes: 1 },
  ));

it.each([
  [500, blamesBlock],
  [0, expect.not.stringContaining('blocked')],
])('after a block of %i ms, a call without a reply has the right cause', (blockMs, message) =>
  inCluster(
    async (cluster) => {
      const { db: client, host } = tapped(cluster);
      await client.transaction((tx) => tx.set('a', '1'));
      cluster.node(1).host.pause();
      const options = { timeoutMs: 490 };
      const errors = [client.get('a', options), client.transaction((tx) => tx.get('a'), options)].map(rejectionOf);
      await cluster.sleep(1);
      host.pause();
      await cluster.sleep(blockMs);
      host.resume();
      expect(await Promise.all(errors)).toMatchObject(Array(2).fill({ code: 'unreachable', message }));
    },
    { nodes: 1 },
  ));
