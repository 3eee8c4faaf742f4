/** The index of keys against a sorted list of them. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { OrderCheck, walk } from './order-check.js';
import { builds, bytesOf, Dice, del, Snapshot, set, TestKernel } from './support.js';

/** A key as a number of equal bytes and an end, so that a failure prints little. */
type Key = readonly [length: number, end: string];
const textOf = ([length, end]: Key): string => 'x'.repeat(length) + end;

const ends = (...bytes: string[]) => fc.array(fc.constantFrom(...bytes), { maxLength: 7 }).map((all) => all.join(''));
/** Keys made of a few byte values, including the lowest and highest. Many are prefixes of others. */
const short = fc.tuple(fc.constant(0), ends('\0', 'a', 'b', '\xfd', '\xfe', '\xff'));
/** Keys with long common prefixes. Some differ only past the offsets that an index word can encode. */
const long = fc.tuple(fc.constantFrom(3, 300, 65_530, 65_534, 65_535, 65_600), ends('a', 'b', '\xff'));
const numbered = fc.tuple(
  fc.constant(0),
  fc.nat(3_000).map((n) => `key:${String(n).padStart(6, '0')}`),
);

const sorted = (keys: Iterable<string>): string[] => [...keys].sort();
const number = (n: number): string => String(n).padStart(7, '0');

function inBatches(kernel: TestKernel, operations: readonly Buffer[], size = 1_000): void {
  for (let i = 0; i < operations.length; i += size) {
    expect(kernel.run(...operations.slice(i, i + size)).outcome).toBe(0);
  }
}

/** Bytes of the index for each key, as blocks of the release build. */
function bytesPerKey(kernel: TestKernel, keys: number): number {
  const nodes = 512 * kernel.word('ORDER_STATE', 'OR_LEAVES') + 1_280 * kernel.word('ORDER_STATE', 'OR_INNER');
  return nodes / keys;
}

describe.each(builds)('the index of keys in the %s kernel', (build) => {
  test.each([
    ['short keys', short, 1_500, 40],
    ['numbered keys', numbered, 2_500, 25],
    ['long keys', long, 300, 8],
  ] as const)("lists the hash table's keys in order after random sets and deletes: %s", (_, key, maxLength, numRuns) => {
    const operation = fc.tuple(fc.integer({ min: 0, max: 9 }), key);
    const operations = fc.array(operation, { minLength: maxLength / 4, maxLength, size: 'max' });
    fc.assert(
      fc.property(operations, fc.integer({ min: 1, max: 400 }), fc.integer({ min: 2, max: 8 }), (steps, size, sets) => {
        const kernel = new TestKernel(build);
        const live = new Set<string>();
        for (let i = 0; i < steps.length; i += size) {
          const batch = steps.slice(i, i + size).map(([die, key]) => {
            const name = textOf(key);
            // First more keys come than go, then more go.
            const add = i < steps.length / 2 ? die < sets : die >= sets;
            if (add) live.add(name);
            else live.delete(name);
            return add ? set(name, '') : del(name);
          });
          expect(kernel.run(...batch).outcome).toBe(0);
        }
        expect(new OrderCheck(kernel).keys()).toEqual(sorted(live));
        expect(walk(kernel, kernel.published, 50)).toEqual(sorted(live));
        expect(walk(kernel, kernel.published, 7, true)).toEqual(sorted(live).reverse());
        kernel.run(...[...live].map((name) => del(name)));
        expect(new OrderCheck(kernel).keys()).toEqual([]);
        expect(kernel.nodes).toBe(1);
      }),
      { numRuns: build === 'test-release' ? numRuns : Math.ceil(numRuns / 3) },
    );
  });

  test.each([
    ['upwards', (i: number) => number(i), 9.5],
    ['downwards', (i: number) => number(99_999 - i), 18],
    ['in no order', (i: number) => number((i * 7_919) % 100_003), 14],
    ['upwards in many places', (i: number) => `${number((i * 7_919) % 500)}/${number(i)}`, 14],
    ['with long beginnings', (i: number) => 'x'.repeat(2_000) + number((i * 7_919) % 100_003), 14],
  ] as const)('uses bounded memory per key when keys are inserted %s', (_, name, maximum) => {
    const kernel = new TestKernel(build);
    const count = name(0).length > 1_000 ? 4_000 : 40_000;
    const keys = Array.from({ length: count }, (_, i) => name(i));
    inBatches(
      kernel,
      keys.map((key) => set(key, '')),
      150,
    );
    const check = new OrderCheck(kernel);
    expect(check.keys()).toEqual(sorted(keys));
    expect(check.withHeads).toBeGreaterThan(0);
    expect(bytesPerKey(kernel, count)).toBeLessThan(maximum);
    // Nodes must not stay nearly empty after most keys are deleted.
    inBatches(
      kernel,
      keys.filter((_, i) => i % 8 !== 0).map((key) => del(key)),
    );
    expect(new OrderCheck(kernel).keys()).toEqual(sorted(keys.filter((_, i) => i % 8 === 0)));
    expect(bytesPerKey(kernel, count / 8)).toBeLessThan(20);
  });

  test('allocates no more pages while applying an entry than were reserved', () => {
    const kernel = new TestKernel(build);
    const dice = new Dice(3);
    const nodes = () => [kernel.word('ORDER_STATE', 'OR_LEAVES'), kernel.word('ORDER_STATE', 'OR_INNER')] as const;
    /** Adds the keys in one entry, and returns which share of the reserved pages their nodes have taken. */
    const share = (keys: readonly string[]): number => {
      const [leaves, inner] = nodes();
      const reserved = kernel.call('nodePages', keys.length);
      expect(kernel.run(...keys.map((key) => set(key, ''))).outcome).toBe(0);
      const taken = (nodes()[0] - leaves) / 113 + (nodes()[1] - inner) / 56;
      expect(taken).toBeLessThanOrEqual(reserved);
      return taken / reserved;
    };
    // Ascending inserts in many places leave full leaves. Other keys are then inserted between them.
    const ends = Array.from({ length: 700 }, () => 0);
    for (let entry = 0; entry < 120; entry++) {
      const keys = Array.from({ length: 1 + dice.below(2_000) }, (_, i) => {
        const place = dice.below(ends.length);
        if (entry % 40 < 35) return `${place}/${number(++ends[place]!)}`;
        return `${place}/${number(dice.below(ends[place]!))}+${entry}/${i}`;
      });
      share(keys);
    }
    // The worst entry: keys that came upwards in one place leave 61 in each leaf, and two more split each of them.
    for (let from = 0; from < 200_000; from += 5_000) {
      share(Array.from({ length: 5_000 }, (_, i) => `x${number(from + i)}`));
    }
    const splits = Array.from({ length: 6_000 }, (_, i) => `x${number((i >> 1) * 61 + 30)}+${i & 1}`);
    // This shows that the bound is not several times too high.
    expect(share(splits)).toBeGreaterThan(0.3);
  });

  test('hides deleted keys while they await batched removal, and keeps those that are written again', () => {
    const kernel = new TestKernel(build);
    const dice = new Dice(9);
    const live = new Set(Array.from({ length: 4_000 }, (_, i) => number(i)));
    kernel.run(...[...live].map((key) => set(key, '')));
    const deleted: string[] = [];
    let maxWaiting = 0;
    for (let i = 0; i < 1_500; i++) {
      const isBack = i % 4 === 3;
      const key = isBack ? deleted.at(-1 - dice.below(Math.min(deleted.length, 50)))! : number(dice.below(4_000));
      kernel.run(isBack ? set(key, '') : del(key));
      if (isBack) live.add(key);
      else if (live.delete(key)) deleted.push(key);
      maxWaiting = Math.max(maxWaiting, kernel.records - live.size);
    }
    expect(maxWaiting).toBe(kernel.kernel.constant('BATCH') - 1);
    expect(walk(kernel, kernel.published, 50)).toEqual(sorted(live));
    expect(new OrderCheck(kernel).keys()).toEqual(sorted(live));
    expect(kernel.records).toBe(live.size);
  });

  test("rebuilds an inner tree node's cached key bytes when a new key lacks the common prefix", () => {
    // Before all other keys, and after them.
    for (const first of ['!', '~']) {
      const kernel = new TestKernel(build);
      const keys = Array.from({ length: 400 }, (_, i) => (i < 300 ? number(i) : first + number(i)));
      for (const key of keys) kernel.run(set(key, ''));
      expect(new OrderCheck(kernel).keys()).toEqual(sorted(keys));
    }
  });

  test("rebuilds an inner tree node's cached key bytes when its only key is replaced", () => {
    const kernel = new TestKernel(build);
    const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => number(from + i));
    const remove = (keys: string[]): void => {
      kernel.run(del(...keys));
      kernel.call('removeDeletions');
    };
    // The second of three inner nodes gets the keys from 1,890 to 3,780. The others become too full to join it.
    kernel.run(...range(0, 6_000).map((key) => set(key, '')));
    const between = [...range(0, 1_300), ...range(4_000, 5_300)].filter((_, i) => i % 10 === 0);
    kernel.run(...between.map((key) => set(`${key}+`, '')));
    remove(range(1_900, 3_781).reverse());
    kernel.run(set(number(3_000), ''));
    remove(range(1_890, 1_900));
    expect(new OrderCheck(kernel).keys()).toContain(number(3_000));
  });

  test('a listing at a pinned revision includes keys deleted since, and omits keys added since', () => {
    const kernel = new TestKernel(build);
    const dice = new Dice(5);
    const live = new Set<string>();
    const pins: [bigint, string[]][] = [];
    for (let round = 0; round < 60; round++) {
      const names = Array.from({ length: 200 }, () => number(dice.below(2_000)));
      const add = dice.below(2) === 0;
      for (const name of names) add ? live.add(name) : live.delete(name);
      kernel.run(...names.map((name) => (add ? set(name, `${round}`) : del(name))));
      if (dice.below(3) === 0) pins.push([kernel.pin(), sorted(live)]);
      if (pins.length > 4) kernel.unpin(pins.splice(dice.below(pins.length), 1)[0]![0]);
      for (const [revision, keys] of pins) {
        const down = dice.below(2) === 0;
        expect(walk(kernel, revision, 1 + dice.below(300), down)).toEqual(down ? [...keys].reverse() : keys);
      }
    }
    for (const [revision] of pins) kernel.unpin(revision);
    expect(new OrderCheck(kernel).keys()).toEqual(sorted(live));
  });

  test('examines a bounded number of keys per step, and returns where to resume', () => {
    const kernel = new TestKernel(build);
    const all = Array.from({ length: 20_000 }, (_, i) => number(i));
    inBatches(
      kernel,
      all.map((key) => set(key, '')),
    );
    const pin = kernel.pin();
    inBatches(
      kernel,
      all.slice(0, -5).map((key) => del(key)),
    );
    const args = (key: string) => [kernel.put(bytesOf(key)), key.length] as const;
    const last = () => {
      const record = kernel.call('lastExamined');
      const at = kernel.call('recKey', record) >>> 0;
      return Buffer.from(kernel.kernel.u8.slice(at, at + kernel.call('recKeyLen', record))).toString('latin1');
    };
    const published = kernel.published;
    expect(kernel.call64('listKeys', ...args(''), 0, 100, published, 0n)).toBe(0);
    expect(last()).toBe(all[99]);
    expect(kernel.call64('listKeys', ...args(all[99]!), 1, 100, published, 0n)).toBe(0);
    expect(last()).toBe(all[199]);
    expect(kernel.call64('listKeys', ...args(all[199]!), 0, 1, pin, 0n)).toBe(1);
    expect(last()).toBe(all[199]);
    expect(kernel.call64('listKeys', ...args(all.at(-5)!), 2, 50, published, 0n)).toBe(1);
    expect(last()).toBe(all.at(-54));
    expect(kernel.call64('listKeys', ...args(all.at(-5)!), 3, 50, published, 0n)).toBe(0);
    expect(last()).toBe(all.at(-55));
    // Between two keys, and beyond the last one.
    expect(kernel.call64('listKeys', ...args(`${all[7]}.`), 0, 2, pin, 0n)).toBe(2);
    expect(last()).toBe(all[9]);
    expect(kernel.call64('listKeys', ...args(`${all[7]}.`), 3, 2, pin, 0n)).toBe(2);
    expect(last()).toBe(all[6]);
    expect(kernel.call64('listKeys', ...args('x'), 0, 10, pin, 0n)).toBe(0);
    expect(kernel.call('lastExamined')).toBe(0);
  });

  test('distinguishes keys with the same hash prefix through inserts and deletes', () => {
    const kernel = new TestKernel(build);
    const seen = new Map<bigint, string>();
    const pairs: [string, string][] = [];
    for (let i = 0; pairs.length < 4; i++) {
      const key = `c${i}`;
      const hash = BigInt.asUintN(64, kernel.call64('hashKey', kernel.put(bytesOf(key)), key.length)) >> 36n;
      const other = seen.get(hash);
      if (other !== undefined) pairs.push([other, key]);
      seen.set(hash, key);
    }
    const all = pairs.flat();
    kernel.run(...all.map((key) => set(key, '1')));
    expect(new OrderCheck(kernel).keys()).toEqual(sorted(all));
    for (const [one, other] of pairs) {
      // The first one leaves a name free, which a key that comes may have again.
      kernel.run(del(one));
      kernel.run(set(other, 'a new record keeps the name'));
      expect(new OrderCheck(kernel).keys()).toEqual(sorted(all.filter((key) => key !== one)));
      kernel.run(set(one, 'again'));
      expect(new OrderCheck(kernel).keys()).toEqual(sorted(all));
    }
    // The table grows, and names stay.
    const more = Array.from({ length: 30_000 }, (_, i) => `d${i}`);
    inBatches(
      kernel,
      more.map((key) => set(key, '')),
    );
    expect(new OrderCheck(kernel).keys()).toEqual(sorted([...all, ...more]));
  });

  test('does not free a tree node in the epoch in which it was unlinked', () => {
    const kernel = new TestKernel(build);
    kernel.call('allowReaders');
    const keys = Array.from({ length: 1_000 }, (_, i) => number(i));
    kernel.run(...keys.map((key) => set(key, '')));
    const leaf = new OrderCheck(kernel).leafOf(keys[500]!);
    const bytes = () => Buffer.from(kernel.kernel.u8.slice(leaf + 16, leaf + 512)).toString('hex');
    kernel.run(...keys.slice(0, 990).map((key) => del(key)));
    kernel.call('nextEpoch');
    kernel.call('reclaim', 10_000);
    expect(kernel.word('ORDER_STATE', 'OR_UNLINKED')).not.toBe(0);
    const content = bytes();
    for (let i = 0; i < 5; i++) kernel.run(...Array.from({ length: 200 }, (_, n) => set(`${i}/${n}`, 'v'.repeat(450))));
    expect(bytes()).toBe(content);
    kernel.call('nextEpoch');
    expect(kernel.word('ORDER_STATE', 'OR_UNLINKED')).toBe(0);
  });

  test('is rebuilt by a snapshot load, whatever the order of the records', () => {
    const kernel = new TestKernel(build);
    const keys = Array.from({ length: 5_000 }, (_, i) => number((i * 7_919) % 10_007));
    inBatches(kernel, [set('', 'no bytes'), ...keys.map((key) => set(key, key))]);
    const snapshot = new Snapshot(kernel);
    snapshot.rest();
    const other = new TestKernel(build, 2);
    other.run(set('before', 'the load'));
    other.call('loadBegin');
    for (const chunk of snapshot.chunks) expect(other.call('loadChunk', other.put(chunk), chunk.length)).toBe(0);
    other.call('publish');
    expect(new OrderCheck(other).keys()).toEqual(['', ...sorted(keys)]);
  });
});
