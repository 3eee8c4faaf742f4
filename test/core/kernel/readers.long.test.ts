/**
 * Readers on other threads (assembly/reader/), step by step on one thread: between two steps of a read the writer does
 * something at random. Every value that a reader confirms is the one that the key had at the reader's revision.
 */
import { describe, expect, test } from 'vitest';
import {
  type Build,
  builds,
  bytesOf,
  Dice,
  del,
  EntryType,
  payload,
  record,
  set,
  TestKernel,
  wipe,
} from './support.js';

/** A kernel with readers, and every version that each key ever had. */
class Writer {
  readonly kernel: TestKernel;
  readonly #versions = new Map<string, { readonly revision: number; readonly value: string | undefined }[]>();
  readonly #dice: Dice;
  readonly #pins: bigint[] = [];
  #index = 0;
  #count = 0;

  constructor(build: Build, dice: Dice) {
    this.kernel = new TestKernel(build);
    this.kernel.call('allowReaders');
    this.kernel.call('publish');
    this.#dice = dice;
  }

  at(key: string, revision: number): string | undefined {
    return this.#versions.get(key)?.findLast((version) => version.revision <= revision)?.value;
  }

  /** All keys that were there at a revision, in order, with their values. */
  all(revision: number): [string, string][] {
    const pairs = [...this.#versions.keys()].flatMap((key) => {
      const value = this.at(key, revision);
      return value === undefined ? [] : [[key, value] satisfies [string, string]];
    });
    return pairs.sort(([a], [b]) => (a < b ? -1 : 1));
  }

  key(): string {
    return `key ${this.#dice.below(this.#dice.below(4) === 0 ? 40_000 : 50)}`;
  }

  /** Writes one entry. The kernel may apply a large one in parts, and calls `between` between them. */
  #write(maximum: number, between: () => void): void {
    const values = new Map<string, string>();
    for (let i = 0; i < maximum; i++) values.set(this.key(), `${++this.#count};`.repeat(1 + this.#dice.below(150)));
    const operations = [...values].map(([key, value]) => set(key, value));
    this.#index++;
    const body = payload({ identity: 'a', starts: 1, nonce: 1 }, this.#index, values.size, ...operations);
    expect(this.kernel.stage(record(this.#index, 1, body))).toBe(true);
    let outcome = this.kernel.call('apply');
    for (; outcome === 1; outcome = this.kernel.call('apply')) between();
    expect(outcome).toBe(0);
    this.#note(values);
  }

  /** Notes what was published last. Nothing between two publications is visible, so one revision does for all keys. */
  #note(values: Iterable<readonly [string, string | undefined]>): void {
    const revision = Number(this.kernel.published);
    for (const [key, value] of values) {
      const versions = this.#versions.get(key) ?? [];
      versions.push({ revision, value });
      this.#versions.set(key, versions);
    }
  }

  /** Moves the newest record of a key, as compaction does. */
  #move(key: string): void {
    const found = this.kernel.call('findCurrent', this.kernel.put(bytesOf(key)), key.length, 0) >>> 0;
    if (found === 0) return;
    const hash = this.kernel.call64('hashKey', this.kernel.call('recKey', found), key.length);
    const slot = Number(this.kernel.call64('locateRecord', hash, found));
    expect(this.kernel.call('moveRecord', slot, found)).toBe(1);
  }

  step(between: () => void): void {
    const what = this.#dice.below(40);
    this.kernel.call('sweep');
    if (what === 0) this.#write(9_000, between);
    else if (what === 39 && this.#dice.below(8) === 0) {
      this.kernel.run(wipe());
      this.#note([...this.#versions.keys()].map((key) => [key, undefined]));
    } else if (what < 8) {
      const keys = Array.from({ length: 1 + this.#dice.below(30) }, () => this.key());
      this.kernel.run(del(...keys));
      this.#note(keys.map((key) => [key, undefined]));
    } else if (what < 12) this.#pins.push(this.kernel.pin());
    else if (what < 16 && this.#pins.length > 3) this.kernel.unpin(this.#pins.splice(this.#dice.below(3), 1)[0]!);
    else if (what === 16) this.kernel.call('nextEpoch');
    else if (what < 24) this.#move(this.key());
    else this.#write(1 + this.#dice.below(5), between);
  }
}

/** One reader, which takes a step of its read at a time. */
class Stepper {
  readonly #writer: Writer;
  readonly #kernel: TestKernel;
  readonly #readerSlot: number;
  #key: string | undefined;
  #found: string | undefined;
  #step = 0;
  confirmed = 0;
  refused = 0;

  constructor(writer: Writer) {
    this.#writer = writer;
    this.#kernel = writer.kernel;
    this.#readerSlot = this.#kernel.call('newReaderSlot') >>> 0;
  }

  next(): void {
    if (this.#step === 0) this.#begin();
    else if (this.#step === 1) this.#find();
    else this.#end();
  }

  #begin(): void {
    this.#key = this.#writer.key();
    if (this.#kernel.call('begin', this.#readerSlot) !== 0) this.#step = 1;
  }

  #find(): void {
    const key = bytesOf(this.#key!);
    const at = this.#readerSlot + this.#kernel.kernel.constant('READER_KEYS');
    this.#kernel.kernel.u8.set(key, at);
    this.#record = this.#kernel.call('find', this.#readerSlot, at, key.length) >>> 0;
    this.#step = 2;
  }
  #record = 0;

  #end(): void {
    const { u8, u32 } = this.#kernel.kernel;
    const value = this.#record + 40 + this.#key!.length;
    const length = u32[(this.#record >>> 2) + 4]!;
    this.#found = this.#record === 0 ? undefined : Buffer.from(u8.slice(value, value + length)).toString('latin1');
    this.#step = 0;
    if (this.#kernel.call('unchanged', this.#readerSlot) === 0) {
      this.refused++;
      return;
    }
    const revision = u32[(this.#readerSlot + this.#kernel.kernel.constant('READER_REVISION')) >>> 2]!;
    expect([this.#key, revision, this.#found]).toEqual([this.#key, revision, this.#writer.at(this.#key!, revision)]);
    this.confirmed++;
  }
}

/** A kernel that moves its keys to a larger table, about half of them so far, and a reader slot for one reader. */
function growing(build: Build): { kernel: TestKernel; readerSlot: number; keys: string[] } {
  const kernel = new TestKernel(build);
  kernel.call('allowReaders');
  const keys: string[] = [];
  const add = () => {
    const more = Array.from({ length: 50 }, (_, i) => `key ${keys.length + i}`);
    kernel.run(...more.map((key) => set(key, key)));
    keys.push(...more);
  };
  while (kernel.call('tableMoving') === 0) add();
  for (let i = 0; i < 4; i++) add();
  expect(kernel.call('tableMoving')).toBe(1);
  return { kernel, readerSlot: kernel.call('newReaderSlot') >>> 0, keys };
}

/** What a reader that has begun finds for a key: a record, or 0. */
function found(kernel: TestKernel, readerSlot: number, key: string): number {
  const at = readerSlot + kernel.kernel.constant('READER_KEYS');
  kernel.kernel.u8.set(bytesOf(key), at);
  return kernel.call('find', readerSlot, at, key.length) >>> 0;
}

/** Reads a page of a range; its entries, and the key after which the next page begins. */
function page(
  kernel: TestKernel,
  readerSlot: number,
  from: string,
  to: string,
  maximum: number,
): [[string, string][], string?] {
  const { kernel: view } = kernel;
  const bytes = Buffer.alloc(8 + from.length + to.length);
  bytes.writeUInt32LE(from.length);
  bytes.write(from, 4, 'latin1');
  bytes.writeUInt32LE(to.length, 4 + from.length);
  bytes.write(to, 8 + from.length, 'latin1');
  view.u8.set(bytes, readerSlot + view.constant('READER_KEYS'));
  expect(kernel.call('readRange', readerSlot, maximum)).toBe(view.constant('READ'));
  let at = readerSlot + view.constant('READER_RESULTS');
  const take = () => {
    const length = Buffer.from(view.u8.slice(at, at + 4)).readUInt32LE();
    at += 4 + length;
    return Buffer.from(view.u8.slice(at - length, at)).toString('latin1');
  };
  const count = view.u32[(readerSlot + view.constant('READER_ENTRIES')) >>> 2]!;
  const entries = Array.from({ length: count }, (): [string, string] => [take(), take()]);
  return view.u32[(readerSlot + view.constant('READER_MORE')) >>> 2] === 1 ? [entries, take()] : [entries];
}

/** Reads while the word `changed` is half changed, under its lock, and once more when it is whole again. */
function expectToWait(build: Build, state: string, lock: string, changed: string): void {
  const kernel = new TestKernel(build);
  kernel.call('allowReaders');
  kernel.run(set('a', 'b'));
  const readerSlot = kernel.call('newReaderSlot') >>> 0;
  const key = (readerSlot + kernel.kernel.constant('READER_KEYS')) >>> 2;
  kernel.kernel.u32.set([1, 'a'.charCodeAt(0)], key);
  const at = (offset: string) => (kernel.kernel.constant(state) + kernel.kernel.constant(offset)) >>> 2;
  const before = kernel.word(state, changed);
  kernel.kernel.u32[at(lock)]!++;
  kernel.kernel.u32[at(changed)] = 0;
  expect(kernel.call('read', readerSlot, 1)).toBe(kernel.kernel.constant('AGAIN'));
  kernel.kernel.u32[at(changed)] = before;
  kernel.kernel.u32[at(lock)]!++;
  expect(kernel.call('read', readerSlot, 1)).toBe(kernel.kernel.constant('READ'));
  expect(kernel.kernel.u32[(readerSlot + kernel.kernel.constant('READER_RESULTS')) >>> 2]).toBe(1);
}

describe.each(builds)('readers on other threads, %s', (build) => {
  test('during a resize, a key deleted from the new hash table is not found in the old table', () => {
    const { kernel, readerSlot, keys } = growing(build);
    const gone = keys.filter((_, i) => i % 40 === 0);
    kernel.run(...gone.map((key) => del(key)));
    // The deletions leave the chains, so that only the slots tell of them, before their memory is used again.
    for (let step = 0; step < 6; step++) {
      if (step % 2 === 0) kernel.call('nextEpoch');
      else kernel.run(set(`step ${step}`, ''));
      kernel.call('reclaim', 10_000);
      expect(kernel.call('tableMoving')).toBe(1);
      expect(kernel.call('begin', readerSlot)).toBe(1);
      // Free memory begins with the address of other free memory, which passes for an older revision in an old cluster.
      kernel.kernel.u32[((readerSlot + kernel.kernel.constant('READER_REVISION')) >>> 2) + 1] = 1;
      expect(gone.filter((key) => found(kernel, readerSlot, key) !== 0)).toEqual([]);
      expect(keys.filter((key, i) => i % 40 !== 0 && found(kernel, readerSlot, key) === 0)).toEqual([]);
      expect(kernel.call('unchanged', readerSlot)).toBe(1);
    }
  });

  test('list ranges at the published revision, whatever is written between two pages', () => {
    const dice = new Dice(3);
    const writer = new Writer(build, dice);
    const { kernel } = writer;
    const readerSlot = kernel.call('newReaderSlot') >>> 0;
    for (let i = 0; i < 150; i++) {
      writer.step(() => {});
      const [from, to] = [writer.key(), writer.key()].sort() as [string, string];
      const maximum = 1 + dice.below(200);
      const revision = Number(kernel.published);
      const wanted = writer.all(revision).filter(([key]) => key >= from && key < to);
      const [entries, next] = page(kernel, readerSlot, from, to, maximum);
      expect(entries).toEqual(wanted.slice(0, entries.length));
      if (next === undefined) expect(entries.length).toBe(wanted.length);
      else expect((wanted[entries.length]?.[0] ?? '~') > next).toBe(true);
    }
    let keys: string[] = [];
    for (let from: string | undefined = ''; from !== undefined; ) {
      const [entries, last] = page(kernel, readerSlot, from, '', 1_000);
      keys = keys.concat(entries.map(([key]) => key));
      from = last === undefined ? undefined : `${last}\0`;
    }
    expect(keys).toEqual(writer.all(Number(kernel.published)).map(([key]) => key));
  });

  test('retry when the hash table that they are searching is freed', () => {
    const { kernel, readerSlot, keys } = growing(build);
    expect(kernel.call('begin', readerSlot)).toBe(1);
    for (let i = 0; kernel.call('tableMoving') === 1; i++) kernel.run(set('k', `${i}`));
    expect(kernel.call('unchanged', readerSlot)).toBe(0);
    expect(kernel.call('begin', readerSlot)).toBe(1);
    expect(keys.filter((key) => found(kernel, readerSlot, key) === 0)).toEqual([]);
  });

  test('a read that passes validation is correct for its revision, however writes interleave with it', () => {
    for (let seed = 1; seed <= 4; seed++) {
      const dice = new Dice(seed);
      const writer = new Writer(build, dice);
      const steppers = Array.from({ length: 5 }, () => new Stepper(writer));
      const some = () => {
        for (const stepper of steppers) if (dice.below(3) === 0) stepper.next();
      };
      for (let i = 0; i < 700; i++) {
        some();
        writer.step(some);
      }
      const sum = (count: (stepper: Stepper) => number) => steppers.reduce((total, one) => total + count(one), 0);
      expect(sum(({ confirmed }) => confirmed)).toBeGreaterThan(300);
      expect(sum(({ refused }) => refused)).toBeGreaterThan(5);
    }
  });

  test('a deletion record is not freed while a reader uses it, even if the next entry adds no revision', () => {
    const kernel = new TestKernel(build);
    kernel.call('allowReaders');
    const readerSlot = kernel.call('newReaderSlot') >>> 0;
    const newest = (key: string) => {
      const at = kernel.put(bytesOf(key));
      const slot = Number(kernel.call64('locate', kernel.call64('hashKey', at, 1), at, 1));
      return slot === 0 ? 0 : kernel.call('slotRecord', slot) >>> 0;
    };
    kernel.run(set('a', 'old'), set('b', 'old'));
    kernel.run(del('a'));
    kernel.call('nextEpoch');
    expect(kernel.call('begin', readerSlot)).toBe(1);
    const deletion = newest('a');
    expect(deletion).not.toBe(0);
    // The deletion loses its slot in this epoch.
    kernel.call('reclaim', 10_000);
    expect(newest('a')).toBe(0);
    expect(kernel.stage(record(1, EntryType.noop, Buffer.alloc(0)))).toBe(true);
    expect(kernel.call('apply')).toBe(0);
    kernel.run(set('b', ''));
    expect(kernel.call('unchanged', readerSlot)).toBe(1);
    expect(newest('b')).not.toBe(deletion);
    // It is freed eventually.
    for (let i = 0; i < 3; i++) {
      kernel.run(set('b', ''));
      kernel.call('nextEpoch');
      kernel.call('reclaim', 10_000);
    }
    expect(kernel.records).toBe(1);
  });

  test('write nothing outside their reader slot, whatever reused memory contains', () => {
    const kernel = new TestKernel(build);
    kernel.call('allowReaders');
    const readerSlot = kernel.call('newReaderSlot') >>> 0;
    kernel.run(set('a', 'b'));
    const [size, length] = [kernel.kernel.constant('READER_SLOT_SIZE'), 4 << 20];
    const found = kernel.call('findCurrent', kernel.put(bytesOf('a')), 1, 0) >>> 0;
    kernel.kernel.u32[(found >>> 2) + 3] = length;
    kernel.kernel.u32[(found >>> 2) + 4] = 2 ** 32 - 8 - length;
    kernel.kernel.u32.fill(0, (readerSlot + kernel.kernel.constant('READER_KEYS')) >>> 2, (readerSlot + size) >>> 2);
    // As many bytes as the key of the record seems to have.
    const behind = Buffer.from(kernel.kernel.u8.slice(readerSlot + size, readerSlot + size + length));
    expect(kernel.call('readRange', readerSlot, 10)).toBe(kernel.kernel.constant('AGAIN'));
    expect(behind.equals(kernel.kernel.u8.slice(readerSlot + size, readerSlot + size + length))).toBe(true);
  });

  test('wait while the writer is partway through switching to a larger hash table', () => {
    expectToWait(build, 'TABLE_STATE', 'TS_LOCK', 'TS_SLOTS');
  });

  test('wait while the writer is partway through publishing a revision', () => {
    expectToWait(build, 'VERSION_STATE', 'VS_LOCK', 'VS_PUBLISHED');
  });
});
