/** A node encodes commands by the cluster's settings, also if it has not heard of them yet. */
import { expect, it } from 'vitest';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

it('a member that has never met a leader keeps a key of database 0 out of database 1', async () => {
  const cluster = new SimCluster('cut off at the start', ['wasm', 'wasm', 'wasm']);
  const [first, , late] = [cluster.node(1), cluster.node(2), cluster.node(3)];
  cluster.startAll();
  await cluster.until(() => cluster.nodes.every(({ lines }) => lines.some((line) => line.includes('member of'))));
  cluster.partition(late);
  expect(await cluster.ask(first, 'SET a 1')).toBe('OK');
  await cluster.sleep(3_000);
  const key = `"${'\\udcff'.repeat(7)}\\u0001k"`;
  const replies: (string | undefined)[] = [];
  cluster.client(late).send(`SET ${key} v`, (reply) => replies.push(reply));
  await cluster.sleep(100);
  cluster.heal();
  await cluster.until(() => replies.length > 0);
  const other = cluster.client(first);
  await other.ask('SELECT 1');
  expect([replies[0], await other.ask('GET k'), await cluster.ask(first, `GET ${key}`)]).toEqual([
    'OK',
    '(nil)',
    '"v"',
  ]);
});
