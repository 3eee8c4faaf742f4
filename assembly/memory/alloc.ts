/**
 * The block allocator. A page holds blocks of one size class; a request above 32 KiB gets a run of whole pages.
 *
 *     classes 0 … 31: 16, 32, … 512 bytes;  then eight steps to each doubling: classes 32 … 79 end with 32,768 bytes
 *
 *     a block in the debug build (the release build has only its data)
 *      0  u32  bytes asked for
 *      4  u32  canary, different for every address
 *      8  u32  the same
 *     12  u32  the same
 *     16       data, then the canary once more (4 bytes, not aligned)
 *
 * Records have pages and runs of their own (`allocRecord`): `Page.list` is the class + 80 for a record page, and for a
 * record run it is 80. So `freeRecords` can free all records page by page, and `compact.ts` can move them out of pages
 * that hold nothing else.
 *
 * The free blocks of a page form a free list, linked through their first words. The allocator cuts blocks that were
 * never used from the page in order, so data that is loaded first lies in sequence. A page that becomes empty returns
 * to the common pool, unless it is the only page of its class with a free block.
 *
 * The allocator allocates no block in a page behind a *fence*, and a block freed there is not available before the
 * fence is removed. This lets compaction empty whole stretches of memory.
 *
 * Only the state half allocates records. A front has some pages for blocks in its own region, so that its blocks do not
 * fragment the record pages. It allocates more from the common pool when these are in use, and returns them as soon as
 * they are empty. No other instance has blocks in a front's pages, so they can be freed together when the front ends.
 *
 * The sizes of the classes are part of the replicated logical size (`record.ts`), so they must not change.
 */

import { HEAP_BASE, OWN, OWNERS_BASE } from '../layout';
import { check, FAIL_ACCOUNTING, FAIL_CANARY, FAIL_FREE } from './memory';
import {
  allocatePages,
  firstHeapPage,
  holdFree,
  KIND_BLOCKS,
  KIND_FENCED,
  KIND_FENCED_RUN,
  KIND_FREE,
  KIND_HELD,
  KIND_NONE,
  KIND_RUN,
  OWNER,
  Owner,
  ownPool,
  Page,
  PAGE_BYTES,
  pageEntry,
  pageOf,
  paidPages,
  releasePages,
  segmentPages,
  totalPages,
} from './pages';

/** Allocation counters. Each Wasm instance has its own. */
@unmanaged
export class Allocator {
  bytes: u64; // bytes of blocks in use, rounded up to their class or to whole pages
  blocks: u32; // blocks in use
  records: u32; // blocks that hold records or key index nodes (order/node.ts)
}

// @ts-ignore: decorator
@inline
export function allocator(): Allocator {
  return changetype<Allocator>(OWN);
}

/** Offset of the list heads for pages with a free block: one per size class, then one per class for record pages. */
export const AS_PAGES = <u32>offsetof<Allocator>();
export const CLASSES: u32 = 80;
export const LISTS: u32 = 2 * CLASSES;
export const LARGEST_BLOCK: u32 = 32768;
/** Maximum size of one allocation. It only prevents overflow; callers limit what clients may request. */
const LARGEST_RUN: u32 = 1 << 30;

export const GUARD_BEFORE: u32 = 16;
export const GUARD_AFTER: u32 = 4;

/** The size class of `n` bytes, 1 ≤ n ≤ 32,768. */
export function classOf(n: u32): u32 {
  if (n <= 512) return ((n + 15) >> 4) - 1;
  const shift = 28 - <u32>clz(n - 1);
  return (shift << 3) + ((n - 1) >> shift) - 24;
}

/** Size in bytes of a block of class `sizeClass`. */
export function classBytes(sizeClass: u32): u32 {
  if (sizeClass < 32) return (sizeClass + 1) << 4;
  return (9 + (sizeClass & 7)) << ((sizeClass >> 3) + 2);
}

/**
 * `n` rounded up to the size of the block or run that holds it (`class` in docs/internals/formats.md, "Logical size").
 */
export function roundUp(n: u32): u32 {
  if (n <= 512) return (n + 15) & ~15;
  if (n > LARGEST_BLOCK) return (n + 65535) & ~65535;
  const mask = ((<u32>1) << (28 - <u32>clz(n - 1))) - 1;
  return (n + mask) & ~mask;
}

/** Allocates `bytes` bytes at a multiple of 16; 0 when memory is exhausted. The content is undefined. */
export function alloc(bytes: u32): u32 {
  if (CHECKS) {
    const block = allocBlock(bytes + GUARD_BEFORE + GUARD_AFTER, 0);
    return block == 0 ? 0 : addCanaries(block, bytes);
  }
  return allocBlock(bytes, 0);
}

/** Allocates `bytes` bytes for a record, in the pages that hold only records; 0 when memory is exhausted. */
export function allocRecord(bytes: u32): u32 {
  if (CHECKS) {
    const block = allocBlock(bytes + GUARD_BEFORE + GUARD_AFTER, CLASSES);
    return block == 0 ? 0 : addCanaries(block, bytes);
  }
  return inline.always(allocBlock(bytes, CLASSES));
}

export function free(ptr: u32): void {
  if (CHECKS) freeBlock(checkCanaries(ptr));
  else inline.always(freeBlock(ptr));
}

/** The number of bytes that the owner of a block may use: at least what it asked for. */
export function usable(ptr: u32): u32 {
  if (CHECKS) return asGuard(ptr - GUARD_BEFORE).bytes;
  return blockBytes(ptr);
}

export function usedBlocks(): u32 {
  return allocator().blocks;
}

/** The size class of the pages on list `list`. */
export function listClass(list: u32): u32 {
  return list >= CLASSES ? list - CLASSES : list;
}

/** Whether the heap page or multi-page allocation that begins at `entry` holds records. */
export function isRecordPage(entry: Page): bool {
  return <u32>entry.list >= CLASSES;
}

/** Whether `ptr` can be the address of a block: a cheap test of its range and alignment. */
function isBlock(ptr: u32): bool {
  return ptr >= HEAP_BASE && (ptr & 15) == 0 && pageOf(ptr) < totalPages();
}

/** Allocates a block of `n` bytes. `listOffset` is CLASSES for a record, otherwise 0. */
function allocBlock(n: u32, listOffset: u32): u32 {
  if (n > LARGEST_BLOCK) return allocRun(n, listOffset);
  const sizeClass = classOf(max<u32>(n, 1));
  const list = sizeClass + listOffset;
  let page = load<u32>(OWN + (list << 2), AS_PAGES);
  if (page == 0) {
    page = newPage(list);
    if (page == 0) return 0;
  }
  const size = classBytes(sizeClass);
  const entry = pageEntry(page);
  let block = entry.length;
  let next: u32 = 0;
  if (block != 0) {
    next = load<u32>(block);
    entry.length = next;
  } else {
    block = entry.bump;
    const blockEndAt = block + size;
    entry.bump = blockEndAt + size <= (page + 1) << 16 ? blockEndAt : 0;
  }
  entry.used++;
  if (next == 0 && entry.bump == 0) unlinkPage(list, page, entry);
  updateCounts(<i64>size, 1);
  if (listOffset != 0) countRecords(1);
  return block;
}

function freeBlock(ptr: u32): void {
  check(isBlock(ptr), FAIL_FREE);
  const page = pageOf(ptr);
  const entry = pageEntry(page);
  const kind = entry.kind;
  if (kind == KIND_RUN) {
    check((ptr & 65535) == 0, FAIL_FREE);
    const pages = entry.length;
    if (isRecordPage(entry)) countRecords(-1);
    releasePages(page, pages);
    updateCounts(-((<i64>pages) << 16), -1);
    return;
  }
  if (kind != KIND_BLOCKS) return freeFenced(ptr, entry);
  const list = <u32>entry.list;
  const usedCount = <u32>entry.used - 1;
  const head = entry.length;
  store<u32>(ptr, head);
  entry.length = ptr;
  entry.used = <u16>usedCount;
  if (head == 0 && entry.bump == 0) linkPage(list, page, entry);
  if (usedCount == 0) emptyPage(list, page, entry);
  updateCounts(-(<i64>classBytes(listClass(list))), -1);
  if (list >= CLASSES) countRecords(-1);
}

function blockBytes(ptr: u32): u32 {
  const entry = pageEntry(pageOf(ptr));
  const kind = entry.kind;
  if (kind == KIND_RUN || kind == KIND_FENCED_RUN) return entry.length << 16;
  return classBytes(listClass(<u32>entry.list));
}

function allocRun(n: u32, listOffset: u32): u32 {
  if (n > LARGEST_RUN) return 0;
  const pages = (n + PAGE_BYTES - 1) >> 16;
  const page = allocatePages(pages);
  if (page == 0) return 0;
  updateCounts((<i64>pages) << 16, 1);
  if (listOffset != 0) {
    paidPages(pages);
    pageEntry(page).list = <u8>listOffset;
    countRecords(1);
  }
  return page << 16;
}

function updateCounts(bytes: i64, blocks: i32): void {
  allocator().bytes += bytes;
  allocator().blocks += blocks;
}

function countRecords(records: i32): void {
  allocator().records += records;
}

/** Frees all records at once, page by page. No reference to a record may remain. */
export function freeRecords(): void {
  freeAll(0);
  for (let list = CLASSES; list < LISTS; list++) store<u32>(OWN + (list << 2), 0, AS_PAGES);
  check(allocator().records == 0, FAIL_ACCOUNTING);
}

/** Frees all pages of a front that has ended. */
export function freePagesOf(front: u32): void {
  freeAll(front);
}

/** Frees the pages and runs that hold records (`front` is 0), or those of a front. */
function freeAll(front: u32): void {
  for (let page = firstHeapPage(); page < totalPages();) {
    const pages = segmentPages(page);
    const entry = pageEntry(page);
    const kind = entry.kind;
    const shouldFree = front == 0 ? isRecordPage(entry) : ownerOf(page) == front;
    let next = page + pages;
    if ((kind == KIND_BLOCKS || kind == KIND_RUN) && shouldFree) {
      // Skip a following free run now, because freeing these pages merges it with them.
      if (next < totalPages() && pageEntry(next).kind == KIND_FREE) next += segmentPages(next);
      if (front == 0) uncountRecords(pages, entry);
      releasePages(page, pages);
    }
    page = next;
  }
}

/** Subtracts the records in a heap page or multi-page allocation from the allocator's counters. */
function uncountRecords(pages: u32, entry: Page): void {
  let records: u32 = 1;
  let bytes = pages << 16;
  if (entry.kind == KIND_BLOCKS) {
    records = entry.used;
    bytes = records * classBytes(listClass(<u32>entry.list));
  }
  updateCounts(-(<i64>bytes), -(<i32>records));
  countRecords(-(<i32>records));
}

/** The number of the front to which the segment that begins with `page` belongs, 0: the state half. */
function ownerOf(page: u32): u32 {
  return load<u8>(OWNERS_BASE + page);
}

function newPage(list: u32): u32 {
  let page = allocateOwnPage();
  if (page == 0) page = allocatePages(1);
  if (page == 0) return 0;
  if (list >= CLASSES) paidPages(1);
  const entry = pageEntry(page);
  entry.kind = KIND_BLOCKS;
  entry.list = <u8>list;
  entry.used = 0;
  entry.length = 0;
  entry.bump = page << 16;
  linkPage(list, page, entry);
  return page;
}

function emptyPage(list: u32, page: u32, entry: Page): void {
  const isOwnPage = isOwn(page);
  const isOnlyPage = entry.next == 0 && entry.prev == 0;
  if (isOnlyPage && (isOwnPage || ownPool().front == 0)) return;
  unlinkPage(list, page, entry);
  if (isOwnPage) freeOwnPage(page, entry);
  else releasePages(page, 1);
}

// ---- a front's own pages

/** Gives a front `n` pages of its region for its blocks. */
export function ownPages(region: u32, first: u32, n: u32): void {
  const owner = changetype<Owner>(region + OWNER);
  owner.fresh = first;
  owner.end = first + n;
}

/** Whether a page is in the region of this front. */
function isOwn(page: u32): bool {
  return page < ownPool().end && page > pageOf(<u32>OWN);
}

/** Allocates a page from this front's private pool. Returns 0 if the pool is empty; the state half has no pool. */
function allocateOwnPage(): u32 {
  const free = ownPool().free;
  if (free != 0) {
    ownPool().free = <u32>pageEntry(free).next;
    return free;
  }
  const page = ownPool().fresh;
  if (page == ownPool().end) return 0;
  ownPool().fresh = page + 1;
  return page;
}

function freeOwnPage(page: u32, entry: Page): void {
  entry.kind = KIND_NONE;
  entry.next = <u16>ownPool().free;
  ownPool().free = page;
}

// ---- the fence

/**
 * Whether compaction can empty the segment that begins with `page`: it is free, an empty page of blocks, or holds only
 * records, and no run in it is longer than `maxRunPages` pages.
 */
export function canBeEmptied(page: u32, maxRunPages: u32): bool {
  const entry = pageEntry(page);
  const kind = entry.kind;
  if (kind == KIND_FREE) return true;
  if (kind == KIND_BLOCKS) return isRecordPage(entry) || entry.used == 0;
  return kind == KIND_RUN && isRecordPage(entry) && entry.length <= maxRunPages;
}

/** Whether a page of blocks has a free block, and so is on the list of its class. */
function hasSpace(entry: Page): bool {
  return (entry.length | entry.bump) != 0;
}

/** Fences the segment at `page`, so that nothing more is allocated in it. Requires `canBeEmptied`. */
export function fence(page: u32): void {
  const entry = pageEntry(page);
  const kind = entry.kind;
  if (kind == KIND_FREE) return holdFree(page);
  if (kind == KIND_RUN) {
    entry.kind = KIND_FENCED_RUN;
    return;
  }
  if (hasSpace(entry)) unlinkPage(<u32>entry.list, page, entry);
  if (entry.used == 0) markHeld(entry);
  else entry.kind = KIND_FENCED;
}

/** Removes the fence from the segment that begins with `page`. */
export function unfence(page: u32): void {
  const entry = pageEntry(page);
  const kind = entry.kind;
  if (kind == KIND_HELD) return releasePages(page, entry.length);
  if (kind == KIND_FENCED_RUN) {
    entry.kind = KIND_RUN;
    return;
  }
  check(kind == KIND_FENCED, FAIL_ACCOUNTING);
  entry.kind = KIND_BLOCKS;
  if (hasSpace(entry)) linkPage(<u32>entry.list, page, entry);
}

/** Marks a page of blocks behind the fence as empty. */
function markHeld(entry: Page): void {
  entry.kind = KIND_HELD;
  entry.length = 1;
}

function freeFenced(ptr: u32, entry: Page): void {
  const kind = entry.kind;
  countRecords(-1);
  if (kind == KIND_FENCED_RUN) {
    check((ptr & 65535) == 0, FAIL_FREE);
    entry.kind = KIND_HELD;
    return updateCounts(-((<i64>entry.length) << 16), -1);
  }
  check(kind == KIND_FENCED, FAIL_FREE);
  const usedCount = <u32>entry.used - 1;
  store<u32>(ptr, entry.length);
  entry.length = ptr;
  entry.used = <u16>usedCount;
  updateCounts(-(<i64>classBytes(listClass(<u32>entry.list))), -1);
  if (usedCount == 0) markHeld(entry);
}

function linkPage(list: u32, page: u32, entry: Page): void {
  const head = OWN + AS_PAGES + (list << 2);
  const next = load<u32>(head);
  entry.next = <u16>next;
  entry.prev = 0;
  if (next != 0) pageEntry(next).prev = <u16>page;
  store<u32>(head, page);
}

function unlinkPage(list: u32, page: u32, entry: Page): void {
  const next = <u32>entry.next;
  const prev = <u32>entry.prev;
  if (next != 0) pageEntry(next).prev = <u16>prev;
  if (prev != 0) pageEntry(prev).next = <u16>next;
  else {
    check(load<u32>(OWN + (list << 2), AS_PAGES) == page, FAIL_ACCOUNTING);
    store<u32>(OWN + (list << 2), next, AS_PAGES);
  }
}

/** The GUARD_BEFORE bytes before a block, in builds with checks. */
@unmanaged
class Guard {
  bytes: u32; // what the owner asked for
  canary1: u32;
  canary2: u32;
  canary3: u32;
}

// @ts-ignore: decorator
@inline
function asGuard(at: usize): Guard {
  return changetype<Guard>(at);
}

/** The canary of an address. Neighbouring addresses have different canaries, and none is a small number. */
function canary(ptr: u32): u32 {
  return (ptr * 0x9e3779b1) ^ 0xc0ffee11;
}

function addCanaries(block: u32, bytes: u32): u32 {
  const ptr = block + GUARD_BEFORE;
  const word = canary(ptr);
  memory.fill(ptr, 0xa5, bytes);
  const guard = asGuard(block);
  guard.bytes = bytes;
  guard.canary1 = word;
  guard.canary2 = word;
  guard.canary3 = word;
  store<u32>(ptr + bytes, word);
  return ptr;
}

function checkCanaries(ptr: u32): u32 {
  check(isBlock(ptr), FAIL_FREE);
  const block = ptr - GUARD_BEFORE;
  const word = canary(ptr);
  const guard = asGuard(block);
  const bytes = guard.bytes;
  check(guard.canary1 == word && guard.canary2 == word && guard.canary3 == word, FAIL_CANARY);
  check(bytes <= LARGEST_RUN && load<u32>(ptr + bytes) == word, FAIL_CANARY);
  memory.fill(block, 0xdd, bytes + GUARD_BEFORE + GUARD_AFTER);
  return block;
}
