import { readFileSync } from 'node:fs';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { HEAP_LIMIT_BYTES } from '../../../src/core/store/resident.js';
import { type Build, builds, bytesOf, del, set, TestKernel } from './support.js';

/**
 * Keys whose hashes under this kernel's seed begin with the same bits: they all want the same slot of a small table.
 */
function colliding(kernel: TestKernel, bits: number, count: number): string[] {
  const shift = BigInt(64 - bits);
  const wanted = BigInt.asUintN(64, kernel.call64('hashKey', kernel.put(bytesOf('first')), 5)) >> shift;
  const found: string[] = [];
  for (let i = 0; found.length < count; i++) {
    const key = `c${i}`;
    const hash = BigInt.asUintN(64, kernel.call64('hashKey', kernel.put(bytesOf(key)), key.length));
    if (hash >> shift === wanted) found.push(key);
  }
  return found;
}

function inBatches(kernel: TestKernel, operations: Buffer[], size = 500): void {
  for (let i = 0; i < operations.length; i += size) {
    expect(kernel.run(...operations.slice(i, i + size)).outcome).toBe(0);
  }
}

function numbered(from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, i) => `key ${from + i}`);
}

test('a table slot that reader threads can see is written with a single atomic store', () => {
  const source = readFileSync(new URL('../../../assembly/table/table.ts', import.meta.url), 'utf8');
  for (const name of ['setSlot', 'clearSlot', 'insertSlot']) {
    const body = new RegExp(`function ${name}\\([\\s\\S]*?\\n}\\n`).exec(source)![0];
    expect(body.match(/(?<!atomic\.)store<u64>\(/g), name).toBe(null);
    expect(body.match(/storeShared64\(slot/g), name).toHaveLength(1);
  }
  const readers = readFileSync(new URL('../../../assembly/table/readers.ts', import.meta.url), 'utf8');
  expect(readers).toContain('if (anyReaders()) atomic.store<u64>(at, value);');
});

describe.each(builds)('the hash table of the %s kernel', (build: Build) => {
  test('grows from one page to many keys, and finds every key at each step', () => {
    const kernel = new TestKernel(build);
    const sizes = new Set<number>();
    let moving = 0;
    for (let n = 0; n < 60_000; n += 250) {
      kernel.run(...numbered(n, n + 250).map((key) => set(key, key)));
      sizes.add(kernel.call('tableSlots'));
      moving += kernel.call('tableMoving');
      for (let probe = 0; probe < n; probe += 1 + (n >> 4))
        expect(kernel.getCurrent(`key ${probe}`)).toBe(`key ${probe}`);
      expect(kernel.getCurrent(`key ${n + 250}`)).toBeUndefined();
    }
    expect([...sizes]).toEqual([8192, 16_384, 32_768, 65_536, 131_072]);
    expect(moving).toBeGreaterThan(4);
    expect(kernel.call('tableKeys')).toBe(60_000);
    expect(new Set(kernel.scan(kernel.published).map(([key]) => key)).size).toBe(60_000);
  });

  test('uses a predicted slot only if it still holds the key and belongs to the current table', () => {
    const kernel = new TestKernel(build);
    const hashOf = (key: string) => kernel.call64('hashKey', kernel.put(bytesOf(key)), key.length);
    const likely = (key: string) => kernel.call64('likelySlot', hashOf(key));
    const from = (slot: bigint, key: string) => kernel.call64('locateFrom', slot, hashOf(key), kernel.at, key.length);
    const empty = likely('a');
    kernel.run(set('a', '1'), set('b', '2'), set('', '3'));
    const [a, b, deleted] = [likely('a'), likely('b'), likely('')];
    kernel.run(del(''));
    for (const slot of [empty, a, b, deleted, likely('absent')]) {
      expect(from(slot, 'a')).toBe(a);
      expect(from(slot, '')).toBe(0);
    }
    for (let n = 0; n < 7000; n += 100) kernel.run(...numbered(n, n + 100).map((key) => set(key, '')));
    expect(likely('a')).not.toBe(a);
    // The slot of the old table looks as if it still held the key.
    kernel.kernel.u8.copyWithin(Number(a), Number(likely('a')), Number(likely('a')) + 8);
    expect(from(a, 'a')).toBe(likely('a'));
  });

  test('does not read past a record in the last block of memory when prefetching it', () => {
    const kernel = new TestKernel(build);
    const record = kernel.kernel.u8.length - 48;
    kernel.call64('insertSlot', 0n, record);
    const lookup = kernel.put(new Uint8Array(8));
    for (const pass of ['touchRecords', 'touchValues'])
      kernel.call(pass, lookup, lookup + kernel.kernel.constant('LOOKUP'));
    expect(kernel.kernel.u32[(lookup + kernel.kernel.constant('LOOKUP_RECORD')) / 4]).toBe(record);
  });

  test('allocates no more memory than was reserved, and reserves none needlessly', () => {
    const kernel = new TestKernel(build);
    const pages = () => Number(kernel.call64('tableBytes')) / 65_536;
    let begun = 0;
    let names = 0;
    const keys: string[] = [];
    const add = () => {
      // Always a new key, because an earlier one would reuse its slot.
      keys.push(`key ${names++}`);
      return set(keys.at(-1)!, '');
    };
    /** Makes this many writes as if in one entry. Returns the pages that tables allocated meanwhile. */
    const entry = (writes: number, grows: boolean) => {
      const sure = kernel.call('growthPages', writes);
      let taken = 0;
      for (let held = pages(), i = 0; i < writes; i++) {
        kernel.run(grows ? add() : del(keys.pop()!));
        const now = pages();
        if (now > held) {
          taken += now - held;
          begun++;
        }
        held = now;
      }
      expect(taken, `${writes} writes at ${keys.length} keys`).toBeLessThanOrEqual(sure);
      return { sure, taken };
    };
    const wasted: number[] = [];
    const sizes: number[] = [];
    // Few keys that come and go fill a table with tombstones: the next one is smaller.
    const comeAndGo = Array.from({ length: 40 }, () => [
      [1_500, 250],
      [10, 1_000],
    ]).flat();
    for (const [maximum, size] of [
      [30_000, 100],
      [10, 1_000],
      ...comeAndGo,
      [12_000, 40],
      [40_000, 7_000],
      [41_000, 1],
    ] as [number, number][]) {
      const grows = keys.length < maximum;
      while (keys.length !== maximum) {
        const { sure, taken } = entry(Math.min(size, Math.abs(maximum - keys.length)), grows);
        if (size <= 256 && grows) wasted.push(sure - taken);
        const slots = kernel.call('tableSlots');
        if (slots !== sizes.at(-1)) sizes.push(slots);
      }
    }
    expect(begun).toBeGreaterThan(4);
    expect(sizes.some((slots, at) => slots * 4 === sizes[at - 1])).toBe(true);
    // One that may come soon, and does not come in this entry.
    expect(wasted.filter((more) => more > 0).length).toBeLessThan(wasted.length / 20);
  });

  test('needs at most half a gigabyte for the maximum number of keys that the heap limit allows', () => {
    const kernel = new TestKernel(build);
    const maximum = HEAP_LIMIT_BYTES / 64;
    const state = kernel.kernel.constant('TABLE_STATE');
    /** Pages for a new table when the present one has these keys, in this many slots that are in use or were. */
    const pages = (keys: number, used: number) => {
      for (const [name, value] of Object.entries({ TS_LOG: 26, TS_KEYS: keys, TS_USED: used }))
        kernel.kernel.u32[(state + kernel.kernel.constant(name)) >>> 2] = value;
      return kernel.call('growthPages', 100_000);
    };
    expect(pages(maximum, maximum)).toBe(0);
    expect(pages(maximum, 0.9 * 2 ** 26)).toBe(0);
    expect(pages(maximum, 0.91 * 2 ** 26)).toBe(8_192);
    expect(pages(0.9 * 2 ** 26, 0.91 * 2 ** 26)).toBe(16_384);
  });

  test('applies updates and deletes to the right table at every point of a resize', () => {
    const kernel = new TestKernel(build);
    const model = new Map<string, string>();
    let i = 0;
    const put = (key: string, value: string) => {
      model.set(key, value);
      return set(key, value);
    };
    const drop = (key: string) => {
      model.delete(key);
      return del(key);
    };
    while (kernel.call('tableMoving') === 0) kernel.run(put(`key ${i++}`, 'old'));
    for (let step = 0; kernel.call('tableMoving') === 1; step++) {
      const old = `key ${(step * 7919) % i}`;
      kernel.run(put(`new ${step}`, 'n'), put(old, `updated ${step}`), drop(`key ${(step * 104_729) % i}`));
      if (step % 5 === 0) kernel.run(put(`key ${(step * 104_729) % i}`, 'again'));
      if (step % 16 === 0)
        for (const key of [old, `new ${step >> 1}`, `key ${step}`]) expect(kernel.getCurrent(key)).toBe(model.get(key));
    }
    expect(new Map(kernel.scan(kernel.published))).toEqual(model);
    for (const [key, value] of model) expect(kernel.getCurrent(key)).toBe(value);
    kernel.call('removeDeletions');
    expect(kernel.records).toBe(model.size);
  });

  test('finds, deletes and moves keys that collide on one slot', () => {
    const kernel = new TestKernel(build);
    const keys = colliding(kernel, 10, 120);
    inBatches(
      kernel,
      keys.map((key) => set(key, key)),
    );
    for (const key of keys) expect(kernel.getCurrent(key)).toBe(key);
    inBatches(
      kernel,
      keys.filter((_, i) => i % 3 === 0).map((key) => del(key)),
    );
    inBatches(
      kernel,
      numbered(0, 9000).map((key) => set(key, 'x')),
    );
    for (const [i, key] of keys.entries()) expect(kernel.getCurrent(key)).toBe(i % 3 === 0 ? undefined : key);
    inBatches(
      kernel,
      keys.map((key) => set(key, 'back')),
    );
    for (const key of keys) expect(kernel.getCurrent(key)).toBe('back');
    expect(kernel.scan(kernel.published)).toHaveLength(9000 + keys.length);
  });

  test('is rebuilt at the same size when it is full of tombstones', () => {
    const kernel = new TestKernel(build);
    inBatches(
      kernel,
      numbered(0, 1000).map((key) => set(key, 'stays')),
    );
    for (let round = 0; round < 40; round++) {
      const keys = numbered(10_000 + round * 1000, 11_000 + round * 1000);
      inBatches(
        kernel,
        keys.map((key) => set(key, 'goes')),
      );
      inBatches(
        kernel,
        keys.map((key) => del(key)),
      );
    }
    expect(kernel.call('tableSlots')).toBe(8192);
    expect(kernel.call('tableGeneration')).toBeGreaterThan(2);
    expect(kernel.call('tableKeys')).toBe(1000);
    expect(kernel.getCurrent('key 77')).toBe('stays');
    expect(kernel.records).toBe(1000);
  });

  test('reuses the slot of a key that is repeatedly set and deleted, without a rebuild', () => {
    const kernel = new TestKernel(build);
    for (let i = 0; i < 20; i++) {
      const twice = Array.from({ length: 500 }, () => [set('guest', 'x'), del('guest')]).flat();
      expect(kernel.run(...twice).outcome).toBe(0);
    }
    expect(kernel.word('TABLE_STATE', 'TS_USED')).toBe(1);
    expect(kernel.call('tableGeneration')).toBe(0);
  });

  test('clears the memory of an earlier table before reusing it', () => {
    const kernel = new TestKernel(build);
    for (let round = 0; round < 3; round++) {
      inBatches(
        kernel,
        numbered(0, 30_000).map((key) => set(key, `${round}`)),
        1000,
      );
      expect(kernel.getCurrent('key 29999')).toBe(`${round}`);
      inBatches(
        kernel,
        numbered(0, 30_000).map((key) => del(key)),
        1000,
      );
      // Few keys and many changes: the table shrinks, its pages go back.
      for (let i = 0; i < 60; i++)
        inBatches(
          kernel,
          numbered(0, 400).flatMap((key) => [set(`${i} ${key}`, 'x'), del(`${i} ${key}`)]),
          800,
        );
    }
    expect(kernel.call('tableKeys')).toBe(0);
    expect(kernel.scan(kernel.published)).toEqual([]);
  });

  test('a scan returns every surviving key exactly once, despite writes and resizes between its steps', () => {
    fc.assert(
      fc.property(
        fc.integer({ min: 0, max: 7000 }),
        fc.integer({ min: 50, max: 3000 }),
        fc.boolean(),
        (count, churn, removing) => {
          const kernel = new TestKernel(build, count & 0xff);
          const stay = numbered(0, count);
          inBatches(
            kernel,
            stay.map((key) => set(key, key)),
          );
          const pin = kernel.pin();
          let n = 0;
          const found = kernel.scan(pin, () => {
            const fresh = Array.from({ length: churn }, () => `fresh ${n++}`);
            inBatches(
              kernel,
              fresh.map((key) => set(key, 'not seen')),
            );
            if (removing)
              inBatches(
                kernel,
                [...fresh, ...stay.slice(0, churn)].map((key) => del(key)),
              );
          });
          expect(found.map(([key]) => key).sort()).toEqual([...stay].sort());
        },
      ),
      { numRuns: build === 'test-release' ? 15 : 6 },
    );
  });
});
