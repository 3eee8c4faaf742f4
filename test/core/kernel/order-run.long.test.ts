/**
 * The index of keys against a sorted list, over a long run of everything that changes the table: keys that come, go and
 * expire, growth, transactions that keep old versions, snapshots that are written and loaded, and compaction.
 *
 * ORDER_OPS says how many operations, ORDER_SEED with which numbers. `npm run soak -- --whole` runs five million.
 */
import { expect, test } from 'vitest';
import { OrderCheck, walk } from './order-check.js';
import {
  type Build,
  builds,
  contents,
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
  wipe,
} from './support.js';

const operations = Number(process.env.ORDER_OPS ?? 60_000);
const firstSeed = Number(process.env.ORDER_SEED ?? Date.now() % 1_000_000);
const origin: Origin = { identity: 'someone', starts: 1, nonce: 7 };
const PAGE = 65_536;
const HEAP_PAGES = 900;
const MAX_BYTES = 8_000_000;
const ENTRY_BYTES = 200_000;
const LARGEST_KEY = 900;

class Run {
  private readonly dice: Dice;
  private readonly kernel: TestKernel;
  private readonly heapStart: number;
  /** Each key with its deadline, or 0 if it has none. */
  private readonly keys = new Map<string, number>();
  private readonly pins: { readonly revision: bigint; readonly time: number; readonly keys: string[] }[] = [];
  private snapshot: Snapshot | undefined;
  /** Blocks that leave so little memory to entries that sparse pages have to be emptied. */
  private readonly fillers: number[] = [];
  private index = 0;
  private logTime = 1_000;
  loads = 0;
  operations = 0;

  constructor(build: Build, seed: number) {
    this.dice = new Dice(seed);
    this.heapStart = new TestKernel(build).kernel.constant('HEAP_BASE') / PAGE;
    this.kernel = new TestKernel(build, 1, this.heapStart + HEAP_PAGES);
  }

  get bytes(): number {
    return this.kernel.stats().logical;
  }

  get moved(): number {
    return this.kernel.word('COMPACT_STATE', 'CO_MOVED');
  }

  private live(): string[] {
    return [...this.keys].filter(([, deadline]) => deadline === 0 || deadline > this.logTime).map(([key]) => key);
  }

  /** Generates keys of several shapes: many close together, some far apart, and some with a long common prefix. */
  private key(): string {
    const n = this.dice.below(40_000);
    const shape = n % 4;
    if (shape === 0) return `user:${n >> 5}:${['name', 'email', 'address'][n % 3]}`;
    if (shape === 1) return String.fromCharCode(n & 0xff, n >> 8, 255 - (n & 0xff));
    if (shape === 2) return `${'long/'.repeat(LARGEST_KEY / 5)}${n >> 3}`;
    return Math.imul(n, 0x9e3779b1).toString(16);
  }

  private operation(adds: number, size: number): Buffer {
    const key = this.key();
    if (this.dice.below(10) >= adds) {
      this.keys.delete(key);
      return del(key);
    }
    const value = 'v'.repeat(this.dice.below(size));
    const ttl = this.dice.below(5) === 0 ? 1 + this.dice.below(30_000) : 0;
    this.keys.set(key, ttl === 0 ? 0 : this.logTime + ttl);
    return ttl === 0 ? set(key, value) : setFor(key, value, ttl);
  }

  /**
   * An entry, in a phase in which the given number out of ten operations add a key, with values of up to `size` bytes.
   */
  entry(adds: number, size: number): void {
    this.logTime += this.dice.below(300);
    const all = Array.from({ length: 1 + this.dice.below(Math.min(800, ENTRY_BYTES / size)) }, () =>
      this.operation(adds, size),
    );
    this.index++;
    this.operations += all.length;
    const body = payload(origin, this.index, all.length, ...all);
    expect(this.kernel.stage(record(this.index, EntryType.data, body, this.logTime))).toBe(true);
    for (let outcome = 1; outcome !== 0; ) {
      outcome = this.kernel.call('apply');
      if (outcome === 2) this.release();
      this.snapshot?.step(200_000);
    }
    if (this.snapshot?.running === false) this.load();
    if (this.dice.below(6) === 0) this.change();
    if (this.dice.below(60) === 0) this.wipe();
    this.kernel.call('sweep');
    if (this.fillers.length === 0 && this.dice.below(8) === 0) this.squeeze();
  }

  private wipe(): void {
    this.kernel.run(wipe());
    this.keys.clear();
  }

  private squeeze(): void {
    const maximum = this.heapStart + HEAP_PAGES;
    const left = maximum - this.kernel.call('totalPages') + this.kernel.call('freePages');
    let pages = left - 150 - this.dice.below(250);
    for (; pages > 0; pages >>= 1) {
      const filler = this.kernel.call('alloc', pages * PAGE - 64) >>> 0;
      if (filler !== 0) this.fillers.push(filler);
    }
  }

  private release(): void {
    if (this.fillers.length === 0) expect.fail('no memory for an entry');
    for (const filler of this.fillers.splice(0)) this.kernel.call('free', filler);
  }

  /** Begins or ends a transaction, or begins a snapshot. */
  private change(): void {
    if (this.pins.length > this.dice.below(4)) {
      const [pin] = this.pins.splice(this.dice.below(this.pins.length), 1);
      expect(walk(this.kernel, pin!.revision, 1 + this.dice.below(500), false, BigInt(pin!.time))).toEqual(pin!.keys);
      this.kernel.unpin(pin!.revision);
    } else if (this.dice.below(3) > 0) {
      this.pins.push({ revision: this.kernel.pin(), time: this.logTime, keys: this.live().sort() });
    } else this.snapshot ??= new Snapshot(this.kernel);
  }

  /** Loads the snapshot that has just been written into another kernel. */
  private load(): void {
    const { chunks } = this.snapshot!;
    this.snapshot = undefined;
    this.loads++;
    const other = new TestKernel('test-release', this.loads & 0xff);
    other.call('loadBegin');
    for (const chunk of chunks) expect(other.call('loadChunk', other.put(chunk), chunk.length)).toBe(0);
    other.call('publish');
    expect(new OrderCheck(other).keys()).toEqual([...contents(chunks).keys()].sort());
  }

  check(): void {
    const down = this.dice.below(2) === 0;
    const wanted = this.live().sort();
    if (down) wanted.reverse();
    const time = BigInt(this.logTime);
    expect(walk(this.kernel, this.kernel.published, 1 + this.dice.below(2_000), down, time)).toEqual(wanted);
    new OrderCheck(this.kernel).keys();
  }
}

function runAll(build: Build, seed: number): void {
  const run = new Run(build, seed);
  const dice = new Dice(seed + 1);
  const whole = build === 'test-release' ? operations : operations / 4;
  // It goes on until each of these things has happened.
  while (run.operations < whole || run.loads === 0 || run.moved < 100) {
    if (run.operations > whole + 500_000) expect.fail('no snapshot was loaded, or no record was moved');
    // More keys come than go until there is much data, then more go than come. Values have another size each time.
    const size = Math.floor(50 * 2 ** (dice.below(1_000) / 120));
    for (let left = 120; left > 0 && run.bytes < MAX_BYTES; left--) run.entry(7 + dice.below(3), size);
    run.check();
    for (let left = dice.below(60); left > 0 && run.bytes > MAX_BYTES / 8; left--) run.entry(1, size);
    run.check();
  }
}

test.each(builds)(
  'the key index of a %s kernel matches a sorted list throughout a long random run',
  (build) => {
    try {
      runAll(build, firstSeed);
    } catch (error) {
      throw new Error(`with ORDER_SEED=${firstSeed}: ${(error as Error).message}`, { cause: error });
    }
  },
  6 * 3_600_000,
);
