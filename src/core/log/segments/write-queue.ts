/**
 * Tracks which entries of the log are durable, and which are written next. One write is in flight at a time. All that
 * is appended meanwhile goes into the next one, so a slow disk gets fewer and larger writes.
 *
 *     base … durable │ in flight │ unwritten … last
 *
 * An entry may be replaced while it is in flight. Its replacement counts as unwritten, so the next write starts at that
 * index.
 */
import { assert } from '../../../shared/base/assert.js';
import type { DiskError } from '../../../shared/env/env.js';
import type { Entry } from '../../raft/types.js';
import type { BatchWriter } from './batch-writer.js';
import type { EntryCache } from './entry-cache.js';
import type { EntryTable } from './entry-table.js';
import { SECTOR } from './sector.js';
import { SEGMENT_HEADER_BYTES } from './segment.js';
import type { SegmentSupply } from './segment-supply.js';

export interface WriteQueueHost {
  readonly table: EntryTable;
  /** Maximum bytes of entries in one write, and in the cache. */
  readonly options: { readonly batchBytes: number; readonly cacheBytes: number };
  /** Size of the next segment. */
  segmentBytes(): number;
  /** Whether the log has failed and writes nothing more. */
  hasFailed(): boolean;
  /** Called when a write has ended, before the next one begins. */
  written(error: DiskError | undefined): void;
  /** Called when all entries up to this one are durable. */
  persisted(index: number, term: number): void;
}

/** The writer of one generation of the log. */
export interface WriteFiles {
  readonly cache: EntryCache;
  readonly supply: SegmentSupply;
  readonly writer: BatchWriter;
}

export class WriteQueue {
  readonly #host: WriteQueueHost;
  #files: WriteFiles;
  /** The index of the first entry not yet included in a write, or the last index + 1 if all are. */
  #firstUnwrittenIndex: number;
  /** First index and last entry of the write in flight. `#inFlightLastEntry` is undefined if there is none. */
  #inFlightFirstIndex = 0;
  #inFlightLastEntry: Entry | undefined;
  #inFlightBytes = 0;
  /** Bytes of entries that are not yet durable. Includes overwritten entries until the queue has drained. */
  pendingBytes = 0;
  /** `flush` was called for entries that the write in flight does not contain. */
  #flushRequested = false;
  /** True until the first write of this log generation has completed. */
  #isFirstWrite = true;
  /** Callers that wait until all entries up to `index` are durable. */
  #waiters: { readonly index: number; readonly resolve: () => void }[] = [];
  /** Called when the last write in flight has ended. */
  #onIdle: (() => void) | undefined;

  constructor(host: WriteQueueHost, files: WriteFiles) {
    this.#host = host;
    this.#files = files;
    this.#firstUnwrittenIndex = host.table.last + 1;
  }

  /** Queues the newly appended entry at `index`. */
  add(index: number): void {
    assert(index === this.#host.table.last, 'log: a new entry is not the last one');
    this.#firstUnwrittenIndex = Math.min(this.#firstUnwrittenIndex, index);
    this.pendingBytes += this.#host.table.length(index);
  }

  /** Whether the entry at `index` is not part of any write. */
  isUnwritten(index: number): boolean {
    return index >= this.#firstUnwrittenIndex;
  }

  /** Writes all entries, now or after the write in flight. */
  flush(): void {
    if (this.#firstUnwrittenIndex > this.#host.table.last) return;
    this.#flushRequested = true;
    if (!this.#inFlightLastEntry) this.#start();
  }

  /** Starts the next write if one was requested. The caller makes sure that no write is in flight. */
  #start(): void {
    if (!this.#flushRequested || this.#host.hasFailed()) return;
    assert(this.#inFlightLastEntry === undefined, 'log: a write begins before the last one has ended');
    const batch = this.#nextBatch();
    const lastEntry = batch[batch.length - 1]!;
    this.#inFlightFirstIndex = batch[0]!.index;
    this.#inFlightLastEntry = lastEntry;
    this.#inFlightBytes = 0;
    for (let i = 0; i < batch.length; i++) this.#inFlightBytes += batch[i]!.bytes.length;
    this.#firstUnwrittenIndex = lastEntry.index + 1;
    this.#flushRequested = this.#firstUnwrittenIndex <= this.#host.table.last;
    const { writer, supply } = this.#files;
    writer.write(batch, this.#onWriteEnded);
    // Prepares the spare segment at the first write rather than in `openLog`: only then has the host set `onFailed`.
    if (this.#isFirstWrite && !this.#host.hasFailed()) supply.prepare();
  }

  /** The entries of the next write. All of them are in the cache, which never evicts an entry before it is durable. */
  #nextBatch(): Entry[] {
    const { table, options } = this.#host;
    const { cache } = this.#files;
    const first = cache.get(this.#firstUnwrittenIndex);
    assert(first !== undefined, 'log: an unwritten entry is not in the cache');
    const batch = [first];
    let bytes = first.bytes.length;
    // On a small disk, segments are small; a batch should fit in one.
    const maxBytes = Math.min(options.batchBytes, this.#host.segmentBytes() - SEGMENT_HEADER_BYTES - 2 * SECTOR);
    for (let index = this.#firstUnwrittenIndex + 1; index <= table.last; index++) {
      bytes += table.length(index);
      if (bytes > maxBytes) break;
      batch.push(cache.get(index)!);
    }
    return batch;
  }

  readonly #onWriteEnded = (error: DiskError | undefined): void => {
    const lastEntry = this.#inFlightLastEntry!;
    this.#inFlightLastEntry = undefined;
    this.pendingBytes = this.#firstUnwrittenIndex > this.#host.table.last ? 0 : this.pendingBytes - this.#inFlightBytes;
    this.#host.written(error);
    this.#start();
    if (!this.#host.hasFailed()) {
      assert(this.pendingBytes >= 0, 'log: wrote more bytes than were appended');
      this.#isFirstWrite = false;
      this.#files.cache.evict(this.#host.options.cacheBytes, this.#firstPinnedIndex);
      if (lastEntry.index <= this.lastDurable) this.#host.persisted(lastEntry.index, lastEntry.term);
      this.#wake(this.lastDurable);
    }
    if (!this.#inFlightLastEntry) this.#onIdle?.();
  };

  /** First entry that must stay in memory. All entries before it are durable. */
  get #firstPinnedIndex(): number {
    return this.#inFlightLastEntry
      ? Math.min(this.#inFlightFirstIndex, this.#firstUnwrittenIndex)
      : this.#firstUnwrittenIndex;
  }

  get lastDurable(): number {
    return this.#firstPinnedIndex - 1;
  }

  /**
   * Resolves when all entries up to `index` are durable, or after `release`. The caller then checks whether the log
   * still holds its entry.
   */
  durable(index: number): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.push({ index, resolve });
      this.#wake(this.lastDurable);
    });
  }

  /** Wakes all waiters. Called when the log has failed, was replaced or was closed. */
  release(): void {
    this.#wake(Number.POSITIVE_INFINITY);
  }

  #wake(durableIndex: number): void {
    if (this.#waiters.length === 0) return;
    const readyWaiters = this.#waiters.filter(({ index }) => index <= durableIndex);
    this.#waiters = this.#waiters.filter(({ index }) => index > durableIndex);
    for (const { resolve } of readyWaiters) resolve();
  }

  /** Called when the write in flight has to wait for disk space. */
  stalled(): void {
    this.#onIdle?.();
  }

  /** Begins no more writes in this generation. */
  cancel(): void {
    this.#flushRequested = false;
  }

  /** Resolves when no write is in flight. Abandons a write that waits for disk space. */
  async idle(): Promise<void> {
    while (this.#inFlightLastEntry && !this.#files.writer.stalled)
      await new Promise<void>((resolve) => (this.#onIdle = resolve));
    this.#inFlightLastEntry = undefined;
  }

  /** Starts a new generation whose first entry has index `first`. */
  restart(files: WriteFiles, first: number): void {
    assert(this.#inFlightLastEntry === undefined, 'log: a generation begins during a write');
    this.#files = files;
    this.#firstUnwrittenIndex = first;
    this.pendingBytes = 0;
    this.#isFirstWrite = true;
    this.release();
  }
}
