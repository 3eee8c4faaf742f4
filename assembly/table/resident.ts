/**
 * The *resident* size: the logical bytes that stay in the heap when every value is spilled (docs/internals/formats.md,
 * "Resident size"). It is replicated, so it depends on lengths alone, never on what this node has spilled. The rest of
 * the logical size is *spillable*.
 */
import { logicalSize, NODE_BYTES, REC_KEY, RecordHeader } from './record';
import { storedBytes, STUB_VALUE_BYTES, stubBytes } from './value';
import { RESIDENT_STATE } from '../layout';
import { MAX_ITEM_BYTES } from '../memory/arenas';
import { LARGEST_BLOCK, roundUp } from '../memory/alloc';
import { PAGE_BYTES } from '../memory/pages';


@unmanaged
export class Residency {
  spillable: u64; // spillable bytes of all records counted in the logical size
  spilled: u64; // spillable bytes that this node has actually spilled
  waste: u64; // page space that would be wasted if all those records were spilled
  limit: u64; // replicated limit of the resident size; 0: no limit and no spilling
  publishedBytes: u64; // resident size of the published state
  publishedLimit: u64;
}
export const residency = changetype<Residency>(RESIDENT_STATE);

/** Longest key that a stub can have. It exceeds any client key, and such a stub fits in STUB_PAGES. */
const MAX_STUB_KEY_BYTES: u32 = 96 << 10;
export const STUB_PAGES: u32 = 2;
/** Stubs with keys up to this length fill more than 99 % of a page, so their waste is ignored. */
const SHORT_KEY_BYTES: u32 = 400;

/** The resident size of a user record or a page. */
export function residentSize(keyLen: u32, valueLen: u32): u32 {
  const data = keyLen + valueLen;
  return logicalSize(valueLen > MAX_ITEM_BYTES || keyLen > MAX_STUB_KEY_BYTES ? data : min(data, stubBytes(keyLen)));
}

/** The resident size of a record; 0 if `record` is 0. */
export function residentOf(record: RecordHeader): u32 {
  return record ? residentSize(record.keyLength, record.valueLength) : 0;
}

/** The logical bytes that spilling this record would save, or 0 if it is never spilled. */
export function spillableOf(record: RecordHeader): u32 {
  const keyLen = record.keyLength;
  const valueLen = record.valueLength;
  return record.isSystem ? 0 : logicalSize(keyLen + valueLen) - inline.always(residentSize(keyLen, valueLen));
}

/** The page space that a record would use beyond its resident size once spilled, including any expiry index node. */
function wasteOf(record: RecordHeader): u32 {
  const bytes = REC_KEY + (spillableOf(record) != 0 ? stubBytes(record.keyLength) : storedBytes(record));
  const blockBytes = roundUp(bytes + (record.deadline != 0 ? NODE_BYTES : 0));
  return (blockBytes > LARGEST_BLOCK ? blockBytes : PAGE_BYTES / (PAGE_BYTES / blockBytes)) - roundUp(bytes);
}

/** Updates the spill counters when a record is added (`sign` 1) or removed (-1). */
// @ts-ignore: decorator
@inline
export function countSpillable(record: RecordHeader, sign: i64): void {
  if (record.keyLength > SHORT_KEY_BYTES) residency.waste += sign * <i64>wasteOf(record);
  if (record.valueWord <= STUB_VALUE_BYTES) return;
  const bytes = sign * <i64>inline.always(spillableOf(record));
  residency.spillable += bytes;
  if (record.isSpilled) residency.spilled += bytes;
}

/** Resets the spill counters after all user records and pages are deleted. */
export function resetSpillable(): void {
  residency.spillable = residency.spilled = residency.waste = 0;
}
