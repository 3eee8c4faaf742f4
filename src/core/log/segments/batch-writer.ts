/**
 * Writes batches, one at a time. The writer assigns each batch a place in a segment, stages it in one contiguous
 * buffer, and writes that buffer through an O_DSYNC descriptor. It reuses the buffer only after the write has
 * completed.
 *
 * A copy-on-write file system (btrfs, ZFS) may run out of space even when the log writes into a segment that was filled
 * before. It is then unknown how much of the batch reached the disk. So the writer writes the same bytes to the same
 * place again, as often as necessary, and writes nothing else until all of them are durable. This leaves no gap, and
 * recovery cannot mistake another batch for this one.
 */
import { assert } from '../../../shared/base/assert.js';
import type { DiskError } from '../../../shared/env/env.js';
import type { Entry } from '../../raft/types.js';
import type { Crc32c } from '../types.js';
import { BATCH_HEADER_BYTES, batchBytes, writeBatchHeader } from './batch.js';
import { SECTOR } from './sector.js';
import { SEGMENT_HEADER_BYTES } from './segment.js';
import type { OpenSegment, SegmentSupply } from './segment-supply.js';

/** A staging buffer of more than this many bytes is released after the write. */
const MAX_KEPT_STAGING_BYTES = 8 * 1024 * 1024;
const INITIAL_STAGING_BYTES = 64 * 1024;

interface WriterOptions {
  readonly supply: SegmentSupply;
  readonly current: OpenSegment;
  /** Where the next batch begins in the current segment. */
  readonly offset: number;
  /** Number of the next batch. */
  readonly number: number;
  readonly crc32c: Crc32c;
  /** Measures how long writes take. */
  readonly times: { begin(): void; end(): void };
  /** Called with the segment and offset of each record in the current batch, before the write begins. */
  readonly onPlaced: (entry: Entry, segment: number, offset: number) => void;
  /**
   * Receives the error when the disk had no space for the current batch; the owner must then call `retry`. Receives
   * undefined when a later attempt succeeds.
   */
  readonly onDiskFull: (diskFullError: DiskError | undefined) => void;
}

export class BatchWriter {
  readonly #options: WriterOptions;
  #currentSegment: OpenSegment;
  #offset: number;
  #nextBatchNumber: number;
  #stagingBuffer = new Uint8Array(INITIAL_STAGING_BYTES);
  /** The callback of the current write; undefined when there is none. */
  #onBatchDone: ((error?: DiskError) => void) | undefined;
  readonly #finish = (error?: DiskError): void => {
    const done = this.#onBatchDone!;
    this.#onBatchDone = undefined;
    if (this.#stagingBuffer.length > MAX_KEPT_STAGING_BYTES)
      this.#stagingBuffer = new Uint8Array(INITIAL_STAGING_BYTES);
    done(error);
  };
  readonly #onWritten = (error?: DiskError): void => {
    assert(this.#writing, 'log: a write has ended twice');
    this.#options.times.end();
    this.#writing = false;
    const diskFullError = error?.code === 'full' ? error : undefined;
    const shouldReportSpace = this.#diskWasFull || diskFullError !== undefined;
    this.#diskWasFull = diskFullError !== undefined;
    if (shouldReportSpace) this.#options.onDiskFull(diskFullError);
    if (!diskFullError) this.#finish(error);
  };
  #waitingForSegment = false;
  /** The current batch as it is written, and its offset in the current segment. */
  #stagedBatch: Uint8Array = this.#stagingBuffer;
  #batchOffset = 0;
  #writing = false;
  #diskWasFull = false;

  constructor(options: WriterOptions) {
    this.#options = options;
    this.#currentSegment = options.current;
    this.#offset = options.offset;
    this.#nextBatchNumber = options.number;
  }

  get segment(): number {
    return this.#currentSegment.place.segment;
  }

  /** Unused bytes at the end of the current segment. */
  get unusedBytes(): number {
    return this.#currentSegment.size - this.#offset;
  }

  get segmentBytes(): number {
    return this.#currentSegment.size;
  }

  /**
   * Whether the current batch waits for disk space, either in its segment or for a new one, and no write is in
   * progress.
   */
  get stalled(): boolean {
    if (this.#waitingForSegment) return this.#options.supply.stalled || this.#options.supply.closed;
    return this.#diskWasFull && !this.#writing;
  }

  /** Repeats the write that the disk had no space for. */
  retry(): void {
    if (this.#diskWasFull && !this.#writing) this.#submit();
  }

  /** Writes `entries` (at least one) as a batch, and calls `done` when it is durable. Calls must not overlap. */
  write(entries: readonly Entry[], done: (error?: DiskError) => void): void {
    assert(this.#onBatchDone === undefined, 'log: two writes in flight');
    assert(!this.#diskWasFull, 'log: a batch overtakes one that waits for disk space');
    this.#onBatchDone = done;
    let recordBytes = 0;
    for (let i = 0; i < entries.length; i++) recordBytes += entries[i]!.bytes.length;
    if (this.#offset + batchBytes(recordBytes) <= this.#currentSegment.size)
      this.#writeToCurrentSegment(entries, recordBytes);
    else this.#writeToNextSegment(entries, recordBytes);
  }

  #writeToNextSegment(entries: readonly Entry[], recordBytes: number): void {
    this.#waitingForSegment = true;
    this.#options.supply.take(recordBytes, (error, segment) => {
      this.#waitingForSegment = false;
      if (segment) {
        this.#moveTo(segment);
        this.#writeToCurrentSegment(entries, recordBytes);
        this.#options.supply.prepare();
      } else this.#finish(error);
    });
  }

  close(): void {
    this.#currentSegment.file.close();
  }

  #moveTo(segment: OpenSegment): void {
    assert(segment.place.segment === this.segment + 1, 'log: the numbers of the segments have a gap');
    this.#currentSegment.file.close();
    this.#currentSegment = segment;
    this.#offset = SEGMENT_HEADER_BYTES;
  }

  #writeToCurrentSegment(entries: readonly Entry[], recordBytes: number): void {
    const { place } = this.#currentSegment;
    const offset = this.#offset;
    const bytes = this.#stage(entries, recordBytes, place.segment, offset);
    assert(offset % SECTOR === 0, 'log: a batch does not begin at a sector');
    assert(offset + bytes.length <= this.#currentSegment.size, 'log: a batch does not fit in its segment');
    const fields = {
      number: this.#nextBatchNumber,
      length: recordBytes,
      count: entries.length,
      firstIndex: entries[0]!.index,
    };
    assert(entries[fields.count - 1]!.index === fields.firstIndex + fields.count - 1, 'log: a batch has a gap');
    writeBatchHeader(bytes, fields, place, offset, this.#options.crc32c);
    this.#nextBatchNumber++;
    this.#offset += bytes.length;
    this.#stagedBatch = bytes;
    this.#batchOffset = offset;
    this.#submit();
  }

  #submit(): void {
    this.#writing = true;
    this.#options.times.begin();
    this.#currentSegment.file.write(this.#stagedBatch, this.#batchOffset, this.#onWritten);
  }

  #stage(entries: readonly Entry[], recordBytes: number, segment: number, offset: number): Uint8Array {
    const totalBytes = batchBytes(recordBytes);
    if (this.#stagingBuffer.length < totalBytes)
      this.#stagingBuffer = new Uint8Array(Math.max(totalBytes, this.#stagingBuffer.length * 2));
    let at = BATCH_HEADER_BYTES;
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      this.#stagingBuffer.set(entry.bytes, at);
      this.#options.onPlaced(entry, segment, offset + at);
      at += entry.bytes.length;
    }
    return this.#stagingBuffer.subarray(0, totalBytes);
  }
}
