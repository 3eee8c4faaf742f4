/**
 * Desks: the part of memory that a reader on another thread writes to. Its Wasm instance writes nowhere else.
 *
 *     desk
 *      0  u32  epoch in which the read began
 *      4  u32  thread that uses the desk, plus 1; 0: none yet; 0xffffffff: none any more
 *      8  u64  revision of the read
 *     16  u64  log time of that revision, ms
 *     24  u32  address of the table's slots
 *     28  u32  log2 of the number of its slots
 *     32  u32  address of the old table, or 0
 *     36  u32  its size, log2
 *     40  u32  its watermark
 *     44  u32  entries in the last page of a range
 *     48  u32  1: there may be more entries after the page
 *     56  u64  mark of the last wipe up to that revision (assembly/table/wipe.ts)
 *
 *     0x000400  records of the leaf that a walk has come to, u32 each
 *     0x010000  keys: a u32 length and the bytes of each
 *     0x110000  values: a u32 length and the bytes of each; length 0xffffffff: the key is absent
 *               of a range: key and value of each entry, then the key after which the next page begins
 */
import { check, FAIL_READER } from '../memory/memory';
import { allocateRegion } from '../memory/pages';

export const D_EPOCH: u32 = 0;
export const D_THREAD: u32 = 4;
export const D_REVISION: u32 = 8;
export const D_TIME: u32 = 16;
export const D_SLOTS: u32 = 24;
export const D_LOG: u32 = 28;
export const D_OLD: u32 = 32;
export const D_OLD_LOG: u32 = 36;
export const D_WATERMARK: u32 = 40;

export const D_ENTRIES: u32 = 44;
export const D_MORE: u32 = 48;
export const D_MARK: u32 = 56;

export const READER_RECORDS: u32 = 0x000400;
export const READER_KEYS: u32 = 0x010000;
export const READER_RESULTS: u32 = 0x110000;
export const READER_SLOT_SIZE: u32 = 0x310000;

/** Makes a desk, for good: a thread that writes to it may last as long as the memory. 0 when there is none. */
export function newReaderSlot(): u32 {
  check(READER_SLOT_SIZE % 0x10000 == 0, FAIL_READER);
  const reader = allocateRegion(READER_SLOT_SIZE >> 16) << 16;
  if (reader != 0) memory.fill(reader, 0, READER_KEYS);
  return reader;
}
