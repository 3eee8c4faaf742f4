/**
 * The header of a record. A record is one entry of the log, with the same bytes on the wire, on disk and in memory.
 *
 * ```
 *  0  u32  magic 0x31454c44 ("DLE1")
 *  4  u32  CRC32C of bytes 8 … 63
 *  8  u64  index
 * 16  u64  term
 * 24  u64  log time, ms: stamped by the leader, never lower than that of the entry before
 * 32  u64  the leader's wall clock, ms since the Unix epoch, for deadlines that are dates. It may be ahead
 * 40  u32  payload length, bytes
 * 44  u32  CRC32C of the payload
 * 48  u8   type: 0 no-op, 1 data, 2 config, 3 round
 * 49  u8   format of the record: 1
 * 50  u16  flags: 0
 * 52  u32  wall lead: by how many ms that wall clock is ahead, as by a pending outage. Applying ignores it
 * 56  u64  reserved: 0
 * 64  payload
 * ```
 *
 * All integers are little-endian. The u64 fields are safe integers (below 2^53).
 *
 * The code that encodes a payload reserves 64 bytes in front of it and computes the payload's CRC. The leader fills in
 * these 64 bytes once, and the record never changes after that.
 */
import { getU32, getU64, putU32, putU64 } from '../../shared/base/bytes.js';
import type { Crc32c } from './types.js';

/** Bytes of the header, which are reserved in front of every payload. */
export const RECORD_HEADER_BYTES = 64;
export const RECORD_MAGIC = 0x31454c44;
export const RECORD_FORMAT = 1;

/** Field offsets of the layout above. */
export const RecordOffset = {
  magic: 0,
  headerCrc: 4,
  index: 8,
  term: 16,
  logTime: 24,
  wall: 32,
  payloadLength: 40,
  payloadCrc: 44,
  type: 48,
  format: 49,
  flags: 50,
  wallLead: 52,
  reserved: 56,
} as const;

/** The header fields that the leader sets. Times are in milliseconds; all but `type` are safe integers. */
interface RecordFields {
  readonly index: number;
  readonly term: number;
  readonly logTime: number;
  readonly wall: number;
  /** How far `wall` is ahead of the leader's real clock, in ms. Default 0. */
  readonly wallLead?: number;
  /** The entry type: 0 no-op, 1 data, 2 config, 3 round. */
  readonly type: number;
}

export interface Header extends Required<RecordFields> {
  /** Bytes of the payload that follows the header. */
  readonly payloadLength: number;
  readonly payloadCrc: number;
}

/**
 * Fills in the header in place. `record` consists of 64 unused bytes (magic 0) and the payload, whose CRC32C is
 * `payloadCrc`. Throws if the header is already filled in, because a record must never be sealed twice, or if a field
 * is out of range.
 */
export function writeRecordHeader(record: Uint8Array, fields: RecordFields, payloadCrc: number, crc32c: Crc32c): void {
  if (record.length < RECORD_HEADER_BYTES) {
    throw new Error(`record: needs ${RECORD_HEADER_BYTES} bytes of space for its header, has ${record.length}`);
  }
  if (getU32(record, RecordOffset.magic) !== 0) throw new Error('record: is sealed already');
  if (!Number.isInteger(fields.type) || fields.type < 0 || fields.type > 255) {
    throw new Error(`record: type must be a byte, not ${fields.type}`);
  }
  putU64(record, RecordOffset.index, 'record: index', fields.index);
  putU64(record, RecordOffset.term, 'record: term', fields.term);
  putU64(record, RecordOffset.logTime, 'record: log time', fields.logTime);
  putU64(record, RecordOffset.wall, 'record: wall clock', fields.wall);
  putU32(record, RecordOffset.payloadLength, record.length - RECORD_HEADER_BYTES);
  putU32(record, RecordOffset.payloadCrc, payloadCrc);
  record[RecordOffset.type] = fields.type;
  record[RecordOffset.format] = RECORD_FORMAT;
  record.fill(0, RecordOffset.flags, RECORD_HEADER_BYTES);
  putU32(record, RecordOffset.wallLead, fields.wallLead ?? 0);
  putU32(record, RecordOffset.headerCrc, crc32c(record, 0, RecordOffset.index, RECORD_HEADER_BYTES));
  putU32(record, RecordOffset.magic, RECORD_MAGIC);
}

/** Reads the header of a record that was already verified. Throws RangeError if fewer than 64 bytes are left. */
export function readHeader(record: Uint8Array, offset = 0): Header {
  if (offset < 0 || offset + RECORD_HEADER_BYTES > record.length) throw new RangeError('record: no whole header there');
  return {
    index: getU64(record, offset + RecordOffset.index),
    term: getU64(record, offset + RecordOffset.term),
    logTime: getU64(record, offset + RecordOffset.logTime),
    wall: getU64(record, offset + RecordOffset.wall),
    wallLead: getU32(record, offset + RecordOffset.wallLead),
    type: record[offset + RecordOffset.type]!,
    payloadLength: getU32(record, offset + RecordOffset.payloadLength),
    payloadCrc: getU32(record, offset + RecordOffset.payloadCrc),
  };
}

/** The real Unix time in ms at which the leader created an entry: after its writes arrived, before their replies. */
export const stampedMs = ({ wall, wallLead }: Header): number => wall - wallLead;

/** Whether a sealed record holds entry `index` of `term`. */
export function isRecordOf(record: Uint8Array, index: number, term: number): boolean {
  return getU64(record, RecordOffset.index) === index && getU64(record, RecordOffset.term) === term;
}

/**
 * Verifies the record at `offset` and returns its header. Returns undefined unless all of this holds: magic and format
 * are known, both CRCs are right, the payload ends within `bytes`, and the u64 fields are safe integers.
 */
export function verifyRecord(bytes: Uint8Array, offset: number, crc32c: Crc32c): Header | undefined {
  const header = verifyHeader(bytes, offset, crc32c);
  if (!header) return undefined;
  const payloadOffset = offset + RECORD_HEADER_BYTES;
  const end = payloadOffset + header.payloadLength;
  if (crc32c(bytes, 0, payloadOffset, end) >>> 0 !== header.payloadCrc) return undefined;
  return header;
}

/** Like `verifyRecord`, but does not check the payload's CRC. */
export function verifyHeader(bytes: Uint8Array, offset: number, crc32c: Crc32c): Header | undefined {
  if (offset < 0 || offset + RECORD_HEADER_BYTES > bytes.length) return undefined;
  const payloadOffset = offset + RECORD_HEADER_BYTES;
  if (getU32(bytes, offset + RecordOffset.magic) !== RECORD_MAGIC) return undefined;
  if (bytes[offset + RecordOffset.format] !== RECORD_FORMAT) return undefined;
  const headerCrc = crc32c(bytes, 0, offset + RecordOffset.index, payloadOffset) >>> 0;
  if (headerCrc !== getU32(bytes, offset + RecordOffset.headerCrc)) return undefined;
  const header = readHeader(bytes, offset);
  return payloadOffset + header.payloadLength <= bytes.length && hasSafeNumbers(header) ? header : undefined;
}

function hasSafeNumbers({ index, term, logTime, wall }: Header): boolean {
  return (
    Number.isSafeInteger(index) &&
    Number.isSafeInteger(term) &&
    Number.isSafeInteger(logTime) &&
    Number.isSafeInteger(wall)
  );
}
