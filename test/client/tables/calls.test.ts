/** `count`, `getMany`, `upsert` and `deleteMany`, on `db` and on `tx`. */
import { describe, expect, it } from 'vitest';
import { type Db, defineTable, type Transaction } from '../../../src/client/client.js';
import { tapped } from '../coordination/support.js';
import { onOneNode } from '../messaging/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { clean, Old, schemaOf, type User, Users, userOf } from './support.js';

const usersOf = (on: Pick<Transaction, 'table'>) => on.table(Users);
type Run = <R>(db: Db, calls: (users: ReturnType<typeof usersOf>) => Promise<R>) => Promise<R>;

const fill = (db: Db, count: number) => together(count, (n) => db.table(Users).insert(userOf(n)));
const t0 = { where: { team: 't0' } };

describe.each<[string, Run]>([
  ['db', (db, calls) => calls(usersOf(db))],
  ['tx', (db, calls) => db.transaction((tx) => calls(usersOf(tx)))],
])('on %s', (_, run) => {
  it('count, getMany and deleteMany cover more than one request can', () =>
    onOneNode(async ({ db }) => {
      const counts = () =>
        run(db, (users) =>
          Promise.all([
            users.count('id'),
            users.count('byTeam', t0),
            users.count('byTeam', { ...t0, range: { score: { gt: 3, lte: 12 } } }),
            users.count('byTeam', { range: { team: { gte: 't0' } } }),
            users.count('email', { range: { email: { prefix: '20' } }, limit: 7 }),
          ]),
        );
      expect(await counts()).toEqual([0, 0, 0, 0, 0]);
      const records = await fill(db, 2_100);
      expect(await counts()).toEqual([2_100, 700, 3, 2_100, 7]);
      expect(await run(db, (users) => users.getMany(records.map(({ id }) => id)))).toEqual(records);
      expect(await run(db, (users) => users.deleteMany('byTeam', { ...t0, range: { score: { gt: 6 } } }))).toBe(697);
      expect([await counts(), await db.table(Users).verify()]).toEqual([[1_403, 3, 1, 1_403, 7], clean(1_403)]);
    }));

  it('getMany keeps the order, also of records that exceed one reply', () =>
    onOneNode(async ({ db }) => {
      const ids = await together(
        40,
        async (n) => (await db.table(Users).insert({ id: `${n}`, note: 'x'.repeat(250_000) })).id,
      );
      const found = async (some: string[]) => (await run(db, (users) => users.getMany(some))).map((user) => user?.id);
      expect(await found(['2', 'no', '', '2', '1'])).toEqual(['2', undefined, undefined, '2', '1']);
      expect([await found([]), await found(ids)]).toEqual([[], ids]);
    }));

  it('count notices an expiry, and an index that another client has dropped or rebuilt', () =>
    onOneNode(async ({ db }, cluster) => {
      const [other, count] = [cluster.db(), () => run(db, (users) => users.count('byTeam'))];
      await Promise.all([fill(db, 3), db.table(Users).insert({ id: 'brief' }, { ttlMs: 100 })]);
      await cluster.sleep(101);
      expect(await count()).toBe(3);
      await other.table(Old).sync({ prune: true });
      expect((await rejectionOf(count())).code).toBe('no-index');
      await other.table(Users).sync();
      expect(await count()).toBe(3);
    }));

  it.each(['email', 'id'] as const)('of 100 racing upserts by %s, one inserts, and the others update', (index) =>
    onOneNode(async ({ db }, cluster) => {
      const clients = [db, cluster.db(), cluster.db()];
      const results = await together(100, (n) => {
        const user = { id: index === 'id' ? 'a' : `${n}`, email: 'a', score: 1 };
        return run(clients[n % 3]!, (users) => users.upsert(index, user, ({ score }) => ({ score: score! + 1 })));
      });
      expect(results.filter(({ inserted }) => inserted)).toHaveLength(1);
      expect([new Set(results.map(({ record }) => record.score)).size, await db.table(Users).verify()]).toEqual([
        100,
        clean(1),
      ]);
    }));

  it('concurrent upserts keep the TTL, and obey ignoreUndefined', () =>
    onOneNode(async ({ db }, cluster) => {
      await run(db, (users) => together(3, () => users.upsert('email', userOf(1), {}, { ttlMs: 1_000 })));
      const patch = { team: undefined, score: 5 };
      const result = await run(db, (users) => users.upsert('email', userOf(1), patch, { ignoreUndefined: true }));
      expect(result).toEqual({ record: { ...userOf(1), score: 5 }, inserted: false });
      await cluster.sleep(1_100);
      expect(await db.table(Users).verify()).toEqual(clean(0));
    }));
});

it('upsert finds the converted value, writes no unchanged record, and converts no stored value again', () =>
  onOneNode(async ({ db, sent }) => {
    const convert = (user: User) => ({
      ...user,
      email: user.email!.toLowerCase(),
      note: user.note && `hash ${user.note}`,
    });
    const users = db.table(defineTable('t', { schema: schemaOf<User>(convert), unique: { email: ['email'] } }));
    await users.insert({ id: 'a', email: 'a' });
    const writes = sent('ATOMIC');
    expect([(await users.upsert('email', { id: 'b', email: 'A' }, {})).record.id, sent('ATOMIC')]).toEqual([
      'a',
      writes,
    ]);
    await users.insert({ id: 'c', email: 'c', note: 'secret' });
    expect((await rejectionOf(users.upsert('id', { id: 'c', email: 'c' }, { score: 1 }))).code).toBe('invalid');
  }));

it('no value from a request body widens a call', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    const records = await Promise.all([users.insert({ id: 'a' }), users.insert(userOf(0))]);
    for (const value of [undefined, {}, [], ['t0'], { $ne: null }, { not: undefined }] as never[]) {
      const ranges = [value, { score: value }, { score: { gte: 0, lt: value } }].map((range) => ({ ...t0, range }));
      for (const options of [
        { where: value },
        { where: { team: value } },
        { where: { team: 't0', score: value } },
        ...ranges,
      ]) {
        expect(() => users.count('byTeam', options)).toThrow(TypeError);
        expect(() => users.deleteMany('byTeam', options)).toThrow(TypeError);
      }
      for (const index of ['email', 'id'] as const)
        expect((await rejectionOf(users.upsert(index, { id: 'b', [index]: value }, { score: 9 }))).code).toBe(
          'invalid',
        );
    }
    expect(() => users.deleteMany('byTeam', {})).toThrow('needs where or range');
    expect(() => users.deleteMany('byTeam', { range: { team: { prefix: '' } } })).toThrow('range.team.prefix is empty');
    expect((await users.page('id')).items).toEqual(records);
  }));

it('upsert leaves a record that has lost its value meanwhile, also after a change of the catalog', () =>
  onOneNode(async ({ db }, cluster) => {
    const other = cluster.db().table(Users);
    await db.table(Old).insert({ id: 'a', email: 'x' });
    await db.table(Old).upsert('email', { id: 'b', email: 'x' }, async () => {
      await other.sync();
      await other.update('a', { email: 'y' });
      return { score: 1 };
    });
    expect(await other.getMany(['a', 'b'])).toEqual([
      { id: 'a', email: 'y' },
      { id: 'b', email: 'x' },
    ]);
  }));

it('deleteMany leaves the records that move out of its range meanwhile', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 300);
    const other = tapped(cluster).db.table(Users);
    const moves = together(100, (n) => cluster.sleep(n / 4).then(() => other.update(`u${3 * n}`, { team: 'safe' })));
    await cluster.sleep(10);
    const deleted = await db.table(Users).deleteMany('byTeam', t0);
    const moved = (await moves).filter(Boolean).length;
    expect([deleted + moved, await other.count('byTeam', { where: { team: 'safe' } })]).toEqual([100, moved]);
    expect(Math.min(deleted, moved)).toBeGreaterThan(0);
  }));

it('a deleteMany that fails midway is not definite, and one without its lock deletes nothing', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await fill(db, 630);
    const fence = { key: 'lock', value: 'lost' };
    expect(await rejectionOf(users.deleteMany('byTeam', { ...t0, fence }))).toMatchObject({
      code: 'lock-lost',
      definite: true,
    });
    await db.delete('app/users#r/u627');
    expect(await rejectionOf(users.deleteMany('byTeam', t0))).toMatchObject({ code: 'bad-value', definite: false });
    await users.verify({ repair: true });
    expect(await users.deleteMany('byTeam', t0)).toBe(9);
  }));

it('close waits for a running deleteMany', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 630);
    const startMs = cluster.now;
    const [deleted] = await Promise.all([db.table(Users).deleteMany('byTeam', t0), db.close()]);
    expect([deleted, await cluster.db().table(Users).count('id')]).toEqual([210, 420]);
    expect(cluster.now - startMs).toBeLessThan(1_000);
  }));

it('an upsert whose patch has the new id is advised to omit it', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    const user = { ...userOf(0), id: 'new' };
    expect((await rejectionOf(db.table(Users).upsert('email', user, user))).message).toContain(
      'omit id from the patch',
    );
  }));

it('an upsert that changes no field still sets the TTL', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 1);
    await db.table(Users).upsert('email', userOf(0), {}, { ttlMs: 100 });
    await cluster.sleep(200);
    expect(await db.table(Users).count('id')).toBe(0);
  }));

it('deleteMany finds a record that moves behind its first batch', () =>
  onOneNode(async ({ db, sent }, cluster) => {
    await fill(db, 1_800);
    const writes = sent('ATOMIC');
    const deleted = db.table(Users).deleteMany('byTeam', t0);
    while (sent('ATOMIC') === writes) await cluster.sleep(0.1);
    expect(await db.table(Users).update('u1797', { score: -1 })).toBeDefined();
    expect(await deleted).toBe(600);
  }));

it('a transaction that catches the refusal of deleteMany has deleted nothing', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 630);
    await db.delete('app/users#r/u627');
    const { code } = await db.transaction((tx) => rejectionOf(tx.table(Users).deleteMany('byTeam', t0)));
    expect([code, await db.table(Users).count('id')]).toEqual(['bad-value', 629]);
  }));

it('deleteMany in a transaction reads each record and the catalog once', () =>
  onOneNode(async ({ db, packets }) => {
    for (let n = 0; n < 30; n++) await db.table(Users).insert(userOf(n));
    packets.length = 0;
    expect(await db.transaction((tx) => tx.table(Users).deleteMany('byTeam', { where: { team: 't0' } }))).toBe(10);
    const reads = packets
      .join('')
      .match(/ENTRY .*/g)!
      .join();
    expect([reads.match(/#r\//g)!.length, reads.match(/#catalog/g)!.length]).toEqual([10, 1]);
  }));

it('deleteMany in a transaction notices a write after its listing', () =>
  onOneNode(async ({ db }) => {
    await together(450, (n) => db.table(Users).insert({ ...userOf(n), team: 't0' }));
    await db.transaction(async (tx) => {
      const users = tx.table(Users);
      const move = users.get('u0').then(() => users.update('u0', { team: 'other' }));
      await Promise.all([users.deleteMany('byTeam', { where: { team: 't0' } }), move]);
    });
    expect(await db.table(Users).verify()).toEqual(clean(1));
  }));
