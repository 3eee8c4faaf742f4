/** ENTRY, RANGE and ATOMIC from a Redis client, against the line protocol's replies. */
import { expect, it } from 'vitest';
import { type RespValue, respValue } from '../../../../src/shared/protocol/resp-client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { RawClient } from './raw-client.js';

async function scene() {
  const cluster = new SimCluster('revisions', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const line = cluster.client(cluster.node(1));
  expect(await line.ask('MSET a 1 b 2 index:1 a')).toBe('OK');
  return { cluster, line, redis: new RawClient(cluster, 2) };
}

/** The fields of a RESP2 reply, without the revision of the whole store, which any entry advances. */
function fieldsOf(reply: string | undefined): Record<string, RespValue> {
  const list = respValue(reply!)!.value as RespValue[];
  expect(list.slice(0, 2)).toEqual(['revision', expect.any(Number)]);
  return Object.fromEntries(list.flatMap((name, at) => (at > 0 && at % 2 === 0 ? [[name, list[at + 1]]] : [])));
}

it('reads have the fields of the line protocol, also behind a write of the same pipeline', async () => {
  const { line, redis } = await scene();
  await redis.ask(...Array.from({ length: 1_200 }, (_, at) => `SET k${at} ${'v'.repeat(at)}x`));
  const reads = ['ENTRY a none b', 'RANGE x y', 'RANGE a c', 'RANGE a c VALUES LIMIT 1', 'RANGE a c REVISIONS REVERSE'];
  reads.push('RANGE a c SIZES', 'RANGE a c STALE', 'RANGE k l VALUES', 'RANGE k l LIMIT 10');
  for (const read of reads) {
    const { revision: _, ...expected } = JSON.parse((await line.ask(read))!);
    expect(fieldsOf((await redis.ask(read))[0]), read).toEqual(expected);
    expect(fieldsOf((await redis.ask('SET other 1', read))[1]), read).toEqual(expected);
  }
  const [, , followed] = await redis.ask('SET row:a A', 'SET index:2 none', 'RANGE index: index; VALUES FOLLOW row:');
  expect(fieldsOf(followed).entries).toEqual([
    ['index:1', 'A'],
    ['index:2', null],
  ]);
});

it.each(['', 'KEA'])('ATOMIC compares and sets, with the keyspace events "%s"', async (events) => {
  const { redis } = await scene();
  const [, entry] = await redis.ask(['CONFIG', 'SET', 'notify-keyspace-events', events], 'ENTRY a');
  const [[, revision]] = fieldsOf(entry).entries as [[string, number]];
  const write = `ATOMIC IFEXISTS b IFREV a ${revision} SET a new DEL b`;
  const [first, second, value] = await redis.ask(write, write, 'GET a');
  expect([fieldsOf(first), second, value]).toEqual([{ deleted: 1 }, '*2\r\n$6\r\nfailed\r\n:0\r\n', '$3\r\nnew\r\n']);
});

it('RESP3 gets maps', async () => {
  const { redis } = await scene();
  const [, ...replies] = await redis.ask('HELLO 3', 'ENTRY none', 'RANGE a b', 'ATOMIC DEL x', 'ATOMIC IFEXISTS x');
  expect(replies.map((reply) => reply.replace(/\$\d+\r\n|(?<=revision\r\n:)\d+/g, '').replaceAll('\r\n', ' '))).toEqual(
    ['%2 revision : entries *1 _ ', '%3 revision : keys *1 a next _ ', '%2 revision : deleted :0 ', '%1 failed :0 '],
  );
});

it('the commands use the selected database', async () => {
  const { line, redis } = await scene();
  const [, , entries, range] = await redis.ask('SELECT 1', 'ATOMIC IFREV a 0 SET a one', 'ENTRY a b', [
    'RANGE',
    '',
    '',
  ]);
  expect(fieldsOf(entries).entries).toEqual([['one', expect.any(Number), -1], null]);
  expect([fieldsOf(range), await line.ask('GET a')]).toEqual([{ keys: ['a'], next: null }, '"1"']);
});

it('ENTRY returns a large string, and refuses a collection and a reply above the limit', async () => {
  const { redis } = await scene();
  await redis.ask('SETRANGE large 2000000 x', 'SETRANGE huge 20000000 x', 'HSET hash f v');
  const [large, huge, hash] = await redis.ask('ENTRY large', 'ENTRY huge', 'ENTRY a hash');
  expect((fieldsOf(large).entries as [[string]])[0][0]).toHaveLength(2_000_001);
  expect([huge, hash]).toEqual([expect.stringMatching(/^-ERR reply of more/), expect.stringMatching(/^-WRONGTYPE/)]);
});

it.each(['ENTRY a', 'RANGE a b', 'ATOMIC SET a 2'])('%s is refused in MULTI and in a script', async (command) => {
  const { redis } = await scene();
  const args = command.split(' ');
  const script = ['EVAL', 'return redis.call(unpack(ARGV))', '0', ...args];
  const [, , refusal, exec, evaluated] = await redis.ask('HSET h f v', 'MULTI', command, 'EXEC', script);
  expect(refusal).toBe(`-ERR ${args[0]} inside MULTI is not allowed\r\n`);
  expect([exec, evaluated]).toEqual([expect.stringMatching(/^-EXECABORT/), expect.stringMatching(/not allowed/)]);
});

it.each([[[]], [['ATOMIC SET other 1']]])('a tracking client is told of a key from ENTRY, after %j', async (before) => {
  const { line, redis } = await scene();
  await redis.ask('HELLO 3', 'CLIENT TRACKING ON');
  await redis.ask(...before, 'ENTRY a');
  await line.ask('SET a 2');
  expect((await redis.ask('GET b')).join('')).toContain('invalidate\r\n*1\r\n$1\r\na\r\n');
});
