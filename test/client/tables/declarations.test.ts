/** `computed` and `retired`, and what a table without them accepts or warns of. */
import { randomUUID } from 'node:crypto';
import { expect, it } from 'vitest';
import { type Db, defineTable } from '../../../src/client/client.js';
import { onOneNode } from '../messaging/support.js';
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

it('a random field that the schema never reads needs no declaration', () =>
  onOneNode(async ({ db }) => {
    const rows = tableOf(db, ({ name }) => ({ id, name, etag: `x${randomUUID()}` }));
    expect(await rows.update(id, { ...(await rows.insert({ id })), name: 'b' })).toMatchObject({ name: 'b' });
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

it.each([{}, { computed: [] }])('a patch may cause a clean-up that settles on its second run, with %j', (declared) =>
  onOneNode(async ({ db }) => {
    const convert = (row: Row) => ({ id, tags: [...new Set(row.tags as string[])].map((tag) => tag.toLowerCase()) });
    const rows = tableOf(db, convert, declared);
    await rows.insert({ id, tags: ['go'] });
    expect(await rows.update(id, { tags: ['go', 'go', 'Go'] })).toEqual({ id, tags: ['go', 'go'] });
  }));

it('advice names a bounded number of fields', () =>
  onOneNode(async ({ db, warnings }) => {
    const fields = Object.fromEntries(Array.from({ length: 3_000 }, (_, n) => [`field${n}`, 1]));
    await tableOf(db).insert({ id, ...fields });
    await tableOf(db, (row) => ({ id, hasFields: row.hasFields ?? Object.keys(row).length > 1 })).update(id, {});
    expect(warnings).toContainEqual(expect.stringContaining('"field31", /* and 2968 more */]'));
    expect(warnings.join().length).toBeLessThan(2_000);
  }));

it('only the update that warns runs the schema to find the consumed fields', () =>
  onOneNode(async ({ db, warnings }) => {
    const fields = Object.fromEntries(Array.from({ length: 100 }, (_, n) => [`field${n}`, 1]));
    await Promise.all(['a', 'b'].map((id) => tableOf(db).insert({ id, ...fields })));
    let runs = 0;
    const rows = tableOf(db, (row) => {
      runs++;
      return { id: row.id, hasFields: row.hasFields ?? Object.keys(row).length > 1 };
    });
    await rows.update('a', {});
    expect(warnings).toContainEqual(expect.stringContaining('from a field that it drops'));
    runs = 0;
    await rows.update('b', {});
    expect(runs).toBeLessThanOrEqual(3);
  }));

let tokens = 0;
it.each<[string, () => unknown]>([
  ['UUID', randomUUID],
  ['number', () => ++tokens],
  ['time', () => 2e12 + ++tokens],
])('a conversion to a %s causes a warning, and with computed a refusal', (_, token) =>
  onOneNode(async ({ db, warnings }) => {
    const convert = (row: Row) => ({ ...row, card: row.card && token() });
    await tableOf(db, convert).insert({ id, card: '4111' });
    await tableOf(db, convert).update(id, {});
    expect(warnings).toEqual([expect.stringContaining('computed: ["card"]')]);
    await expect(tableOf(db, convert, { computed: [] }).update(id, {})).rejects.toThrow('card: the schema changes');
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

it.each<[string, typeof renaming, object, object | undefined, RegExp]>([
  [
    'overrides a patch',
    (row) => ({ ...renaming(row), newer: undefined }),
    { bio: 'old', newer: 1 },
    { about: 'new' },
    /"about".*retired: \["bio"\]/,
  ],
  ['overrides a stored value', hashing, { password: 'old', hash: 'new' }, {}, /"hash".*retired: \["password"\]/],
  ['is patched in vain', () => ({ id }), { bio: 'old' }, { bio: 'new' }, /not stored.*retired: \["bio"\]/],
  ['outlasts a backfill', hashing, { password: 'old' }, undefined, /"hash".*retired: \["password"\]/],
])('an undeclared field that %s causes a warning', (_, convert, stored, patch, warning) =>
  onOneNode(async ({ db, warnings }) => {
    await tableOf(db).insert({ id, ...stored });
    const rows = tableOf(db, convert);
    await (patch ? rows.update(id, { ...patch }) : rows.sync({ backfill: true }));
    expect(warnings).toContainEqual(expect.stringMatching(warning));
    expect(Object.values((await rows.get(id))!)).toContain('old');
  }));

it('a retired value is converted also if only the patch makes the record valid', () =>
  onOneNode(async ({ db }) => {
    await tableOf(db).insert({ id, bio: 'old' });
    const rows = tableOf(db, (row) => ({ ...renaming(row), age: Number(row.age) }), { computed: [], retired: ['bio'] });
    expect(await rows.sync({ backfill: true })).toMatchObject({ backfilled: 0, refused: [id] });
    expect(await rows.update(id, { age: 1 })).toEqual({ id, about: 'old', age: 1 });
  }));

it('upsert with an empty patch only finds if computed is declared, and never refuses what it finds', () =>
  onOneNode(async ({ db }) => {
    let time = 2e12;
    const stamping = (row: Row) => ({ ...row, at: time++ });
    const rows = tableOf(db, stamping, { computed: ['at'] });
    const { record } = await rows.upsert('id', { id, pin: '1' }, {});
    for (const table of [rows, tableOf(db, (row) => ({ ...row, pin: `#${row.pin}` }))])
      for (const options of [{}, { ttlMs: 60_000 }])
        expect(await table.upsert('id', { id }, {}, options)).toEqual({ record, inserted: false });
    expect(await db.command('PTTL', 't#r/a')).toBeGreaterThan(0);
    expect((await tableOf(db, stamping).upsert('id', { id }, {})).record.at).toBeGreaterThan(Number(record.at));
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

it('without computed, verify does not bury a changed unique value under timestamps', () =>
  onOneNode(async ({ db }) => {
    let time = 2e12;
    const schema = schemaOf<Row>((row) => ({ ...row, email: `${row.email}`.toLowerCase(), at: time++ }));
    const options = { schema, unique: { email: ['email'] }, indexes: { byTime: ['at'] } } as const;
    const rows = db.table(defineTable('t', options as never));
    await rows.insert({ id, email: 'Ada' });
    expect(await rows.verify()).toStrictEqual(clean(1));
    await tableOf(db).insert({ id: 'b', email: 'Bob', at: 1 });
    expect((await rows.verify()).outdated).toEqual(['b']);
    expect((await tableOf(db, (row) => ({ ...row, at: 0 }), { computed: [] }).verify()).outdated).toEqual([id, 'b']);
  }));

it('a backfill does not restore a former password, and both of its remedies work', () =>
  onOneNode(async ({ db, warnings }) => {
    for (const id of 'ab') await tableOf(db).insert({ id, password: 'old', hash: 'new' });
    const rows = tableOf(db, hashing, { computed: ['hash'], retired: ['password'] });
    expect(await rows.sync({ backfill: true })).toMatchObject({ backfilled: 0, refused: ['a', 'b'] });
    await (await db.openTable('t')).update(id, { password: undefined });
    expect(await rows.update(id, {})).toEqual({ id, hash: 'new' });
    expect(await rows.update('b', {})).toEqual({ id: 'b', password: 'old', hash: 'new' });
    expect(warnings.at(-1)).toContain('"b" keeps both the retired field "password" and its successor "hash"');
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
      const updated = await rows.update(id, (row) => ({ ...patchOf(row), age: 2 }));
      expect(updated).toEqual({ id, age: 2, about: 'text', ...expected });
    }
  }));

it('without computed, upsert with an empty patch rejects a record that the schema refuses', () =>
  onOneNode(async ({ db }) => {
    await tableOf(db).insert({ id });
    const rows = tableOf(db, (row) => ({ ...row, age: Number(row.age) }));
    await expect(rows.upsert('id', { id, age: 1 }, {})).rejects.toMatchObject({ code: 'invalid' });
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
