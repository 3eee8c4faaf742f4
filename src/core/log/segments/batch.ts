/**
 * A batch: the entries that one write makes durable. It is the unit of recovery.
 *
 * A batch is a header of one sector, then the records without gaps, then zeros up to a whole sector:
 *
 * ```
 *  0  u32  magic 0x31424c44 ("DLB1")
 *  4  u32  CRC32C of bytes 8 … 511, seeded with the place
 *  8  u64  number of the batch, gapless from 1
 * 16  u32  length of the records, bytes
 * 20  u32  number of records
 * 24  u32  CRC32C of all sectors after the header, seeded with the place
 * 28  u32  reserved: 0
 * 32  u64  index of the first record
 * 40  zeros
 * 512 records
 * ```
 *
 * The place is (directory identity, generation, segment, offset of the header).
 *
 * Invariants: a batch lies in one segment and begins at a sector; batch n + 1 is written only after batch n is durable.
 */
import { assert } from '../../../shared/base/assert.js';
import { getU32, getU64, putU32, putU64 } from '../../../shared/base/bytes.js';
import { RECORD_HEADER_BYTES, verifyHeader } from '../record.js';
import type { Crc32c } from '../types.js';
import { joinedCrc } from './joined-crc.js';
import { padToSector, placeSeed, SECTOR, type SegmentId } from './sector.js';

export const BATCH_HEADER_BYTES = SECTOR;
export const BATCH_MAGIC = 0x31424c44;

/** Average record length above which combining the records' stored CRCs is faster than recomputing them. */
const LONG_RECORD_BYTES = 8192;

/** Field offsets of the layout above. */
export const BatchOffset = {
  magic: 0,
  headerCrc: 4,
  number: 8,
  length: 16,
  count: 20,
  bodyCrc: 24,
  reserved: 28,
  firstIndex: 32,
  zeros: 40,
} as const;

export interface BatchHeader {
  readonly number: number;
  /** Bytes of the records, without the header and the padding. */
  readonly length: number;
  readonly count: number;
  readonly bodyCrc: number;
  readonly firstIndex: number;
}

/** The bytes of a segment, from its beginning. */
export interface SegmentBytes {
  readonly file: Uint8Array;
  readonly place: SegmentId;
}

/** The size on disk of a batch with `length` bytes of records. */
export function batchBytes(length: number): number {
  return BATCH_HEADER_BYTES + padToSector(length);
}

/** Fills in the header and the padding. `bytes` is the whole batch, with the records from byte 512 on. */
export function writeBatchHeader(
  bytes: Uint8Array,
  fields: Omit<BatchHeader, 'bodyCrc'>,
  segmentId: SegmentId,
  offset: number,
  crc32c: Crc32c,
): void {
  assert(bytes.length === batchBytes(fields.length), 'log: the batch and its records differ in length');
  const seed = placeSeed(segmentId, offset, crc32c);
  bytes.fill(0, 0, BATCH_HEADER_BYTES);
  bytes.fill(0, BATCH_HEADER_BYTES + fields.length);
  putU64(bytes, BatchOffset.number, 'log: batch number', fields.number);
  putU32(bytes, BatchOffset.length, fields.length);
  putU32(bytes, BatchOffset.count, fields.count);
  putU32(bytes, BatchOffset.bodyCrc, crc32c(bytes, seed, BATCH_HEADER_BYTES));
  putU64(bytes, BatchOffset.firstIndex, 'log: first index', fields.firstIndex);
  putU32(bytes, BatchOffset.headerCrc, crc32c(bytes, seed, 8, BATCH_HEADER_BYTES));
  putU32(bytes, BatchOffset.magic, BATCH_MAGIC);
}

/** Reads the batch header at `offset`. Returns undefined if it is invalid or was written for another location. */
export function readBatchHeader(segment: SegmentBytes, offset: number, crc32c: Crc32c): BatchHeader | undefined {
  const { file, place } = segment;
  if (getU32(file, offset + BatchOffset.magic) !== BATCH_MAGIC) return undefined;
  const crc = crc32c(file, placeSeed(place, offset, crc32c), offset + 8, offset + BATCH_HEADER_BYTES) >>> 0;
  if (crc !== getU32(file, offset + BatchOffset.headerCrc)) return undefined;
  return {
    number: getU64(file, offset + BatchOffset.number),
    length: getU32(file, offset + BatchOffset.length),
    count: getU32(file, offset + BatchOffset.count),
    bodyCrc: getU32(file, offset + BatchOffset.bodyCrc),
    firstIndex: getU64(file, offset + BatchOffset.firstIndex),
  };
}

/** Whether the sectors after the header match its checksum. The whole batch must lie within `file`. */
export function verifyBody(segment: SegmentBytes, header: BatchHeader, offset: number, crc32c: Crc32c): boolean {
  const { file, place } = segment;
  const body = file.subarray(offset + BATCH_HEADER_BYTES, offset + batchBytes(header.length));
  return crc32c(body, placeSeed(place, offset, crc32c)) >>> 0 === header.bodyCrc;
}

/**
 * Whether the records' stored CRCs combine to the already verified body CRC, in which case the payloads need no
 * separate check. Always false for short records.
 */
export function payloadCrcsMatch(segment: SegmentBytes, header: BatchHeader, offset: number, crc32c: Crc32c): boolean {
  const { file, place } = segment;
  if (header.length < LONG_RECORD_BYTES * header.count) return false;
  const end = offset + BATCH_HEADER_BYTES + header.length;
  let crc = placeSeed(place, offset, crc32c);
  let at = offset + BATCH_HEADER_BYTES;
  while (at < end) {
    const record = verifyHeader(file, at, crc32c);
    if (!record) return false;
    const payloadOffset = at + RECORD_HEADER_BYTES;
    crc = joinedCrc(crc32c(file, crc, at, payloadOffset), record.payloadCrc, record.payloadLength);
    at = payloadOffset + record.payloadLength;
  }
  return at === end && crc32c(file, crc, end, offset + batchBytes(header.length)) >>> 0 === header.bodyCrc;
}
