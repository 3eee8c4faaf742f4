/** Ordinary mistakes in a transaction's function get errors that name them. */
import { describe, expect, it } from 'vitest';
import { type Db, defineTable, type Transaction } from '../../../src/client/client.js';
import { withDb } from '../simulated.js';
import { type User, Users, userOf } from '../tables/support.js';
import { collectWarnings, rejectionOf, withCluster } from './support.js';

describe('a missing await', () => {
  it.each<[string, (tx: Transaction, key: string) => Promise<unknown>]>([
    ['a read', (tx, key) => tx.get(key)],
    ['three reads', (tx, key) => tx.get(key).then(() => tx.hlen(key).then(() => tx.ttl(key)))],
    ['a write', (tx) => tx.increment('count')],
  ])('before %s fails the whole transaction if a write follows', (_, first) =>
    withCluster(async (db) => {
      const call = db.transaction(async (tx) => {
        await tx.set('other', '1');
        ['a', 'b'].forEach(async (key) => {
          await first(tx, key);
          tx.set(key, '1');
        });
      });
      const message = expect.stringContaining('an await is missing: SET');
      expect(await rejectionOf(call)).toMatchObject({ code: 'closed', definite: true, message });
      expect(await db.command('EXISTS', 'other', 'a', 'b', 'count')).toBe(0);
    }));

  it('before an update that the schema refuses fails the whole transaction, unless the refusal is caught', () =>
    withCluster(async (db) => {
      const validate = (value: unknown) =>
        (value as User).score! < 0 ? { issues: [{ message: 'overdrawn' }] } : { value: value as User };
      const Accounts = defineTable<User, User>('app/accounts', { schema: { '~standard': { validate } } });
      for (const [id, score] of Object.entries({ a: 5, b: 0 })) await db.table(Accounts).insert({ id, score });
      const scores = async () => (await db.table(Accounts).getMany(['a', 'b'])).map((account) => account!.score);
      const transfer = (handle: (debit: Promise<unknown>) => unknown) =>
        db.transaction(async (tx) => {
          handle(tx.table(Accounts).update('a', { score: -5 }));
          await tx.table(Accounts).update('b', { score: 10 });
        });
      await expect(transfer(() => {})).rejects.toMatchObject({
        code: 'invalid',
        message: expect.stringContaining('overdrawn'),
      });
      expect(await scores()).toEqual([5, 0]);
      await transfer((debit) => debit.catch(() => {}));
      expect(await scores()).toEqual([5, 10]);
    }));

  it("before a read fails the transaction if a table's write follows, even one that is refused", () =>
    withCluster(async (db) => {
      const call = db.transaction(async (tx) => {
        await tx.set('other', '1');
        tx.get('a')
          .then(() => tx.table(Users).insert({ id: '' }))
          .catch(() => {});
      });
      await expect(call).rejects.toThrow('an await is missing');
      expect(await db.exists('other')).toBe(false);
    }));

  it('is noticed even if the connection breaks before the write', () =>
    withDb(async (db, loseReply) => {
      let runs = 0;
      const update = async (tx: Transaction) => {
        await tx.get('a');
        if (++runs === 1) loseReply();
        await tx.set('a', `${await tx.get('b')}`);
      };
      await expect(db.transaction((tx) => void update(tx).catch(() => {}))).rejects.toThrow('an await is missing');
      expect(runs).toBe(2);
    }));

  it('causes one warning if the writes come after the commit', () =>
    withCluster(async (db) => {
      const warnings = collectWarnings();
      const [tx] = await db.transaction((tx) => [tx]);
      for (const key of ['a', 'b']) expect(await rejectionOf(tx!.set(key, '1'))).toMatchObject({ code: 'closed' });
      expect(warnings).toEqual([expect.stringContaining('a write was dropped, because an await is missing')]);
    }));

  it('is harmless before reads, even if they never end', () =>
    withCluster(async (db) => {
      let reads = 0;
      const poll = async (tx: Transaction) => {
        for (; ; reads++) await tx.get('a');
      };
      const [error] = await db.transaction(async (tx) => {
        await tx.set('a', '1');
        return [rejectionOf(poll(tx))];
      });
      expect(await error).toMatchObject({ code: 'closed' });
      expect([reads, await db.get('a')]).toEqual([17, '1']);
    }));

  it('before a read that fails is harmless only if the transaction writes nothing', () =>
    withCluster(async (db) => {
      await db.set('text', '1');
      let runs = 0;
      const run = (writes: boolean) =>
        db.transaction(async (tx) => {
          runs++;
          if (writes) await tx.set('a', '1');
          return [rejectionOf(tx.get('text').then(() => tx.hlen('text')))];
        });
      expect(await (await run(false))[0]).toMatchObject({ code: 'wrong-type' });
      expect(await rejectionOf(run(true))).toMatchObject({ code: 'wrong-type', definite: true });
      expect([runs, await db.get('a')]).toEqual([2, undefined]);
    }));
});

describe('a write through db inside the function', () => {
  type Case = [string, (tx: Transaction) => Promise<unknown>, (db: Db) => Promise<unknown>];
  it.each<Case>([
    ['a string', (tx) => tx.get('k'), (db) => db.increment('k')],
    ['a long key', (tx) => tx.getMany(['a', '"ä'.repeat(90)]), (db) => db.set('"ä'.repeat(90), 'a')],
    ['a field', (tx) => tx.hget('k', 'f'), (db) => db.hincrby('k', 'f')],
    ['a record', (tx) => tx.table(Users).get('u1'), (db) => db.table(Users).put(userOf(1))],
    [
      'an updated record',
      (tx) => tx.table(Users).update('u1', {}),
      (db) => db.table(Users).put(userOf(1), { ttlMs: 1e6 }),
    ],
    ['a string, in a nested transaction', (tx) => tx.get('k'), (db) => db.transaction((tx) => tx.increment('k'))],
  ])('ends the call at the seventh run if it changes what was read: %s', (_, read, write) =>
    withCluster(async (db) => {
      let runs = 0;
      const call = db.transaction(async (tx) => {
        runs++;
        await read(tx);
        await write(db);
        await tx.set('other', '1');
      });
      const { code, message } = await rejectionOf(call);
      expect([code, runs, await db.get('other')]).toEqual(['conflict', 7, undefined]);
      expect(message).toMatch(/BEGIN, because the function writes outside .* each run has applied .* instead of db$/);
    }));

  it.each([
    ['another field', 'h', 1],
    ['another key', 'log', 0],
  ])('to %s is not blamed for the writes of others', (_, key, warningCount) =>
    withCluster(async (db, cluster) => {
      const [other, warnings] = [cluster.db(), collectWarnings()];
      let runs = 0;
      await db.transaction(async (tx) => {
        await tx.hincrby('h', 'hot');
        await db.hincrby(key, 'runs');
        if (++runs < 12) await other.hincrby('h', 'hot');
      });
      expect([await db.hget('h', 'hot'), warnings.length]).toEqual(['12', warningCount]);
    }));

  it('is not blamed for a key that an atomic write only checks, has as a value, or fails to set', () =>
    withCluster(async (db, cluster) => {
      const other = cluster.db();
      collectWarnings();
      let runs = 0;
      await db.set('k', '0');
      await db.transaction(async (tx) => {
        await tx.increment('k');
        if (++runs % 2) await db.atomic().check('k', { exists: true }).set('SET', 'k').commit();
        else await db.atomic().check('k', { exists: false }).set('k', '0').commit();
        if (runs < 12) await other.increment('k');
      });
      expect(await db.get('k')).toBe('12');
    }));

  it('causes a warning, and is named at the deadline, if it may be the cause', () =>
    withCluster(async (db, cluster) => {
      const warnings = collectWarnings();
      let runs = 0;
      const body = async (tx: Transaction) => {
        await tx.scard('s');
        await db.sadd('s', [String(++runs)]);
        await tx.set('other', '1');
        if (runs === 10) await cluster.sleep(2_000);
      };
      const { code, message } = await rejectionOf(db.transaction(body, { timeoutMs: 1_000 }));
      expect([code, warnings]).toEqual(['conflict', [expect.stringContaining('perhaps because')]]);
      expect(message).toContain('deadline; raise timeoutMs; the function writes outside its transaction (SADD)');
    }));
});

describe('a timeout names the setting that would help', () => {
  it('timeoutMs for a slow function, and poolSize for the transaction behind it', () =>
    withCluster(
      async (db, cluster) => {
        const start = (timeoutMs: number) => rejectionOf(db.transaction(() => cluster.sleep(900), { timeoutMs }));
        expect(await Promise.all([500, 300, 1_000].map(start))).toMatchObject([
          { code: 'timeout', message: expect.stringMatching(/in time; raise timeoutMs$/) },
          { code: 'unreachable', definite: true, message: expect.stringContaining('raise poolSize (now 1)') },
          { code: 'timeout', message: expect.stringContaining('waited 500 of its 1000 ms') },
        ]);
      },
      {},
      { poolSize: 1 },
    ));

  it('not poolSize if the cluster is down', () =>
    withCluster(
      async (db, cluster) => {
        cluster.kill(cluster.node(1));
        const start = (timeoutMs: number) => rejectionOf(db.transaction((tx) => tx.get('a'), { timeoutMs }));
        for (const { message } of await Promise.all([500, 300].map(start)))
          expect(message).toMatch(/\(node1:8080: .*\); raise timeoutMs$/);
      },
      {},
      { poolSize: 1 },
    ));

  it.each(['get', 'delete'] as const)('--transaction-timeout for a function that is idle twice before %s', (name) =>
    withCluster(
      async (db, cluster) => {
        let runs = 0;
        const call = db.transaction(async (tx) => {
          runs++;
          await cluster.sleep(3_000);
          void tx[name]('a');
        });
        const { code, message } = await rejectionOf(call);
        expect([code, message, runs]).toEqual(['timeout', expect.stringContaining('--transaction-timeout'), 2]);
      },
      { options: { transactionIdleMs: 1_000 } },
    ));
});
