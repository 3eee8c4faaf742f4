/** Collections and `command` of a `connect` client, against simulated nodes. */
import { describe, expect, it } from 'vitest';
import { withDb } from './simulated.js';

describe('collections', () => {
  it('hashes accept any field name, and encode values as their space does', () =>
    withDb(async (db) => {
      expect([await db.hgetall('h'), await db.hget('h', 'a'), await db.hset('h', {})]).toEqual([{}, undefined, 0]);
      const entries = [
        ['__proto__', 'ä "\n'],
        ['error', ''],
      ];
      expect(await db.hset('h', Object.fromEntries(entries))).toBe(2);
      expect(Object.entries(await db.hgetall('h'))).toEqual(entries);
      expect([await db.hincrby('h', 'n', -2), await db.hdel('h', ['error', 'x']), await db.hlen('h')]).toEqual([
        -2, 1, 2,
      ]);
      await db.space<number[]>('s/').hset('h', { a: [1] });
      expect(await db.hget('s/h', 'a')).toBe('[1]');
      expect([await db.expire('h', { ttlMs: 9_000 }), await db.command('TTL', 'h')]).toEqual([true, 9]);
      await expect(db.lpop('h')).rejects.toMatchObject({ code: 'wrong-type', definite: true });
    }));

  it('lists keep their order', () =>
    withDb(async (db) => {
      const jobs = db.space<number>('jobs/');
      expect([
        await jobs.rpush('a', [2, 3, 4, 5, 6]),
        await jobs.lpush('a', [1, 0]),
        await jobs.rpush('a', []),
      ]).toEqual([5, 7, 7]);
      expect([await jobs.lpop('a'), await jobs.rpop('a'), await jobs.lmove('a', 'b', 'left', 'right')]).toEqual([
        0, 6, 1,
      ]);
      await jobs.ltrim('a', 0, -2);
      expect([await jobs.lrem('a', 0, 3), await jobs.lrange('a'), await db.lrange('jobs/b')]).toEqual([
        1,
        [2, 4],
        ['1'],
      ]);
      expect([await db.lpop('none'), await db.lmove('none', 'b', 'left', 'left')]).toEqual([undefined, undefined]);
      await db.rpush('jobs/a', ['{']);
      await expect(jobs.rpop('a')).rejects.toMatchObject({
        code: 'bad-value',
        definite: false,
        cause: Buffer.from('{'),
      });
    }));

  it('sets hold any bytes', () =>
    withDb(async ({ bytes }) => {
      const [all, none] = [Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)), Buffer.alloc(0)];
      expect([await bytes.sadd('s', [all, none, all]), await bytes.srem('s', [none])]).toEqual([2, 1]);
      expect([await bytes.sismember('s', all), await bytes.smembers('s')]).toEqual([true, [all]]);
      expect([await bytes.spop('s'), await bytes.spop('s'), await bytes.scard('s')]).toEqual([all, undefined, 0]);
    }));

  it('sorted sets have numbers as scores', () =>
    withDb(async (db) => {
      const entries = [-Infinity, 1e-7, 0.1, 1e21].map((score, at) => ({ member: `m${at}`, score }));
      expect([await db.zadd('z', entries), await db.zrange('z')]).toEqual([4, entries]);
      expect(await db.zrange('z', 0, 0, { reverse: true })).toEqual([entries[3]]);
      expect(await db.zrangebyscore('z', 0, Infinity)).toEqual(entries.slice(1));
      expect(await db.zrangebyscore('z', 0, 1, { reverse: true, limit: 1 })).toEqual([entries[2]]);
      expect([await db.zrank('z', 'm0'), await db.zrank('z', 'm0', { reverse: true })]).toEqual([0, 3]);
      expect([await db.zpopmin('z'), await db.zpopmax('z')]).toEqual([entries[0], entries[3]]);
      expect([await db.zincrby('z', 1, 'm2'), await db.zscore('z', 'm2')]).toEqual([1.1, 1.1]);
      expect([await db.zrem('z', ['m1']), await db.zcard('z')]).toEqual([1, 1]);
      for (const call of [db.zpopmin('no'), db.zscore('z', 'no'), db.zrank('z', 'no')])
        expect(await call).toBeUndefined();
    }));

  it('invalid arguments throw synchronously', () =>
    withDb(async (db) => {
      expect(() => db.rpush('l', 'a' as never)).toThrow('elements must be an array');
      expect(() => db.hset('h', new Map() as never)).toThrow('fields must be a plain object');
      expect(() => db.zadd('z', [{ member: 'a', score: Number.NaN }])).toThrow('score must be a number');
      expect(() => db.zadd('z', [{ value: 'a', score: 1 } as never])).toThrow('{ member, score }');
      expect(() => db.hset('h', { a: 'b' }, { ttlMs: 1 } as never)).toThrow('call expire');
      expect(() => db.rpush('l', ['a'], ['b'] as never)).toThrow('not an array');
      expect(() => db.lpop('l', { fence: 1 } as never)).toThrow('fence must be a lock');
    }));

  it('a pop whose reply is lost runs only once, and returns its element however long that is', () =>
    withDb(async (db, loseReply) => {
      await db.rpush('l', ['short', 'x'.repeat(2_000), 'next', 'last']);
      loseReply();
      expect(await db.lpop('l')).toBe('short');
      loseReply();
      expect(await Promise.all([db.lpop('l'), db.lpop('l')])).toEqual(['x'.repeat(2_000), 'next']);
      expect(await db.lrange('l')).toEqual(['last']);
    }));
});

describe('command', () => {
  it('returns replies as plain values', () =>
    withDb(async (db) => {
      expect([await db.command('mset', 'a', 1, 'b', 2n ** 60n), await db.command('PING')]).toEqual(['OK', 'PONG']);
      expect([await db.command('INCRBY', 'b', 0), await db.command('TYPE', 'a')]).toEqual([2n ** 60n, 'string']);
      expect(await db.command('MGET', 'a', 'c', { bytes: true })).toEqual([Buffer.from('1'), null]);
      expect(await db.command('EVAL', "return {ok='ON'}", 0)).toBe('ON');
      const digest = await db.command<string>('SCRIPT', 'LOAD', 'return {1, ARGV}');
      expect(await db.command('EVALSHA', digest, 0, 'x')).toEqual([1, ['x']]);
      await db.command('XGROUP', 'CREATE', 'block', 'block', 0, 'MKSTREAM');
      await db.command('XADD', 'block', '1-1', 'f', 'v');
      expect(await db.command('XREADGROUP', 'GROUP', 'block', 'block', 'STREAMS', 'block', '>')).toEqual({
        block: [['1-1', ['f', 'v']]],
      });
      expect(await db.command('MEMBERS')).toMatchObject([{ id: 1, voter: true }]);
      for (const name of ['STATUS', 'METRICS', 'INFO', 'COMMAND', 'HELP']) expect(await db.command(name)).toBeTruthy();
    }));

  it.each([
    ['of the escapes of few elements', '"'.repeat(2 ** 19), 9],
    ['of the escapes of many', '"'.repeat(2 ** 11), 3_000],
    ['of one element', 'x'.repeat(9 * 2 ** 20), 1],
  ])('pops nothing if the reply would be too long because %s', { tags: ['slow'] }, (_, element, count) =>
    withDb(async (db) => {
      const fill = "local one = ARGV[1]:rep(ARGV[2]) for _ = 1, ARGV[3] do redis.call('RPUSH', 'l', one) end";
      await db.command('EVAL', fill, 0, element[0]!, element.length, count);
      const refusal = { code: 'too-large', definite: true };
      await expect(count === 1 ? db.lpop('l') : db.command('LPOP', 'l', count)).rejects.toMatchObject(refusal);
      const pop = `redis.call('LPOP', 'l', ${count})`;
      for (const delay of ['', 'for i = 1, 3e6 do end'])
        await expect(db.command('EVAL', `${delay} return ${pop}`, 0)).rejects.toMatchObject(refusal);
      // The limit of a line does not apply inside a script.
      expect(await db.command('EVAL', `return #${pop}`, 0)).toBe(count);
    }),
  );

  it('keeps hash fields distinct even if their names are not valid UTF-8', () =>
    withDb(async (db) => {
      interface User {
        é: string;
      }
      const user: User = { é: '0' };
      await db.hset('h', user);
      await db.command('HSET', 'h', Buffer.of(255), 1, Buffer.of(254), 2);
      expect(await db.hgetall('h')).toEqual({ é: '0', '\udcff': '1', '\udcfe': '2' });
    }));

  it('reports where lmove moved an element that it cannot decode', () =>
    withDb(async (db) => {
      await db.rpush('a', ['{']);
      await expect(db.json.lmove('a', 'b', 'left', 'left')).rejects.toThrow('the element was moved to "b"');
    }));

  it('says that a script may be the cause of a missed deadline', () =>
    withDb(async (db) => {
      await db.set('a', 'b');
      await expect(db.command('EVAL', 'for i = 1, 1e7 do end', 0, { timeoutMs: 100 })).rejects.toThrow('SCRIPT KILL');
    }));

  it('runs a script once, and reports its errors', () =>
    withDb(async (db, loseReply) => {
      const run = (source: string) => db.command('EVAL', source, 1, 'n');
      for (const text of [
        'no',
        'order not found',
        'session expired',
        'unsupported currency',
        'no; closing the connection',
      ])
        await expect(run(`return {err='ERR ${text}'}`)).rejects.toMatchObject({
          code: 'failed',
          definite: true,
          message: text,
        });
      for (const message of ['TRYAGAIN later', 'UNKNOWN user'])
        await expect(run(`return {err='${message}'}`)).rejects.toMatchObject({
          code: 'failed',
          definite: true,
          message,
        });
      expect(await run("return {{err='UNKNOWN user'}}")).toEqual([{ error: 'ERR failed UNKNOWN user' }]);
      await expect(db.command('EVALSHA', '0'.repeat(40), 0)).rejects.toMatchObject({ code: 'no-script' });
      loseReply();
      await expect(run("redis.call('INCR', KEYS[1]) error('x')")).rejects.toMatchObject({
        code: 'failed',
        definite: false,
      });
      loseReply();
      expect(await run("return redis.call('INCR', KEYS[1])")).toBe(2);
    }));

  it('never resends a PUBLISH', () =>
    withDb(async (db, loseReply, packets) => {
      expect(await Promise.all([db.set('a', '1'), db.command('PUBLISH', 'c', 'first')])).toEqual([true, 0]);
      loseReply();
      await expect(db.command('PUBLISH', 'c', 'second')).rejects.toMatchObject({
        code: 'unreachable',
        definite: false,
      });
      expect(await db.transaction((tx) => tx.increment('a'))).toBe(2);
      expect(packets.filter((packet) => packet.includes('second'))).toHaveLength(1);
    }));

  it('suggests an alternative when it refuses a command', () =>
    withDb(async (db) => {
      const alternatives = {
        'select 1': '{ database }',
        'AUTH a b': '{ user, password }',
        'KEYS *': 'SCAN',
        MULTI: 'db.transaction',
        'SUBSCRIBE c': 'db.subscribe',
        'client reply off': 'a Redis client',
        'BLPOP l 0': 'use db.blpop, db.blmove, db.consume, db.lock, or LPOP',
        'XREAD COUNT 1 block 0 STREAMS s 0': 'without BLOCK',
        NOTHING: 'HELP',
      };
      for (const [line, alternative] of Object.entries(alternatives))
        expect(() => db.command(...(line.split(' ') as [string]))).toThrow(alternative);
      expect(() => db.command('GET a')).toThrow('an argument of its own');
      expect(() => db.command('SET', 'a', undefined as never)).toThrow('argument 2');
    }));
});
