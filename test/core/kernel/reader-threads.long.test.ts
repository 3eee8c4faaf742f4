/** Threads that read the kernel's memory while another one writes: what they confirm is whole and of one moment. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { describe, expect, test } from 'vitest';
import { spillAll } from '../store/harness.js';
import { type Build, bytesOf, commit, Dice, del, Snapshot, set, TestKernel, wipe } from './support.js';

/** `READER_SECONDS` makes it run longer. */
const seconds = Number(process.env.READER_SECONDS ?? 15);
const threads = Number(process.env.READER_THREADS ?? 7);
const PAIRS = 60_000;

interface Report {
  readonly reads: number;
  readonly found: number;
  readonly error?: string;
}

/** Sets and deletes pairs, at times all at once, so that the table grows and shrinks, records move, and epochs pass. */
class PairWriter {
  readonly kernel: TestKernel;
  readonly #dice = new Dice(7);
  #number = 0;
  #maximum = 500;
  #grows = true;

  constructor(build: Build, spills: boolean) {
    this.kernel = new TestKernel(build, 1, 0, spills ? { ...spillAll, segmentBytes: 2_048 } : undefined);
    this.kernel.call('allowReaders');
    this.kernel.call('publish');
  }

  step(): void {
    const dice = this.#dice;
    const pair = dice.below(dice.below(2) === 0 ? 20 : this.#maximum);
    const keys = [`a${pair}`, `b${pair}`] as const;
    this.#number++;
    // In waves, most pairs come, and most go.
    const sets = dice.below(10) < (this.#grows || pair < 20 ? 9 : 2);
    if (sets) {
      const repeat = 1 + dice.below(dice.below(50) === 0 ? 400 : 8);
      this.kernel.run(commit([], ...keys.map((key) => set(key, `${key}=${this.#number};`.repeat(repeat)))));
    } else this.kernel.run(del(...keys));
    if (dice.below(10) === 0) this.#move(keys[0]);
    if (dice.below(20_000) === 0) this.kernel.run(wipe());
    if (dice.below(10) === 0) this.kernel.call('sweep');
    if (this.#number % 4_000 !== 0) return;
    if (this.#number % 20_000 === 4_000) this.#reload();
    this.#maximum = Math.min(PAIRS, this.#maximum * 2);
    if (this.#number % 40_000 === 0) this.#grows = !this.#grows;
  }

  /** Replaces the state by its own snapshot. */
  #reload(): void {
    const { kernel } = this;
    const [snapshot, revision] = [new Snapshot(kernel), kernel.call64('published')];
    while (snapshot.running) snapshot.step(50_000);
    kernel.call('loadBegin');
    for (const chunk of snapshot.chunks) expect(kernel.call('loadChunk', kernel.put(chunk), chunk.length)).toBe(0);
    kernel.call64('setMoment', revision, 0n, 0n);
    kernel.call('returnReaders');
    kernel.call('publish');
  }

  /** Moves the newest record of a key, as compaction does. */
  #move(key: string): void {
    const found = this.kernel.call('findCurrent', this.kernel.put(bytesOf(key)), key.length, 0) >>> 0;
    if (found === 0) return;
    const hash = this.kernel.call64('hashKey', this.kernel.call('recKey', found), key.length);
    this.kernel.call('moveRecord', Number(this.kernel.call64('locateRecord', hash, found)), found);
  }

  get steps(): number {
    return this.#number;
  }
}

describe.each([
  ['test-debug', false],
  ['test-release', false],
  ['test-release', true],
] as const)('reader threads (%s, values spilled: %s)', (build, spills) => {
  test(
    'always see consistent key pairs while a writer changes them',
    async () => {
      const writer = new PairWriter(build, spills);
      const stop = new Int32Array(new SharedArrayBuffer(4));
      const workers = Array.from({ length: threads }, () => {
        const handle = { kernel: writer.kernel.kernel.shared, desk: writer.kernel.call('newReaderSlot') >>> 0 };
        return new Worker(new URL('../../support/reader-thread.mjs', import.meta.url), {
          workerData: { handle, pairs: PAIRS, stop },
        });
      });
      const reports = workers.map(async (worker) => (await once(worker, 'message'))[0] as Report);
      const until = performance.now() + seconds * 1_000;
      while (performance.now() < until || writer.steps <= 5_000) {
        for (let i = 0; i < 500; i++) writer.step();
        await new Promise((resolve) => setImmediate(resolve));
      }
      Atomics.store(stop, 0, 1);
      const ended = await Promise.all(reports);
      expect(ended.map(({ error }) => error)).toEqual(ended.map(() => undefined));
      for (const { found } of ended) expect(found).toBeGreaterThan(0);
    },
    seconds * 1_000 + 300_000,
  );
});
