/**
 * A pinned revision of the kernel's state. Another thread reads it in shared memory while the node applies further
 * entries (assembly/reader/pin.ts). Keys and values are Latin-1 text.
 *
 * Invariant: the store releases a pin by itself when it loads a snapshot or runs out of memory, and reads return
 * arbitrary data after that. So a thread's result is valid only if `release` afterwards returns true.
 */

import type { Latin1Buffer } from '../../shared/base/latin1.js';
import { MAX_STORED_KEY_BYTES } from '../../shared/protocol/databases.js';
import { attachKernel, type KernelExports, type SharedKernel } from '../kernel/kernel.js';
import type { ValueType } from './collections.js';

/** Describes a pinned revision, in a form that can be posted to a worker thread. */
export interface PinnedState {
  readonly kernel: SharedKernel;
  readonly revision: number;
  /** The log time against which deadlines are checked. */
  readonly timeMs: number;
  /** The revision at which all keys were last deleted (assembly/table/wipe.ts). */
  readonly mark: number;
}

export interface Pin {
  readonly state: PinnedState;
  isHeld(): boolean;
  /** Reads a key on the main thread. The pin must still be held. */
  read(key: string): PinnedRecord | undefined;
  page(key: string): string | undefined;
  /** Returns a page without copying it. The bytes are valid until the store next reads or applies. */
  viewOfPage(key: string): Uint8Array | undefined;
  /** Releases the pin. Returns false if it had already been released. */
  release(): boolean;
}

export interface PinnedRecord {
  readonly type: ValueType;
  readonly value: string;
  readonly revision: number;
  /** Expiry time in milliseconds of log time, or 0 if there is none. */
  readonly deadline: number;
}

/** Flag in a key's length field that marks a page key (assembly/table/record.ts). */
const pageFlag = 1 << 28;
const noValue = 0xffff_ffff;
/** The result of a read that has succeeded (assembly/reader/read.ts). */
const successCode = 0;
/**
 * Limit for read retries, 1 ms apart. The writer blocks reads only briefly, so reaching it means the pin was released.
 */
const maxTries = 2_000;

export class PinnedReader {
  readonly #exports: KernelExports;
  readonly #slot: number;
  readonly #bytes: Latin1Buffer;
  readonly #view: DataView;
  readonly #offsets: Readonly<Record<'keys' | 'results' | 'found' | 'entries' | 'more', number>>;
  /** A cell for sleeping with `Atomics.wait`. It is never notified. */
  readonly #sleepCell = new Int32Array(new SharedArrayBuffer(4));

  /** `slot`: a reader slot that no other thread uses meanwhile. */
  constructor(state: PinnedState, slot: number) {
    const kernel = attachKernel(state.kernel, slot);
    const size = kernel.constant('READER_SLOT_SIZE');
    this.#exports = kernel.exports;
    this.#slot = slot;
    this.#view = new DataView(kernel.bytesTo(slot + size).buffer, slot, size);
    this.#bytes = Buffer.from(this.#view.buffer, slot, size) as Latin1Buffer;
    this.#offsets = {
      keys: kernel.constant('READER_KEYS'),
      results: kernel.constant('READER_RESULTS'),
      found: kernel.constant('READER_FOUND'),
      entries: kernel.constant('READER_ENTRIES'),
      more: kernel.constant('READER_MORE'),
    };
    kernel.exports.readAtPin(slot, state.revision, state.timeMs, state.mark);
  }

  read(key: string): PinnedRecord | undefined {
    const value = key.length > MAX_STORED_KEY_BYTES ? undefined : this.#readValue(key, 0);
    if (value === undefined) return undefined;
    const view = this.#view;
    const { found } = this.#offsets;
    const type = view.getFloat64(found + 16, true) as ValueType;
    return { type, value, revision: view.getFloat64(found, true), deadline: view.getFloat64(found + 8, true) };
  }

  /** The value of a page (collections.ts). */
  page(key: string): string | undefined {
    return this.#readValue(key, pageFlag);
  }

  #readValue(key: string, flags: number): string | undefined {
    const { keys, results } = this.#offsets;
    this.#writeKey(key, keys);
    this.#view.setUint32(keys, key.length | flags, true);
    this.#readWithRetries(this.#exports.read, 1);
    return this.#view.getUint32(results, true) === noValue ? undefined : this.#readText(results);
  }

  /** Returns the first `limit` keys in [from, to), in order. An empty `to` means no upper bound. */
  keys(from: string, to: string, limit: number): string[] {
    const found: string[] = [];
    const { keys, results, entries, more } = this.#offsets;
    for (let nextKey = from; found.length < limit; ) {
      // Truncating a bound to one byte more than the longest key does not change how it compares.
      this.#writeKey(
        to.slice(0, MAX_STORED_KEY_BYTES + 1),
        this.#writeKey(nextKey.slice(0, MAX_STORED_KEY_BYTES + 1), keys),
      );
      this.#readWithRetries(this.#exports.readRange, Math.min(limit - found.length, 1_024));
      let at = results;
      for (let left = this.#view.getUint32(entries, true); left > 0; left--) {
        const key = this.#readText(at);
        found.push(key);
        at += 8 + key.length;
      }
      if (this.#view.getUint32(more, true) === 0) break;
      nextKey = `${this.#readText(at)}\0`;
    }
    return found;
  }

  /** Writes a length-prefixed key at `at`, and returns the offset after it. */
  #writeKey(key: string, at: number): number {
    this.#view.setUint32(at, key.length, true);
    return at + 4 + this.#bytes.latin1Write(key, at + 4, key.length);
  }

  #readText(at: number): string {
    return this.#bytes.latin1Slice(at + 4, at + 4 + this.#view.getUint32(at, true));
  }

  #readWithRetries(read: KernelExports['read' | 'readRange'], count: number): void {
    for (let tries = 1; read(this.#slot, count) !== successCode; tries++) {
      if (tries === maxTries) throw new Error('the state that the script reads is gone');
      Atomics.wait(this.#sleepCell, 0, 0, 1);
    }
  }
}
