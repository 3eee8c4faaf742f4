/** The calls of `connect` on keys of any type, fences on collections, and the warning about JSON. */
import { expect, it } from 'vitest';
import type { Space, WriteOptions } from '../../src/client/client.js';
import { collect, inCluster, redis, tapped } from './coordination/support.js';

it('exists, ttl and keys see all types, also in a transaction', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const space = db.space('p:');
    await Promise.all([space.set('a', 1, { ttlMs: 60_000 }), space.sadd('b', [1]), space.lock('c'), db.set('q', '')]);
    expect(await Promise.all(['a', 'b', 'z'].map((key) => space.exists(key)))).toEqual([true, true, false]);
    expect(await Promise.all(['a', 'b', 'z'].map((key) => space.ttl(key)))).toEqual([
      expect.closeTo(60_000, -3),
      Number.POSITIVE_INFINITY,
      undefined,
    ]);
    const listed = [collect(space.keys()), collect(space.keys('', { reverse: true, limit: 1 }))];
    await cluster.sleep(100);
    expect(listed.map(({ items }) => items)).toEqual([['a', 'b'], ['b']]);
    const seen = await db.transaction(async (tx) => {
      const keys = [await tx.xadd('p:s', { f: 'v' }), await tx.exists('p:s')] as unknown[];
      for await (const key of tx.keys('p:')) keys.push(key);
      return keys;
    });
    expect(seen).toEqual([undefined, true, 'p:a', 'p:b', 'p:s']);
  }));

const writes = (space: Space<unknown>, options: WriteOptions) => [
  space.hset('h', { a: 1, b: 2 }, options),
  space.hincrby('h', 'a', 2, options),
  space.hdel('h', ['b'], options),
  space.expire('h', { ttlMs: 60_000, ...options }),
  space.rpush('l', [1, 2, 3, 4, 5], options),
  space.lpush('l', [0], options),
  space.lpop('l', options),
  space.rpop('none', options),
  space.lmove('l', 'm', 'left', 'right', options),
  space.lrem('l', 0, 2, options),
  space.ltrim('l', 0, 0, options),
  space.sadd('s', [1, 2], options),
  space.srem('s', [1], options),
  space.spop('s', options),
  space.zadd(
    'z',
    [1, 2, 3].map((member) => ({ member, score: member / 2 })),
    options,
  ),
  space.zincrby('z', Number.POSITIVE_INFINITY, 1, options),
  space.zrem('z', [3], options),
  space.zpopmax('z', options),
  space.zpopmin('none', options),
  space.xadd('x', { a: 1 }, options).then((id) => /^\d+-0$/.test(id)),
  space.xack('x', 'g', ['1-0'], options),
  space.xdel('x', ['1-0'], options),
  space.sadd('h', [1], options).catch(({ code }) => Promise.reject({ code })),
];

it('a fenced collection write behaves like an unfenced write, and has no effect once the lock is lost', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const fence = await db.lock('l');
    const plain = await Promise.allSettled(writes(db.space('plain:'), {}));
    expect(await Promise.allSettled(writes(db.space('fenced:'), { fence }))).toEqual(plain);
    expect(await db.rpush('many', Array(7_000).fill('v'), { fence })).toBe(7_000);
    await expect(db.rpush('many', Array(7_001).fill('v'), { fence })).rejects.toThrow(/use transaction/);
    await fence.release();
    const refused = await Promise.allSettled(writes(db.space('late:'), { fence }));
    expect(refused).toMatchObject(plain.map(() => ({ reason: { code: 'lock-lost' } })));
    expect(await db.deletePrefix('late:')).toBe(0);
  }));

it('a fenced hincrby beyond the safe integers stores the exact sum, and reports no rounded one', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const fence = await db.lock('l');
    await db.hset('h', { n: String(Number.MAX_SAFE_INTEGER) });
    await expect(db.hincrby('h', 'n', 2, { fence })).rejects.toMatchObject({
      code: 'bad-value',
      message: expect.not.stringContaining('9007199254740992'),
    });
    expect(await db.hget('h', 'n')).toBe('9007199254740993');
  }));

it.each(['get', 'rpush'])('a fenced write is denied to a user without permission for %s', (rule) =>
  inCluster(async (cluster) => {
    const fence = await tapped(cluster).db.lock('l');
    await redis(cluster, `ACL SETUSER app on >secret ~* +@all -${rule}`);
    const { db } = tapped(cluster, { user: 'app', password: 'secret' });
    await expect(db.rpush('q', ['job'], { fence })).rejects.toMatchObject({ code: 'denied', definite: true });
  }));

it.each([
  ['invalid Date', { at: [new Date(Number.NaN)] }],
  ['Map', new Map([[1, 2]])],
  ['Buffer', { photo: Buffer.of(1) }],
  ['NaN', { balance: Number.NaN }],
  ['-Infinity', [{ toJSON: () => ({ low: Number.NEGATIVE_INFINITY }) }]],
])('JSON views and caches refuse a value with the type %s, and take dates', (type, value) =>
  inCluster(async (cluster) => {
    const { db, warnings } = tapped(cluster);
    await db.json.set('k', { at: new Date(0), empty: {}, none: null });
    for (const write of [
      () => db.transaction((tx) => tx.space('p:').rpush('l', [value])),
      () => db.space('q:').set('k', value),
      () => db.json.xadd('s', { value }),
      () => db.json.publish('c', value),
      () => db.cache('c/', { ttlMs: 1_000 }).set('k', value),
    ])
      await expect(async () => write()).rejects.toThrow(`JSON does not preserve the ${type} `);
    expect([await db.command('DBSIZE'), warnings.filter((text) => text.includes('JSON'))]).toEqual([1, []]);
  }));
