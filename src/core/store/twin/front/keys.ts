/**
 * KEYS, in slices. A scan pins a revision, visits all keys, and keeps the LIMIT smallest ones with the prefix in a heap
 * whose root is the largest. Then it empties the heap, largest key first, and writes the reply.
 */

import { quote } from '../../../../shared/base/quote.js';
import { clientKey, databaseOf } from '../../../../shared/protocol/databases.js';
import type { Table } from '../table.js';

/** A heap of at most `limit` keys, ordered by their bytes. */
class SmallestKeys {
  private readonly heap: string[] = [];
  private readonly limit: number;

  constructor(limit: number) {
    this.limit = limit;
  }

  get size(): number {
    return this.heap.length;
  }

  /** Keeps the key if it is one of the smallest so far. */
  offer(key: string): void {
    const { heap } = this;
    if (heap.length === this.limit) {
      if (key < heap[0]!) this.sink(key);
      return;
    }
    let hole = heap.push(key) - 1;
    while (hole > 0) {
      const parent = (hole - 1) >>> 1;
      if (heap[parent]! >= key) break;
      heap[hole] = heap[parent]!;
      hole = parent;
    }
    heap[hole] = key;
  }

  /** Removes and returns the largest key. The heap must not be empty. */
  takeLargest(): string {
    const largest = this.heap[0]!;
    const last = this.heap.pop()!;
    if (this.heap.length > 0) this.sink(last);
    return largest;
  }

  /** Replaces the root by `key`, and moves it down to its position. */
  private sink(key: string): void {
    const { heap } = this;
    let hole = 0;
    for (;;) {
      let child = 2 * hole + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && heap[child + 1]! > heap[child]!) child++;
      if (heap[child]! <= key) break;
      heap[hole] = heap[child]!;
      hole = child;
    }
    heap[hole] = key;
  }
}

export class KeysScan {
  /** The reply written so far. It is longer than the limit if it was cut off. */
  text = '';
  private readonly table: Table;
  private readonly keys: IterableIterator<string>;
  private readonly revision: number;
  private readonly time: number;
  private readonly prefix: string;
  private readonly maxReply: number;
  private readonly smallest: SmallestKeys;
  private readonly isMapped: boolean;
  private scanned = false;
  /** The keys found, in descending order. */
  private readonly sorted: string[] = [];

  /** Pins the published revision until `end`. */
  constructor(table: Table, prefix: string, limit: number, maxReply: number, isMapped: boolean) {
    this.isMapped = isMapped;
    this.table = table;
    this.keys = table.allKeys();
    this.revision = table.pin();
    this.time = table.publishedTime;
    this.prefix = prefix;
    this.maxReply = maxReply;
    this.smallest = new SmallestKeys(limit);
  }

  end(): void {
    this.table.unpin(this.revision);
  }

  /** Processes up to `maxKeys` keys. True when `text` is the complete reply. */
  step(maxKeys: number): boolean {
    if (!this.scanned) this.scanned = this.scan(maxKeys);
    else if (this.smallest.size > 0) for (let i = 0; i < maxKeys && this.smallest.size > 0; i++) this.sort();
    else return this.write(maxKeys);
    return false;
  }

  private scan(maxKeys: number): boolean {
    for (let scannedCount = 0; scannedCount < maxKeys; scannedCount++) {
      const next = this.keys.next();
      if (next.done) return true;
      const key = next.value;
      if (this.isMapped && databaseOf(key) > 0) continue;
      if (key.startsWith(this.prefix) && this.table.at(key, this.revision, this.time) !== undefined)
        this.smallest.offer(this.isMapped ? clientKey(key) : key);
    }
    return false;
  }

  private sort(): void {
    this.sorted.push(this.smallest.takeLargest());
  }

  private write(maxKeys: number): boolean {
    for (let i = 0; i < maxKeys && this.sorted.length > 0 && this.text.length <= this.maxReply; i++) {
      this.text += (this.text === '' ? '[' : ',') + quote(this.sorted.pop()!);
    }
    if (this.text.length > this.maxReply) return true;
    if (this.sorted.length > 0) return false;
    this.text += this.text === '' ? '[]' : ']';
    return true;
  }
}
