/** Keeps the newest entries in memory: a consecutive range that ends with the last entry of the log. */
import { assert } from '../../../shared/base/assert.js';
import type { Entry } from '../../raft/types.js';

/** Memory overhead per cached entry: its objects, its buffer and its map slot. */
const entryOverheadBytes = 600;

export class EntryCache {
  readonly #entries = new Map<number, Entry>();
  /** Index of the oldest entry in the cache; one past the last entry of the log if the cache is empty. */
  first: number;
  #bytes = 0;

  /** Creates an empty cache for a log whose last entry is `last`. */
  constructor(last: number) {
    this.first = last + 1;
  }

  get(index: number): Entry | undefined {
    return this.#entries.get(index);
  }

  /** Adds an entry and removes all entries from its index on. */
  put(entry: Entry): void {
    const { index, bytes } = entry;
    let staleIndex = Math.max(index, this.first);
    while (this.#remove(staleIndex)) staleIndex++;
    this.first = Math.min(this.first, index);
    this.#entries.set(index, entry);
    this.#bytes += bytes.length + entryOverheadBytes;
    assert(this.#entries.size === index - this.first + 1, 'log: the cache has a gap, or a replaced entry');
  }

  /** Removes the entries up to and including `index`. */
  forget(index: number): void {
    while (this.first <= index && this.#remove(this.first)) this.first++;
  }

  /**
   * Removes the oldest entries until at most `bytes` are left, but keeps all entries from index `firstPinnedIndex` on.
   */
  evict(bytes: number, firstPinnedIndex: number): void {
    while (this.#bytes > bytes && this.first < firstPinnedIndex && this.#remove(this.first)) this.first++;
    assert(this.first <= firstPinnedIndex, 'log: the cache lacks an entry that is not durable');
  }

  /** Removes an entry. Returns false if it was not cached. */
  #remove(index: number): boolean {
    const entry = this.#entries.get(index);
    if (entry) this.#bytes -= entry.bytes.length + entryOverheadBytes;
    return this.#entries.delete(index);
  }
}
