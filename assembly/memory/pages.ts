/**
 * The page allocator. It divides the heap into pages of 64 KiB, and a map at a fixed address describes each page.
 *
 *     byte for each page at OWNERS: the front that allocated the run or page, 0: the state half
 *
 * A free run stores its length at both ends, so a run that is freed merges with its neighbours in constant time. A
 * request takes the first run that fits from the list of its own length, otherwise the head of a list of longer runs.
 * It takes the lower part and leaves the upper one. The untouched end of memory is the longest run, so the allocator
 * uses it last.
 *
 * The soft limit is what the host thinks the process can use. Memory may still grow beyond that limit for
 * a snapshot that is being loaded, for a reply, and for an entry that finds no free space even after compaction, as
 * long as the system provides pages.
 *
 * An entry reserves free pages in a row before it allocates (apply/space.ts). The entry is applied in slices, and
 * clients allocate between slices. `leavesOwed` refuses a client's allocation that would not leave enough pages for the
 * entry.
 */

import { HEAP_BASE, OWN, OWNERS_BASE, PAGES_BASE, PAGES_STATE } from '../layout';
import { check, FAIL_FREE, FAIL_PAGES } from './memory';

/** An entry of the page map, at PAGES. */
@unmanaged
export class Page {
  /**
   * Kind: 0 none, 1 blocks of one class, 2 first of a run, 3 last of a run; of a free run: 4 first, 5 last; behind the
   * fence (alloc.ts): 6 blocks, 7 first of a run, 8 first of free pages that are held back.
   */
  kind: u8;
  list: u8; // index of the page's list (alloc.ts); for a run, 80 if it holds a record, else 0
  used: u16; // blocks in use
  /**
   * For a page of blocks: the first free block, or 0. For a run (first and last page) or held pages (first page): the
   * length in pages.
   */
  length: u32;
  bump: u32; // blocks: address of the next block that was never used, or 0
  next: u16; // next page on the same list, or 0
  prev: u16; // previous page on the same list, or 0
}


@unmanaged
export class Heap {
  total: u32; // current size of memory, in pages
  limit: u32; // limit to which memory may grow, in pages
  fresh: u32; // first page that was never allocated: from here on memory is zero
  free: u32; // free pages
}
export const heap = changetype<Heap>(PAGES_STATE);

/** Page reservations and limits, stored after the lists of free runs. */
@unmanaged
export class PageBudget {
  reserved: u32; // pages that the entry being applied may still allocate; 0: there is no such entry
  isPerUnit: u32; // 1: the reservation covers only one operation (apply/space.ts)
  softLimit: u32; // soft limit in pages, set by the host; 0: none
  hardLimit: u32; // hard limit in pages, for when the soft limit is not enough
  regions: u32; // pages in front and arena regions, exempt from the limits
}
export const pageBudget = changetype<PageBudget>(PAGES_STATE + <u32>offsetof<Heap>() + 4 * 17);

/** An instance's private page pool, stored after its page lists (alloc.ts). */
@unmanaged
export class Owner {
  front: u32; // number of the front that this instance is, 0: the state half
  fresh: u32; // first never-used page of the pool
  end: u32; // page number after the end of the pool
  free: u32; // first page of the pool's free list
}

// @ts-ignore: decorator
@inline
export function ownPool(): Owner {
  return changetype<Owner>(OWN + OWNER);
}
export const OWNER: u32 = 656;

export const PAGE_BYTES: u32 = 65536;
export const PAGE_ENTRY = <u32>offsetof<Page>();

/** Offset of the 17 u32 heads of the free lists. List k holds the free runs of 2^k to 2^(k+1)-1 pages. */
const PS_BINS = <u32>offsetof<Heap>();

export const KIND_NONE: u8 = 0;
export const KIND_BLOCKS: u8 = 1;
export const KIND_RUN: u8 = 2;
const KIND_RUN_LAST: u8 = 3;
export const KIND_FREE: u8 = 4;
const KIND_FREE_LAST: u8 = 5;
export const KIND_FENCED: u8 = 6;
export const KIND_FENCED_RUN: u8 = 7;
export const KIND_HELD: u8 = 8;

/**
 * Pages that must be free beyond an entry's own need before it begins: half of them for clients and replies, and half
 * so that any single reply still fits.
 */
export const SPARE_PAGES: u32 = 128;
/**
 * Maximum memory size in pages. The last page of the address space stays unused, so that addresses cannot wrap around.
 */
const MAX_PAGES: u32 = 65535;
/**
 * Minimum growth of memory at a time, in pages (4 MiB). Untouched pages cost nothing, but each growth invalidates the
 * host's views.
 */
const GROW_PAGES: u32 = 64;

export function pageEntry(page: u32): Page {
  return changetype<Page>(PAGES_BASE + page * PAGE_ENTRY);
}

export function pageOf(address: u32): u32 {
  return address >> 16;
}

export function totalPages(): u32 {
  return heap.total;
}
export function freePages(): u32 {
  return heap.free;
}
export function firstHeapPage(): u32 {
  return HEAP_BASE >> 16;
}

/** Initializes the page allocator; call it once per memory. `maxPages` limits the memory in pages (0: MAX_PAGES). */
export function initPages(maxPages: u32): void {
  const first = firstHeapPage();
  const pageCount = min<u32>(<u32>memory.size(), MAX_PAGES);
  check(pageCount > first, FAIL_PAGES);
  heap.total = pageCount;
  heap.limit = maxPages == 0 || maxPages > MAX_PAGES ? MAX_PAGES : max(maxPages, pageCount);
  heap.fresh = first;
  freeRun(first, pageCount - first);
}

/** Sets the soft limit to `maxPages` pages. The host calls this once. */
export function shouldHave(maxPages: u32): void {
  pageBudget.hardLimit = heap.limit;
  pageBudget.softLimit = maxPages;
  restoreSoftLimit();
}

/** The bytes for data and clients, up to the soft limit if there is one. */
export function heapBytes(): u64 {
  const limit = pageBudget.softLimit != 0 ? pageBudget.softLimit : heap.limit;
  return (<u64>(limit - firstHeapPage() - pageBudget.regions)) << 16;
}

/** Lifts the soft limit until the next `restoreSoftLimit`. */
export function liftSoftLimit(): void {
  if (pageBudget.softLimit != 0) heap.limit = pageBudget.hardLimit;
}

/** Restores the soft limit. Memory that is already larger keeps its size but grows no more. */
export function restoreSoftLimit(): void {
  const softLimit = pageBudget.softLimit;
  if (softLimit != 0) heap.limit = min(pageBudget.hardLimit, max(softLimit, totalPages()));
}

/** Raises the limit by `n` pages, beyond the soft limit. False when the hard limit is reached. */
export function raiseLimit(n: u32): bool {
  const maxPages = heap.limit;
  const last = pageBudget.hardLimit;
  if (maxPages >= last) return false;
  heap.limit = n < last - maxPages ? maxPages + n : last;
  return true;
}

/** Allocates a region of `n` pages that does not count towards the heap limits. Returns its first page, or 0. */
export function allocateRegion(n: u32): u32 {
  moveLimits(n);
  const page = allocatePages(n);
  if (page == 0) moveLimits(-(<i32>n));
  else pageBudget.regions += n;
  return page;
}

export function freeRegion(page: u32, n: u32): void {
  releasePages(page, n);
  moveLimits(-(<i32>n));
  pageBudget.regions -= n;
}

/** Adjusts every configured limit by `n` pages. */
function moveLimits(n: i32): void {
  heap.limit = movedLimit(heap.limit, n);
  pageBudget.softLimit = movedLimit(pageBudget.softLimit, n);
  pageBudget.hardLimit = movedLimit(pageBudget.hardLimit, n);
}

function movedLimit(limit: u32, n: i32): u32 {
  return limit != 0 && limit < MAX_PAGES ? min(<u32>(<i32>limit + n), MAX_PAGES - 1) : limit;
}

/** Allocates `n` pages in a row. Returns the number of the first, or 0 when memory cannot grow any more. */
export function allocatePages(n: u32): u32 {
  let page = findRun(n);
  if (page == 0) {
    if (!grow(n)) return 0;
    page = findRun(n);
    check(page != 0, FAIL_PAGES);
  }
  const length = pageEntry(page).length;
  unlinkFree(page);
  if (length > n) linkFree(page + n, length - n);
  const entry = pageEntry(page);
  pageEntry(page + n - 1).kind = KIND_RUN_LAST;
  entry.kind = KIND_RUN;
  entry.list = 0;
  entry.length = n;
  store<u8>(OWNERS_BASE + page, ownPool().front);
  if (page + n > heap.fresh) heap.fresh = page + n;
  return page;
}

/** Frees all `n` consecutive pages that one call of `allocatePages` returned. */
export function releasePages(page: u32, n: u32): void {
  check(page >= firstHeapPage() && page + n <= totalPages(), FAIL_FREE);
  // Clear the kind, or the scan in spill.ts could mistake this stale entry inside a run for records.
  pageEntry(page).kind = KIND_NONE;
  freeRun(page, n);
}

/** Makes sure that `n` pages in a row can be allocated without growth. False when that is impossible. */
export function reserve(n: u32): bool {
  return findRun(n) != 0 || grow(n);
}

/** The pages that the entry being applied may still allocate. */
export function owedPages(): u32 {
  return pageBudget.reserved;
}

/** Subtracts `n` pages, allocated for records or a table, from the reservation. */
export function paidPages(n: u32): void {
  const reservedPages = pageBudget.reserved;
  pageBudget.reserved = reservedPages - min(reservedPages, n);
}

/**
 * Whether clients can allocate `n` more pages and still leave the current entry its reservation, minus `sparePages`.
 */
export function leavesOwed(n: u32, sparePages: u32): bool {
  const reservedPages = pageBudget.reserved;
  return reservedPages <= sparePages || reserve(reservedPages - sparePages + n);
}

/**
 * Length in pages of the segment that begins with `page`: a run, a free run, or one page of blocks. The entries of
 * pages inside a run are meaningless.
 */
export function segmentPages(page: u32): u32 {
  const entry = pageEntry(page);
  const kind = entry.kind;
  const isRun = kind == KIND_RUN || kind == KIND_FREE || kind == KIND_FENCED_RUN || kind == KIND_HELD;
  return isRun ? entry.length : 1;
}

/** Makes the free run that begins with `page` unavailable until `releasePages` frees it. */
export function holdFree(page: u32): void {
  unlinkFree(page);
  pageEntry(page).kind = KIND_HELD;
}

/**
 * Divides the free run that begins with `page` after `n` pages. The caller must then call `holdFree` on the second
 * part.
 */
export function splitFree(page: u32, n: u32): void {
  const length = pageEntry(page).length;
  unlinkFree(page);
  linkFree(page, n);
  linkFree(page + n, length - n);
}

/** Grows memory to its limit, if the system allows it. Pages that are never written cost nothing. */
export function growWhole(): void {
  const headroom = heap.limit - totalPages();
  if (headroom != 0) grow(trailingFreePages() + headroom);
}

function binOf(n: u32): u32 {
  return 31 - <u32>clz(n);
}

function findRun(n: u32): u32 {
  let bin = binOf(n);
  for (let page = load<u32>(PAGES_STATE + (bin << 2), PS_BINS); page != 0; page = <u32>pageEntry(page).next) {
    if (pageEntry(page).length >= n) return page;
  }
  for (bin++; bin < 17; bin++) {
    const page = load<u32>(PAGES_STATE + (bin << 2), PS_BINS);
    if (page != 0) return page;
  }
  return 0;
}

/** Length of the free run at the end of memory, in pages. */
function trailingFreePages(): u32 {
  const entry = pageEntry(totalPages() - 1);
  const kind = entry.kind;
  return kind == KIND_FREE || kind == KIND_FREE_LAST ? entry.length : 0;
}

function grow(n: u32): bool {
  const pageCount = totalPages();
  const headroom = heap.limit - pageCount;
  const neededPages = n - min(n, trailingFreePages());
  if (neededPages > headroom) return false;
  let growthPages = min(max(neededPages, max(GROW_PAGES, pageCount >> 5)), headroom);
  if (memory.grow(growthPages) < 0) {
    growthPages = neededPages;
    if (memory.grow(growthPages) < 0) return false;
  }
  heap.total = pageCount + growthPages;
  freeRun(pageCount, growthPages);
  return true;
}

/** Merges `n` consecutive pages with adjacent free pages, and puts the result on the free list for its length. */
function freeRun(page: u32, n: u32): void {
  let first = page;
  let length = n;
  if (page > firstHeapPage()) {
    const previousEntry = pageEntry(page - 1);
    const kind = previousEntry.kind;
    if (kind == KIND_FREE || kind == KIND_FREE_LAST) {
      first = page - previousEntry.length;
      length += page - first;
      unlinkFree(first);
    }
  }
  const nextPage = page + n;
  if (nextPage < totalPages() && pageEntry(nextPage).kind == KIND_FREE) {
    length += pageEntry(nextPage).length;
    unlinkFree(nextPage);
  }
  linkFree(first, length);
}

function linkFree(page: u32, length: u32): void {
  const entry = pageEntry(page);
  const last = pageEntry(page + length - 1);
  last.kind = KIND_FREE_LAST;
  last.length = length;
  entry.kind = KIND_FREE;
  entry.length = length;
  const head = PAGES_STATE + PS_BINS + (binOf(length) << 2);
  const next = load<u32>(head);
  entry.next = <u16>next;
  entry.prev = 0;
  if (next != 0) pageEntry(next).prev = <u16>page;
  store<u32>(head, page);
  heap.free = freePages() + length;
}

function unlinkFree(page: u32): void {
  const entry = pageEntry(page);
  const length = entry.length;
  const next = <u32>entry.next;
  const prev = <u32>entry.prev;
  if (next != 0) pageEntry(next).prev = <u16>prev;
  if (prev != 0) pageEntry(prev).next = <u16>next;
  else store<u32>(PAGES_STATE + PS_BINS + (binOf(length) << 2), next);
  entry.kind = KIND_NONE;
  pageEntry(page + length - 1).kind = KIND_NONE;
  heap.free = freePages() - length;
}
