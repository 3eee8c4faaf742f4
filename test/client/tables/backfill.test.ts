/** Records that are older than a field of their schema. */
import { expect, it } from 'vitest';
import { type Db, defineTable } from '../../../src/client/client.js';
import { tapped } from '../coordination/support.js';
import { onOneNode } from '../messaging/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { all, clean, dump, Plain, schemaOf, type User } from './support.js';

const withSchema = (convert: (user: User) => User) =>
  defineTable('app/users', { schema: schemaOf(convert), indexes: { byTeam: ['team'] } });
const Newer = withSchema((user) => ({ team: 'none', ...user }));
const fill = (db: Db, count: number) =>
  together(count, (n) => db.table(Plain).insert({ id: `u${n}`, score: 1 }, n % 2 ? { ttlMs: 3_600_000 } : {}));

it('the function of an update sees the default that an old record lacks', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    expect((await db.table(Newer).update('u0', ({ team }) => ({ team: `${team}!` })))?.team).toBe('none!');
  }));

it('a new index on a new field finds the old records, which keep their TTLs and retired fields', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 3);
    const deadline = await db.command('PEXPIRETIME', 'app/users#r/u1');
    const users = db.table({ ...Newer, retired: ['score'] });
    await users.sync();
    const expected = [0, 1, 2].map((n) => ({ id: `u${n}`, score: 1, team: 'none' }));
    expect(await all(users.list('byTeam', { where: { team: 'none' } }))).toEqual(expected);
    expect(await db.command('PEXPIRETIME', 'app/users#r/u1')).toBe(deadline);
    expect(await db.table(Newer).verify()).toEqual(clean(3));
  }));

it('an index build adds only its fields, whatever else the schema would change', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    const users = db.table(withSchema((user) => ({ team: 'none', note: 1, ...user, score: user.score! * 100 })));
    await users.sync();
    expect((await users.page('byTeam')).items).toEqual([{ id: 'u0', score: 1, team: 'none' }]);
  }));

it('an index is not built on a field that comes from a value that is converted again', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    const users = db.table(withSchema(({ id, score }) => ({ id, score: score! * 100, team: `${score! * 100}` })));
    await expect(users.sync()).rejects.toThrow(/record "u0".*score: the schema changes its own output/);
    expect((await rejectionOf(users.page('byTeam'))).code).toBe('no-index');
  }));

it.each<[string, User[], (user: User) => User, boolean]>([
  [
    'stored values',
    [
      { id: 'y', email: 'e' },
      { id: 'z', email: 'e' },
    ],
    (user) => user,
    false,
  ],
  [
    'stored values, with backfill',
    [
      { id: 'y', email: 'e' },
      { id: 'z', email: 'e' },
    ],
    (user) => user,
    true,
  ],
  ['defaults', [{ id: 'y' }, { id: 'z' }], (user) => ({ email: user.score ? user.id : 'e', ...user }), false],
  ['a default and a stored value', [{ id: 'z', email: 'u9' }], (user) => ({ email: user.id, ...user }), false],
])('a sync that fails for a duplicate among %s has changed no record', (_, last, convert, backfill) =>
  onOneNode(async ({ db }) => {
    await fill(db, 100);
    for (const user of last) await db.table(Plain).insert(user);
    const before = await dump(db);
    const schema = schemaOf<User>((user) => ({ team: 'none', ...convert(user) }));
    const Next = defineTable('app/users', { schema, unique: { email: ['email'] }, indexes: { byTeam: ['team'] } });
    const error = await rejectionOf(db.table(Next).sync({ backfill }));
    expect(error).toMatchObject({
      code: 'duplicate',
      message: expect.stringMatching(/records .*"z".* the same email/),
    });
    expect(await dump(db)).toEqual(before);
  }));

it('backfill adds a default that has defaults of its own', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    const users = db.table(
      withSchema((user) => ({ ...user, note: user.note ? { theme: 'light', ...user.note } : {} })),
    );
    expect(await users.sync({ backfill: true })).toEqual({ built: ['byTeam'], dropped: [], backfilled: 1 });
  }));

it('backfill adds fields beside writers, before the index is ready, and keeps TTLs', () =>
  onOneNode(async ({ db, warnings, packets }, cluster) => {
    await fill(db, 300);
    const users = db.table(Newer);
    const deadline = await db.command('PEXPIRETIME', 'app/users#r/u1');
    const old = tapped(cluster).db.table(Plain);
    let isDone = false;
    let sum = 300;
    const writing = together(10, async (writer) => {
      for (let n = writer; !isDone; n += 7, sum++) await old.update(`u${n % 20}`, (u) => ({ score: u.score! + 1 }));
    });
    expect(await users.sync({ backfill: true })).toEqual({ built: ['byTeam'], dropped: [], backfilled: 300 });
    isDone = true;
    await writing;
    const found = await all(users.list('byTeam', { where: { team: 'none' } }));
    expect([found.reduce((total, { score }) => total + score!, 0), sum > 320]).toEqual([sum, true]);
    expect([await users.verify(), warnings]).toEqual([clean(300), []]);
    expect(await db.command('PEXPIRETIME', 'app/users#r/u1')).toBe(deadline);
    expect((await users.sync({ backfill: true })).backfilled).toBe(0);
    packets.length = 0;
    expect(await users.sync()).toEqual({ built: [], dropped: [] });
    expect(packets.join()).not.toContain('#r/');
  }));

it('backfill fills a new unique index and nested fields, and changes no stored value', () =>
  onOneNode(async ({ db }) => {
    await db.table(Plain).insert({ id: 'a', score: 100, team: 'unknown here', note: [{ a: 1 }] });
    const schema = schemaOf<User>(({ id, score, note, email = `${id}@` }) => ({
      id,
      email,
      score: score! * 100,
      note: (note as object[]).map((item) => ({ b: 2, ...item })),
    }));
    const users = db.table(defineTable('app/users', { schema, unique: { email: ['email'] } }));
    await users.sync({ backfill: true });
    const expected = { id: 'a', email: 'a@', score: 100, team: 'unknown here', note: [{ a: 1, b: 2 }] };
    expect(await users.getBy('email', { email: 'a@' })).toEqual(expected);
  }));

it('backfill computes no field from a value that was converted twice', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    const users = db.table(withSchema(({ id, score }) => ({ id, score: score! * 100, note: score! * 200 })));
    expect(await users.sync({ backfill: true })).toMatchObject({ backfilled: 0, refused: ['u0'] });
  }));

it('backfill does not take a value that the schema wraps again for a missing field', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(withSchema(({ id, note }) => ({ id, note: { value: note } })));
    const stored = await users.insert({ id: 'a', note: { text: 'a' } });
    expect(await users.sync({ backfill: true })).toMatchObject({ backfilled: 0, refused: ['a'] });
    expect(await users.get('a')).toEqual(stored);
  }));

it('backfill adds no field to the wrong element of an array that the schema sorts', () =>
  onOneNode(async ({ db }) => {
    await db.table(Plain).insert({ id: 'a', note: [{ score: 2 }, { score: 1 }] });
    const sorted = (items: User[]) =>
      items.map(({ score = 0 }) => ({ score, label: `${score}` })).sort((a, b) => a.score - b.score);
    const users = db.table(withSchema(({ id, note }) => ({ id, note: sorted(note as User[]) })));
    expect(await users.sync({ backfill: true })).toMatchObject({ backfilled: 0, refused: ['a'] });
    const updated = await users.update('a', ({ note }) => ({ note: (note as User[]).toReversed() }));
    expect(updated?.note).toEqual([1, 2].map((score) => ({ score, label: `${score}` })));
  }));

/** A table whose schema waits for `work`. */
function afterWork(db: Db, work: (user: User) => Promise<unknown>) {
  const validate = (user: unknown) => work(user as User).then(() => ({ value: { team: 'none', ...(user as User) } }));
  return db.table(defineTable('app/users', { schema: { '~standard': { validate } } }));
}

it('backfill does not count records that are deleted or completed meanwhile', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 2);
    const plain = db.table(Plain);
    const users = afterWork(
      db,
      async ({ id, team }) => team ?? (id === 'u0' ? plain.delete(id) : plain.put({ id, team: 'a' })),
    );
    expect((await users.sync({ backfill: true })).backfilled).toBe(0);
    expect(await all(plain.list('id'))).toEqual([{ id: 'u1', team: 'a' }]);
  }));

it('backfill rejects if a write times out, and does not blame the record', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 1);
    const users = afterWork(db, ({ id, note }) =>
      note ? cluster.sleep(10_000) : db.table(Plain).put({ id, note: 1 }),
    );
    expect((await rejectionOf(users.sync({ backfill: true, timeoutMs: 1_000 }))).code).toBe('timeout');
  }));

it('backfill and verify name up to 100 records that the schema refuses', () =>
  onOneNode(async ({ db, warnings }) => {
    await fill(db, 120);
    await db.table(Plain).insert({ id: 'z', email: 'a' });
    const users = db.table(withSchema((user) => ({ ...user, team: user.email!.trim() })));
    const { backfilled, refused } = await users.sync({ backfill: true });
    expect([backfilled, refused?.length, warnings]).toEqual([1, 100, [expect.stringContaining('record "u0"')]]);
    expect(await users.verify()).toEqual({ ...clean(121), refused });
    expect(await db.table(Plain).verify()).toStrictEqual(clean(121));
  }));

it('a signal ends a pass whose schema hangs', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 1);
    const validate = () => new Promise<{ value: User }>(() => {});
    const stop = new AbortController();
    const users = db.table(defineTable('app/users', { schema: { '~standard': { validate } } }));
    void cluster.sleep(1_000).then(() => stop.abort());
    expect((await rejectionOf(users.verify({ signal: stop.signal }))).code).toBe('cancelled');
  }));
