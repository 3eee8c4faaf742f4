/** What scripts have read and changed, on its way to one commit. */
import { beforeAll, expect, it } from 'vitest';
import { SimCluster } from '../../src/sim/cluster.js';

const cluster = new SimCluster('script commits', ['wasm', 'wasm', 'wasm']);
const connect = (id: number) => cluster.client(cluster.node(id), 'resp');
const script = (source: string, ...keys: readonly string[]) =>
  ['EVAL', source.replaceAll(' ', '\t'), keys.length, ...keys].join(' ');

beforeAll(async () => {
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
});

it('a script takes no item that another client has taken', async () => {
  const leader = await cluster.leader();
  const producer = connect(leader.id);
  let [made, taken] = [0, 0];
  const produce = async () => {
    for (; made < 150; made++) {
      await producer.ask('SET item 1');
      await cluster.sleep(made % 3);
      if ((await producer.ask('GETDEL item')) !== '(nil)') taken++;
      await cluster.sleep(made % 7);
    }
  };
  const consume = async (id: number) => {
    const consumer = connect(id);
    const take = script("return redis.call('del', KEYS[1])", 'item');
    while (made < 150) if ((await consumer.ask(take)) === '(integer) 1') taken++;
  };
  await Promise.all([produce(), ...[1, 2, 3].map(consume)]);
  expect(taken).toBe(made);
});

const copies = "for i = 1, 600 do redis.call('copy', 'big', 'copy' .. i) end";

it.each([
  ['a script', [script(copies, 'big')], /^ERR too-large /],
  ['a script on a snapshot', [script(`redis.call('dbsize') ${copies}`, 'big')], /^ERR too-large /],
  ['an EXEC', ['MULTI', ...Array.from({ length: 600 }, (_, i) => `COPY big copy${i}`), 'EXEC'], /^ERR EXECABORT /],
])('%s that writes more than a string can hold is refused, and the node goes on', async (_, lines, error) => {
  const client = connect(1);
  await client.ask('SETRANGE big 1048575 x');
  expect((await Promise.all(lines.map((line) => client.ask(line)))).at(-1)).toMatch(error);
  expect(await client.ask('EXISTS copy1')).toBe('(integer) 0');
  expect(await client.ask(script("return redis.call('copy', 'big', 'one', 'replace')"))).toBe('(integer) 1');
  cluster.assertHealthy();
});

it('a script on a snapshot changes a long value of any bytes, and keeps its deadline', async () => {
  const client = connect(1);
  const bytes = 'local t = {} for i = 0, 255 do t[i + 1] = string.char(i) end local all = table.concat(t):rep(4096)';
  await client.ask(script(`${bytes} redis.call('set', 'binary', all, 'EX', 100)`));
  const change = "redis.call('dbsize') return redis.call('setrange', 'binary', 0, 'x')";
  expect(await client.ask(script(change))).toBe('(integer) 1048576');
  const check = "return {redis.call('get', 'binary') == 'x' .. all:sub(2), redis.call('ttl', 'binary') > 0}";
  expect(await client.ask(script(`${bytes} ${check}`))).toBe('["(integer) 1","(integer) 1"]');
});
