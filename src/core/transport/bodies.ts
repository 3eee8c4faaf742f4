/**
 * The raw bytes of incoming messages: the records of an append, the payload of a forward, a part of a snapshot, a
 * peer request. The bytes of each message have their own memory, which is never reused, and entries are views of it. So
 * they stay valid for as long as anything refers to them. Everything is verified while it arrives: a record as soon as
 * it is complete, a payload piece by piece.
 */
import { getU32 } from '../../shared/base/bytes.js';
import { RECORD_HEADER_BYTES, RecordOffset, verifyRecord } from '../log/record.js';
import type { Crc32c } from '../log/types.js';
import type { AppendRequest, Entry } from '../raft/types.js';
import { type Body, FrameError } from './frame.js';
import type { Forward } from './types.js';

/**
 * Messages up to this size are allocated from a shared slab, because a separate allocation would dominate their cost.
 */
const SMALL_BYTES = 2048;
const SLAB_BYTES = 16_384;
const NO_ENTRIES: Entry[] = [];
let slab = new Uint8Array(0);
let slabUsedBytes = 0;

/**
 * Returns zeroed memory, aligned to 8 bytes. A slab holds only records. Records that arrive together are usually kept
 * and dropped together, so a single record rarely keeps a slab alive.
 */
function allocate(bytes: number): Uint8Array {
  if (bytes > SMALL_BYTES) return new Uint8Array(bytes);
  if (slabUsedBytes + bytes > slab.length) {
    slab = new Uint8Array(SLAB_BYTES);
    slabUsedBytes = 0;
  }
  const from = slabUsedBytes;
  slabUsedBytes = (from + bytes + 7) & ~7;
  return slab.subarray(from, from + bytes);
}

/** A message whose raw bytes are still arriving. */
type Unfinished<T> = { -readonly [field in keyof T]: T[field] };

/**
 * Receives and verifies the log records of an append. They must pass their CRCs, match the announced count, and have
 * consecutive indexes from prevIndex + 1. Their terms must not fall, must be at least prevTerm, and must not exceed the
 * leader's term (true for every log, Raft §5.3).
 */
export class RecordsBody implements Body {
  readonly #crc32c: Crc32c;
  readonly #append: Unfinished<AppendRequest>;
  readonly #entryCount: number;
  readonly #deliver: (append: AppendRequest) => void;
  readonly #bytes: Uint8Array;
  #entries: Entry[] = NO_ENTRIES;
  #filledBytes = 0;
  /** All bytes before this position have been verified. */
  #verifiedBytes = 0;
  #lastTerm: number;

  /** `append` starts without entries. It is passed to `deliver` once all `count` entries have arrived. */
  constructor(
    crc32c: Crc32c,
    append: Unfinished<AppendRequest>,
    count: number,
    totalBytes: number,
    deliver: (append: AppendRequest) => void,
  ) {
    this.#crc32c = crc32c;
    this.#append = append;
    this.#entryCount = count;
    this.#deliver = deliver;
    this.#bytes = allocate(totalBytes);
    this.#lastTerm = append.prevTerm;
  }

  push(bytes: Uint8Array, from: number, to: number): void {
    this.#bytes.set(from === 0 && to === bytes.length ? bytes : bytes.subarray(from, to), this.#filledBytes);
    this.#filledBytes += to - from;
    while (this.#filledBytes - this.#verifiedBytes >= RECORD_HEADER_BYTES) {
      const end =
        this.#verifiedBytes +
        RECORD_HEADER_BYTES +
        getU32(this.#bytes, this.#verifiedBytes + RecordOffset.payloadLength);
      if (end > this.#bytes.length) throw new FrameError('malformed', 'a record reaches beyond its message');
      if (end > this.#filledBytes) return;
      this.#verifyNextRecord(end);
    }
  }

  finish(): void {
    if (this.#verifiedBytes !== this.#bytes.length || this.#entries.length !== this.#entryCount) {
      throw new FrameError('malformed', `an append does not hold the ${this.#entryCount} records it announced`);
    }
    this.#append.entries = this.#entries;
    this.#deliver(this.#append);
  }

  #verifyNextRecord(end: number): void {
    const index = this.#append.prevIndex + 1 + this.#entries.length;
    const header = verifyRecord(this.#bytes, this.#verifiedBytes, this.#crc32c);
    if (header === undefined) throw new FrameError('malformed', `the record for index ${index} is damaged`);
    if (header.index !== index) {
      throw new FrameError('malformed', `a record of index ${header.index} stands where ${index} belongs`);
    }
    if (header.term < this.#lastTerm || header.term > this.#append.term) {
      throw new FrameError(
        'malformed',
        `the record of index ${index} has term ${header.term}; it must be from ${this.#lastTerm} to ${this.#append.term}`,
      );
    }
    this.#lastTerm = header.term;
    const isOnlyRecord = this.#verifiedBytes === 0 && end === this.#bytes.length;
    const bytes = isOnlyRecord ? this.#bytes : this.#bytes.subarray(this.#verifiedBytes, end);
    const entry = { index, term: header.term, bytes };
    // `[entry]` has a capacity of one element; `push` on an empty array allocates seventeen.
    if (this.#entries.length === 0) this.#entries = [entry];
    else this.#entries.push(entry);
    this.#verifiedBytes = end;
  }
}

/** Receives the payload of a forwarded entry, leaving space for the record header in front of it. */
export class PayloadBody implements Body {
  readonly #crc32c: Crc32c;
  readonly #forward: Unfinished<Forward>;
  readonly #deliver: (forward: Forward) => void;
  readonly #record: Uint8Array;
  #filledBytes = RECORD_HEADER_BYTES;
  #crc = 0;

  /** `forward` starts without a record. It is passed to `deliver` once the record has arrived. */
  constructor(crc32c: Crc32c, forward: Unfinished<Forward>, totalBytes: number, deliver: (forward: Forward) => void) {
    this.#crc32c = crc32c;
    this.#forward = forward;
    this.#deliver = deliver;
    this.#record = allocate(RECORD_HEADER_BYTES + totalBytes);
  }

  push(bytes: Uint8Array, from: number, to: number): void {
    this.#record.set(from === 0 && to === bytes.length ? bytes : bytes.subarray(from, to), this.#filledBytes);
    this.#filledBytes += to - from;
    this.#crc = this.#crc32c(bytes, this.#crc, from, to);
  }

  finish(): void {
    if (this.#crc >>> 0 !== this.#forward.payloadCrc) {
      throw new FrameError('malformed', 'the payload of a forwarded entry does not match its CRC');
    }
    this.#forward.record = this.#record;
    this.#deliver(this.#forward);
  }
}

/** Receives the raw bytes of a snapshot or peer message. They must be non-empty and match the announced CRC. */
export class BytesBody implements Body {
  readonly #crc32c: Crc32c;
  readonly #expectedCrc: number;
  readonly #deliver: (bytes: Uint8Array) => void;
  readonly #bytes: Uint8Array;
  #filledBytes = 0;
  #crc = 0;

  constructor(crc32c: Crc32c, expectedCrc: number, totalBytes: number, deliver: (bytes: Uint8Array) => void) {
    if (totalBytes === 0) throw new FrameError('malformed', 'a message whose raw part is without bytes');
    this.#crc32c = crc32c;
    this.#expectedCrc = expectedCrc;
    this.#deliver = deliver;
    this.#bytes = new Uint8Array(totalBytes);
  }

  push(bytes: Uint8Array, from: number, to: number): void {
    this.#bytes.set(bytes.subarray(from, to), this.#filledBytes);
    this.#filledBytes += to - from;
    this.#crc = this.#crc32c(bytes, this.#crc, from, to);
  }

  finish(): void {
    if (this.#crc >>> 0 !== this.#expectedCrc) {
      throw new FrameError('malformed', 'the raw part of a message does not match its CRC');
    }
    this.#deliver(this.#bytes);
  }
}
