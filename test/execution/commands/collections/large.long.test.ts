/** Commands on large collections in a cluster: those that leave the node's thread, and scans through a failover. */
import { expect, it, onTestFinished } from 'vitest';
import { versions } from '../../../../src/core/store/store.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { request } from '../../../redis/fixtures.js';
import { RespConnection } from '../../../redis/play.js';
import { elementsOf } from '../../../redis/replies.js';
import { allCommands } from '../../../redis/server.js';
import { Cluster, type NodePlace, until } from '../../../support/cluster.js';

const size = 20_000;
const batches = Array.from({ length: size / 500 }, (_, n) => Array.from({ length: 500 }, (_, i) => `${500 * n + i}`));

async function ask({ port }: NodePlace, command: string, more: readonly string[] = []): Promise<string> {
  const connection = new RespConnection(port);
  connection.send(request(...command.split(' '), ...more));
  return await connection.reply().finally(() => connection.close());
}

const textOf = (bulk: string): string => bulk.split('\r\n')[1]!;

// Simulated time goes by steps, so a busy machine cannot make these commands pass the time limit of a thread.
it('combines and trims large collections on a thread, and refuses a reply that would be too long', async () => {
  const simulated = new SimCluster('large', ['wasm', 'wasm', 'wasm']);
  simulated.startAll();
  for (const node of simulated.nodes)
    while (!(await simulated.ask(node, 'STATUS'))?.includes(`"active":${versions.newest}`)) await simulated.sleep(50);
  const leader = await simulated.leader();
  const follower = simulated.nodes.find((node) => node !== leader)!;
  const [client, other] = [simulated.client(follower, 'resp'), simulated.client(follower, 'resp')];
  for (const members of batches) expect(await client.ask(`SADD s ${members.join(' ')}`)).toBe('(integer) 500');

  // The inputs with weight 0 only add work, so that the command outgrows its round.
  const union = `ZUNIONSTORE z 12${' s'.repeat(12)} WEIGHTS 1 2${' 0'.repeat(10)}`;
  let stored: string | undefined;
  client.send(union, (reply) => {
    stored = reply;
  });
  while (!(await simulated.ask(follower, 'STATUS'))?.includes('"longRequests":1'))
    expect(stored, 'the union has not run on a thread').toBeUndefined();
  expect(await other.ask('SCRIPT KILL')).toMatch(/NOTBUSY/);
  await simulated.until(() => stored !== undefined);
  expect(stored).toBe(`(integer) ${size}`);
  expect(await client.ask('ZREMRANGEBYRANK z 1 -2')).toBe(`(integer) ${size - 2}`);
  expect((await client.ask('ZRANGE z 0 -1 WITHSCORES'))!.match(/\d+/g)).toEqual(['0', '3', '9999', '3']);
  expect(await client.ask('SINTERCARD 2 s s')).toBe(`(integer) ${size}`);
  expect(await client.ask('SRANDMEMBER s -200000000')).toMatch(/^ERR reply of more than .* SSCAN/);
}, 120_000);

it('a scan cursor works on every node, even after the leader that issued it dies', async () => {
  const seen: string[] = [];
  const page = async (node: NodePlace, cursor: string) => {
    const [next, members] = elementsOf(await ask(node, `SSCAN s ${cursor} COUNT 1000`));
    seen.push(...elementsOf(members!).map(textOf));
    return textOf(next!);
  };
  const cluster = await Cluster.start({ size: 3 });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.leader();
  await allCommands(leader);
  for (const members of batches) expect(await ask(leader, 'SADD s', members)).toBe(':500\r\n');
  const others = cluster.nodes.filter((node) => node !== leader);
  let cursor = '0';
  for (const node of [leader, ...others, leader]) cursor = await page(node, cursor);
  expect(new Set(seen).size).toBe(4_000);
  await leader.kill();
  await until('a new leader', 30_000, async () => (await ask(others[0]!, 'SCARD s')) === `:${size}\r\n`);
  for (let i = 0; cursor !== '0'; i++) cursor = await page(others[i % 2]!, cursor);
  expect(new Set(seen).size).toBe(size);
}, 120_000);
