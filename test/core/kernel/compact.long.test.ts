/**
 * Compaction moves records out of sparse pages, so a kernel with little memory can run indefinitely and behaves exactly
 * like one that never has to move anything.
 */
import { describe, expect, test } from 'vitest';
import { pageKey } from '../../../src/core/store/collections.js';
import type { Effect } from '../../../src/core/store/rounds.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { configPayload, u64 } from '../store/payloads.js';
import { head, page, remove, roundOf } from '../store/rounds.js';
import {
  type Build,
  builds,
  config,
  Dice,
  del,
  EntryType,
  type Origin,
  payload,
  record,
  Snapshot,
  set,
  setFor,
  TestKernel,
} from './support.js';

const origin: Origin = { identity: 'someone', starts: 1, nonce: 7 };
const Outcome = { done: 0, more: 1, noMemory: 2 } as const;
const PAGE = 65_536;
const ENTRY_BYTES = 256 << 10;

/**
 * Heap pages of the small kernel, and the limit of logical bytes: a fraction, as an entry needs some 130 pages in a
 * row.
 */
const HEAP = 400;
const LIMIT = 6_000_000;

/** Pages that a kernel of `heap` pages may have. */
function pagesFor(heap: number): number {
  return new TestKernel('test-release').kernel.constant('HEAP_BASE') / PAGE + heap;
}

/** Two kernels that get the same entries: one with little memory, one with all that it wants. */
class Both {
  readonly small: TestKernel;
  readonly large: TestKernel;
  logTime = 1_000;
  private index = 0;
  private sequence = 0;
  /** Most records moved by one slice. */
  maxMoved = 0;
  /** Called after each slice of the small kernel. */
  between = (): void => {};

  constructor(build: Build, heap = HEAP, limit = LIMIT) {
    this.small = new TestKernel(build, 1, pagesFor(heap));
    this.large = new TestKernel('test-release', 2);
    this.entry(EntryType.config, config(limit));
  }

  get moved(): number {
    return this.small.word('COMPACT_STATE', 'CO_MOVED');
  }

  stage(type: number, body: Buffer): void {
    const bytes = record(++this.index, type, body, this.logTime);
    expect(this.small.stage(bytes)).toBe(true);
    expect(this.large.stage(bytes)).toBe(true);
    expect(this.large.applyAll().outcome).toBe(Outcome.done);
  }

  /** A slice of the small kernel. */
  slice(): number {
    const before = this.moved;
    const outcome = this.small.call('apply');
    this.maxMoved = Math.max(this.maxMoved, this.moved - before);
    this.between();
    return outcome;
  }

  entry(type: number, body: Buffer): void {
    this.stage(type, body);
    let outcome: number = Outcome.more;
    for (let slices = 0; outcome === Outcome.more; slices++) {
      outcome = this.slice();
      expect(slices).toBeLessThan(10_000);
    }
    expect(outcome).toBe(Outcome.done);
  }

  data(...operations: Buffer[]): void {
    this.entry(EntryType.data, payload(origin, ++this.sequence, operations.length, ...operations));
  }

  /** Applies all operations, in entries of the usual size. */
  all(operations: Iterable<Buffer>): void {
    let batch: Buffer[] = [];
    let bytes = 0;
    for (const operation of operations) {
      batch.push(operation);
      bytes += operation.length;
      if (bytes < ENTRY_BYTES) continue;
      this.data(...batch);
      batch = [];
      bytes = 0;
    }
    if (batch.length > 0) this.data(...batch);
  }

  round(effects: readonly Effect[]): void {
    this.entry(EntryType.round, Buffer.from(roundOf(this.index, [], [effects]).record.subarray(HEADER_BYTES)));
  }

  stageData(...operations: Buffer[]): void {
    this.stage(EntryType.data, payload(origin, ++this.sequence, operations.length, ...operations));
  }

  compare(): void {
    const [small, large] = [this.small, this.large].map((kernel) => {
      const { used, reserved, ...rest } = kernel.stats();
      return rest;
    });
    expect(small).toEqual(large);
  }

  /** Pins what is published: a transaction begins. */
  pin(): bigint {
    expect(this.small.pin()).toBe(this.large.pin());
    return this.small.published;
  }

  unpin(revision: bigint): void {
    this.small.unpin(revision);
    this.large.unpin(revision);
  }

  compareContents(revision = this.small.published): void {
    this.compare();
    const sorted = (kernel: TestKernel) => kernel.scan(revision).sort(([a], [b]) => (a < b ? -1 : 1));
    const [small, large] = [sorted(this.small), sorted(this.large)];
    expect(small.length).toBe(large.length);
    expect(small.every(([key, value], i) => key === large[i]![0] && value === large[i]![1])).toBe(true);
  }
}

function keys(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}/${i}`);
}

/** Fills up to `bytes` of data with values of `size`, and deletes all but one key in `kept`. */
function fillAndThin(both: Both, prefix: string, size: number, bytes: number, kept: number): void {
  const count = Math.floor(bytes / (size + 100));
  both.all(keys(prefix, count).map((key) => set(key, key.padEnd(size, '.'))));
  both.all(
    keys(prefix, count)
      .filter((_, i) => i % kept !== 0)
      .map((key) => del(key)),
  );
}

describe.each(builds)('a %s kernel with little memory', (build) => {
  test('survives repeated cycles of filling, deleting all but one record per page, and refilling with another size', () => {
    const both = new Both(build);
    const sizes = [500, 3_000, 700, 20_000, 1_200, 5_000, 900, 10_000, 600, 2_000];
    for (const [round, size] of sizes.entries()) {
      fillAndThin(both, `r${round}`, size, LIMIT * 0.8, Math.ceil(PAGE / size));
      both.compare();
      // Deletes what the previous cycle left, except every fourth key.
      const before = keys(`r${round - 1}`, 20_000).filter((_, i) => i % 4 !== 0);
      if (round > 0) both.all(before.map((key) => del(key)));
    }
    both.compareContents();
    expect(both.moved).toBeGreaterThan(100);
  });

  test('still finds heads, pages and trash records after compaction has moved them', () => {
    const both = new Both(build, 480);
    both.entry(EntryType.config, Buffer.from(configPayload({ key: 'version', value: u64(6n) })));
    const kept: { key: string; value: string }[] = [];
    const pageOf = ({ key, value }: (typeof kept)[number]) => page(pageKey(key, 0), value);
    for (const [round, size] of [500, 3_000, 700, 5_000, 1_200, 2_000, 900, 4_000].entries()) {
      const all = Array.from({ length: (LIMIT * 0.4) / (size + 100) }, (_, i) => {
        const key = `${round}/${i}`.padEnd(8);
        return { key, value: key.padEnd(size, '.') };
      });
      const inRounds = (effectsOf: (one: (typeof kept)[number], i: number) => readonly Effect[]) => {
        for (let at = 0; at < all.length; at += 20)
          both.round(all.slice(at, at + 20).flatMap((one, i) => effectsOf(one, at + i)));
      };
      inRounds((one) => [head(one.key, one.value), pageOf(one)]);
      // One collection in each page of memory stays, every second one as trash.
      const step = Math.ceil(PAGE / size / 2);
      inRounds(({ key }, i) => {
        if (i % step !== 0) return [{ kind: 'delete', key, keepsPages: true }, page(pageKey(key, 0), null)];
        return i % (2 * step) === 0 ? [remove(key)] : [];
      });
      kept.push(...all.filter((_, i) => i % step === 0));
    }
    expect(both.moved).toBeGreaterThan(100);
    // A splice and a trash record copy from the old record, so the state hash shows what that has held.
    for (const { key, value } of kept)
      both.round([{ kind: 'page', key: pageKey(key, 0), value: `${value}!`, old: value }, remove(key)]);
    both.compare();
    expect(differences(new Snapshot(both.small).rest(), new Snapshot(both.large).rest())).toEqual([]);
  });

  test('handles random value sizes, TTLs and recreated keys, in any order', () => {
    // Removals of expired records need 192 pages more, and the index of keys some 20.
    const both = new Both(build, 620, 8_000_000);
    const dice = new Dice(7);
    const live = new Map<string, number>();
    const pins: bigint[] = [];
    let snapshot: Snapshot | undefined;
    let wanted = new Map<string, string>();
    both.between = () => snapshot?.step(dice.below(60_000));
    for (let round = 0; round < 24; round++) {
      if (snapshot?.running === false) expect(differences(snapshot.rest(), wanted)).toEqual([]);
      if (snapshot?.running !== true) {
        wanted = new Map(both.large.scan(both.large.published));
        snapshot = new Snapshot(both.small);
      }
      const size = Math.floor(100 * 2 ** (dice.below(1_000) / 90));
      const operations: Buffer[] = [];
      let bytes = 0;
      while (bytes < 4_000_000) {
        const key = `k${dice.below(30_000)}`;
        const value = key.padEnd(Math.floor(size * (0.8 + dice.below(40) / 100)), '-');
        operations.push(dice.below(4) === 0 ? setFor(key, value, 1 + dice.below(40_000)) : set(key, value));
        bytes += value.length + 100;
        live.set(key, size);
      }
      both.all(operations);
      both.logTime += dice.below(20_000);
      const gone = [...live.keys()].filter(() => dice.below(100) < 85);
      for (const key of gone) live.delete(key);
      both.all(gone.map((key) => del(key)));
      both.compare();
      // Transactions that see what is left, for a round or two.
      for (const pin of pins) both.compareContents(pin);
      while (pins.length > dice.below(3)) both.unpin(pins.splice(dice.below(pins.length), 1)[0]!);
      pins.push(both.pin());
    }
    expect(differences(snapshot!.rest(), wanted)).toEqual([]);
    for (const pin of pins) both.unpin(pin);
    both.compareContents();
    expect(both.moved).toBeGreaterThan(100);
    expect(both.small.call64('expiredUsers', BigInt(both.logTime + 20_000))).toBe(
      both.large.call64('expiredUsers', BigInt(both.logTime + 20_000)),
    );
    // All of it can be freed: nothing has been lost.
    both.logTime += 100_000;
    while (both.small.call('expiryFirst') !== 0) both.entry(EntryType.noop, Buffer.alloc(0));
    both.all([...live.keys()].map((key) => del(key)));
    expect(both.small.stats().keys).toBe(0);
    while (both.small.call('reclaim', 4_096) !== 0);
    expect(both.small.call('usedRecords')).toBe(both.small.call('tableKeys'));
  });

  test('compaction moves long values to make space for even longer values', () => {
    const both = new Both(build, 250);
    for (const [round, size] of [60_000, 200_000, 100_000, 400_000, 150_000, 70_000, 300_000].entries()) {
      fillAndThin(both, `r${round}`, size, LIMIT * 0.7, 3);
      if (round > 0) both.all(keys(`r${round - 1}`, 100).map((key) => del(key)));
      both.compareContents();
    }
    expect(both.moved).toBeGreaterThan(5);
  });

  test('completes pending batched deletions before compaction moves a record', () => {
    const both = new Both(build);
    sparse(both);
    expect(both.small.call('leavingKeys')).toBeGreaterThan(0);
    both.stageData(set('next', 'entry'));
    while (!both.small.call('compacting')) expect(both.slice()).toBe(Outcome.more);
    expect(both.small.call('leavingKeys')).toBe(0);
  });

  test('compacts in slices, reports the bytes in use, and returns pages to the pool', () => {
    const both = new Both(build);
    sparse(both);
    both.small.call('removeDeletions');
    const before = both.small.stats().used;
    const records = both.small.call('usedRecords');
    both.stageData(set('next', 'entry'));
    let slices = 0;
    while (!both.small.call('compacting')) expect(both.slice()).toBe(Outcome.more);
    while (both.small.call('compacting')) {
      expect(both.slice()).toBe(Outcome.more);
      // No record is there twice, and none is missing.
      expect(both.small.call('usedRecords')).toBe(records);
      expect(both.small.stats().used).toBe(before);
      both.small.scan(both.small.published);
      slices++;
    }
    expect(slices).toBeGreaterThan(1);
    expect(both.small.applyAll().outcome).toBe(Outcome.done);
    expect(both.maxMoved).toBeLessThan(2_000 + PAGE / 48);
    both.compareContents();
    expect(both.small.stats().reserved).toBeLessThanOrEqual(HEAP * PAGE);
  });

  test('moves records while a snapshot is being written, without changing the snapshot', () => {
    const both = new Both(build);
    sparse(both);
    const wanted = new Map(both.small.scan(both.small.published));
    const snapshot = new Snapshot(both.small);
    snapshot.step(50_000);
    both.stageData(set('next', 'entry'), del('r0/0'));
    const { moved } = both;
    for (let slices = 0; both.slice() === Outcome.more; slices++) {
      snapshot.step(2_000);
      expect(slices).toBeLessThan(1_000);
    }
    expect(both.moved).toBeGreaterThan(moved);
    expect(snapshot.running).toBe(true);
    expect(differences(snapshot.rest(), wanted)).toEqual([]);
    both.compareContents();
  });

  test('continues a compaction in progress when a snapshot starts', () => {
    const both = new Both(build);
    sparse(both);
    both.stageData(set('next', 'entry'));
    while (both.moved === 0) expect(both.slice()).toBe(Outcome.more);
    expect(both.small.call('compacting')).toBe(1);
    const wanted = new Map(both.small.scan(both.small.published));
    const snapshot = new Snapshot(both.small);
    for (let slices = 0; both.slice() === Outcome.more; slices++) {
      snapshot.step(2_000);
      expect(slices).toBeLessThan(1_000);
    }
    expect(snapshot.running).toBe(true);
    expect(differences(snapshot.rest(), wanted)).toEqual([]);
    both.compareContents();
  });

  test('frees old versions that a snapshot has already written, so writes resume before the snapshot ends', () => {
    const both = new Both(build);
    const names = keys('k', 5_500);
    both.all(names.map((key) => set(key, key.padEnd(800, '.'))));
    leave(both.small, 180);
    const wanted = new Map(both.small.scan(both.small.published));
    const snapshot = new Snapshot(both.small);
    const waits: number[] = [];
    for (let from = 0; snapshot.running; from = (from + 250) % names.length) {
      both.stageData(...names.slice(from, from + 250).map((key) => set(key, `${waits.length}`.padEnd(800, '-'))));
      let chunks = 0;
      for (; both.slice() === Outcome.more; chunks++) snapshot.step(20_000);
      waits.push(chunks);
      snapshot.step(20_000);
    }
    // There are some 230 chunks, and 22 entries write all keys; there is space for the old versions of half of them.
    expect(Math.max(...waits)).toBeGreaterThan(5);
    expect(Math.max(...waits)).toBeLessThan(120);
    expect(waits.length).toBeGreaterThan(22);
    expect(differences(snapshot.rest(), wanted)).toEqual([]);
    both.compareContents();
  });

  test('moves pinned versions, and frees them when the pins are released', () => {
    const both = new Both(build);
    sparse(both, 150);
    const names = both.large.scan(both.large.published).map(([name]) => name);
    const pins = [both.pin()];
    for (let round = 0; round < 12; round++) {
      both.data(...names.slice(round * 30, round * 30 + 20).map((name) => set(name, 'new')));
      both.data(del(...names.slice(round * 30 + 20, round * 30 + 30)));
      if (round === 5) pins.push(both.pin());
      fillAndThin(both, `p${round}`, 500 + 170 * round, 600_000, 40);
      for (const pin of pins) both.compareContents(pin);
    }
    expect(both.moved).toBeGreaterThan(500);
    for (const pin of pins) both.unpin(pin);
    both.data(set('last', 'entry'));
    while (both.small.call('reclaim', 4_096) !== 0);
    expect(both.small.call('usedRecords')).toBe(both.small.call('tableKeys'));
    both.compareContents();
  });

  test('publishes earlier entries to reclaim the versions that they replaced', () => {
    const both = new Both(build);
    const large = Array.from({ length: 12 }, (_, i) => `large ${i}`);
    both.entry(EntryType.config, config(0));
    both.all(large.map((key) => set(key, key.padEnd(1_000_000, '.'))));
    leave(both.small, 150);
    // In one slice; the second entry has space only where the values stood that the first one deletes.
    both.stageData(...large.map((key) => del(key)));
    both.stageData(set('larger', 'x'.repeat(3_000_000)));
    expect(both.small.applyAll().outcome).toBe(Outcome.done);
    both.compareContents();
  });

  test('pauses apply when compaction cannot free enough memory, and resumes when there is space', () => {
    const both = new Both(build);
    both.entry(EntryType.config, config(0));
    let outcome: number = Outcome.done;
    let n = 0;
    for (; outcome === Outcome.done; n++) {
      both.stageData(set(`k${n}`, 'x'.repeat(200_000)));
      do outcome = both.slice();
      while (outcome === Outcome.more);
    }
    expect(outcome).toBe(Outcome.noMemory);
    expect(both.small.call('compacting')).toBe(0);
    expect(both.small.getCurrent(`k${n - 1}`)).toBeUndefined();
    expect(both.small.run(del(...Array.from({ length: n - 20 }, (_, i) => `k${i}`))).outcome).toBe(0);
    expect(both.small.applyAll().outcome).toBe(Outcome.done);
    expect(both.small.getCurrent(`k${n - 1}`)).toHaveLength(200_000);
  });
});

/** Allocates pages until only this many are free. */
function leave(kernel: TestKernel, pages: number): void {
  const left = pagesFor(HEAP) - kernel.call('totalPages') + kernel.call('freePages');
  expect(left).toBeGreaterThan(pages);
  expect(kernel.call('alloc', (left - pages) * PAGE - 64)).not.toBe(0);
}

/**
 * Sparse pages of many classes, some of records with deadlines, and so little besides that the next entry finds no free
 * space.
 */
function sparse(both: Both, spare = 100): void {
  for (let round = 0; round < 11; round++) {
    // Another class each time.
    const size = Math.floor(400 * 1.1 ** round);
    const count = Math.floor((LIMIT * 0.2) / (size + 100));
    const value = (key: string) => key.padEnd(size, '.');
    both.all(
      keys(`r${round}`, count).map((key, i) => (i % 3 === 0 ? setFor(key, value(key), 1e9) : set(key, value(key)))),
    );
    both.all(
      keys(`r${round}`, count)
        .filter((_, i) => i % 8 !== 0)
        .map((key) => del(key)),
    );
  }
  leave(both.small, spare);
  expect(both.moved).toBe(0);
}

/** Some keys that are not the same in both: a comparison of all of them would take minutes to print what is wrong. */
function differences(a: ReadonlyMap<string, string>, b: ReadonlyMap<string, string>): string[] {
  const all = new Set([...a.keys(), ...b.keys()]);
  return [...all].filter((key) => a.get(key) !== b.get(key)).slice(0, 10);
}
