/**
 * RDB files and payloads between a node and real servers. Redis 7.0 runs here. The files beside this one were written
 * by newer servers: start an empty one, and run this test with RDB_RECORD=name:port.
 */

import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { download } from '../../../src/apps/transfer/download.js';
import { Exporter } from '../../../src/apps/transfer/export.js';
import { jsonFormat } from '../../../src/apps/transfer/export-formats.js';
import { parseAddress } from '../../../src/client/client.js';
import { type RespValue, respValue } from '../../../src/shared/protocol/resp-client.js';
import { startTestServer, type TestServer } from '../../../src/testing/test-server/test-server.js';
import { fileOf, recordOf } from '../../execution/commands/rdb/samples.js';
import { request } from '../../redis/fixtures.js';
import { RespConnection } from '../../redis/play.js';
import { spawnRedis } from '../../redis/redis-server.js';
import { freePort, removeDirectory, runProgram, temporaryDirectory } from '../../support/cluster.js';

type Words = readonly string[];
const beside = (name: string) => fileURLToPath(new URL(name, import.meta.url));
const folder = temporaryDirectory();
const dumpFile = join(folder, 'dump.rdb');
const lines = (text: string) => text.split(/;\s*/).map((line) => line.split(' '));
const many = (count: number, make: (i: number) => Words) => Array.from({ length: count }, (_, i) => make(i));
const integers = [0n, 7n, 12n, 15n, 23n, 31n, 63n].flatMap((bits) => [`${2n ** bits - 1n}`, `${-(2n ** bits)}`]);
const texts = ['', '\0\xff\r\n', '007', ...integers];
/** Around the sizes at which a listpack changes the form of a length. */
const long = [63, 64, 126, 4_095, 4_096, 16_377, 16_378, 16_379].map((length) => 'x'.repeat(length));

const data: readonly Words[] = [
  ...[...texts, ...long, 'y'.repeat(1_100_000)].map((text, i) => ['SET', texts[i] ?? `s${i}`, text]),
  ...[texts, [...long, ...many(1_100, (i) => [`m${i}`]).flat()]].flatMap((all, size) => [
    ['RPUSH', `list${size}`, ...all],
    ['SADD', `set${size}`, ...all],
    ['HSET', `hash${size}`, ...all.flatMap((one) => [one, one])],
    ['ZADD', `zset${size}`, ...all.flatMap((one, i) => [['inf', '-inf', '0.1', '1e300'][i] ?? `${i / 2}`, one])],
    ...all.map((one, i) => ['XADD', `stream${size}`, `${i + 1}-${9 - (i % 3)}`, i % 7 < 5 ? 'f' : 'g', one]),
  ]),
  ...[8, 12, 14].map((count) => ['SADD', `integers${count}`, ...integers.slice(0, count)]),
  ...lines(`XGROUP CREATE stream1 g 0; XREADGROUP GROUP g ada COUNT 150 STREAMS stream1 >; XDEL stream1 301-9;
    XCLAIM stream1 g bob 0 1-9; XGROUP CREATECONSUMER stream1 g idle; XGROUP CREATE empty g $ MKSTREAM;
    XADD stream0 18446744073709551615-18446744073709551615 a b a c; EXPIREAT list1 4102444800;
    SELECT 15; SET other v EXAT 4102444800; RPUSH list0 other`),
];
/** Each server refuses some of these. */
const newer = [
  ['SELECT', '1'],
  ['HSET', 'large', 'a', long[2]!, 'b', '2'],
  ...lines(`HSET small a 1 b 2; HEXPIREAT small 4102444800 FIELDS 1 a; HEXPIREAT large 4102444800 FIELDS 1 a;
    XADD s 1-1 a b; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >; XNACK s g FAIL IDS 1 1-1;
    XADD s IDMP producer id * a b; ARSET array 5 a-longer-text 7 1.5 ab; VADD vectors VALUES 2 1 2 e`),
  ['FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() end)"],
];

async function ask(port: number, commands: readonly Words[], database = '0'): Promise<RespValue[]> {
  const connection = new RespConnection(port);
  connection.send(Buffer.concat([['SELECT', database], ...commands].map((words) => request(...words))));
  const replies: RespValue[] = [];
  while (replies.length <= commands.length) replies.push(respValue(await connection.reply())!.value);
  connection.close();
  return replies.slice(1);
}

/** All that a key holds, without the times of streams' groups. */
const show = `local key, call = KEYS[1], redis.call
local kind, all = call('type', key).ok, {}
if kind == 'string' then all = call('get', key)
elseif kind == 'list' then all = call('lrange', key, 0, -1)
elseif kind == 'zset' then
  all = call('zrange', key, 0, -1, 'withscores')
  -- Redis 7.0 prints scores with 17 digits.
  for i = 2, #all, 2 do if not all[i]:find('inf') then all[i] = string.format('%.17g', all[i]) end end
elseif kind == 'stream' then
  local groups = call('xinfo', 'groups', key)
  -- The last field is the lag, which Redis only estimates.
  for _, group in ipairs(groups) do group[12] = nil end
  all = {call('xrange', key, '-', '+'), groups, {unpack(call('xinfo', 'stream', key), 7)}}
  for _, one in ipairs(redis.pcall('xpending', key, 'g', '-', '+', 999)) do all[#all + 1] = {one[1], one[2], one[4]} end
else
  for i, name in ipairs(call(kind == 'set' and 'smembers' or 'hkeys', key)) do
    all[i] = redis.sha1hex(name) .. (kind == 'set' and '' or call('hget', key, name))
  end
  table.sort(all)
end
return {key, kind, math.floor(call('expiretime', key) / 200 + 0.5), all}`;

const keysAt = async (port: number, database = '0') =>
  ((await ask(port, [['KEYS', '*']], database))[0] as Words).toSorted();
const contents = (port: number) =>
  Promise.all(
    ['0', '15'].map(async (db) =>
      ask(
        port,
        (await keysAt(port, db)).map((key) => ['EVAL', show, '1', key]),
        db,
      ),
    ),
  );

let node: TestServer;
let [ours, redis] = [0, 0];
let stopRedis: () => void;
let expected: RespValue[][];
const importFile = (file: string, ...flags: string[]) =>
  runProgram(['import', file, ...flags, '--at', node.address], { deadlineMs: 60_000 });

function shell(line: string) {
  const program = `distributed() { "$0" "${beside('../../../dist/cli/main.js')}" "$@" --at ${node.address}; }`;
  return promisify(execFile)('sh', ['-c', `${program}; ${line}`, process.execPath], { cwd: folder });
}

beforeAll(async () => {
  node = await startTestServer();
  [ours, redis] = [parseAddress(node.address).port, await freePort()];
  const flags = '--enable-debug-command yes --sanitize-dump-payload yes --repl-diskless-sync-delay 0';
  stopRedis = (await spawnRedis(redis, folder, flags.split(' '))).stop;
  const [name, port] = process.env.RDB_RECORD?.split(':') ?? [];
  if (!port) return;
  await ask(Number(port), [...data, ...newer]);
  const [directory] = (await ask(Number(port), lines('CONFIG GET dir; SAVE'))) as Words[];
  writeFileSync(beside(`${name}.rdb.gz`), gzipSync(readFileSync(join(directory![1]!, 'dump.rdb'))));
});
beforeEach(async () => {
  await node.reset();
  await ask(redis, [['FLUSHALL'], ...data, ['SAVE']]);
  expected = await contents(redis);
  expect(expected.flat().filter(Array.isArray)).toHaveLength(42);
});
afterAll(async () => {
  stopRedis();
  await node.stop();
  removeDirectory(folder);
});

it('imports an RDB stream from Redis 7.0 through a pipe, and exports a file that Redis loads', async () => {
  expect((await shell(`redis-cli -p ${redis} --rdb - | distributed import -`)).stdout).toBe(
    'copied 42 keys, skipped 0\n',
  );
  expect(await contents(ours)).toEqual(expected);
  await shell('distributed export --rdb > dump.rdb');
  expect(await ask(redis, lines('DEBUG RELOAD NOSAVE'))).toEqual(['OK']);
  expect(await contents(redis)).toEqual(expected);
  await node.reset();
  await importFile(dumpFile);
  expect(await contents(ours)).toEqual(expected);
});

it.each([
  ['redis-8.8', ['skipped 2', '1 of type array', '1 of type vectorset']],
  ['valkey-9.1', ['skipped 0']],
])('imports the gzipped file of %s', async (name, reports) => {
  const { stdout, stderr } = await importFile(beside(`${name}.rdb.gz`), '--no-strict');
  expect(stderr).toBe('distributed: loaded the function library "lib"\n');
  expect(await ask(ours, lines('FCALL f 0; FUNCTION FLUSH'))).toEqual([null, 'OK']);
  for (const text of [...reports, 'copied 45 keys']) expect(stdout).toContain(text);
  expect(await contents(ours)).toEqual(expected);
  expect(await ask(ours, lines('HMGET small a b; HMGET large a b; XACK s g 1-1'), '1')).toEqual([
    ['1', '2'],
    [long[2], '2'],
    1,
  ]);
});

it('function libraries move to and from Redis by import, RDB file and FUNCTION DUMP', async () => {
  const source = `#!lua name=lib\n--${'x'.repeat(100_000)}\nredis.register_function('f', function() return '\xff' end)`;
  const call = async (port: number, ...before: Words[]) => (await ask(port, [...before, ['FCALL', 'f', '0']])).at(-1);
  const flush = ['FUNCTION', 'FLUSH'];
  onTestFinished(async () => void (await Promise.all([ours, redis].map((port) => ask(port, [flush])))));
  await ask(redis, [['FLUSHALL'], ['FUNCTION', 'LOAD', source]]);
  await shell(`distributed import redis://127.0.0.1:${redis} && distributed export --rdb > dump.rdb`);
  expect(await call(redis, flush, ['DEBUG', 'RELOAD', 'NOSAVE'])).toBe('\xff');
  const dumpOf = async (port: number) => (await ask(port, lines('FUNCTION DUMP')))[0] as string;
  expect(await call(ours, flush, ['FUNCTION', 'RESTORE', await dumpOf(redis)])).toBe('\xff');
  expect(await call(redis, flush, ['FUNCTION', 'RESTORE', await dumpOf(ours)])).toBe('\xff');
});

it('DUMP payloads move to and from Redis, including consumer timestamps and deleted pending entries', async () => {
  const keys = await keysAt(redis);
  const groups = async (port: number) => {
    const [info] = await ask(port, lines('XINFO STREAM stream1 FULL'));
    // Redis 7.0 has no active time, so the restored one must equal the seen time. It only estimates the lag.
    return JSON.stringify((info as Words).at(-1)).replace(/(?<="seen-time",(\d+)),"active-time",\1|"lag",\w+/g, '');
  };
  await ask(redis, lines('PERSIST list1; XDEL stream1 2-8'));
  const before = [(await contents(redis))[0], await groups(redis)];
  for (const [from, to] of [
    [redis, ours],
    [ours, redis],
  ] as const) {
    const payloads = await ask(
      from,
      keys.map((key) => ['DUMP', key]),
    );
    const restores = keys.map((key, i) => ['RESTORE', key, '0', payloads[i] as string]);
    expect(new Set(await ask(to, [['FLUSHALL'], ...restores]))).toEqual(new Set(['OK']));
    expect([(await contents(to))[0], await groups(to)]).toEqual(before);
  }
});

it('imports a stream whose last id is below its highest deleted id, and skips a stream with an oversized group name', async () => {
  await ask(
    redis,
    lines(`FLUSHALL; XADD s 1-1 a b; XADD s 9-9 a b; XDEL s 9-9; XSETID s 5-5;
    XGROUP CREATE named ${'g'.repeat(65_537)} $ MKSTREAM; SAVE`),
  );
  expect((await importFile(dumpFile)).stdout).toMatch(/^copied 1 key, skipped 1\n.* group or consumer above 64 KiB/);
  const [payload] = await ask(redis, lines('DUMP named; DEL named'));
  expect(await ask(ours, [['RESTORE', 'named', '0', payload as string]])).toMatchObject([
    { text: 'ERR group name of 65537 bytes; the limit is 65536' },
  ]);
  expect(await contents(ours)).toEqual(await contents(redis));
});

it('accepts RESTORE-ASKING with short or long payloads, and inside MULTI', async () => {
  const [short, large] = (await ask(redis, lines('DUMP list0; DUMP s25'))) as [string, string];
  const restore = (key: string, payload: string, name = 'RESTORE-ASKING') => [name, key, '0', payload];
  const commands = [
    restore('a', large),
    ['MULTI'],
    restore('b', short),
    ['EXEC'],
    restore('c', short, 'RESTORE\rASKING'),
  ];
  const unknown = { text: expect.stringContaining('unknown command') };
  expect(await ask(ours, commands)).toMatchObject(['OK', 'OK', 'QUEUED', ['OK'], unknown]);
  const [unpacked] = await ask(ours, lines('DUMP a'));
  expect(await ask(ours, [restore('d', unpacked as string), ['STRLEN', 'd']])).toEqual(['OK', 1_100_000]);
});

const failing = (pattern: RegExp) => ({ code: 1, stdout: expect.stringMatching(pattern) });

it('reports that it drops the pending ids of deleted stream entries', async () => {
  await ask(redis, lines('XREADGROUP GROUP g ada STREAMS stream1 >; XDEL stream1 1-9 1102-9; SAVE'));
  expect(await importFile(dumpFile, '--strict', '--dry-run')).toMatchObject(failing(/would drop 2 pending ids/));
  expect(await importFile(`redis://127.0.0.1:${redis}`, '--strict')).toMatchObject(failing(/dropped 2 pending ids/));
});

it('explains the problem when given the base file or the log of a Redis appendonlydir', async () => {
  writeFileSync(dumpFile, fileOf(`\xfa\x08aof-base\xc0\x01${recordOf('\0\x01v')}`), 'latin1');
  expect.soft(await importFile(dumpFile, '--strict')).toMatchObject(failing(/^copied 1 key.*\n.*only the base/));
  writeFileSync(dumpFile, request('SELECT', '0'));
  expect((await importFile(dumpFile)).stderr).toContain('Redis append-only log');
});

it('a dry run reports that the keys exceed the memory limit', async () => {
  const small = await startTestServer();
  onTestFinished(() => small.stop());
  const run = (...args: string[]) => runProgram([...args, '--at', small.address], { deadlineMs: 60_000 });
  expect(await run('cluster', 'memory-limit', '1MiB')).toMatchObject({ code: 0 });
  const value = 'v'.repeat(1_000);
  await ask(redis, [['FLUSHALL'], ...many(600, (i) => ['SET', `${i}`, value]), ['SAVE']]);
  expect(await run('import', dumpFile, '--dry-run', '--strict')).toMatchObject({ code: 0 });
  await ask(redis, [...many(600, () => ['RPUSH', 'list', value]), ['SAVE']]);
  expect(await run('import', dumpFile, '--dry-run', '--strict')).toMatchObject(failing(/do not fit: .*memory-limit/));
});

it('imports nothing from a truncated file, but keeps the keys already read from a truncated pipe', async () => {
  const whole = readFileSync(dumpFile);
  for (const bytes of [Buffer.of(), gzipSync(whole), whole]) {
    writeFileSync(dumpFile, bytes.subarray(0, -5));
    const stderr = expect.stringMatching(/^distributed: .*dump.rdb, offset \d+.*(cut short|empty).*\n$/);
    expect(await importFile(dumpFile)).toMatchObject({ code: 1, stderr });
  }
  expect(await keysAt(ours)).toEqual([]);
  await expect(shell('distributed import - < dump.rdb')).rejects.toThrow(/cut short.*42 keys were copied/);
});

it.each([
  true,
  false,
])('exports string keys from databases other than 0 (streamed as they arrive: %s)', async (keeps) => {
  await ask(
    ours,
    many(3_000, (i) => ['SET', `${i}`, 'v'.repeat(1_000)]),
    '3',
  );
  const backup = await download([parseAddress(node.address)]);
  async function* chunks() {
    yield* backup.chunks;
    if (keeps) expect(exporter.keys).toBe(3_000);
  }
  const source = { ...backup, chunks: chunks(), promisesDatabases: keeps && backup.promisesDatabases };
  const exporter: Exporter = new Exporter(source, jsonFormat, { prefix: Buffer.of(), database: 3 });
  let all = '';
  for await (const text of exporter.texts()) all += text;
  expect(all.match(/^\{"db":3,"key":"\d+"/gm)).toHaveLength(3_000);
});
