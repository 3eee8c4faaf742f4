/** The Redis commands on the line protocol, on the nodes of a simulated cluster. */
import { beforeAll, expect, it } from 'vitest';
import { versions } from '../../../../src/core/store/store.js';
import { redisLineCommands } from '../../../../src/shared/protocol/line-commands.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { all } from '../../../support/snapshots.js';

const cluster = new SimCluster('one language', ['wasm', 'wasm', 'js']);
const send = (id: number, ...lines: readonly string[]) => all(cluster, cluster.client(cluster.node(id)), lines);
const stays = "UNKNOWN failed the script's earlier writes and messages stay:";

beforeAll(async () => {
  cluster.startAll();
  for (const node of cluster.nodes)
    while (!(await cluster.ask(node, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
      await cluster.sleep(50);
});

it('Redis commands and line-protocol commands can be mixed in one pipeline, and are answered in order', async () => {
  const script = `EVAL "return {redis.call('DECR', KEYS[1]), ARGV}" 1 a x y`;
  expect(
    await send(
      1,
      'MSET a 1 b 2',
      script,
      'INCR a 5',
      'rename a c',
      'TYPE c',
      'KEYS c',
      'SCAN 0 MATCH c*',
      'RENAME a c',
    ),
  ).toEqual(['OK', '[0,["x","y"]]', '(integer) 5', 'OK', '"string"', '["c"]', '["0",["c"]]', 'ERR failed no such key']);
});

it('answers Redis server and pub/sub commands on the line protocol', async () => {
  const subscriber = cluster.client(cluster.node(2), 'resp');
  await subscriber.ask('SUBSCRIBE news');
  expect(await send(1, 'PUBLISH news 1', 'PUBLISH other 2', 'INFO server', 'TIME', 'ECHO "a b"', 'SELECT 0')).toEqual([
    '(integer) 1',
    '(integer) 0',
    expect.stringMatching(/^"# Server\\r\\n/),
    expect.stringMatching(/^\["\d+","\d+"]$/),
    '"a b"',
    'OK',
  ]);
  subscriber.close();
});

it('gives every Redis command a one-line reply, and refuses them all with --store js', async () => {
  const lines = [...redisLineCommands.values()].map(({ name, min }) => name + ' 1'.repeat(min));
  for (const [i, reply] of (await send(2, ...lines)).entries())
    expect(reply, lines[i]).toMatch(
      /^([A-Z]+|\(nil\)|\(integer\) -?\d+|["[{].*|ERR (syntax|failed|no-script|no-history|wrong-type) .*)$/,
    );
  for (const reply of await send(3, ...lines)) expect(reply).toMatch(/^ERR unsupported this node runs with --store js/);
});

it.each([
  ['in a round', ''],
  ['on a thread', 'for i = 1, 3e6 do end'],
])('a script that fails %s gets ERR only if it has had no effect', async (_, delay) => {
  const failing = (call: string) => `EVAL "${delay} redis.call(${call}) return redis.error_reply('TRYAGAIN no')" 0`;
  const thrown = `EVAL "${delay} redis.call('DEL', 'f') error('no')" 0`;
  const calls = ["'GET', 'f'", "'PUBLISH', 'f', 1", "'SET', 'f', 1"];
  expect(await send(2, ...calls.map(failing), 'GET f', thrown, thrown)).toEqual([
    'ERR failed TRYAGAIN no',
    `${stays} TRYAGAIN no`,
    `${stays} TRYAGAIN no`,
    '"1"',
    expect.stringContaining(`${stays} user_script:1: no`),
    expect.stringMatching(/^ERR failed user_script:1: no/),
  ]);
});

it.each([
  ['CLUSTERDOWN no', 'failed CLUSTERDOWN no'],
  ['TRYAGAIN this node is stopping', 'failed TRYAGAIN this node is stopping'],
  ['MISCONF no', 'failed MISCONF no'],
  ['UNKNOWN user', 'failed UNKNOWN user'],
  ['UNKNOWN lost parcel', 'failed UNKNOWN lost parcel'],
  ['ERR session expired', 'failed session expired'],
  ['ERR order not found', 'failed order not found'],
  ['WRONGTYPE no', 'wrong-type no'],
])('the script error %s gets an error code that clients do not retry', async (error, expected) => {
  expect(await send(2, `EVAL "return {err='${error}'}" 0`, `EVAL "error({err='${error}'})" 0`)).toEqual([
    `ERR ${expected}`,
    expect.stringMatching(/^ERR failed /),
  ]);
});

it('nested maps used as map keys do not grow the reply exponentially', async () => {
  const nested = (depth: number) => `EVAL "local m = 1 for _ = 1, ${depth} do m = {map={[m]=1}} end return m" 0`;
  const [shallow, deep] = await send(1, nested(2), nested(20));
  expect(JSON.parse(shallow!)).toEqual({ '{"1":1}': 1 });
  expect(deep!.length).toBeLessThan(1_000);
});

it('Redis commands obey the REPLIES mode', async () => {
  const replies = await send(1, 'ECHO "\\t"', 'REPLIES RAW', 'EVAL "return {{ARGV[1]}}" 0 "\\t\\n"');
  expect(replies).toEqual(['"\\t"', 'OK', '[["\t\\n"]]']);
});

it("Redis commands on the line protocol are checked against the user's permissions", async () => {
  expect(await send(1, 'ACL SETUSER app on >secret ~app:* &app:* +@all -@admin')).toEqual(['OK']);
  const denied = ['MSET app:a 1 b 2', 'PUBLISH news 1', 'CONFIG GET *', 'ACL LIST'];
  expect(await send(1, 'AUTH app secret', 'MSET app:a 1', 'SCAN 0', ...denied)).toEqual([
    'OK',
    'OK',
    '["0",["app:a"]]',
    'ERR denied this user may not do that with one of the keys',
    'ERR denied this user may not use this channel',
    'ERR denied this user may not run "CONFIG"',
    expect.stringMatching(/^ERR denied /),
  ]);
});

it('a Redis command with SEQ runs only once, even if it is retried on another node', async () => {
  const long = `EVAL "redis.call('INCR', 'n') return string.rep('x', 1023)" 0`;
  const failing = `EVAL "redis.call('INCR', 'n') return redis.error_reply('MINE no')" 0`;
  const numbered = ['DECRBY n -10', 'APPEND s a', failing, 'STRLEN s', long].map((line, i) => `SEQ ${i + 1} ${line}`);
  const kept = ['(integer) 10', '(integer) 1', `${stays} MINE no`, '(integer) 1'];
  const [registered, ...first] = await send(1, 'SESSION', ...numbered);
  expect(first).toEqual([...kept, `"${'x'.repeat(1023)}"`]);
  const resume = `SESSION ${registered!.split(' ')[1]}`;
  expect(await send(2, resume, 'SET s longer', ...numbered, 'GET n')).toEqual([
    'OK',
    'OK',
    ...kept,
    first.at(-1),
    '"12"',
  ]);
});

it("Redis commands and line-protocol commands share a session's sequence numbers", async () => {
  const lines = ['SEQ 1 SET m 5', 'SEQ 1 DECR m', 'SEQ 3 ORDERED DECR m', 'SEQ 2 ORDERED DECR m', 'SEQ 2 INCR m'];
  expect((await send(1, 'SESSION', ...lines, 'SEQ 3 FROM 3 DECR m', 'SEQ 2 DECR m', 'GET m')).slice(1)).toEqual([
    'OK',
    'OK',
    expect.stringMatching(/^ERR order the sequence before 3 /),
    '(integer) 4',
    '(integer) 4',
    '(integer) 3',
    expect.stringMatching(/^ERR session sequence 2 was said to be answered/),
    '"3"',
  ]);
});

it('an oversized key fails only its own command in a run, on both protocols', async () => {
  const lines = ['COPY none other', `DECR ${'k'.repeat(65_537)}`, 'STRLEN none'];
  for (const protocol of ['line', 'resp'] as const)
    expect(await all(cluster, cluster.client(cluster.node(1), protocol), lines)).toEqual([
      '(integer) 0',
      expect.stringMatching(/ERR (too-large )?key of 65537 bytes/),
      '(integer) 0',
    ]);
});
