/** `computed` and `retired`, and what a table without them refuses. */
import { randomUUID } from 'node:crypto';
import { expect, it } from 'vitest';
import { type Db, defineTable } from '../../../src/client/client.js';
import { onOneNode } from '../messaging/support.js';
import { rejectionOf } from '../transactions/support.js';
import { clean, type Row, schemaOf } from './support.js';

type Declared = { computed?: string[]; retired?: string[] };
const tableOf = (db: Db, convert = (row: Row) => row, declared: Declared = {}) =>
  db.table(defineTable('t', { schema: schemaOf<Row>(convert), ...declared }));
const id = 'a';
const renaming = ({ bio, ...row }: Row): Row => ({ ...row, about: bio ?? row.about });
const hashing = ({ password, ...row }: Row): Row => ({
  ...row,
  hash: password ? `${randomUUID()}:${password}` : row.hash,
});

it.each<[string, unknown, (x: never) => unknown, unknown]>([
  ['a counter', 0, (x: number) => x + 1, 2],
  ['a title that is trimmed and cut', 'ab cd', (x: string) => x.trim().slice(0, 3), 'ab'],
])('%s needs the declaration that its error shows', (_, x, next, expected) =>
  onOneNode(async ({ db }) => {
    const convert = (row: Row) => ({ ...row, x: next(row.x as never) });
    const stored = await tableOf(db, convert).insert({ id, x });
    for (const declared of [{}, { computed: [] }])
      await expect(tableOf(db, convert, declared).update(id, { name: 'b' })).rejects.toThrow('computed: ["x"]');
    const updated = await tableOf(db, convert, { computed: ['x'] }).update(id, { ...stored, name: 'b' });
    expect(updated).toEqual({ id, x: expected, name: 'b' });
  }));

it('a schema that sets a creation time and a key renews neither, and the error first advises a default', () =>
  onOneNode(async ({ db }) => {
    let time = 2e12;
    const rows = tableOf(db, ({ name }) => ({ id, name, createdAt: time++, apiKey: randomUUID() }));
    const stored = await rows.insert({ id });
    for (const write of [() => rows.update(id, { name: 'b' }), () => rows.put(stored)])
      await expect(write()).rejects.toThrow(/createdAt: .* apiKey: .*; make the value a default.*Only if .*computed/);
    expect(await rows.get(id)).toEqual(stored);
  }));

it.each([2, 3, 4, 5])('an undeclared clock that ticks in run %i never changes its stored time', (tickingRun) =>
  onOneNode(async ({ db }) => {
    let runs = 0;
    const rows = tableOf(db, (row) => ({ ...row, createdAt: Number(++runs >= tickingRun) }));
    await rows.insert({ id });
    await rows.update(id, { name: 'b' }).catch(({ code }) => expect(code).toBe('invalid'));
    expect((await rows.get(id))!.createdAt).toBe(0);
  }));

it('one unsettled record does not block updates of others', () =>
  onOneNode(async ({ db }) => {
    const rows = tableOf(db, (row) => ({
      ...row,
      tags: [...new Set(row.tags as string[])].map((tag) => tag.toLowerCase()),
    }));
    await rows.insert({ id: 'b', tags: ['JS', 'js'] });
    await rows.insert({ id, tags: ['go'] });
    expect(await rows.update(id, { tags: ['go', 'go', 'C'] })).toEqual({ id, tags: ['go', 'c'] });
  }));

it.each([{}, { computed: [] }])('a patch cannot start a conversion that every run repeats, with %j', (declared) =>
  onOneNode(async ({ db }) => {
    const convert = (row: Row) => ({ id, prices: (row.prices as number[]).map((x, at) => (at > 0 ? x * 100 : x)) });
    const rows = tableOf(db, convert, declared);
    await rows.insert({ id, prices: [1] });
    await expect(rows.update(id, { prices: [2, 1] })).rejects.toThrow('prices.1: the schema changes its own output');
    expect(await rows.get(id)).toEqual({ id, prices: [1] });
  }));

it('advice names a bounded number of fields', () =>
  onOneNode(async ({ db }) => {
    const fields = Object.fromEntries(Array.from({ length: 3_000 }, (_, n) => [`field${n}`, 1]));
    await tableOf(db).insert({ id, ...fields });
    const { message } = await rejectionOf(tableOf(db, (row) => ({ id, n: Object.keys(row).length })).update(id, {}));
    expect(message).toContain('"field31", /* and 2968 more */]');
    expect(message.length).toBeLessThan(2_000);
  }));

it('a numbered line can be removed once the old field of the lines is retired', () =>
  onOneNode(async ({ db }) => {
    const lines = ['x', 'y', 'z'].map((sku, n) => ({ sku, n, note: sku }));
    await tableOf(db).insert({ id, lines });
    const convert = (row: Row) => ({ id, lines: (row.lines as Row[]).map(({ sku }, n) => ({ sku, n })) });
    const patch = { lines: lines.slice(1) };
    await expect(tableOf(db, convert).update(id, patch)).rejects.toThrow('retired: ["lines.*.note"]');
    expect(await tableOf(db, convert, { retired: ['lines.*.note'] }).update(id, patch)).toEqual(
      convert({ id, ...patch }),
    );
  }));

it.each([{}, { computed: [] }, { computed: ['hash'] }])('a retired password stays gone, with %j', (declared) =>
  onOneNode(async ({ db, warnings }) => {
    await tableOf(db).insert({ id, password: 'old' });
    const rows = tableOf(db, hashing, { ...declared, retired: ['password'] });
    const changed = await rows.update(id, { password: 'new' });
    expect(changed).toEqual({ id, hash: expect.stringMatching(/:new$/) });
    expect([await rows.update(id, {}), warnings]).toEqual([changed, []]);
  }));

it.each<[string, typeof renaming, object, object, RegExp]>([
  [
    'overrides a patch',
    (row) => ({ ...renaming(row), newer: undefined }),
    { bio: 'old', newer: 1 },
    { about: 'new' },
    /about: .*retired: \["bio", "newer"\]/,
  ],
  ['overrides a stored value', hashing, { password: 'old', hash: 'new' }, {}, /hash: .*retired: \["password"\]/],
  [
    'is patched in vain',
    () => ({ id }),
    { bio: 'old' },
    { bio: 'new' },
    /bio: the schema drops it.*retired: \["bio"\]/,
  ],
  ['is hashed anew in each run', hashing, { password: 'old' }, {}, /hash: .*retired: \["password"\]/],
])('an undeclared field that %s makes the update reject', (_, convert, fields, patch, message) =>
  onOneNode(async ({ db }) => {
    const stored = await tableOf(db).insert({ id, ...fields });
    await expect(tableOf(db, convert).update(id, { ...patch })).rejects.toThrow(message);
    expect(await tableOf(db).get(id)).toEqual(stored);
  }));

it('a retired value is converted also if only the patch makes the record valid', () =>
  onOneNode(async ({ db }) => {
    await tableOf(db).insert({ id, bio: 'old' });
    const rows = tableOf(db, (row) => ({ ...renaming(row), age: Number(row.age) }), { computed: [], retired: ['bio'] });
    expect(await rows.sync({ backfill: true })).toMatchObject({ backfilled: 0, refused: [id] });
    expect(await rows.update(id, { age: 1 })).toEqual({ id, about: 'old', age: 1 });
  }));

it('upsert with an empty patch only finds, and never refuses what it finds', () =>
  onOneNode(async ({ db }) => {
    let time = 2e12;
    const stamping = (row: Row) => ({ ...row, at: time++ });
    const rows = tableOf(db, stamping, { computed: ['at'] });
    const { record } = await rows.upsert('id', { id, pin: '1' }, {});
    for (const table of [rows, tableOf(db, (row) => ({ ...row, pin: `#${row.pin}` }))])
      for (const options of [{}, { ttlMs: 60_000 }])
        expect(await table.upsert('id', { id }, {}, options)).toEqual({ record, inserted: false });
    expect(await db.command('PTTL', 't#r/a')).toBeGreaterThan(0);
  }));

it('a backfill removes retired fields at any depth, and keeps computed and unknown ones', () =>
  onOneNode(async ({ db, warnings }) => {
    await tableOf(db).insert({
      id,
      bio: 'old',
      n: 1,
      newer: 1,
      a: { b: 1 },
      list: [{ x: 1, y: 2 }],
      map: { k: { x: 1 } },
    });
    const convert = (row: Row) => ({ ...renaming(row), newer: undefined, n: Number(row.n) + 1 });
    const rows = tableOf(db, convert, { computed: ['n'], retired: ['bio', 'a', 'a.b', 'list.x', 'map.*.x'] });
    expect(await rows.verify()).toEqual({ ...clean(1), outdated: [id] });
    for (const backfilled of [1, 0]) expect(await rows.sync({ backfill: true })).toMatchObject({ backfilled });
    expect(await rows.get(id)).toEqual({ id, about: 'old', n: 1, newer: 1, list: [{ y: 2 }], map: { k: {} } });
    expect([await rows.verify(), warnings]).toStrictEqual([clean(1), []]);
  }));

it.each([
  { computed: 'x' },
  { computed: ['a.b'] },
  { retired: 'x' },
  { retired: ['a.*'] },
  { retired: ['a[].b'] },
  { retired: ['id'] },
  { retired: ['x'], computed: ['x'] },
  { retired: ['x'], unique: { x: ['x'] } },
])('defineTable refuses %j', (declared) => {
  expect(() => defineTable('t', { schema: schemaOf(renaming), ...(declared as Declared) })).toThrow(
    /an array of|is indexed or computed/,
  );
});

it('verify lists the records that the schema would change outside computed, or that lack a computed field', () =>
  onOneNode(async ({ db }) => {
    let time = 2e12;
    const convert = (row: Row) => ({ ...row, email: `${row.email}`.toLowerCase(), at: time++ });
    const rows = tableOf(db, convert, { computed: ['at'] });
    await rows.insert({ id, email: 'Ada' });
    await tableOf(db).insert({ id: 'b', email: 'Bob', at: 1 });
    await tableOf(db).insert({ id: 'c', email: 'cy' });
    expect((await rows.verify()).outdated).toEqual(['b', 'c']);
    expect((await tableOf(db, convert).verify()).outdated).toEqual([id, 'b', 'c']);
  }));

it('a backfill does not restore a former password, and both of its remedies work', () =>
  onOneNode(async ({ db }) => {
    for (const id of 'ab') await tableOf(db).insert({ id, password: 'old', hash: 'new' });
    const rows = tableOf(db, hashing, { computed: ['hash'], retired: ['password'] });
    expect(await rows.sync({ backfill: true })).toMatchObject({ backfilled: 0, refused: ['a', 'b'] });
    expect(await rows.update(id, { hash: 'new' })).toEqual({ id, hash: 'new' });
    expect(await rows.update('b', {})).toEqual({ id: 'b', password: 'old', hash: 'new' });
    expect(await rows.update('b', { password: 'old' })).toEqual({ id: 'b', hash: expect.stringMatching(/:old$/) });
  }));

const both = { password: 'old', hash: 'new' };
it.each<[string, (row: Row) => object, object]>([
  ['names neither', () => ({}), both],
  ['repeats both', (row) => row, both],
  ['removes the retired field', () => ({ password: undefined }), { hash: 'new' }],
  ['names the successor', () => ({ hash: 'new' }), { hash: 'new' }],
  ['changes the successor', (row) => ({ ...row, hash: 'next' }), { hash: 'next' }],
  ['changes the retired field', (row) => ({ ...row, password: 'next' }), { hash: expect.stringMatching(/:next$/) }],
])('a retired value does not replace its stored successor if the patch %s', (_, patchOf, expected) =>
  onOneNode(async ({ db }) => {
    const convert = (row: Row) => ({ ...hashing(renaming(row)), age: Number(row.age) });
    const rows = tableOf(db, convert, { computed: ['hash'], retired: ['password', 'bio'] });
    // Without an age, only the patch makes the record valid.
    for (const age of [{ age: 1 }, {}]) {
      await tableOf(db).put({ id, ...both, ...age, bio: 'text' });
      const updated = await rows.update(id, (row) => ({ ...patchOf(row), age: 2 }), { ignoreUndefined: false });
      expect(updated).toEqual({ id, age: 2, about: 'text', ...expected });
    }
  }));

it('undefined needs ignoreUndefined also for a successor that the record does not have yet', () =>
  onOneNode(async ({ db }) => {
    await tableOf(db).insert({ id, bio: 'old' });
    const rows = tableOf(db, renaming, { retired: ['bio'] });
    await expect(rows.update(id, { about: undefined })).rejects.toThrow('ignoreUndefined');
  }));

it('a patch wins over the retired value that it repeats', () =>
  onOneNode(async ({ db }) => {
    const stored = await tableOf(db).insert({ id, bio: 'old' });
    const rows = tableOf(db, renaming, { computed: [], retired: ['bio'] });
    expect(await rows.update(id, { ...stored, about: 'new' })).toEqual({ id, about: 'new' });
  }));

it('a retired value does not move to another element of a sorted array', () =>
  onOneNode(async ({ db }) => {
    await tableOf(db).insert({ id, lines: ['y', 'x'].map((id) => ({ id, bio: `of ${id}` })) });
    const convert = (row: Row) => ({
      id,
      lines: (row.lines as Row[]).map(renaming).sort((a, b) => a.id.localeCompare(b.id)),
    });
    await expect(tableOf(db, convert, { retired: ['lines.*.bio'] }).update(id, {})).rejects.toThrow('reorders');
  }));

it('verify lists at most 100 outdated records', () =>
  onOneNode(async ({ db }) => {
    for (let n = 0; n < 101; n++) await tableOf(db).insert({ id: `${n}`, bio: 'old' });
    expect((await tableOf(db, renaming).verify()).outdated).toHaveLength(100);
  }));
