/** Collections and `command` in the transactions of a `connect` client, against a simulated node. */
import { describe, expect, expectTypeOf, it } from 'vitest';
import type { Collections, Keys, Transaction } from '../../../src/client/client.js';
import { withDb } from '../simulated.js';

async function order(tx: Transaction, id: string): Promise<void> {
  const stock = Number(await tx.hget('stock', 'apple'));
  if (stock < 1) throw new Error('sold out');
  await tx.hincrby('stock', 'apple', -1);
  await tx.hset(`orders/${id}`, { item: 'apple' });
  await tx.rpush('outbox', [id]);
}

/** Uses every collection call, and returns the results of all but the appends. */
async function useAll<T, In>(view: Collections<T, In>, name: string, [a, b]: readonly [In, In]): Promise<unknown[]> {
  const [h, l, s, z] = [`${name}h`, `${name}l`, `${name}s`, `${name}z`];
  await view.rpush(l, [a, b, a, b]);
  await view.lpush(l, [b, a]);
  return Promise.all([
    ...[view.hset(h, { a, b }), view.hget(h, 'a'), view.hdel(h, ['a']), view.hgetall(h), view.hincrby(h, 'n', 2)],
    ...[view.hlen(h), view.expire(h, { ttlMs: 60_000 }), view.lpop(l), view.rpop(l), view.lrem(l, 1, a)],
    ...[view.lmove(l, `${l}2`, 'left', 'right'), view.ltrim(l, 0, 0), view.lrange(l), view.llen(`${l}2`)],
    ...[view.sadd(s, [a, b]), view.srem(s, [a]), view.sismember(s, b), view.smembers(s), view.spop(s), view.scard(s)],
    ...[view.zadd(z, [{ member: a, score: 1 }]), view.zincrby(z, 2.5, b), view.zscore(z, b), view.zrank(z, b)],
    ...[view.zrange(z), view.zrangebyscore(z, 2, 3), view.zpopmin(z), view.zrem(z, [a]), view.zcard(z)],
    view.zpopmax(z),
  ]);
}

describe('collections in a transaction', () => {
  it('calls give the same results inside and outside a transaction, in every view', () =>
    withDb(async (db) => {
      const useViews = async (client: typeof db | Transaction, name: string) => [
        await useAll(client, `${name}/text/`, ['a', 'ä "\n']),
        await useAll(client.bytes, `${name}/bytes/`, [Buffer.from([0xff, 0]), Buffer.from([10])]),
        await useAll(client.json, `${name}/json/`, [{ a: 1 }, [2]]),
        await useAll(client.space<number>(`${name}/space/`), '', [1, 2]),
      ];
      expect(await db.transaction((tx) => useViews(tx, 'inside'))).toEqual(await useViews(db, 'outside'));
      expect(await db.hgetall('inside/space/h')).toEqual({ b: '2', n: '2' });
    }));

  it('competing orders sell each stock item exactly once', () =>
    withDb(async (db) => {
      await db.hset('stock', { apple: '5' });
      const ids = Array.from({ length: 12 }, (_, id) => String(id));
      const outcomes = await Promise.allSettled(ids.map((id) => db.transaction((tx) => order(tx, id))));
      const sold = ids.filter((_, at) => outcomes[at]!.status === 'fulfilled');
      expect([sold.length, await db.hget('stock', 'apple')]).toEqual([5, '0']);
      expect((await db.lrange('outbox')).sort()).toEqual(sold.sort());
      expect(await db.command('COUNT', 'orders/')).toBe(5);
    }));

  it('200 concurrent transactions append to the same list and stream without a retry', () =>
    withDb(
      async (db) => {
        const allAppended = Array.from({ length: 200 }, () => {
          let resolve!: () => void;
          return { promise: new Promise<void>((done) => (resolve = done)), resolve };
        });
        let runs = 0;
        const append = async (tx: Transaction, at: number) => {
          runs++;
          await Promise.all([tx.rpush('outbox', [String(at)]), tx.command('XADD', 'events', '*', 'n', at)]);
          // All have their snapshots before the first one commits.
          allAppended[at]!.resolve();
          await Promise.all(allAppended.map(({ promise }) => promise));
        };
        await Promise.all(allAppended.map((_, at) => db.transaction((tx) => append(tx, at))));
        const elements = new Set(await db.lrange('outbox'));
        expect([runs, elements.size, await db.command('XLEN', 'events')]).toEqual([200, 200, 200]);
      },
      { poolSize: 200 },
    ));

  it('an append resolves without a result, and an empty append reads nothing', () =>
    withDb(async (db, _, packets) => {
      const results = await db.transaction(async (tx) => {
        expectTypeOf(tx.json.rpush).returns.toEqualTypeOf<Promise<unknown>>();
        expectTypeOf(tx).toExtend<Keys<string>>();
        return [await tx.rpush('l', ['a']), await tx.lpush('l', [])];
      });
      expectTypeOf(db.rpush).returns.toEqualTypeOf<Promise<number>>();
      expect([results, packets.join('').includes('LLEN')]).toEqual([[undefined, undefined], false]);
    }));

  it('the transaction writes nothing if a call fails, even if that call is not awaited', () =>
    withDb(async (db) => {
      await db.set('text', 'a');
      const calls = [(tx: Transaction) => tx.rpush('text', ['a']), (tx: Transaction) => tx.command('SADD', 'text', 1)];
      for (const call of calls) {
        const outcome = db.transaction((tx) => void [tx.hset('h', { a: '1' }), call(tx)]);
        await expect(outcome).rejects.toMatchObject({ code: 'wrong-type', definite: true });
      }
      expect(await db.hlen('h')).toBe(0);
    }));

  it('popping an undecodable element fails the transaction, and the error says that the element is kept', () =>
    withDb(async (db) => {
      await db.rpush('l', ['{']);
      const refusal = { code: 'bad-value', definite: true, cause: Buffer.from('{') };
      await expect(db.transaction((tx) => tx.json.lpop('l'))).rejects.toMatchObject(refusal);
      expect(await db.llen('l')).toBe(1);
    }));

  it('the transaction commits exactly once if the reply to COMMIT is lost', () =>
    withDb(async (db, loseReply) => {
      await db.hset('stock', { apple: '5' });
      await db.transaction((tx) => order(tx, 'a').then(loseReply));
      expect([await db.hget('stock', 'apple'), await db.lrange('outbox')]).toEqual(['4', ['a']]);
    }));

  it('the transaction’s fence also guards its collection writes', () =>
    withDb(async (db) => {
      await db.hset('stock', { apple: '5' });
      const fence = await db.lock('shop');
      await db.transaction((tx) => order(tx, 'a'), { fence });
      const late = db.transaction((tx) => order(tx, 'b').then(() => fence.release()), { fence });
      await expect(late).rejects.toMatchObject({ code: 'lock-lost', definite: true });
      expect([await db.hget('stock', 'apple'), await db.lrange('outbox')]).toEqual(['4', ['a']]);
      const options = { fence, timeoutMs: 1_000 };
      await db.transaction((tx) => {
        expect(() => tx.hset('h', { a: '1' }, options)).toThrow('use transaction(fn, { fence })');
        expect(() => tx.command('SADD', 's', 1, options)).toThrow('use transaction(fn, { fence })');
      });
    }));
});

describe('tx.command', () => {
  it('commits its writes, and does not block', () =>
    withDb(async (db) => {
      const entries = await db.transaction(async (tx) => {
        expect([await tx.command('blpop', 'l', 0), await tx.command('XADD', 's', '*', 'a', 1)]).toEqual([
          null,
          'QUEUED',
        ]);
        return tx.command('XRANGE', 's', '-', '+', { bytes: true });
      });
      expect(entries).toHaveLength(1);
      expect(await db.command('XRANGE', 's', '-', '+', { bytes: true })).toEqual(entries);
    }));

  it('accepts subcommands that act on keys, such as XINFO GROUPS', () =>
    withDb(async (db) => {
      await db.transaction((tx) => tx.command('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM'));
      expect(await db.transaction((tx) => tx.command('XINFO', 'GROUPS', 's'))).toHaveLength(1);
    }));

  it('refuses commands that are not allowed in a transaction, without sending them', () =>
    withDb(async (db) => {
      await db.transaction(async (tx) => {
        for (const name of ['EVAL', 'PUBLISH', 'FLUSHDB', 'SCAN', 'ATOMIC'])
          expect(() => tx.command(name)).toThrow(`${name} cannot be part of a transaction`);
        for (const name of ['COMMIT', 'ROLLBACK', 'EXEC', 'SELECT', 'QUIT', 'NONSENSE'])
          expect(() => tx.command(name)).toThrow(TypeError);
        await tx.set('a', '1');
      });
      expect(await db.get('a')).toBe('1');
    }));
});
