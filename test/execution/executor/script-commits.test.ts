/** What scripts have read and changed, on its way to one commit. */
import { beforeAll, expect, it } from 'vitest';
import { sha1 } from '../../../src/shared/env/sha1.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

const cluster = new SimCluster('script commits', ['wasm', 'wasm', 'wasm'], { memoryBytes: 64 * 1024 ** 2 });
const connect = (id: number) => cluster.client(cluster.node(id), 'resp');
const script = (source: string, ...keys: readonly string[]) =>
  ['EVAL', source.replaceAll(' ', '\t'), keys.length, ...keys].join(' ');

beforeAll(async () => {
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
});

it('a script never takes an item that another client has already taken', async () => {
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
])('%s that writes 600 MiB is refused, and the node keeps serving', async (_, lines, error) => {
  const client = connect(1);
  await client.ask('SETRANGE big 1048575 x');
  expect((await Promise.all(lines.map((line) => client.ask(line)))).at(-1)).toMatch(error);
  expect(await client.ask('EXISTS copy1')).toBe('(integer) 0');
  expect(await client.ask(script("return redis.call('copy', 'big', 'one', 'replace')"))).toBe('(integer) 1');
  cluster.assertHealthy();
});

it('a script running on a snapshot edits a long binary value, and the key keeps its TTL', async () => {
  const client = connect(1);
  const bytes = 'local t = {} for i = 0, 255 do t[i + 1] = string.char(i) end local all = table.concat(t):rep(4096)';
  await client.ask(script(`${bytes} redis.call('set', 'binary', all, 'EX', 100)`));
  const change = "redis.call('dbsize') return redis.call('setrange', 'binary', 0, 'x')";
  expect(await client.ask(script(change))).toBe('(integer) 1048576');
  const check = "return {redis.call('get', 'binary') == 'x' .. all:sub(2), redis.call('ttl', 'binary') > 0}";
  expect(await client.ask(script(`${bytes} ${check}`))).toBe('["(integer) 1","(integer) 1"]');
});

/** The reply to EXEC, after these commands on a new connection. */
async function execOf(lines: readonly string[]): Promise<string | undefined> {
  const client = connect(1);
  client.send('MULTI', () => {});
  for (const line of lines) client.send(line, () => {});
  return client.ask('EXEC', 60_000);
}
const times = (count: number, line: string): string[] => Array<string>(count).fill(line);

it('an EXEC whose server-call replies are too long still takes effect, and its UNKNOWN reply says so', {
  tags: ['slow'],
}, async () => {
  expect(await execOf(['INCR docs', ...times(400, 'COMMAND DOCS')])).toMatch(/^UNKNOWN EXEC took effect/);
  expect(await connect(1).ask('GET docs')).toBe('"1"');
});

it('EVALSHA finds a script that was loaded earlier in the same MULTI', async () => {
  const source = 'return(7)';
  expect(await execOf([`SCRIPT LOAD ${source}`, `EVALSHA ${sha1(source)} 0`])).toMatch(/,"\(integer\) 7"\]$/);
});

it("RENAME, COPY and EXPIRE GT use the key's remaining TTL, even on a node whose clock is ahead", async () => {
  const leader = await cluster.leader();
  const ahead = cluster.nodes.find((node) => node !== leader)!;
  const client = connect(ahead.id);
  ahead.host.jump(60_000);
  await client.ask('SET first v EX 30');
  expect([await client.ask('RENAME first second'), await client.ask('COPY second third')]).toEqual([
    'OK',
    '(integer) 1',
  ]);
  expect(await client.ask('TTL third')).toMatch(/^\(integer\) (29|30)$/);
  const shorten = script("return {redis.call('expire', 'third', 20, 'GT'), redis.call('expire', 'third', 20, 'LT')}");
  expect(await client.ask(shorten)).toBe('["(integer) 0","(integer) 1"]');
  ahead.host.jump(-60_000);
});

it('an EXEC with DBSIZE sees a watched key as it was at WATCH, or fails', async () => {
  const leader = await cluster.leader();
  const producer = connect(leader.id);
  let rounds = 0;
  const produce = async () => {
    for (; rounds < 150; rounds++) {
      await producer.ask('SET watched 1');
      await producer.ask('DEL watched');
      await cluster.sleep(rounds % 7);
    }
  };
  const look = async (id: number) => {
    const client = connect(id);
    while (rounds < 150) {
      const lines = ['WATCH watched', 'GET watched', 'MULTI', 'DBSIZE', 'GET watched', 'EXEC'];
      const [, before, , , , replies] = await Promise.all(lines.map((line) => client.ask(line)));
      if (replies !== '(nil)') expect(JSON.parse(replies!)[1]).toBe(before);
    }
  };
  await Promise.all([produce(), ...[1, 2, 3].map(look)]);
});

it('at the memory limit, a deleting script succeeds even if batched with scripts that store data', async () => {
  const full = new SimCluster('full', ['wasm'], { memoryLimitBytes: 1024 ** 2 });
  full.startAll();
  while ((await full.ask(full.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await full.sleep(50);
  const ask = (line: string) => full.client(full.node(1), 'resp').ask(line);
  await ask('MSET a 1 b 1 c 1');
  // Scripts with the same keys wait for the first one, and then run together.
  full.node(1).slowDisk(50, 50);
  const call = (words: string) => ask(script(`return redis.call(${words})`, 'a', 'b', 'c', 'long'));
  const first = call("'del', 'a'");
  await full.sleep(20);
  const others = ["'del', 'b'", "'setrange', 'long', 1048000, 'x'", "'del', 'c'"].map(call);
  const replies = await Promise.all([first, ...others]);
  expect(replies).toEqual(['(integer) 1', '(integer) 1', expect.stringMatching(/^ERR OOM/), '(integer) 1']);
});

it('requests that list keys get the usual errors for full memory, a full disk and no majority', async () => {
  const full = new SimCluster('listing', ['wasm', 'wasm'], { memoryLimitBytes: 1024 ** 2 });
  full.startAll();
  while ((await full.ask(full.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await full.sleep(50);
  const ask = (line: string) => full.client(full.node(1), 'resp').ask(line, 20_000);
  const stores = (bytes: number) => script(`redis.call('keys', '*') redis.call('set', 'a', ('x'):rep(${bytes}))`);
  expect(await ask(stores(1024 ** 2))).toMatch(/^ERR OOM /);
  for (const node of full.nodes) node.disk.capacity = 0;
  await full.sleep(2_000);
  expect(await ask(stores(1))).toMatch(/^ERR MISCONF /);
  full.kill(full.node(2));
  expect(await ask('KEYS *')).toMatch(/^ERR CLUSTERDOWN /);
});
