/** Commands that work on many elements at a time, against the same work done one element at a time. */
import { describe, expect, it } from 'vitest';
import { Contents, emptyHead } from '../../../src/execution/commands/collections/collection.js';
import { callCommand } from '../../../src/execution/commands/commands.js';
import type { Keyspace } from '../../../src/execution/commands/keyspace.js';
import { Elements } from '../../../src/execution/commands/replies/reply.js';
import { SeededRandom } from '../../../src/testing/sim/random.js';
import { keyspaceOver } from '../../support/keyspace.js';

const call = (keyspace: Keyspace, ...words: readonly (string | number)[]) => callCommand(keyspace, words.map(String));
const series = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
/** Ascending. Some are too long for a leaf. */
const member = (i: number): string => `member${100_000 + i}`.padEnd(i % 97 === 0 ? 400 : 0, '.');

describe('sets', () => {
  it('a bulk append produces the same pages as single insertions', () => {
    const [bulk, single] = series(2, () => new Contents(keyspaceOver(), emptyHead).main);
    bulk!.appendAll(20_000, member, String);
    for (let i = 0; i < 20_000; i++) single!.set(member(i), String(i));
    expect([bulk!.root, bulk!.height, [...bulk!.pageNumbers()]]).toEqual([single!.root, 2, [...single!.pageNumbers()]]);
    expect([...bulk!.entries(0, 20_000)]).toEqual([...single!.entries(0, 20_000)]);
  });

  it.each([
    2, 7, 50,
  ])('SINTER and SDIFF are correct for a second set that has every %ith member and some extra ones', (stride) => {
    const keyspace = keyspaceOver();
    const [all, some] = [series(3_000, (i) => member(i + 100)), series(3_500 / stride, (i) => member(i * stride))];
    call(keyspace, 'SADD', 'all', ...all);
    call(keyspace, 'SADD', 'some', ...some);
    const shared = new Set(all.filter((one) => some.includes(one)));
    expect(call(keyspace, 'SINTER', 'all', 'some', 'all')).toEqual(new Elements([...shared]));
    expect(call(keyspace, 'SDIFF', 'some', 'all')).toEqual(new Elements(some.filter((one) => !shared.has(one))));
    expect(call(keyspace, 'SDIFF', 'all', 'some')).toEqual(new Elements(all.filter((one) => !shared.has(one))));
  });
});

describe('HyperLogLog', () => {
  it('adding elements in small batches gives the same bytes and count as adding them all at once', () => {
    const keyspace = keyspaceOver();
    const elements = series(2_400, (i) => `element${i}`);
    const forms = new Set<string>();
    for (let count = 1; count <= elements.length; count++) {
      call(keyspace, 'PFADD', 'single', elements[count - 1]!);
      if (count % 100 > 0) continue;
      call(keyspace, 'PFADD', `bulk${count}`, ...elements.slice(0, count));
      const { value } = keyspace.get('single')!;
      expect(value).toBe(keyspace.get(`bulk${count}`)!.value);
      expect(call(keyspace, 'PFCOUNT', 'single')).toBe(call(keyspace, 'PFCOUNT', 'single', 'absent'));
      forms.add(value[4]!);
    }
    expect(forms.size).toBe(2);
  });
});

describe('bitmaps', () => {
  const random = new SeededRandom('bitmaps');
  const values = [40_001, 16_384, 16_387].map((length) => Buffer.from(series(length, () => random.integer(0, 255))));
  const keyspace = keyspaceOver();
  for (const [i, value] of values.entries()) call(keyspace, 'SET', i, value.toString('latin1'));

  it('counts the bits of ranges that cross chunks and begin or end within a byte', () => {
    const bits = [...values[0]!].map((byte) => byte.toString(2).padStart(8, '0')).join('');
    for (let i = 0; i < 50; i++) {
      const from = random.integer(0, 1_000);
      const to = from + random.integer(0, i % 2 === 0 ? 200 : bits.length);
      expect(call(keyspace, 'BITCOUNT', 0, from, to, 'BIT')).toBe(bits.slice(from, to + 1).replaceAll('0', '').length);
    }
  });

  it.each<[string, (a: number, b: number, c: number) => number]>([
    ['AND', (a, b, c) => a & b & c],
    ['OR', (a, b, c) => a | b | c],
    ['XOR', (a, b, c) => a ^ b ^ c],
    ['DIFF', (a, b, c) => a & ~(b | c)],
    ['DIFF1', (a, b, c) => ~a & (b | c)],
    ['ANDOR', (a, b, c) => a & (b | c)],
    ['ONE', (a, b, c) => (a ^ b ^ c) & ~(a & b & c)],
  ])('combines values of different lengths with %s', (name, operator) => {
    call(keyspace, 'BITOP', name, 'result', 2, 0, 1);
    const expected = series(40_001, (i) => operator(values[2]![i] ?? 0, values[0]![i]!, values[1]![i] ?? 0));
    expect(call(keyspace, 'GET', 'result')).toBe(Buffer.from(expected).toString('latin1'));
  });
});
