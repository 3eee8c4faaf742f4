/** `distributed compare` between a real Redis and a node. */
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { type CompareOptions, differences } from '../../../src/apps/transfer/compare.js';
import { compareKey } from '../../../src/apps/transfer/compare-key.js';
import { POSITION_KEY, SHIFT_MS } from '../../../src/apps/transfer/position.js';
import { Redis } from '../../../src/apps/transfer/redis.js';
import { numbers, useServers } from './servers.js';

const { node, port, url, redis, own, run } = await useServers();
const [source, cluster] = [port, node.port].map((one) => ({ host: '127.0.0.1', port: one }));

/** Wide, because a busy machine delays the commands that set TTLs. */
const ttlToleranceMs = 200_000;
const compare = (...args: string[]) => run('compare', url, '--ttl-tolerance', `${ttlToleranceMs}ms`, ...args);

async function found(options?: CompareOptions): Promise<Record<string, string>> {
  const all: Record<string, string> = {};
  for await (const { database, key, kind, what } of differences(source!, [cluster!], { ttlToleranceMs, ...options }))
    all[database === 0 ? key : `${database}/${key}`] = `${kind}: ${what}`;
  return all;
}

const stream = ['XADD K 1-1 a 1', 'XADD K 2-1 a 2', 'XGROUP CREATE K g 0', 'XREADGROUP GROUP g c STREAMS K >'];
const long = 'x'.repeat(600_000);

/** What Redis gets for the key K, what then changes its copy, and the difference. */
const planted: Record<string, readonly [readonly string[], string, string | RegExp]> = {
  value: [['SET K a'], 'SET K b', 'different: the value'],
  longValue: [[`SET K ${long}`], 'SETRANGE K 599999 y', 'different: the value'],
  longerValue: [[`SET K ${long.slice(0, 256 * 1024)}`], 'APPEND K x', 'different: the value'],
  counter: [['PFADD K a b'], 'PFADD K c', 'different: the value'],
  type: [['SADD K a'], 'SET K a', 'different: the type: set in Redis, string here'],
  missing: [['RPUSH K a'], 'DEL K', 'missing: list'],
  extra: [[], 'HSET K a 1', 'extra: hash'],
  ttl: [['SET K a EX 1000'], 'EXPIRE K 2000', /^different: the TTL: \d{3,4} s in Redis, \d{4} s here$/],
  lostTtl: [['SADD K a', 'EXPIRE K 1000'], 'PERSIST K', /^different: the TTL: \d+ s in Redis, none here$/],
  member: [[`SADD K ${numbers(3_000)}`], 'SREM K 2500', 'different: the member "2500" is missing'],
  extraMember: [['SADD K a'], 'SADD K b', 'different: the length: 1 in Redis, 2 here'],
  score: [['ZADD K 0.1 a inf b'], 'ZADD K 5 b', 'different: the score of "b": inf in Redis, 5 here'],
  zeroScore: [['ZADD K 0 a 1 b'], 'ZREM K a', 'different: the member "a" is missing'],
  field: [['HSET K a 1 b 2'], 'HDEL K b', 'different: the field "b" is missing'],
  fieldValue: [[`HSET K ${numbers(4_000)}`], 'HSET K 3000 x', 'different: the value of the field "3000"'],
  fieldTtl: [['HSET K a 1'], 'HEXPIRE K 1000 FIELDS 1 a', /^different: the TTL of the field "a": none in Redis/],
  element: [[`RPUSH K ${numbers(3_000)}`], 'LSET K 2999 x', 'different: the element 2999'],
  order: [['RPUSH K a b'], 'LMOVE K K LEFT RIGHT', 'different: the element 0'],
  extraElement: [['RPUSH K a'], 'RPUSH K a', 'different: the end in Redis, the element 1 here'],
  entry: [stream, 'XDEL K 1-1', 'different: the entry 1-1 in Redis, the entry 2-1 here'],
  lastId: [stream, 'XSETID K 9-9', 'different: the last id, or the counts of the stream'],
  group: [stream, 'XGROUP SETID K g 1-1', 'different: the group "g"'],
  consumer: [stream, 'XGROUP CREATECONSUMER K g d', /the consumer "d" of the group "g" here$/],
  pending: [stream, 'XACK K g 2-1', 'different: the pending entry 2-1 of the group "g" in Redis, the end here'],
  deliveries: [stream, 'XCLAIM K g c 0 1-1', 'different: the delivery count of the pending entry 1-1 of the group "g"'],
};

it('compare finds no difference after an import, and then finds each difference that the test introduces', async () => {
  const cases = Object.entries(planted);
  await redis(...cases.flatMap(([key, [lines]]) => lines.map((line) => line.replace(' K', ` ${key}`))));
  await redis('SELECT 3', 'SET other 1', 'SET \xff 1');
  expect((await run('import', url, '--all-databases')).code).toBe(0);
  const same = await compare();
  expect(same.stdout).toBe('26 keys in Redis, 26 here: 0 missing, 0 extra, 0 different, 0 undecided\n');
  expect(same.code).toBe(0);

  await own(...cases.map(([key, [, line]]) => line.replaceAll(' K', ` ${key}`)));
  await own('SELECT 3', 'DEL \xff', 'SELECT 7', 'SET stray 1');
  const [all, text, json] = await Promise.all([found(), compare(), compare('--json', '--examples', '9')]);
  const expected = cases.map(([key, [, , what]]) => [key, what instanceof RegExp ? expect.stringMatching(what) : what]);
  expect(all).toEqual({ ...Object.fromEntries(expected), '3/\xff': 'missing: string', '7/stray': 'extra: string' });
  expect(text.stdout).toMatch(
    /^26 keys in Redis, 26 here: 2 missing, 2 extra, 23 different, 0 undecided\n( {2}.*\n){9}$/,
  );
  expect(text.stdout).toContain('  extra "stray" in database 7 (string)\n');
  expect(JSON.parse(json.stdout)).toMatchObject({ sourceKeys: 26, missing: 2, extra: 2, different: 23 });
  expect(JSON.parse(json.stdout).examples).toContainEqual({
    kind: 'missing',
    db: 3,
    keyBase64: '/w==',
    what: 'string',
  });
  expect([text.code, json.code]).toEqual([1, 1]);
});

it('compare ignores element order, score and HyperLogLog encoding, idle times, and small TTL differences', async () => {
  const pending = stream.map((line) => line.replace(' K', ' x'));
  await redis('HSET h a 1 b 2', 'SADD s b a', 'ZADD z 0.1 a 1e30 b -inf c', 'PFADD p a b', 'PFCOUNT p', ...pending);
  await own('HSET h b 2 a 1', 'SADD s a b', 'ZADD z 0.1 a 1e30 b -inf c', 'PFADD p b a', ...pending);
  await redis('PFDEBUG TODENSE p', 'XCLAIM x g c 0 1-1 IDLE 99999 JUSTID', 'XGROUP SETID x g 2-1 ENTRIESREAD 1');
  await Promise.all([redis('SET t 1 EX 1000'), own('SET t 1 EX 1060')]);
  expect(await found()).toEqual({});
});

it("compare tolerates the importer's shifted expiry times only while an import is unfinished", async () => {
  const date = Date.now() + 1_000_000;
  await redis(`SET a 1 PXAT ${date}`, `SET b 1 PXAT ${date}`);
  await own(`SET a 1 PXAT ${date + SHIFT_MS}`, `SET b 1 PXAT ${date + SHIFT_MS + 500_000}`);
  expect(Object.keys(await found()).sort()).toEqual(['a', 'b']);
  await own(`SET ${POSITION_KEY} {}`);
  expect(Object.keys(await found())).toEqual(['b']);
});

it('compare checks hash field TTLs, including those that the importer has shifted', async () => {
  // Redis 7.0 has none, so a second database of the node stands in for it.
  const date = Date.now() + 1_000_000;
  const hash = (key: string, at?: number) => `HSETEX ${key} ${at ? `PXAT ${at} ` : ''}FIELDS 1 f v`;
  await own('SELECT 1', ...['same', 'shifted', 'later', 'lost'].map((key) => hash(key, date)));
  await own(hash('same', date), hash('shifted', date + SHIFT_MS), hash('later', date + 500_000), hash('lost'));
  const [from, to] = [await Redis.open({ ...cluster!, database: 1 }), await Redis.open(cluster!)];
  const fieldTtls = from.fieldTtls.bind(from);
  const pair = {
    source: from.askOne,
    copy: to.askOne,
    fieldTtls,
    isShifted: true,
    toleranceMs: 100_000,
  };
  const results = await Promise.all(['same', 'shifted', 'later', 'lost'].map((key) => compareKey(pair, key)));
  for (const one of [from, to]) one.close();
  const ofField = expect.stringMatching(/^the TTL of the field "f"/);
  expect(results.map((one) => one?.what)).toEqual([undefined, undefined, ofField, ofField]);
});

it('compare rereads a differing key in case the copy catches up, and reports a constantly changing key as undecided', async () => {
  await Promise.all([redis('MSET late 2 hot 100 stale 100'), own('MSET late 1 hot 0 stale 0')]);
  // Between the first reading and the others.
  const onProgress = (side: string): void => {
    if (side !== 'source') return;
    execFileSync('redis-cli', ['-p', `${port}`], { input: 'INCR hot\nINCR stale\n' });
    execFileSync('redis-cli', ['-p', `${node.port}`], { input: 'INCR hot\nINCR late\n' });
  };
  expect(await found({ onProgress, db: 0 })).toEqual({ hot: 'undecided: the value', stale: 'different: the value' });
});

it('compares a Redis database with a cluster database that has a different number', async () => {
  await Promise.all([redis('SET x 1', 'SELECT 2', 'SET a 1'), own('SET y 1', 'SELECT 5', 'SET a 1')]);
  const { code, stdout } = await run('compare', `${url}/2`, '--db', '5');
  expect([code, stdout.split(':')[0]]).toEqual([0, '1 key in Redis, 1 here']);
});

it('fails with exit code 3 if it cannot see all keys', async () => {
  await redis('ACL SETUSER some on >pw ~app:* +@all', 'ACL SETUSER first on >pw ~* +@read');
  const as = (user: string) => run('compare', url.replace('//', `//${user}:pw@`));
  const [some, first] = await Promise.all([as('some'), as('first')]);
  expect([some.code, some.stderr]).toEqual([3, expect.stringContaining('may read only some keys')]);
  expect([first.code, first.stderr]).toEqual([3, expect.stringContaining('+select')]);
});
