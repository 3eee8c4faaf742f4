/** The reads and claims of stream consumers that find nothing, in a cluster. */
import { expect, it } from 'vitest';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

async function start() {
  const cluster = new SimCluster('consumers', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const client = cluster.client(follower, 'resp');
  expect(await client.ask('XGROUP CREATE s g $ MKSTREAM')).toBe('OK');
  return { cluster, leader, follower, client };
}

const poll = (consumer: string, options = '') => `XREADGROUP GROUP g ${consumer}${options} STREAMS s >`;
const info = 'XINFO CONSUMERS s g';

it('a blocked XREADGROUP creates its consumer even behind another waiter, and writes nothing when repeated', async () => {
  const { cluster, follower, client } = await start();
  cluster.client(follower, 'resp').send(poll('ada', ' BLOCK 0'), () => {});
  await cluster.sleep(200);
  expect(await client.ask(poll('bob', ' BLOCK 10'))).toBe('(nil)');
  expect(await client.ask(info)).toMatch(/ada.*bob/);
  await client.ask('WATCH s');
  for (const line of [poll('bob', ' BLOCK 10'), poll('bob'), 'MULTI', 'PING']) await client.ask(line);
  expect(await client.ask('EXEC')).toContain('PONG');
});

it.each(['memory', 'disks'])('an empty read or claim succeeds with full %s', async (what) => {
  const { cluster, leader, client } = await start();
  const name = 'n'.repeat(60_000);
  if (what === 'disks') {
    for (const node of cluster.nodes) node.disk.capacity = 0;
    await cluster.sleep(5_000);
  } else {
    await cluster.ask(leader, `@cluster ${JSON.stringify({ request: 'limit', bytes: 1024 ** 2 })}`);
    // These consumers use up the reserve too.
    for (let n = 0; n < 40; n++) expect(await client.ask(`XCLAIM s g ${n}${name} 0 1`)).not.toMatch(/^ERR/);
  }
  expect(await client.ask('HSET h f v')).toMatch(/^ERR/);
  for (const options of ['', ' BLOCK 10']) expect(await client.ask(poll(`late${name}`, options))).toBe('(nil)');
  expect(await client.ask(`XAUTOCLAIM s g late${name} 0 0`)).toContain('0-0');
  expect((await client.ask(info))!.includes('late')).toBe(false);
});
