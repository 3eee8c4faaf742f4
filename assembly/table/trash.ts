/**
 * Trash (docs/internals/formats.md, "Collections"): when a head with pages is deleted, its value is kept in a page, so
 * that the leader can free the collection's pages later.
 */
import { FLAG_PAGE, KIND_PAGE, newRecord, RecordHeader } from './record';
import { stateHash } from './statehash';
import { TRASH_STATE } from '../layout';
import { check, copy, FAIL_MEMORY } from '../memory/memory';

/** Totals for the current heads that have pages, including expired ones. They bound an entry's trash (validate.ts). */
@unmanaged
export class PagedHeads {
  bytes: u64; // total size of their values
  count: u32;
  longest: u32; // upper bound for the bytes of one value
}
export const pagedHeads = changetype<PagedHeads>(TRASH_STATE);

const ID_BYTES: u32 = 8;
export const PAGE_KEY_BYTES: u32 = 12;
/** Scratch space after PagedHeads for a page key and the counter's value. */
const KEY = TRASH_STATE + <u32>offsetof<PagedHeads>();
const COUNTER = KEY + PAGE_KEY_BYTES;
export const COUNTER_BYTES: u32 = 4;
const TRASH_ID = u64.MAX_VALUE;
/** The page number of the trash counter, under collection id 0. */
const END_NUMBER: u32 = 1;

/** The id of a collection with pages, if the record is its head; otherwise 0. */
export function pagesId(record: RecordHeader): u64 {
  return record.type == 0 || record.valueLength < ID_BYTES ? 0 : load<u64>(record.value);
}

/** What `pageBytes` returns when the size is unknown, because a trim removed whole subtrees. */
export const UNKNOWN_PAGE_BYTES: u64 = 0xffff_ffff_ffff;

/** The total logical size of a collection's pages. The head stores it as a u48, after the id and a u32. */
export function pageBytes(head: RecordHeader): u64 {
  return head.valueLength < ID_BYTES + 10 ? 0 : load<u64>(head.value + ID_BYTES + 2) >> 16;
}

export function isTrashEnd(key: u32): bool {
  return load<u64>(key) == 0 && load<u32>(key, ID_BYTES) == END_NUMBER;
}

export function forgetHeads(): void {
  memory.fill(TRASH_STATE, 0, offsetof<PagedHeads>());
}

export function countHead(head: RecordHeader): void {
  if (pagesId(head) == 0) return;
  pagedHeads.count++;
  pagedHeads.bytes += head.valueLength;
  pagedHeads.longest = max(pagedHeads.longest, head.valueLength);
}

/** Updates the totals when a head is deleted or replaced. Returns whether it has pages. */
export function uncountHead(head: RecordHeader): bool {
  if (pagesId(head) == 0) return false;
  pagedHeads.bytes -= head.valueLength;
  if (--pagedHeads.count == 0) pagedHeads.longest = 0;
  return true;
}

/** Builds the key of the trash counter page, and returns its address. Valid until the next `pageKey`. */
export function counterKey(): u32 {
  return pageKey(0, END_NUMBER);
}

/** The number of the next trash record, read from the `counter` page (which may be null). */
export function counterValue(counter: RecordHeader): u32 {
  return counter && counter.valueLength == COUNTER_BYTES ? load<u32>(counter.value) : 0;
}

export function newCounter(number: u32, revision: u64): RecordHeader {
  pageKey(0, END_NUMBER);
  store<u32>(COUNTER, number);
  return newPage(COUNTER, COUNTER_BYTES, revision);
}

export function newTrash(number: u32, value: u32, length: u32, revision: u64): RecordHeader {
  pageKey(TRASH_ID, number);
  return newPage(value, length, revision);
}

/** Builds the key of a page, and returns its address. The key is valid until the next `pageKey`. */
export function pageKey(id: u64, number: u32): u32 {
  store<u64>(KEY, id);
  store<u32>(KEY, number, ID_BYTES);
  return KEY;
}

/** Builds the page whose key is at KEY. */
function newPage(value: u32, length: u32, revision: u64): RecordHeader {
  const page = newRecord(PAGE_KEY_BYTES + length, false);
  check(!!page, FAIL_MEMORY);
  page.revision = revision;
  page.keyWord = PAGE_KEY_BYTES | FLAG_PAGE;
  page.valueLength = length;
  page.deadline = 0;
  copy(page.key, KEY, PAGE_KEY_BYTES);
  copy(page.value, value, length);
  page.stateHash = stateHash(page.key, PAGE_KEY_BYTES, length, KIND_PAGE, revision, 0);
  return page;
}
