/**
 * Many clients change one key in transactions, and try again at once. The test counts attempts, because time would
 * measure the machine: without gates (assembly/front/txn/gates.ts) some forty fail for each that succeeds.
 */
import { expect, it } from 'vitest';
import { Cluster, type NodePlace } from '../../support/cluster.js';

const CLIENTS = 60;
const COMMITS = 3;

/** Adds one to the key until it has succeeded `COMMITS` times. Returns the number of failures. */
async function count(node: NodePlace): Promise<number> {
  const client = await node.connect();
  let [commits, losses] = [0, 0];
  while (commits < COMMITS) {
    expect(await client.ask('BEGIN')).toBe('OK');
    const value = JSON.parse(await client.ask('GET hot')) as string;
    expect(await client.ask(`SET hot ${Number(value) + 1}`)).toBe('OK');
    const reply = await client.ask('COMMIT');
    if (reply === 'OK') commits++;
    else losses++;
    if (reply !== 'OK') expect(reply).toMatch(/^ERR conflict /);
  }
  client.close();
  return losses;
}

it('clients that contend for a key all succeed, few attempts fail, and no increment is lost', async () => {
  const cluster = await Cluster.start({ steady: true, args: ['--request-timeout', '60s'] });
  try {
    await cluster.leader();
    const client = await cluster.nodes[0]!.connect();
    expect(await client.ask('SET hot 0')).toBe('OK');
    const places = Array.from({ length: CLIENTS }, (_, i) => cluster.nodes[i % cluster.nodes.length]!);
    const losses = await Promise.all(places.map(count));
    expect(await client.ask('GET hot')).toBe(`"${CLIENTS * COMMITS}"`);
    client.close();
    expect(losses.reduce((sum, n) => sum + n, 0) / (CLIENTS * COMMITS)).toBeLessThan(12);
  } finally {
    await cluster.stop();
  }
});
