/** Keys ordered by time, within a memory limit. When full, it drops the keys with the latest times. */
import { encodeTime, TIME_BYTES, timeAt } from '../../commands/fields/deadlines.js';
import { SortedKeys } from '../../commands/listing/sorted-keys.js';

/** Heap overhead per key. */
const entryOverheadBytes = 140;

export class Schedule {
  /** A lower bound for the times of all dropped keys. */
  horizon = Number.POSITIVE_INFINITY;
  readonly #maxBytes: number;
  /** Maps each key to its sort entry: the encoded time, followed by the key. */
  readonly #entries = new Map<string, string>();
  readonly #sortedEntries = new SortedKeys([]);
  #bytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get isHalfEmpty(): boolean {
    return 2 * this.#bytes <= this.#maxBytes;
  }

  get firstKey(): string | undefined {
    return this.#sortedEntries.first?.slice(TIME_BYTES);
  }

  /** The earliest time, or infinity if the schedule is empty. */
  get firstTime(): number {
    const { first } = this.#sortedEntries;
    return first === undefined ? Number.POSITIVE_INFINITY : timeAt(first, 0);
  }

  has(key: string): boolean {
    return this.#bytes > 0 && this.#entries.has(key);
  }

  set(key: string, time: number): void {
    const text = encodeTime(time) + key;
    if (this.#entries.get(key) === text) return;
    this.delete(key);
    // Copy the string, because the key may be a slice that keeps a whole batch in memory.
    const entry = Buffer.from(text, 'latin1').toString('latin1');
    this.#entries.set(entry.slice(TIME_BYTES), entry);
    this.#sortedEntries.add(entry);
    this.#bytes += entryOverheadBytes + key.length;
    while (this.#bytes > this.#maxBytes) {
      const last = this.#sortedEntries.last!;
      this.horizon = Math.min(this.horizon, timeAt(last, 0));
      this.delete(last.slice(TIME_BYTES));
    }
  }

  delete(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#sortedEntries.delete(entry);
    this.#bytes -= entryOverheadBytes + key.length;
  }
}
