/** Function libraries in a cluster. test/redis/cases/functions.txt has the replies of Redis. */
import { expect, it } from 'vitest';
import { versions } from '../../../src/core/store/store.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';

async function started(seed: string) {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  while (!(await cluster.ask(follower, 'STATUS'))?.includes(`"active":${versions.newest}`)) await cluster.sleep(50);
  const ask = (line: string, node = follower) => cluster.client(node, 'resp').ask(line);
  /** The replies of all these, which are sent at once. */
  const askAll = async (requests: readonly (readonly [line: string, node: SimNode])[]) => {
    const replies: (string | undefined)[] = [];
    for (const [line, node] of requests) cluster.client(node, 'resp').send(line, (reply) => replies.push(reply));
    await cluster.until(() => replies.length === requests.length);
    return replies;
  };
  return { cluster, leader, follower, ask, askAll };
}

/** One word. The library and its function have the same name. */
const library = (name: string, body: string, top = ''): string =>
  `#!lua name=${name}\n${top}\nredis.register_function('${name}',function(keys,args) ${body} end)`.replaceAll(
    ' ',
    '\t',
  );

it('a 900 kB function library survives a power loss, FLUSHALL and SCRIPT FLUSH on every node', async () => {
  const { cluster, ask } = await started('large');
  const large = (name: string) => library(name, 'return #text', `local text='${'x'.repeat(900_000)}'`);
  expect(await ask(`FUNCTION LOAD ${large('one')}`)).toBe('"one"');
  expect(await ask(`FUNCTION LOAD ${large('two')}`)).toContain('too-large');
  for (const line of ['FLUSHALL', 'SCRIPT FLUSH']) expect(await ask(line)).toBe('OK');
  for (const node of cluster.nodes) cluster.powerOff(node);
  for (const node of cluster.nodes) cluster.restart(node);
  await cluster.leader();
  for (const node of cluster.nodes) expect(await ask('FCALL one 0', node)).toBe('(integer) 900000');
  expect(await ask(`FUNCTION LOAD REPLACE ${library('one', 'return 1')}`)).toBe('"one"');
  for (const node of cluster.nodes) expect(await ask('FCALL one 0', node)).toBe('(integer) 1');
});

it('concurrent FUNCTION LOADs all succeed for distinct names, and exactly one succeeds for the same name', async () => {
  const { cluster, ask, askAll } = await started('rivals');
  const load = (i: number) => `FUNCTION LOAD ${library(`f${i >> 1}`, `return ${i}`)}`;
  const replies = await askAll(Array.from({ length: 200 }, (_, i) => [load(i), cluster.nodes[i % 3]!]));
  expect(replies.filter((reply) => /^"f\d+"$/.test(reply!))).toHaveLength(100);
  expect(replies.filter((reply) => reply!.includes('already exists'))).toHaveLength(100);
  expect(await ask('FUNCTION STATS')).toMatch(/libraries_count\D+100\W/);
});

it('FUNCTION LOAD takes effect once, at whatever moment the leader dies', async () => {
  const { cluster } = await started('fail-over');
  for (let ms = 0; ms < 16; ms++) {
    const leader = await cluster.leader();
    let reply: string | undefined;
    const client = cluster.client(cluster.nodes.find((node) => node !== leader)!, 'resp');
    await client.ask('GET k');
    client.send(`FUNCTION LOAD ${library(`f${ms}`, 'return 1')}`, (text) => (reply = text));
    await cluster.sleep(ms);
    cluster.kill(leader);
    await cluster.until(() => reply !== undefined);
    expect(reply).toBe(`"f${ms}"`);
    cluster.restart(leader);
    await cluster.sleep(1_000);
  }
});

it('a function keeps no variables between calls, even on a thread or with very many arguments', async () => {
  const { ask } = await started('upvalues');
  const body = "calls=calls+1 redis.call('SET',keys[1],#args) return calls";
  await ask(`FUNCTION LOAD ${library('count', body, 'local calls=0')}`);
  for (const count of [1, 2, 100_000]) {
    expect(await ask(`FCALL count 1 k${' a'.repeat(count)}`)).toBe('(integer) 1');
    expect(await ask('GET k')).toBe(`"${count}"`);
  }
});

it('an EXEC that replaces a function never runs the old code', async () => {
  const { cluster, follower, ask } = await started('exec');
  await ask(`FUNCTION LOAD ${library('f', 'return 1')}`);
  const client = cluster.client(follower, 'resp');
  const replace = `FUNCTION LOAD REPLACE ${library('f', 'return 2')}`;
  for (const line of ['MULTI', 'FCALL f 0', replace, 'FCALL f 0']) await client.ask(line);
  expect(JSON.parse((await client.ask('EXEC'))!)).toEqual([
    '(integer) 1',
    '"f"',
    expect.stringContaining('before MULTI'),
  ]);
  expect(await ask('FCALL f 0')).toBe('(integer) 2');
});

it('FUNCTION STATS shows a long-running function, and FUNCTION KILL ends it from another node', async () => {
  const { cluster, leader, follower, ask } = await started('kill');
  await ask(`FUNCTION LOAD ${library('spin', "redis.call('SET','k',1) for i=1,200 do string.rep('x',5e6) end")}`);
  let reply: string | undefined;
  cluster.client(follower, 'resp').send('FCALL spin 0 secret', (text) => (reply = text));
  await cluster.sleep(500);
  const stats = await ask('FUNCTION STATS');
  expect([stats?.includes('spin'), stats?.includes('secret')]).toEqual([true, false]);
  expect(await ask('FUNCTION KILL', leader)).toBe('OK');
  await cluster.until(() => reply !== undefined);
  expect([reply, await ask('GET k')]).toEqual([expect.stringContaining('FUNCTION KILL'), '(nil)']);
});

it('a user without @write can call functions, but cannot change them', async () => {
  const { cluster, follower, ask } = await started('users');
  await ask(`FUNCTION LOAD ${library('f', "return redis.call('GET',args[1])")}`);
  expect(await ask('ACL SETUSER app on nopass ~app:* +@read +@scripting')).toBe('OK');
  const client = cluster.client(follower, 'resp');
  await client.ask('AUTH app any');
  expect(await client.ask('FCALL f 0 app:k')).toBe('(nil)');
  expect(await client.ask('FCALL f 0 other')).toMatch(/^ERR .*keys/);
  for (const change of ['FLUSH', 'DELETE f', 'RESTORE x', `LOAD ${library('g', '')}`])
    expect(await client.ask(`FUNCTION ${change}`)).toContain('NOPERM');
});

it('SCRIPT SHOW returns a source on any node', async () => {
  const { leader, ask } = await started('show');
  const digest = JSON.parse((await ask('SCRIPT LOAD return(1)', leader))!);
  expect(await ask(`SCRIPT SHOW ${digest}`)).toBe('"return(1)"');
  expect(await ask('SCRIPT SHOW none')).toContain('NOSCRIPT');
});

it('a cluster with functions announces Redis 7.4', async () => {
  const { ask } = await started('version');
  for (const line of ['HELLO', 'INFO server', 'EVAL return(redis.REDIS_VERSION) 0'])
    expect(await ask(line)).toContain('7.4.0');
});

it("accepts Valkey's name `server`, and Upstash's flag allow-key-locking", async () => {
  const { ask } = await started('dialects');
  const callback = "function() return server.call('INCR','n') end";
  const top = `server.register_function{function_name='f',callback=${callback},flags={'allow-key-locking'}}`;
  expect.soft(await ask('EVAL return(server==redis) 0')).toBe('(integer) 1');
  expect(await ask(`FUNCTION LOAD ${library('one', '', top)}`)).toBe('"one"');
  expect(await ask('FCALL f 0')).toBe('(integer) 1');
  expect(await ask(`FUNCTION LOAD ${library('two', '', "server.call('PING')")}`)).toContain("variable 'call'");
});
