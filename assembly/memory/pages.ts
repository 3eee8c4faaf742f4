/**
 * The page allocator. It divides the heap into pages of 64 KiB, and a map at a fixed address describes each page.
 *
 *     page entry, 16 bytes at PAGES + 16 * page
 *      0  u8   kind: 0 none, 1 blocks of one class, 2 first of a run, 3 last of a run;
 *              of a free run: 4 first, 5 last;
 *              behind the fence (alloc.ts): 6 blocks, 7 first of a run, 8 first of free pages that are held back
 *      1  u8   index of its list (alloc.ts); of a run: 80 if it holds a record, otherwise 0
 *      2  u16  blocks in use
 *      4  u32  blocks: first free block, or 0;  a run, free or not (first and last page), and held pages (first):
 *              length in pages
 *      8  u32  blocks: address of the next block that was never used, or 0
 *     12  u16  next page on the same list, or 0
 *     14  u16  previous page on the same list, or 0
 *
 *     byte for each page at OWNERS: the front that allocated the run or page, 0: the state half
 *
 *     state, at PAGES_STATE
 *      0  u32  current size of memory, in pages
 *      4  u32  limit to which memory may grow, in pages
 *      8  u32  first page that was never allocated: from here on memory is zero
 *     12  u32  free pages
 *     16  u32  17 lists of free runs: list k holds those of 2^k to 2^(k+1)-1 pages
 *     84  u32  owed: pages that the entry being applied may still take; 0: there is no such entry
 *     88  u32  soft limit in pages, set by the host; 0: none
 *     92  u32  hard limit in pages, for when the soft limit is not enough
 *     96  u32  pages of the fronts' regions, for which the limits do not count
 *
 * A free run stores its length at both ends, so a run that is freed merges with its neighbours in constant time. A
 * request takes the first run that fits from the list of its own length, otherwise the head of a list of longer runs.
 * It takes the lower part and leaves the upper one. The untouched end of memory is the longest run, so the allocator
 * uses it last.
 *
 * The soft limit is what the host thinks the process can use. Data comes before this limit: memory grows beyond it for
 * a snapshot that is being loaded, and for an entry that finds no room even after compaction, as long as the system
 * provides pages.
 *
 * An entry begins only when all pages that it may take are free in a row. The kernel applies it in slices, and clients
 * allocate between them. `leavesOwed` refuses a client's allocation that would not leave enough pages for the entry.
 */

import { HEAP_BASE, OWN, OWNERS_BASE, PAGES_BASE, PAGES_STATE } from '../layout';
import { check, FAIL_FREE, FAIL_PAGES } from './memory';

/** Offset from OWN of the number of the front that this instance is, 0: the state half. */
export const OWNER: usize = 656;

export const PAGE_BYTES: u32 = 65536;
export const PAGE_ENTRY: u32 = 16;
export const PAGE_KIND: u32 = 0;
export const PAGE_CLASS: u32 = 1;
export const PAGE_USED: u32 = 2;
export const PAGE_LENGTH: u32 = 4;
export const PAGE_BUMP: u32 = 8;
export const PAGE_NEXT: u32 = 12;
export const PAGE_PREV: u32 = 14;

export const PS_TOTAL: u32 = 0;
export const PS_MAX: u32 = 4;
export const PS_FRESH: u32 = 8;
export const PS_FREE: u32 = 12;
export const PS_BINS: u32 = 16;
export const PS_OWED: u32 = 84;
export const PS_SHOULD: u32 = 88;
export const PS_LAST: u32 = 92;
export const PS_REGIONS: u32 = 96;

export const KIND_NONE: u8 = 0;
export const KIND_BLOCKS: u8 = 1;
export const KIND_RUN: u8 = 2;
export const KIND_RUN_LAST: u8 = 3;
export const KIND_FREE: u8 = 4;
export const KIND_FREE_LAST: u8 = 5;
export const KIND_FENCED: u8 = 6;
export const KIND_FENCED_RUN: u8 = 7;
export const KIND_HELD: u8 = 8;

/**
 * Pages that must be free beyond an entry's own need before it begins: half of them for clients and replies, and half
 * so that any single reply still fits.
 */
export const SPARE_PAGES: u32 = 128;
/** The last page of the address space stays unused, so that no address in a block can wrap round. */
const MAX_PAGES: u32 = 65535;
/**
 * Least growth of memory at a time, in pages (4 MiB). Untouched pages cost nothing, but each growth invalidates the
 * host's views.
 */
const GROW_PAGES: u32 = 64;

export function pageEntry(page: u32): u32 {
  return PAGES_BASE + page * PAGE_ENTRY;
}

export function pageOf(address: u32): u32 {
  return address >> 16;
}

export function totalPages(): u32 {
  return load<u32>(PAGES_STATE, PS_TOTAL);
}
/** The limit to which memory may grow, in pages. */
export function maxPages(): u32 {
  return load<u32>(PAGES_STATE, PS_MAX);
}
export function freePages(): u32 {
  return load<u32>(PAGES_STATE, PS_FREE);
}
export function firstHeapPage(): u32 {
  return HEAP_BASE >> 16;
}

/**
 * The owner of the memory calls this once. `maximum` limits the size of memory in pages; 0 allows as many as the format
 * does.
 */
export function initPages(maximum: u32): void {
  const first = firstHeapPage();
  const total = min<u32>(<u32>memory.size(), MAX_PAGES);
  check(total > first, FAIL_PAGES);
  store<u32>(PAGES_STATE, total, PS_TOTAL);
  store<u32>(PAGES_STATE, maximum == 0 || maximum > MAX_PAGES ? MAX_PAGES : max(maximum, total), PS_MAX);
  store<u32>(PAGES_STATE, first, PS_FRESH);
  freeRun(first, total - first);
}

/** Sets the soft limit to `maximum` pages. The host calls this once. */
export function shouldHave(maximum: u32): void {
  store<u32>(PAGES_STATE, maxPages(), PS_LAST);
  store<u32>(PAGES_STATE, maximum, PS_SHOULD);
  restoreSoftLimit();
}

/** Lifts the soft limit until the next `restoreSoftLimit`. */
export function liftSoftLimit(): void {
  if (load<u32>(PAGES_STATE, PS_SHOULD) != 0) store<u32>(PAGES_STATE, load<u32>(PAGES_STATE, PS_LAST), PS_MAX);
}

/** Restores the soft limit. Memory that is already larger keeps its size but grows no more. */
export function restoreSoftLimit(): void {
  const should = load<u32>(PAGES_STATE, PS_SHOULD);
  if (should != 0) store<u32>(PAGES_STATE, min(load<u32>(PAGES_STATE, PS_LAST), max(should, totalPages())), PS_MAX);
}

/** Raises the limit by `n` pages, beyond the soft limit. False when the hard limit is reached. */
export function raiseLimit(n: u32): bool {
  const maximum = maxPages();
  const last = load<u32>(PAGES_STATE, PS_LAST);
  if (maximum >= last) return false;
  store<u32>(PAGES_STATE, n < last - maximum ? maximum + n : last, PS_MAX);
  return true;
}

/** Allocates a front's region of `n` pages, beyond the limits. Returns the number of the first, or 0. */
export function allocateRegion(n: u32): u32 {
  moveLimits(n);
  const page = allocatePages(n);
  if (page == 0) moveLimits(-(<i32>n));
  else store<u32>(PAGES_STATE, regionPages() + n, PS_REGIONS);
  return page;
}

export function freeRegion(page: u32, n: u32): void {
  releasePages(page, n);
  moveLimits(-(<i32>n));
  store<u32>(PAGES_STATE, regionPages() - n, PS_REGIONS);
}

/** The pages in the regions of all fronts. */
export function regionPages(): u32 {
  return load<u32>(PAGES_STATE, PS_REGIONS);
}

/** Changes each limit that there is by `n` pages. */
function moveLimits(n: i32): void {
  for (let limit = PAGES_STATE + PS_MAX; limit <= PAGES_STATE + PS_LAST; limit += 4) {
    const isLimit = limit == PAGES_STATE + PS_MAX || limit >= PAGES_STATE + PS_SHOULD;
    const maximum = load<u32>(limit);
    if (isLimit && maximum != 0 && maximum < MAX_PAGES) store<u32>(limit, min(<u32>(<i32>maximum + n), MAX_PAGES - 1));
  }
}

/** Allocates `n` pages in a row. Returns the number of the first, or 0 when memory cannot grow any more. */
export function allocatePages(n: u32): u32 {
  let page = findRun(n);
  if (page == 0) {
    if (!grow(n)) return 0;
    page = findRun(n);
    check(page != 0, FAIL_PAGES);
  }
  const length = load<u32>(pageEntry(page), PAGE_LENGTH);
  unlinkFree(page);
  if (length > n) linkFree(page + n, length - n);
  const entry = pageEntry(page);
  store<u8>(pageEntry(page + n - 1), KIND_RUN_LAST, PAGE_KIND);
  store<u8>(entry, KIND_RUN, PAGE_KIND);
  store<u8>(entry, 0, PAGE_CLASS);
  store<u32>(entry, n, PAGE_LENGTH);
  store<u8>(OWNERS_BASE + page, load<u8>(OWN, OWNER));
  if (page + n > freshPage()) store<u32>(PAGES_STATE, page + n, PS_FRESH);
  return page;
}

/** The first page that was never allocated. All bytes from here on are zero. */
export function freshPage(): u32 {
  return load<u32>(PAGES_STATE, PS_FRESH);
}

/** Frees a whole run that `allocatePages` returned. */
export function releasePages(page: u32, n: u32): void {
  check(page >= firstHeapPage() && page + n <= totalPages(), FAIL_FREE);
  freeRun(page, n);
}

/** Makes sure that `n` pages in a row can be allocated without growth. False when that is impossible. */
export function reserve(n: u32): bool {
  return findRun(n) != 0 || grow(n);
}

/** Reserves `n` pages for the entry that begins, for its records and tables together. 0 ends the reservation. */
export function owePages(n: u32): void {
  store<u32>(PAGES_STATE, n, PS_OWED);
}

/** The pages that the entry being applied may still take. */
export function owedPages(): u32 {
  return load<u32>(PAGES_STATE, PS_OWED);
}

/** Subtracts `n` pages, allocated for records or a table, from the reservation. */
export function paidPages(n: u32): void {
  const owed = load<u32>(PAGES_STATE, PS_OWED);
  store<u32>(PAGES_STATE, owed - min(owed, n), PS_OWED);
}

/**
 * Whether the entry that is being applied, if there is one, still finds its reserved pages except `spare` of them after
 * clients have allocated `n` more.
 */
export function leavesOwed(n: u32, spare: u32): bool {
  const owed = load<u32>(PAGES_STATE, PS_OWED);
  return owed <= spare || reserve(owed - spare + n);
}

/**
 * Length in pages of the segment that begins with `page`: a run, a free run, or one page of blocks. The entries of
 * pages inside a run are meaningless.
 */
export function segmentPages(page: u32): u32 {
  const entry = pageEntry(page);
  const kind = load<u8>(entry, PAGE_KIND);
  const isRun = kind == KIND_RUN || kind == KIND_FREE || kind == KIND_FENCED_RUN || kind == KIND_HELD;
  return isRun ? load<u32>(entry, PAGE_LENGTH) : 1;
}

/** Makes the free run that begins with `page` unavailable until `releasePages` frees it. */
export function holdFree(page: u32): void {
  unlinkFree(page);
  store<u8>(pageEntry(page), KIND_HELD, PAGE_KIND);
}

/** Grows memory to its limit, if the system allows it. Pages that are never written cost nothing. */
export function growWhole(): void {
  const freeSpace = load<u32>(PAGES_STATE, PS_MAX) - totalPages();
  if (freeSpace != 0) grow(trailingFree() + freeSpace);
}

function binOf(n: u32): u32 {
  return 31 - <u32>clz(n);
}

function findRun(n: u32): u32 {
  let bin = binOf(n);
  for (
    let page = load<u32>(PAGES_STATE + (bin << 2), PS_BINS);
    page != 0;
    page = <u32>load<u16>(pageEntry(page), PAGE_NEXT)
  ) {
    if (load<u32>(pageEntry(page), PAGE_LENGTH) >= n) return page;
  }
  for (bin++; bin < 17; bin++) {
    const page = load<u32>(PAGES_STATE + (bin << 2), PS_BINS);
    if (page != 0) return page;
  }
  return 0;
}

/** Length of the free run at the end of memory, in pages. */
function trailingFree(): u32 {
  const entry = pageEntry(totalPages() - 1);
  const kind = load<u8>(entry, PAGE_KIND);
  return kind == KIND_FREE || kind == KIND_FREE_LAST ? load<u32>(entry, PAGE_LENGTH) : 0;
}

function grow(n: u32): bool {
  const total = totalPages();
  const freeSpace = load<u32>(PAGES_STATE, PS_MAX) - total;
  const needed = n - min(n, trailingFree());
  if (needed > freeSpace) return false;
  let step = min(max(needed, max(GROW_PAGES, total >> 5)), freeSpace);
  if (memory.grow(step) < 0) {
    step = needed;
    if (memory.grow(step) < 0) return false;
  }
  store<u32>(PAGES_STATE, total + step, PS_TOTAL);
  freeRun(total, step);
  return true;
}

/** Merges a run with its free neighbours and puts the result on the list of its length. */
function freeRun(page: u32, n: u32): void {
  let first = page;
  let length = n;
  if (page > firstHeapPage()) {
    const before = pageEntry(page - 1);
    const kind = load<u8>(before, PAGE_KIND);
    if (kind == KIND_FREE || kind == KIND_FREE_LAST) {
      first = page - load<u32>(before, PAGE_LENGTH);
      length += page - first;
      unlinkFree(first);
    }
  }
  const after = page + n;
  if (after < totalPages() && load<u8>(pageEntry(after), PAGE_KIND) == KIND_FREE) {
    length += load<u32>(pageEntry(after), PAGE_LENGTH);
    unlinkFree(after);
  }
  linkFree(first, length);
}

function linkFree(page: u32, length: u32): void {
  const entry = pageEntry(page);
  const last = pageEntry(page + length - 1);
  store<u8>(last, KIND_FREE_LAST, PAGE_KIND);
  store<u32>(last, length, PAGE_LENGTH);
  store<u8>(entry, KIND_FREE, PAGE_KIND);
  store<u32>(entry, length, PAGE_LENGTH);
  const head = PAGES_STATE + PS_BINS + (binOf(length) << 2);
  const next = load<u32>(head);
  store<u16>(entry, <u16>next, PAGE_NEXT);
  store<u16>(entry, 0, PAGE_PREV);
  if (next != 0) store<u16>(pageEntry(next), <u16>page, PAGE_PREV);
  store<u32>(head, page);
  store<u32>(PAGES_STATE, freePages() + length, PS_FREE);
}

function unlinkFree(page: u32): void {
  const entry = pageEntry(page);
  const length = load<u32>(entry, PAGE_LENGTH);
  const next = <u32>load<u16>(entry, PAGE_NEXT);
  const prev = <u32>load<u16>(entry, PAGE_PREV);
  if (next != 0) store<u16>(pageEntry(next), <u16>prev, PAGE_PREV);
  if (prev != 0) store<u16>(pageEntry(prev), <u16>next, PAGE_NEXT);
  else store<u32>(PAGES_STATE + PS_BINS + (binOf(length) << 2), next);
  store<u8>(entry, KIND_NONE, PAGE_KIND);
  store<u8>(pageEntry(page + length - 1), KIND_NONE, PAGE_KIND);
  store<u32>(PAGES_STATE, freePages() - length, PS_FREE);
}
