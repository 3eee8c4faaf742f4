/** What tools do with a table whose definition they lack: open, find, load and drop it. */
import fc from 'fast-check';
import { expect, it, vi } from 'vitest';
import { defineTable, unchecked } from '../../../src/client/client.js';
import { adoptCatalog, dropIfEmpty, dropTable } from '../../../src/client/tables/lifecycle.js';
import { Load } from '../../../src/client/tables/load/load.js';
import { storedIndexes, tableNames } from '../../../src/client/tables/open.js';
import { tapped } from '../coordination/support.js';
import { onOneNode } from '../messaging/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { all, clean, dump, Old, type User, Users, userOf } from './support.js';

const writeOf = (user: User) => ({ id: user.id, text: JSON.stringify(user) });

it('openTable has the stored indexes, and refuses what is no table', () =>
  onOneNode(async ({ db }) => {
    await db.table(Users).insert(userOf(0));
    const users = await db.openTable('app/users');
    expect(await users.getBy('email', { email: '0@example.com' })).toEqual(userOf(0));
    expect((await rejectionOf(users.insert({ ...userOf(0), id: 'b' }))).code).toBe('duplicate');
    await db.set('shop#catalog', 'spring');
    for (const name of ['none', 'shop']) expect((await rejectionOf(db.openTable(name))).code).toBe('no-index');
    expect(() => db.openTable('a#b')).toThrow(TypeError);
  }));

it('the search finds tables beside many other keys, without listing their own', () =>
  onOneNode(async ({ db, engine, sent }) => {
    const names = ['app/users', 'app/users!', 'app/users2', 's:9z', 'ü'];
    for (const name of names) await db.table(defineTable(name, { schema: unchecked<User>() })).sync();
    for (const prefix of ['s:', 'app/users#r/'])
      await db.command('MSET', ...Array.from({ length: 6_000 }, (_, n) => [`${prefix}${n}`, '']).flat());
    expect((await all(tableNames(engine))).sort()).toEqual(names);
    const before = sent('RANGE');
    expect([await all(tableNames(engine, 'app/')), sent('RANGE') - before]).toEqual([
      expect.arrayContaining(names.slice(0, 3)),
      2,
    ]);
  }));

it('any load leaves a whole table, writes all that it does not refuse, and counts as its dry run does', () =>
  onOneNode(async ({ db, engine }) => {
    const value = fc.constantFrom(...'abcdef');
    const users = fc.uniqueArray(fc.record({ id: value, email: value, team: value }), { selector: ({ id }) => id });
    const Pairs = defineTable('t', { schema: unchecked<User>(), unique: { email: ['email'], team: ['team'] } });
    const table = db.table(Pairs);
    const modes = fc.constantFrom('replace', 'keep', 'refuse');
    const property = fc.asyncProperty(users, users, modes, fc.nat(3), async (stored, given, ifExists, cut) => {
      await table.sync();
      await Promise.allSettled(stored.map((user) => table.insert(user)));
      const expected = new Map((await all(table.list('id'))).map((user) => [user.id, user]));
      const counts = [];
      for (const dryRunWith of [JSON.parse((await db.get('t#catalog'))!).indexes, undefined]) {
        const load = new Load(engine, 't', {
          ifExists,
          dryRunWith,
          onOutcome: ({ write, outcome }) =>
            /added|replaced/.test(outcome) && expected.set(write.id, JSON.parse(write.text!)),
        });
        for (const part of [given.slice(0, cut), given.slice(cut)]) await load.write(part.map(writeOf));
        await load.finish();
        counts.push(load.counts);
      }
      expect([counts[0], Object.values(counts[1]!).reduce((a, b) => a + b)]).toEqual([counts[1], given.length]);
      expect(new Set(await all(table.list('email')))).toEqual(new Set(expected.values()));
      expect(await table.verify()).toEqual(clean(expected.size));
      await dropTable(engine, 't');
    });
    await fc.assert(property, { numRuns: 60 });
  }));

it('records exchange their unique values across batches', () =>
  onOneNode(async ({ db, engine }) => {
    await db.table(Old).sync();
    for (const shift of [0, 1]) {
      const load = new Load(engine, 'app/users', { ifExists: 'replace' });
      await load.write(
        Array.from({ length: 1_200 }, (_, n) => writeOf({ id: `u${n}`, email: `${(n + shift) % 1_200}` })),
      );
      await load.finish();
      expect(load.counts[shift ? 'replaced' : 'added']).toBe(1_200);
    }
    expect(await db.table(Old).verify()).toEqual(clean(1_200));
  }));

it('a load whose input fails has counted all that it has written', () =>
  onOneNode(async ({ db, engine }) => {
    await db.table(Users).sync();
    // A repeated id ends a batch.
    function* writes() {
      yield* [0, 0].map((n) => writeOf(userOf(n)));
      throw new Error('unreadable');
    }
    const load = new Load(engine, 'app/users', { ifExists: 'keep' });
    expect((await rejectionOf(load.write(writes()))).message).toBe('unreadable');
    expect([load.counts.added, await db.table(Users).verify()]).toEqual([1, clean(1)]);
  }));

it('a load sends no batch after one has failed', () =>
  onOneNode(async ({ db, engine }) => {
    await db.table(Users).sync();
    vi.spyOn(engine, 'write').mockRejectedValueOnce(new Error('full'));
    const load = new Load(engine, 'app/users', { ifExists: 'keep' });
    expect((await rejectionOf(load.write([0, 0].map((n) => writeOf(userOf(n)))))).message).toBe('full');
    expect(await db.table(Users).verify()).toEqual(clean(0));
  }));

it('a batch that was planned early waits while the one before is repeated', () =>
  onOneNode(async ({ db, engine }) => {
    await db.table(Users).sync();
    const load = new Load(engine, 'app/users', { ifExists: 'keep' });
    await load.write([writeOf(userOf(0))]);
    await load.write([userOf(0), userOf(1), { ...userOf(1), email: 'late' }].map(writeOf));
    expect([await db.table(Users).get('u1'), await db.table(Users).verify()]).toEqual([userOf(1), clean(2)]);
  }));

it('a load beside 20 writers and a new index leaves a whole table, and a drop leaves no key', () =>
  onOneNode(async ({ db, engine }, cluster) => {
    await db.table(Old).sync();
    const other = tapped(cluster).db;
    let isDone = false;
    let updates = 0;
    const writing = together(20, async (writer) => {
      while (!isDone) await other.table(Old).put({ id: `u${10 * writer}`, email: `changed ${updates++}` });
    });
    const load = new Load(engine, 'app/users', { ifExists: 'replace' });
    await Promise.all([
      load.write(Array.from({ length: 200 }, (_, n) => writeOf(userOf(n)))),
      other.table(Users).sync(),
    ]);
    isDone = true;
    await writing;
    expect([await db.table(Users).verify(), updates > 40]).toEqual([clean(200), true]);
    expect([await dropTable(engine, 'app/users'), await dump(db)]).toEqual([{ deleted: 200, dropped: true }, []]);
  }));

it('a drop spares a table with a new record, and otherwise removes stray entries', () =>
  onOneNode(async ({ db, engine }) => {
    await db.table(Users).insert(userOf(0));
    expect([await dropIfEmpty(engine, 'app/users'), await db.table(Users).verify()]).toEqual([false, clean(1)]);
    await db.delete('app/users#r/u0');
    expect([await dropIfEmpty(engine, 'app/users'), await dump(db)]).toEqual([true, []]);
  }));

it.each(['r', 'i'])('an imported catalog works with the keys that remain after a deletion of #%s/', (kind) =>
  onOneNode(async ({ db, engine }) => {
    await db.table(Users).insert(userOf(0));
    const indexes = await storedIndexes(engine, 'app/users');
    for (const rest of ['catalog', kind]) await db.deletePrefix(`app/users#${rest}`);
    await adoptCatalog(engine, 'app/users', indexes);
    expect(await db.table(Users).verify()).toEqual(clean(kind === 'r' ? 0 : 1));
  }));

it('deleting a duplicate keeps the unique index entry of the other record', () =>
  onOneNode(async ({ db, engine }) => {
    await db.table(Users).insert(userOf(0));
    await db.set('app/users#r/copy', JSON.stringify({ ...userOf(0), id: 'copy' }));
    await new Load(engine, 'app/users', { ifExists: 'replace' }).write([{ id: 'copy' }]);
    expect(await db.table(Users).verify()).toEqual(clean(1));
  }));
