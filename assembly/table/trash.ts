/**
 * Trash (docs/formats.md, "Collections"): when a head with pages goes, its value is kept in a page, so that the leader
 * can free the collection's pages later.
 */
import { hashKey } from './hash';
import { FLAG_PAGE, KIND_PAGE, newRecord, RecordHeader } from './record';
import { stateHash } from './statehash';
import { locate } from './table';
import { findCurrent, putRecord } from './version';
import { TRASH_STATE } from '../layout';
import { check, copy, FAIL_MEMORY } from '../memory/memory';

/** The newest heads that have pages, expired or not. They bound the trash that an entry can make (validate.ts). */
@unmanaged
export class PagedHeads {
  bytes: u64; // of their values
  count: u32;
  longest: u32; // upper bound for the bytes of one value
}
export const pagedHeads = changetype<PagedHeads>(TRASH_STATE);

const ID_BYTES: u32 = 8;
export const PAGE_KEY_BYTES: u32 = 12;
/** Behind the state: the key of a page, and the value of the counter. */
const KEY = TRASH_STATE + <u32>offsetof<PagedHeads>();
const COUNTER = KEY + PAGE_KEY_BYTES;
export const COUNTER_BYTES: u32 = 4;
const TRASH_ID = u64.MAX_VALUE;
/** The number of the page that holds the counter. Its id is 0. */
const END_NUMBER: u32 = 1;

/** The id of a collection with pages, if the record is its head; otherwise 0. */
export function pagesId(record: RecordHeader): u64 {
  return record.type == 0 || record.valueLength < ID_BYTES ? 0 : load<u64>(record.value);
}

export function isTrashEnd(key: u32): bool {
  return load<u64>(key) == 0 && load<u32>(key, ID_BYTES) == END_NUMBER;
}

export function forgetHeads(): void {
  memory.fill(TRASH_STATE, 0, offsetof<PagedHeads>());
}

export function headEnters(head: RecordHeader): void {
  if (pagesId(head) == 0) return;
  pagedHeads.count++;
  pagedHeads.bytes += head.valueLength;
  pagedHeads.longest = max(pagedHeads.longest, head.valueLength);
}

/** A head is deleted or replaced at `revision`. This may add keys to the table, but moves no slot. */
export function headLeaves(head: RecordHeader, revision: u64, keepsPages: bool): void {
  if (pagesId(head) == 0) return;
  pagedHeads.bytes -= head.valueLength;
  if (--pagedHeads.count == 0) pagedHeads.longest = 0;
  if (keepsPages) return;
  setKey(0, END_NUMBER);
  const end = findCurrent(KEY, PAGE_KEY_BYTES, KIND_PAGE);
  const number: u32 = end && end.valueLength == COUNTER_BYTES ? load<u32>(end.value) : 0;
  store<u32>(COUNTER, number + 1);
  putPage(COUNTER, COUNTER_BYTES, revision);
  setKey(TRASH_ID, number);
  putPage(head.value, head.valueLength, revision);
}

function setKey(id: u64, number: u32): void {
  store<u64>(KEY, id);
  store<u32>(KEY, number, ID_BYTES);
}

/** Writes the page whose key is at KEY. */
function putPage(value: u32, length: u32, revision: u64): void {
  const page = newRecord(PAGE_KEY_BYTES + length, false);
  check(!!page, FAIL_MEMORY);
  page.revision = revision;
  page.keyWord = PAGE_KEY_BYTES | FLAG_PAGE;
  page.valueLength = length;
  page.deadline = 0;
  copy(page.key, KEY, PAGE_KEY_BYTES);
  copy(page.value, value, length);
  page.stateHash = stateHash(page.key, PAGE_KEY_BYTES, length, KIND_PAGE, revision, 0);
  const hash = hashKey(KEY, PAGE_KEY_BYTES);
  putRecord(hash, locate(hash, KEY, page.keyWord), page);
}
