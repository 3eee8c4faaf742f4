/** The log messages about clients that a node has turned away. */
import { expect, it } from 'vitest';
import { ConnectionLimiter } from '../../../../src/node/server/clients/connection-limiter.js';
import { three } from '../../../support/sim-clusters.js';

it('thousands of rejected clients are summarized in one log line, at most every ten minutes', () => {
  const lines: string[] = [];
  const log = (_: string, text: string) => void lines.push(text);
  const limiter = new ConnectionLimiter({ maxConnections: 192, maxFiles: 256, log });
  limiter.tick(0);
  for (let second = 0; second <= 1_200; second++) {
    for (let i = 0; i < 5; i++) limiter.turnAway();
    limiter.tick(second * 1_000);
  }
  const bound = 'this node serves 192 at once; the system lets it open 256 files';
  const advice = "which a higher 'ulimit -n' changes (systemd: LimitNOFILE=)";
  expect(lines).toEqual([5, 3_000, 3_000].map((n) => `clients turned away: ${n}; ${bound}, ${advice}`));
});

it('a node at its connection limit logs the rejected clients in a single line, with advice', async () => {
  const cluster = await three('crowd', { maxConnections: 2 });
  const node = cluster.node(1);
  await cluster.until(() => node.running?.connections === 0);
  const clients = Array.from({ length: 42 }, () => cluster.client(node));
  await cluster.until(() => clients.filter((client) => client.closed).length === 24);
  const replies = await Promise.all(clients.filter(({ closed }) => !closed).map((client) => client.ask('GET a')));
  expect(replies.filter((reply) => reply?.startsWith('ERR busy '))).toHaveLength(16);
  await cluster.sleep(3_000);
  const told = node.lines.filter((line) => line.includes('turned away'));
  expect(told).toHaveLength(1);
  expect(told[0]).toContain('this node serves 2 at once; use the other nodes too');
});

it('a connected client can use all commands while the node is at its connection limit', async () => {
  const cluster = await three('full', { maxConnections: 2 });
  const node = cluster.node(1);
  await cluster.until(() => node.running?.connections === 0);
  const [client, other] = [cluster.client(node, 'resp'), cluster.client(node, 'resp')];
  while ((await other!.ask('PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  expect(await client!.ask('INCRBYFLOAT sum 1')).toBe('"1"');
  expect(node.running?.connections).toBe(2);
});
