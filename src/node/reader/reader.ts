/**
 * Reads a node's data in its memory, from any thread of the process: without a lock, a message or a socket.
 *
 * Concept: the node's thread changes the memory while readers look at it. Each read is confirmed afterwards, and begins
 * again if the writer has reused memory meanwhile (assembly/table/readers.ts). So a reader costs the node nothing, and
 * a thread that stalls, even in the middle of a read, holds up nothing.
 *
 * Caveat: a call that meets a string of more than 1 MiB throws a RangeError, which names the key.
 *
 * Invariant: all values of one call are those of one published revision, which `revision` then returns. That revision
 * never decreases. What a reader sees is committed, but the node may lag behind its cluster: `atLeast` waits for a
 * revision.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { isUint8Array } from 'node:util/types';
import { markAsUntransferable, threadId } from 'node:worker_threads';
import { attachKernel, type Kernel, type SharedKernel } from '../../core/kernel/kernel.js';
import { recognizeAcrossCopies } from '../../shared/base/error-brand.js';
import { pad4 } from '../../shared/base/format.js';
import {
  DATABASE_PREFIX_BYTES,
  type DatabaseMode,
  databaseForm,
  databaseMark,
  hasDatabaseMark,
  isDatabase,
  MAX_KEY_BYTES,
  noDatabases,
  storedRange,
} from '../../shared/protocol/databases.js';

/** What a thread needs to read. Send it to the thread with `workerData` or `postMessage`; each thread needs its own. */
export interface ReaderHandle {
  readonly kernel: SharedKernel;
  /** Address of the memory that the thread may write to. */
  readonly desk: number;
}

/** The node has no state to read: it has had no leader since its start, is loading a snapshot, or has stopped. */
export class NotReadyError extends Error {
  override readonly name = 'NotReadyError';
}
recognizeAcrossCopies(NotReadyError, 'NotReadyError');

/** The key holds a hash, list, set, sorted set or stream, and a reader reads only strings. */
export class WrongTypeError extends Error {
  override readonly name = 'WrongTypeError';
}
recognizeAcrossCopies(WrongTypeError, 'WrongTypeError');

/** A key, or a value: bytes, or a string that stands for its UTF-8. */
export type Bytes = string | Uint8Array;

export interface ReaderPage {
  /** The revision at which the page was read. */
  readonly revision: number;
  /** Keys in the order of their bytes. */
  readonly entries: readonly { readonly key: Buffer; readonly value: Buffer }[];
  /** Where the next page begins; undefined: there is none. */
  readonly next: Buffer | undefined;
}

export interface ReaderOptions {
  /** The database to read, 0 to 15. Default: 0. */
  readonly database?: number | undefined;
  /**
   * How long a read blocks its thread while the node has no state to read, ms. Without this option a read waits
   * 5,000 ms for a snapshot that is being loaded, and does not wait for a leader.
   */
  readonly timeoutMs?: number;
}

/** Values of a reader slot's owner word, other than a thread id plus 1. */
export const ReaderSlot = { given: 0, free: -1, ended: -2 } as const;

/** Must match src/core/store/config.ts. */
const SETTINGS_KEY = 'cluster';
const NO_VALUE = 0xffff_ffff;
const LARGE_VALUE = 0xffff_fffe;
/** Short values share memory, as those of Buffer.allocUnsafe do. */
const SHORT_BYTES = 256;
const POOL_BYTES = 16_384;
/** Upper bound on the entries in a page; a page runs out of space before it reaches this number. */
const maxEntries = 2 ** 20;
/** What `read` returns (assembly/reader/read.ts). */
const Outcome = { read: 0, again: 1, tooLarge: 2 } as const;

const defaultTimeoutMs = 5_000;
const noData =
  'the node has no data yet, because no leader has told it what is committed; start a majority of its cluster, and await node.ready()';

function tooLarge(key: Bytes): RangeError {
  const name = JSON.stringify(Buffer.from(key).toString());
  return new RangeError(`the value of ${name} has more than 1 MiB, which a reader cannot read; ask a client for it`);
}

/** Whether a key begins with the database mark. A string cannot, because UTF-8 has no byte 0xff. */
const hasMark = (key: Bytes): boolean =>
  typeof key !== 'string' &&
  key[0] === 0xff &&
  hasDatabaseMark(String.fromCharCode(...key.subarray(0, databaseMark.length)));

export class Reader {
  readonly #kernel: Kernel;
  readonly #read: (slot: number, count: number) => number;
  readonly #slot: number;
  readonly #timeoutMs: number | undefined;
  readonly #bytes: Buffer;
  readonly #words: DataView;
  readonly #keysOffset: number;
  readonly #valuesOffset: number;
  readonly #foundType: number;
  /** An Int32 view of the same memory. Copying short values from it in a loop is twice as fast as Buffer.copy. */
  readonly #ints: Int32Array;
  #pool = new ArrayBuffer(0);
  #poolInts = new Int32Array(0);
  #poolUsed = 0;
  /** The thread that uses the reader slot. */
  readonly #slotOwner: Int32Array;
  /** A cell for sleeping with `Atomics.wait`. It is never notified. */
  readonly #sleep = new Int32Array(new SharedArrayBuffer(4));
  #isOpen = true;
  readonly #database: number;
  readonly #prefix: Buffer;
  /** Whether databases are known to be enabled, which is permanent. Until then, keys in database 0 get no prefix. */
  #hasDatabases = false;
  /** Whether the current read is valid only if databases are not enabled. */
  #assumesNoDatabases = false;

  constructor(handle: ReaderHandle, { timeoutMs, database = 0 }: ReaderOptions = {}) {
    if (typeof handle?.desk !== 'number') throw new TypeError('a reader needs a handle from node.reader()');
    if (!isDatabase(database)) throw new TypeError(`the database is ${databaseForm}, not ${inspect(database)}`);
    this.#database = database;
    this.#prefix = Buffer.from(databaseMark + String.fromCharCode(database), 'latin1');
    const { kernel, desk: slot } = handle;
    this.#kernel = attachKernel(kernel, slot);
    this.#read = this.#kernel.exports.read;
    this.#slot = slot;
    this.#timeoutMs = timeoutMs;
    this.#keysOffset = this.#kernel.constant('READER_KEYS');
    this.#valuesOffset = this.#kernel.constant('READER_RESULTS');
    this.#foundType = this.#kernel.constant('READER_FOUND') + 16;
    const end = this.#kernel.constant('READER_SLOT_SIZE');
    const { buffer } = this.#kernel.bytesTo(slot + end);
    this.#bytes = Buffer.from(buffer, slot, end);
    this.#words = new DataView(buffer, slot, end);
    this.#ints = new Int32Array(buffer, slot, end >> 2);
    this.#slotOwner = new Int32Array(buffer, slot + this.#kernel.constant('READER_THREAD'), 1);
    if (Atomics.compareExchange(this.#slotOwner, 0, ReaderSlot.given, threadId + 1) !== ReaderSlot.given) {
      this.#checkRunning();
      throw new Error('this handle was used before; each reader needs a handle of its own from node.reader()');
    }
  }

  /** Releases the handle. The reader must not be used after that. */
  close(): void {
    if (this.#isOpen) Atomics.store(this.#slotOwner, 0, ReaderSlot.free);
    this.#isOpen = false;
  }

  /** The revision of the last read. */
  get revision(): number {
    return Number(this.#words.getBigUint64(this.#kernel.constant('READER_REVISION'), true));
  }

  /** The value of a key; undefined if there is no such key. Throws WrongTypeError if it holds no string. */
  get(key: Bytes): Buffer | undefined {
    if (key?.length > MAX_KEY_BYTES) return undefined;
    this.#writeKey(key, this.#keysOffset);
    this.#run(1);
    if (this.#detectsDatabases()) return this.get(key);
    const length = this.#words.getUint32(this.#valuesOffset, true);
    if (length === LARGE_VALUE) throw tooLarge(key);
    if (length !== NO_VALUE) return this.#copyValue(this.#valuesOffset + 4, length);
    if (this.#words.getFloat64(this.#foundType, true) === 0) return undefined;
    throw new WrongTypeError('the key holds a collection, not a string; read it with a command of its type');
  }

  /** The values of several keys at one revision; undefined for a key that does not exist or holds no string. */
  getMany(keys: readonly Bytes[]): (Buffer | undefined)[] {
    if (!Array.isArray(keys)) throw new TypeError(`getMany takes a list of keys, not ${String(keys)}`);
    let end = this.#keysOffset;
    for (const key of keys) {
      if (end + 4 + DATABASE_PREFIX_BYTES + 3 * key.length > this.#valuesOffset)
        throw new RangeError('these keys have more than 1 MiB together; ask for fewer at once');
      end = this.#writeKey(key, end);
    }
    this.#run(keys.length);
    if (this.#detectsDatabases()) return this.getMany(keys);
    let at = this.#valuesOffset;
    return keys.map((key) => {
      const length = this.#words.getUint32(at, true);
      at += 4;
      if (length === NO_VALUE) return undefined;
      if (length === LARGE_VALUE) throw tooLarge(key);
      at += length;
      return this.#copyValue(at - length, length);
    });
  }

  /**
   * Returns a page of the keys in [from, to), with their values. An empty `to` means no upper bound. The page has at
   * most `limit` entries, 1,000 by default, and may have fewer. For the next page, pass `next` as `from`. Keys that
   * hold collections are left out.
   */
  range(from: Bytes, to: Bytes, options: { readonly limit?: number } = {}): ReaderPage {
    if (typeof options !== 'object')
      throw new TypeError(`the options of range are an object such as { limit: 100 }, not ${String(options)}`);
    const { limit = 1_000, ...others } = options;
    const [unknown] = Object.keys(others);
    if (unknown !== undefined) throw new TypeError(`range of a reader has no option '${unknown}'; it has 'limit'`);
    if (!(Number.isInteger(limit) && limit > 0))
      throw new TypeError(`the limit is a whole number above 0, not ${limit}`);
    if (from?.length + to?.length > 4 * MAX_KEY_BYTES) throw new RangeError('a key has at most 65,536 bytes');
    this.#putEnd(to, this.#writeKey(from, this.#keysOffset));
    this.#run(Math.min(limit, maxEntries), this.#kernel.exports.readRange);
    if (this.#detectsDatabases()) return this.range(from, to, options);
    let at = this.#valuesOffset;
    const take = (): Buffer => {
      const length = this.#words.getUint32(at, true);
      at += 4 + length;
      return this.#copyValue(at - length, length);
    };
    const takeKey = (): Buffer => {
      const key = take();
      return this.#hasDatabases && hasMark(key) ? key.subarray(DATABASE_PREFIX_BYTES) : key;
    };
    const count = this.#words.getUint32(this.#kernel.constant('READER_ENTRIES'), true);
    const entries = Array.from({ length: count }, () => {
      const key = takeKey();
      if (this.#words.getUint32(at, true) === LARGE_VALUE) throw tooLarge(key);
      return { key, value: take() };
    });
    const hasMore = this.#words.getUint32(this.#kernel.constant('READER_MORE'), true) === 1;
    return {
      revision: this.revision,
      entries,
      next: hasMore ? Buffer.concat([takeKey(), Buffer.alloc(1)]) : undefined,
    };
  }

  /**
   * Waits until the node has published `revision`, so that the reads after it see every write up to there. Rejects with
   * NotReadyError if that takes longer than `timeoutMs`.
   */
  async atLeast(revision: number, timeoutMs = this.#timeoutMs ?? defaultTimeoutMs): Promise<void> {
    if (typeof revision !== 'number')
      throw new TypeError(`atLeast takes a number, such as that of await node.revision(), not ${String(revision)}`);
    const until = performance.now() + timeoutMs;
    while (this.#publishedRevision() < revision) {
      if (performance.now() >= until) {
        const reason = this.#awaitsLeader ? `: ${noData}` : '';
        throw new NotReadyError(`the node has not reached revision ${revision} within ${timeoutMs} ms${reason}`);
      }
      await sleep(1);
    }
  }

  /** The newest revision that can be read; 0 while there is none. */
  #publishedRevision(): number {
    this.#checkOpen();
    if (this.#read(this.#slot, 0) === Outcome.read) return this.revision;
    this.#checkRunning();
    return 0;
  }

  get #awaitsLeader(): boolean {
    return this.#kernel.exports.awaitsFirstEntry() === 1;
  }

  #checkRunning(): void {
    if (Atomics.load(this.#slotOwner, 0) === ReaderSlot.ended) throw new NotReadyError('the node has stopped');
  }

  /** Throws if this reader is closed, because another reader may now be using its slot. */
  #checkOpen(): void {
    if (!this.#isOpen) throw new Error('this reader is closed');
  }

  /** Whether the last read must be repeated because databases are enabled, which can happen at any moment. */
  #detectsDatabases(): boolean {
    if (!this.#assumesNoDatabases) return false;
    this.#assumesNoDatabases = false;
    this.#run(this.#bytes.write(SETTINGS_KEY, this.#keysOffset), this.#kernel.exports.readSystem);
    const at = this.#keysOffset + SETTINGS_KEY.length + 4;
    const settings = this.#bytes.toString('utf8', at, at + this.#words.getUint32(at - 4, true));
    this.#hasDatabases = (JSON.parse(settings || '{}') as { databases?: DatabaseMode }).databases === 'on';
    if (!this.#hasDatabases && this.#database !== 0) throw new NotReadyError(noDatabases);
    return this.#hasDatabases;
  }

  /** Whether keys get a database prefix. Also marks the read for a recheck, so call it only where that matters. */
  #mapsKeys(): boolean {
    this.#assumesNoDatabases = !this.#hasDatabases;
    return this.#hasDatabases || this.#database !== 0;
  }

  /** Writes the end of a range. An open end becomes the start of the next database. */
  #putEnd(to: Bytes, at: number): void {
    this.#writeKey(to, at);
    if (to.length > 0 || !this.#mapsKeys()) return;
    this.#words.setUint32(at, this.#bytes.write(storedRange(this.#database)[1], at + 4, 'latin1'), true);
  }

  /** Writes the stored form of a key to the reader slot. Returns the end. */
  #writeKey(key: Bytes, at: number): number {
    if (typeof key !== 'string' && !isUint8Array(key))
      throw new TypeError(`a key is a string or bytes, not ${String(key)}`);
    this.#checkOpen();
    let start = at + 4;
    if ((this.#database !== 0 || hasMark(key)) && this.#mapsKeys()) {
      this.#bytes.set(this.#prefix, start);
      start += DATABASE_PREFIX_BYTES;
    }
    let length = key.length;
    if (typeof key === 'string') length = this.#bytes.write(key, start);
    else this.#bytes.set(key, start);
    this.#words.setUint32(at, start + length - at - 4, true);
    return start + length;
  }

  #copyValue(at: number, length: number): Buffer {
    if (length <= SHORT_BYTES && at % 4 === 0) return this.#takeShort(at >> 2, length);
    const value = Buffer.allocUnsafe(length);
    this.#bytes.copy(value, 0, at, at + length);
    return value;
  }

  #takeShort(from: number, length: number): Buffer {
    const start = this.#poolUsed;
    const end = pad4(start + length);
    if (end >> 2 >= this.#poolInts.length) {
      this.#pool = new ArrayBuffer(POOL_BYTES);
      // Like Node's Buffer pool, forbid transfers: transferring one value would detach all values in the pool.
      markAsUntransferable(this.#pool);
      this.#poolInts = new Int32Array(this.#pool);
      this.#poolUsed = 0;
      return this.#takeShort(from, length);
    }
    const [ints, pool] = [this.#ints, this.#poolInts];
    for (let to = start >> 2, at = from; to < end >> 2; ) pool[to++] = ints[at++]!;
    this.#poolUsed = end;
    return Buffer.from(this.#pool, start, length);
  }

  /** Runs the kernel's read on the keys in the reader slot. */
  #run(count: number, read = this.#read): void {
    this.#checkOpen();
    let outcome = read(this.#slot, count);
    if (outcome === Outcome.again) outcome = this.#retryRead(count, read);
    if (outcome === Outcome.tooLarge)
      throw new RangeError('the values of these keys have more than 2 MiB together; ask for fewer');
  }

  #retryRead(count: number, read: (slot: number, count: number) => number): number {
    // Choose the timeout only once, because `#awaitsLeader` is briefly true after the first snapshot has loaded.
    const timeoutMs = this.#timeoutMs ?? (this.#awaitsLeader ? 0 : defaultTimeoutMs);
    const until = performance.now() + timeoutMs;
    for (;;) {
      // Check this before the read, because the node may publish its first revision right after the read fails.
      const awaitsLeader = this.#awaitsLeader;
      const outcome = read(this.#slot, count);
      if (outcome !== Outcome.again) return outcome;
      this.#checkRunning();
      if (performance.now() >= until)
        throw new NotReadyError(
          awaitsLeader ? noData : `for ${timeoutMs} ms there was no state to read, because the node loads a snapshot`,
        );
      Atomics.wait(this.#sleep, 0, 0, 1);
    }
  }
}
