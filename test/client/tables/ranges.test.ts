/** The keys of entries and the ranges of queries, against a model that compares values. */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { entryOf, partOf } from '../../../src/client/tables/layout.js';
import { type Bounds, boundsAfter, boundsOf } from '../../../src/client/tables/ranges.js';

type Value = string | number | boolean | null;

const units = ['', '\0', ' ', '#', '$', '%', '%23', '&', '/', 'a', '\x7f', 'é', '\uffff', '😀', '\u{10ffff}'];
const text = fc.array(fc.constantFrom(...units), { maxLength: 3 }).map((parts) => parts.join(''));
const number = fc.oneof(fc.integer({ min: -2, max: 2 }), fc.constant(-0), fc.double({ noNaN: true }));
const present = fc.oneof(text, number, fc.boolean());
const value: fc.Arbitrary<Value> = fc.oneof(present, present, fc.constant(null));
const fields = ['a', 'b'];
const runs = { numRuns: 2_000 };

const rankOf = (one: Value) => (one === null ? 0 : ['boolean', 'number', 'string'].indexOf(typeof one) + 1);

function compare(one: Value, other: Value): number {
  if (rankOf(one) !== rankOf(other)) return Math.sign(rankOf(one) - rankOf(other));
  if (typeof one === 'string') return Buffer.from(one).compare(Buffer.from(other as string));
  return Number(one! > other!) - Number(one! < other!);
}

function keyOf(a: Value, b: Value, id: string, unique = false): Buffer {
  const { key } = entryOf('t', { token: 'x', name: 'i', fields, unique, ready: true }, id, { a, b })!;
  return Buffer.from(key.slice('t#i/x/'.length));
}

const contains = ([from, to]: Bounds, key: Buffer) =>
  key.compare(from) >= 0 && (to.length === 0 || key.compare(to) < 0);

it('writes the released format', () => {
  expect([null, true, 'a #%&é', 1, -1, -0].map(partOf).join(' ')).toBe(
    '0 b1 sa%20%23%25&é nbff0000000000000 n400fffffffffffff n8000000000000000',
  );
  expect([keyOf('a', false, 'i'), keyOf('a', false, 'i', true), keyOf('a', null, 'i', true)].join(' ')).toBe(
    'sa#b0#si# sa#b0# sa#0#si#',
  );
});

it('keys sort as their values do, and differ if those do', () =>
  fc.assert(
    fc.property(fc.tuple(value, value, text), fc.tuple(value, value, text), fc.boolean(), (one, given, shares) => {
      const other: typeof given = shares ? [one[0], given[1], given[2]] : given;
      const expected = one.map((part, at) => compare(part, other[at]!)).find((order) => order !== 0) ?? 0;
      return keyOf(...one).compare(keyOf(...other)) === expected;
    }),
    runs,
  ));

it('a range has exactly the records that match', () => {
  const tests = {
    gt: (one: Value, limit: Value) => compare(one, limit) > 0,
    gte: (one: Value, limit: Value) => compare(one, limit) >= 0,
    lt: (one: Value, limit: Value) => compare(one, limit) < 0,
    lte: (one: Value, limit: Value) => compare(one, limit) <= 0,
    prefix: (one: Value, limit: Value) => (one as string).startsWith(limit as string),
  };
  const limits = fc.record(
    { gt: present, gte: present, lt: present, lte: present, prefix: text },
    { requiredKeys: [] },
  );
  const rows = fc.array(fc.tuple(value, value), { minLength: 8 });
  const property = fc.property(rows, limits, fc.nat(3), fc.nat(4), fc.boolean(), (all, every, count, from, unique) => {
    const chosen = Object.fromEntries(Object.entries(every).slice(from % 3, (from % 3) + count));
    const [first] = all[0]!;
    const isWithin = (one: Value) =>
      Object.entries(chosen).every(
        ([name, limit]) => typeof one === typeof limit && tests[name as keyof typeof tests](one, limit),
      );
    const onFirst = boundsOf('i', fields, { range: { a: chosen } });
    const onSecond = boundsOf('i', fields, { where: { a: first }, range: { b: chosen } });
    const seconds = [...all, ...[...all.flat(), ...Object.values(chosen)].map((b): [Value, Value] => [first, b])];
    return seconds.every(([a, b]) => {
      const key = keyOf(a, b, 'id', unique);
      const isSecondMatch = compare(a, first) === 0 && isWithin(b);
      return contains(onFirst, key) === isWithin(a) && contains(onSecond, key) === isSecondMatch;
    });
  });
  fc.assert(property, runs);
});

it('no cursor reaches a key outside the conditions', () =>
  fc.assert(
    fc.property(value, value, value, fc.boolean(), fc.nat(30), (mine, other, b, reverse, length) => {
      const cursor = keyOf(other, b, 'id').subarray(0, length).toString('base64url');
      const bounds = boundsAfter(boundsOf('i', fields, { where: { a: mine } }), cursor, reverse);
      return compare(mine, other) === 0 || ['', 'id', 'z'].every((id) => !contains(bounds, keyOf(other, b, id)));
    }),
    runs,
  ));
