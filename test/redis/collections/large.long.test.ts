/** Commands on large collections in a cluster: those that leave the node's thread, and scans through a fail-over. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster, type NodePlace, until } from '../../support/cluster.js';
import { request } from '../fixtures.js';
import { RespConnection } from '../play.js';
import { elementsOf } from '../replies.js';
import { allCommands } from '../server.js';

const size = 20_000;
let cluster: Cluster;

async function ask({ port }: NodePlace, command: string, more: readonly string[] = []): Promise<string> {
  const connection = new RespConnection(port);
  connection.send(request(...command.split(' '), ...more));
  return await connection.reply().finally(() => connection.close());
}

const textOf = (bulk: string): string => bulk.split('\r\n')[1]!;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 3 });
  const leader = await cluster.leader();
  await allCommands(leader);
  for (let first = 0; first < size; first += 500) {
    const members = Array.from({ length: 500 }, (_, i) => String(first + i));
    expect(await ask(leader, 'SADD s', members)).toBe(':500\r\n');
  }
}, 120_000);
afterAll(() => cluster?.stop());

it('combines and trims large collections, and refuses a reply that would be too long', async () => {
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  expect(await ask(follower, 'ZUNIONSTORE z 2 s s WEIGHTS 1 2')).toBe(`:${size}\r\n`);
  expect(await ask(follower, 'ZREMRANGEBYRANK z 1 -2')).toBe(`:${size - 2}\r\n`);
  expect(elementsOf(await ask(follower, 'ZRANGE z 0 -1 WITHSCORES')).map(textOf)).toEqual(['0', '3', '9999', '3']);
  expect(await ask(follower, 'SINTERCARD 2 s s')).toBe(`:${size}\r\n`);
  expect(await ask(follower, 'SRANDMEMBER s -2000000')).toMatch(/^-ERR reply of more than .* SSCAN/);
}, 120_000);

it('continues a scan on every node, and after the death of the leader that gave its cursor', async () => {
  const seen: string[] = [];
  const page = async (node: NodePlace, cursor: string) => {
    const [next, members] = elementsOf(await ask(node, `SSCAN s ${cursor} COUNT 1000`));
    seen.push(...elementsOf(members!).map(textOf));
    return textOf(next!);
  };
  const leader = await cluster.leader();
  const others = cluster.nodes.filter((node) => node !== leader);
  let cursor = '0';
  for (const node of [leader, ...others, leader]) cursor = await page(node, cursor);
  expect(new Set(seen).size).toBe(4_000);
  await leader.kill();
  await until('a new leader', 30_000, async () => (await ask(others[0]!, 'SCARD s')) === `:${size}\r\n`);
  for (let i = 0; cursor !== '0'; i++) cursor = await page(others[i % 2]!, cursor);
  expect(new Set(seen).size).toBe(size);
}, 120_000);
