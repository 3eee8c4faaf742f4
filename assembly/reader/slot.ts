/**
 * Reader slots: the part of memory that a reader on another thread writes to. Its Wasm instance writes nowhere else.
 *
 *     0x000400  records of the leaf that a walk has come to, u32 each
 *     0x010000  keys: a u32 length and the bytes of each; the length of a page's key has FLAG_PAGE
 *     0x110000  values: a u32 length and the bytes of each; length 0xffffffff: the key is absent, or
 *               holds a collection and the reader is not pinned
 *               of a range: key and value of each entry, then the key after which the next page begins
 */
import { check, FAIL_READER } from '../memory/memory';
import { allocateRegion } from '../memory/pages';

/** The header of a reader slot. */
@unmanaged
export class ReaderSlot {
  epoch: u32; // epoch in which the read began
  thread: u32; // owning thread's id + 1; 0: not yet claimed; 0xffffffff: released
  revision: u64; // revision of the read
  time: u64; // log time of that revision, ms
  slots: u32; // address of the table's slots
  log: u32; // log2 of the number of its slots
  old: u32; // address of the old table, or 0
  oldLog: u32; // log2 of the old table's slot count
  watermark: u32; // old-table slots below this index have moved
  entries: u32; // number of entries that the last range read returned
  more: u32; // 1: the range may have more entries than that read returned
  mark: u64; // revision of the last wipe at or before `revision` (assembly/table/wipe.ts)
  foundRevision: f64; // revision of the last record that was found
  foundDeadline: f64; // deadline of the last record found
  foundType: f64; // type of the last record found; 0 if the key was absent
  isPinned: u32; // 1: `revision`, `time` and `mark` are fixed by a pin (pin.ts), and range reads return only keys
}

/** Offsets of the fields that the host reads (src/node/reader). */
export const READER_THREAD = offsetof<ReaderSlot>('thread');
export const READER_REVISION = offsetof<ReaderSlot>('revision');
export const READER_ENTRIES = offsetof<ReaderSlot>('entries');
export const READER_MORE = offsetof<ReaderSlot>('more');
export const READER_FOUND = offsetof<ReaderSlot>('foundRevision');

export const READER_RECORDS: u32 = 0x000400;
export const READER_KEYS: u32 = 0x010000;
export const READER_RESULTS: u32 = 0x110000;
/** The values hold the longest one, a version of 2 MiB in a history, between two of the longest keys. */
export const READER_SLOT_SIZE: u32 = 0x340000;

/** Allocates a reader slot; 0 if out of memory. It is never freed, because its thread may still write to it. */
export function newReaderSlot(): u32 {
  check(READER_SLOT_SIZE % 0x10000 == 0, FAIL_READER);
  const reader = allocateRegion(READER_SLOT_SIZE >> 16) << 16;
  if (reader != 0) memory.fill(reader, 0, READER_KEYS);
  return reader;
}
