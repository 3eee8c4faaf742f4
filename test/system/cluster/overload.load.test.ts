/** More work than a cluster can do: clients get definite errors in time, and memory stays bounded. */
import { afterAll, expect, it } from 'vitest';
import { runLoad } from '../../../src/apps/bench/load.js';
import { Cluster, residentBytes, until } from '../../support/cluster.js';

let cluster: Cluster | undefined;
afterAll(() => cluster?.stop());

it('replies with an overload error to commands that queue for too long, and serves their clients afterwards', async () => {
  // A node that has given up its leader would answer `no-leader` instead.
  cluster = await Cluster.start({ steady: true, args: ['--request-timeout', '1s'] });
  const { nodes } = cluster;
  const targets = nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
  // An entry holds one of these values, so each client waits for the others of its node.
  const large = { pipeline: 1, readRatio: 0, valueSize: 1_048_576, keys: 50, warmupSeconds: 0, preload: false };
  const errors: string[] = [];
  // The faster the machine, the more clients it takes.
  for (
    let clients = 100;
    !errors.some((error) => error.startsWith('ERR timeout this node has more to do '));
    clients *= 2
  ) {
    expect(clients).toBeLessThan(5_000);
    const load = await runLoad({ targets, ...large, clients, seconds: 2 });
    errors.push(...load.firstErrors);
  }
  for (const error of errors) expect(error).toMatch(/^(ERR|UNKNOWN) timeout /);
  for (const { run } of nodes) expect(residentBytes(run!.pid)).toBeLessThan(2 ** 30);
  const client = await nodes[0]!.connect();
  await until('a write after the overload', 60_000, async () => (await client.ask('SET after 1')) === 'OK');
  client.close();
});
