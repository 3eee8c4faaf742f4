/**
 * A segment: one file of the write-ahead log. It has a fixed size, is created in advance, and is filled with the
 * pattern.
 *
 * ```
 *  0  u32   magic 0x31534c44 ("DLS1")
 *  4  u32   CRC32C of bytes 8 … 511
 *  8  u32   format: 1
 * 12  u32   generation
 * 16  u32   number of the segment
 * 20  u32   reserved: 0
 * 24  u64   size of the file, bytes
 * 32  16 B  directory identity
 * 48  zeros
 * 512 batches
 * ```
 *
 * A new segment gets a temporary name until it is durable; then it is renamed and the directory synced. So a file with
 * the name of a segment is complete. The header contains the file size, which reveals a truncated file.
 */

import { equalBytes, getU32, getU64, putU32, putU64 } from '../../../shared/base/bytes.js';
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import type { Disk, DiskError, DiskFile } from '../../../shared/env/env.js';
import { type DataDir, join, TEMP_SUFFIX } from '../files.js';
import type { Crc32c } from '../types.js';
import { fillPattern, SECTOR, type SegmentId } from './sector.js';

export const SEGMENT_HEADER_BYTES = SECTOR;
export const SEGMENT_MAGIC = 0x31534c44;
const SEGMENT_FORMAT = 1;
/** The generation of a log that no installed snapshot has replaced yet. */
export const FIRST_GENERATION = 1;

/** Field offsets of the layout above. */
export const SegmentOffset = {
  magic: 0,
  crc: 4,
  format: 8,
  generation: 12,
  segment: 16,
  reserved: 20,
  size: 24,
  identity: 32,
  zeros: 48,
} as const;

/**
 * Size limit for a generation's first segment, kept small because the log waits for its creation. Later segments are
 * created in the background.
 */
export const FIRST_SEGMENT_BYTES = 4 * 1024 * 1024;
/** Bytes per write when prefilling a segment. Kept small so that log writes are not delayed for long. */
const CHUNK_BYTES = 256 * 1024;
/**
 * Bytes per prefill write while a batch waits for the segment. Larger, because every write is costly on a slow disk.
 */
const URGENT_CHUNK_BYTES = 4 * 1024 * 1024;
const NAME_PATTERN = /^wal-(\d{10})-(\d{10})\.seg$/;

export function segmentName(generation: number, segment: number): string {
  return `wal-${String(generation).padStart(10, '0')}-${String(segment).padStart(10, '0')}.seg`;
}

/** Reads generation and number from the name of a segment. Returns undefined for every other name. */
export function parseSegmentName(name: string): { generation: number; segment: number } | undefined {
  const match = NAME_PATTERN.exec(name);
  return match ? { generation: Number(match[1]), segment: Number(match[2]) } : undefined;
}

export function encodeSegmentHeader(segmentId: SegmentId, size: number, crc32c: Crc32c): Uint8Array {
  const bytes = new Uint8Array(SEGMENT_HEADER_BYTES);
  putU32(bytes, SegmentOffset.magic, SEGMENT_MAGIC);
  putU32(bytes, SegmentOffset.format, SEGMENT_FORMAT);
  putU32(bytes, SegmentOffset.generation, segmentId.generation);
  putU32(bytes, SegmentOffset.segment, segmentId.segment);
  putU64(bytes, SegmentOffset.size, 'log: size of the segment', size);
  bytes.set(segmentId.identity, SegmentOffset.identity);
  putU32(bytes, SegmentOffset.crc, crc32c(bytes.subarray(8)));
  return bytes;
}

/**
 * Validates a segment's header against `place`. `file` is the whole file. Returns the problem, or undefined if valid.
 */
export function segmentFault(file: Uint8Array, segmentId: SegmentId, crc32c: Crc32c): string | undefined {
  if (file.length < SEGMENT_HEADER_BYTES) return 'the segment is cut short';
  if (getU32(file, SegmentOffset.magic) !== SEGMENT_MAGIC) return 'the segment does not begin with DLS1';
  const crc = crc32c(file.subarray(8, SEGMENT_HEADER_BYTES)) >>> 0;
  if (crc !== getU32(file, SegmentOffset.crc)) return 'wrong CRC of the segment header';
  if (getU32(file, SegmentOffset.format) !== SEGMENT_FORMAT) return 'unknown format of the segment';
  const identity = file.subarray(SegmentOffset.identity, SegmentOffset.identity + segmentId.identity.length);
  if (!equalBytes(identity, segmentId.identity)) return 'the segment belongs to another directory';
  const generation = getU32(file, SegmentOffset.generation);
  const segment = getU32(file, SegmentOffset.segment);
  if (generation !== segmentId.generation || segment !== segmentId.segment) {
    return `the segment is number ${segment} of generation ${generation}, but its name does not match`;
  }
  const size = getU64(file, SegmentOffset.size);
  if (size !== file.length) return `the segment has ${file.length} bytes, but its header says ${size}`;
  return undefined;
}

interface FillOptions {
  readonly place: SegmentId;
  readonly from: number;
  readonly to: number;
  /** Called after each chunk, which ends at `end`. True stops the filling. */
  readonly stopped: (end: number) => boolean;
  /** Whether a log write is waiting for this segment file. */
  readonly isUrgent: () => boolean;
}

/**
 * Fills part of a file (at least one sector) with the fill pattern (sector.ts), chunk by chunk. Chunks are aligned to
 * their size.
 */
function fillFile(file: DiskFile, fillOptions: FillOptions, done: (error?: DiskError) => void): void {
  const { place, to } = fillOptions;
  let chunk = new Uint8Array(0);
  const writeChunkAt = (at: number): void => {
    const size = fillOptions.isUrgent() ? URGENT_CHUNK_BYTES : CHUNK_BYTES;
    const length = Math.min(size - (at % size), to - at);
    if (chunk.length < length) chunk = new Uint8Array(length);
    const part = chunk.subarray(0, length);
    fillPattern(place, at, part);
    file.write(part, at, (error) => {
      const end = at + part.length;
      if (error || fillOptions.stopped(end) || end >= to) done(error);
      else writeChunkAt(end);
    });
  };
  writeChunkAt(fillOptions.from);
}

/**
 * Durably overwrites the file between `from` and `to` with the fill pattern (sector.ts), so that no old data can come
 * back. Rejects with DiskError.
 */
export async function refill(disk: Disk, path: string, segmentId: SegmentId, from: number, to: number): Promise<void> {
  if (from >= to) return;
  const file = disk.open(path);
  try {
    await new Promise<void>((resolve, reject) => {
      fillFile(file, { place: segmentId, from, to, stopped: () => false, isUrgent: () => false }, (error) =>
        error ? reject(error) : resolve(),
      );
    });
    file.syncSync();
  } finally {
    file.close();
  }
}

/** Describes a segment to create. */
interface SegmentSpec extends DataDir {
  readonly place: SegmentId;
  readonly size: number;
  /**
   * If true, the file is filled by small durable writes, so the event loop is never blocked for long. If false, it is
   * synced once at the end.
   */
  readonly background: boolean;
}

/** Creates a segment. It replaces an existing one of the same name that was never written to. */
export class SegmentCreation {
  readonly #spec: SegmentSpec;
  readonly #path: string;
  #onEnded: (error?: DiskError) => void;
  #stopped = false;
  #isUrgent = false;
  /** Bytes that are not written yet. */
  unwrittenBytes: number;

  /** Starts creating the file. Calls `done` once, later. Throws DiskError if the file cannot be created. */
  constructor(spec: SegmentSpec, done: (error?: DiskError) => void) {
    this.#spec = spec;
    this.unwrittenBytes = spec.size;
    this.#path = join(spec.directory, segmentName(spec.place.generation, spec.place.segment));
    this.#onEnded = done;
    this.#begin();
  }

  /** Switches to larger writes, because a batch is waiting for the segment. */
  hurry(): void {
    this.#isUrgent = true;
  }

  /**
   * Cancels the creation. Calls `onStopped` instead of `done`, after the current write has ended and the unfinished
   * file is removed.
   */
  stop(onStopped: () => void): void {
    this.#stopped = true;
    this.#onEnded = onStopped;
  }

  #begin(): void {
    const { disk, place, size, crc32c, background } = this.#spec;
    const tempPath = this.#path + TEMP_SUFFIX;
    if (disk.exists(tempPath)) disk.unlink(tempPath);
    const file = disk.open(tempPath, { create: true, exclusive: true, dsync: background });
    file.write(encodeSegmentHeader(place, size, crc32c), 0, (writeError) => {
      const stopped = (end: number): boolean => {
        this.unwrittenBytes = size - end;
        return this.#stopped;
      };
      const fillOptions = { place, from: SEGMENT_HEADER_BYTES, to: size, stopped, isUrgent: () => this.#isUrgent };
      if (writeError || this.#stopped) this.#end(file, writeError);
      else fillFile(file, fillOptions, (error) => this.#end(file, error));
    });
  }

  #end(file: DiskFile, writeError: DiskError | undefined): void {
    const finishError = catchDiskError(() => {
      if (!writeError && !this.#stopped && !this.#spec.background) file.syncSync();
      file.close();
      if (writeError || this.#stopped) this.#spec.disk.unlink(this.#path + TEMP_SUFFIX);
      else this.#publish();
    });
    this.#onEnded(writeError ?? finishError);
  }

  #publish(): void {
    this.#spec.disk.rename(this.#path + TEMP_SUFFIX, this.#path);
    this.#spec.disk.syncDir(this.#spec.directory);
  }
}

/** Creates a segment and waits until it is durable. Rejects with DiskError. */
export function makeSegment(spec: SegmentSpec): Promise<void> {
  return new Promise((resolve, reject) => {
    new SegmentCreation(spec, (error) => (error ? reject(error) : resolve()));
  });
}
