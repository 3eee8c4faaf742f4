/**
 * Compaction: moves records out of sparse pages when physical memory runs low, so that a load which fills, deletes and
 * refills with values of another size can continue for ever.
 *
 *     state, at COMPACT_STATE
 *      0  u32  first page of the window that is being emptied; 0: none
 *      4  u32  the page after the window
 *      8  u32  the page to empty next
 *     12  u32  longest run that compaction tries to move, in pages
 *     16  u32  failed attempts so far: windows that could not be emptied or were too short
 *     20  u32  1: only a running snapshot can free more memory
 *     24  u64  records moved so far
 *     32  u32  free pages in the window that `choose` examines
 *     36  u32  pages of the runs in it
 *     40  u32  new pages that its blocks would need elsewhere
 *     44  u32  bytes to copy, in units of 16
 *     64       80 classes of records, i32 each: how many more pages of the class the window can include
 *              before their blocks need new pages elsewhere
 *
 *     bytes at SCRATCH: one for each block of the page that is being emptied, 1: the block is free
 *
 * `apply.ts` begins an entry only when as many pages as it may need are free *in a row*, so compaction has to empty
 * sparse pages that are neighbours. It examines all windows of the required length that hold only records and free
 * pages. Of those whose records fit elsewhere it takes the one with the least to copy, and puts it behind a fence
 * (`alloc.ts`), so that no new block is allocated in it.
 *
 * Then it copies each record to another page of its class and points the record's slot at the copy with one atomic
 * store (`moveRecord`). When the window is empty, it removes the fence, which leaves the pages free and in a row. It
 * moves records in runs of their own too. When there is no place for such a run, it avoids windows with runs of that
 * length. When no window is left, it empties a shorter one to make a place for the run, and searches again.
 *
 * Old versions that are kept for a pin move as well. No slot points to them, but they are on the queue of their pin. A
 * snapshot that is being written learns of every record that moves, and releases the versions that it has already
 * written (`snapshot.ts`).
 *
 * When moving records does not free enough memory, compaction asks for the revisions that clients hold (`holders.ts`):
 * first those of listings, then those of open transactions, beginning with the one that was idle longest. After
 * that, compaction waits for the snapshot that is being written, or lets memory grow beyond its soft limit if there is
 * none.
 *
 * No replicated data contains an address, so compaction changes no reply, no hash and no logical size. It works in
 * slices. Between two slices all invariants hold: clients may allocate, read, and begin transactions and snapshots.
 */
import { canBeEmptied, CLASSES, classBytes, fence, GUARD_BEFORE, isRecordPage, listClass, unfence } from './alloc';
import { NODE_MARK, NODE_MARKED } from '../table/expiry';
import { COMPACT_STATE, SCRATCH_BASE } from '../layout';
import { moveNode } from '../order/tree';
import { N_KIND, NODE_OF_ORDER, UNLINKED_NODE } from '../order/node';
import { check, FAIL_COMPACT } from './memory';
import {
  firstHeapPage,
  growWhole,
  KIND_BLOCKS,
  KIND_FENCED_RUN,
  KIND_FREE,
  KIND_HELD,
  PAGE_BUMP,
  PAGE_BYTES,
  PAGE_CLASS,
  PAGE_KIND,
  PAGE_LENGTH,
  PAGE_USED,
  pageEntry,
  reserve,
  segmentPages,
  raiseLimit,
  totalPages,
} from './pages';
import { anyReaders } from '../table/readers';
import { askBack, askPending } from '../table/holders';
import { NODE_BYTES, recHash, recLoose, recNext } from '../table/record';
import { snapshotGivesBack } from '../table/snapshot';
import { sweep } from '../table/sweep';
import { locateRecord, slotRecord } from '../table/table';
import { allJudged, moveKept, moveRecord, nextEpoch, openGate, reclaim, removeDeletions } from '../table/version';
import { snapshotRunning } from '../table/snapshot-state';

export const CO_FIRST: u32 = 0;
export const CO_END: u32 = 4;
export const CO_AT: u32 = 8;
export const CO_LONGEST: u32 = 12;
export const CO_FAILED: u32 = 16;
export const CO_WAITS: u32 = 20;
export const CO_MOVED: u32 = 24;
export const CO_FREE: u32 = 32;
export const CO_RUNS: u32 = 36;
export const CO_NEW: u32 = 40;
export const CO_COST: u32 = 44;
export const CO_CLASSES: u32 = 64;

/** Results of `makeFreeRun`. `apply` and `run` use the same codes. */
export const DONE: u32 = 0;
export const MORE: u32 = 1;
export const NO_MEMORY: u32 = 2;
export const WAIT: u32 = 5;

/** Work of one slice. Each record that moves costs one unit, and so does each 2 KiB of the pages that are emptied. */
const SLICE_UNITS: i32 = 2000;
/** Retired versions that one slice judges. */
const VERSIONS: u32 = 4096;
/** Extra pages to empty beyond the request, so that not every entry needs a new window. */
const AHEAD: u32 = 64;
/** After this many failed attempts, compaction reports that there is no room. */
const MAX_FAILED: u32 = 64;

function get(offset: u32): u32 {
  return load<u32>(COMPACT_STATE + offset);
}
function set(offset: u32, value: u32): void {
  store<u32>(COMPACT_STATE + offset, value);
}

/** Whether a window is behind the fence. */
export function compacting(): bool {
  return get(CO_FIRST) != 0;
}

/**
 * Does one slice of the work that makes `need` pages free in a row. The caller is about to begin an entry, and has
 * published all entries before it.
 *
 * - DONE: the pages are free.
 * - MORE: call again.
 * - WAIT: call again, but there is no progress before a snapshot has ended, or the front has given back what was asked
 *   for.
 * - NO_MEMORY: memory cannot provide the pages.
 */
export function makeFreeRun(need: u32): u32 {
  openGate();
  if (reclaim(VERSIONS) || sweep()) return MORE;
  removeDeletions();
  if (!compacting() && reserve(need)) return endSearch(DONE);
  if (anyReaders()) nextEpoch();
  if (!allJudged()) return MORE;
  if (compacting()) return emptySome(need);
  if (snapshotGivesBack()) return endSearch(MORE);
  if (askPending() || (get(CO_WAITS) != 0 && snapshotRunning())) return WAIT;
  if (beginWindow(need)) return MORE;
  if (askBack()) return endSearch(WAIT);
  endSearch(NO_MEMORY);
  if (!snapshotRunning()) return raiseLimit(need) ? MORE : NO_MEMORY;
  set(CO_WAITS, 1);
  return WAIT;
}

/** Ends a search for room with the result `code`, so that the next search starts afresh. */
function endSearch(code: u32): u32 {
  set(CO_FAILED, 0);
  set(CO_WAITS, 0);
  return code;
}

/** Abandons the window that is being emptied. Records that have moved stay where they are now. */
export function compactStop(): void {
  if (!compacting()) return;
  const end = get(CO_END);
  let page = get(CO_FIRST);
  set(CO_FIRST, 0);
  while (page < end) {
    const pages = segmentPages(page);
    unfence(page);
    page += pages;
  }
}

// ---- choosing a window

/** Chooses a window and puts it behind the fence. False when there is none, or after too many failed attempts. */
function beginWindow(need: u32): bool {
  growWhole();
  if (get(CO_FAILED) == 0) set(CO_LONGEST, u32.MAX_VALUE);
  if (get(CO_FAILED) == MAX_FAILED) return false;
  if (!choose(need + AHEAD, u32.MAX_VALUE) && !choose(need, u32.MAX_VALUE) && !chooseShorter(need)) return false;
  for (let page = get(CO_FIRST); page < get(CO_END); ) {
    const pages = segmentPages(page);
    fence(page);
    page += pages;
  }
  set(CO_AT, get(CO_FIRST));
  return true;
}

/**
 * Chooses a shorter window, trying half of `need` pages, then a quarter, and so on. Once it is empty, it has room for
 * the runs that block the longer windows.
 */
function chooseShorter(need: u32): bool {
  set(CO_FAILED, get(CO_FAILED) + 1);
  for (let pages = need >> 1; pages != 0; pages >>= 1) if (choose(pages, pages)) return true;
  return false;
}

/**
 * Chooses the cheapest window of at least `need` pages, among those that are no longer than necessary. It leaves out
 * runs of `maximum` pages or more, free or not.
 */
function choose(need: u32, maximum: u32): bool {
  const free = countSpace(maximum);
  const total = totalPages();
  let best: u32 = u32.MAX_VALUE;
  let chosen: u32 = 0;
  let chosenEnd: u32 = 0;
  let first = firstHeapPage();
  let end = first;
  while (end < total) {
    const pages = segmentPages(end);
    if (pages >= maximum || !canBeEmptied(end, get(CO_LONGEST))) {
      while (first < end) first = countSegment(first, -1);
      first = end + pages;
      end = first;
      continue;
    }
    end = countSegment(end, 1);
    while (end - first - segmentPages(first) >= need) first = countSegment(first, -1);
    if (end - first < need || get(CO_COST) >= best) continue;
    if (get(CO_NEW) + get(CO_RUNS) + get(CO_FREE) > free) continue;
    best = get(CO_COST);
    chosen = first;
    chosenEnd = end;
  }
  set(CO_FIRST, chosen);
  set(CO_END, chosenEnd);
  return chosen != 0;
}

function classAt(c: u32): u32 {
  return COMPACT_STATE + CO_CLASSES + (c << 2);
}

/**
 * Counts, for each class, the free blocks in all of memory, as whole pages. A window can include that many pages of the
 * class, because their blocks fit into the rest. Returns the number of free pages in runs shorter than `maximum`.
 */
function countSpace(maximum: u32): u32 {
  let free: u32 = 0;
  memory.fill(COMPACT_STATE + CO_FREE, 0, CO_CLASSES - CO_FREE + 4 * CLASSES);
  for (let page = firstHeapPage(), pages: u32 = 0; page < totalPages(); page += pages) {
    const entry = pageEntry(page);
    const kind = load<u8>(entry, PAGE_KIND);
    pages = segmentPages(page);
    if (kind == KIND_FREE && pages < maximum) free += pages;
    if (kind != KIND_BLOCKS || !isRecordPage(entry)) continue;
    const c = listClass(<u32>load<u8>(entry, PAGE_CLASS));
    store<u32>(classAt(c), load<u32>(classAt(c)) + PAGE_BYTES / classBytes(c) - <u32>load<u16>(entry, PAGE_USED));
  }
  for (let c: u32 = 0; c < CLASSES; c++) {
    store<u32>(classAt(c), load<u32>(classAt(c)) / (PAGE_BYTES / classBytes(c)));
  }
  return free;
}

/**
 * Adds the segment that begins with `page` to the counts of the window (`sign` 1), or subtracts it (-1). Returns the
 * page after it.
 */
function countSegment(page: u32, sign: i32): u32 {
  const entry = pageEntry(page);
  const kind = load<u8>(entry, PAGE_KIND);
  const pages = segmentPages(page);
  if (kind == KIND_FREE) set(CO_FREE, get(CO_FREE) + sign * pages);
  else if (kind != KIND_BLOCKS) {
    set(CO_RUNS, get(CO_RUNS) + sign * pages);
    set(CO_COST, get(CO_COST) + sign * (pages << 12));
  } else if (isRecordPage(entry)) {
    const c = listClass(<u32>load<u8>(entry, PAGE_CLASS));
    const left = load<i32>(classAt(c));
    store<i32>(classAt(c), left - sign);
    if (min(left, left - sign) < 0) set(CO_NEW, get(CO_NEW) + sign);
    set(CO_COST, get(CO_COST) + sign * ((<u32>load<u16>(entry, PAGE_USED) * classBytes(c)) >> 4));
  }
  return page + pages;
}

// ---- emptying the window

/** Empties one slice of the window. DONE when the window is empty and `need` pages in a row are free. */
function emptySome(need: u32): u32 {
  let left = SLICE_UNITS;
  while (get(CO_AT) < get(CO_END)) {
    if (left <= 0) return MORE;
    const page = get(CO_AT);
    const pages = segmentPages(page);
    const moved = load<u64>(COMPACT_STATE, CO_MOVED);
    if (!emptySegment(page)) return abandonWindow(page);
    left -= 1 + <i32>(load<u64>(COMPACT_STATE, CO_MOVED) - moved) + <i32>(pages << 5);
    set(CO_AT, page + pages);
  }
  if (!isEmpty()) {
    check(anyReaders(), FAIL_COMPACT);
    return MORE;
  }
  compactStop();
  // The emptied window may have room for long runs.
  set(CO_LONGEST, u32.MAX_VALUE);
  // Reserve the pages in this slice: before the next one, clients could take them.
  return reserve(need) ? endSearch(DONE) : MORE;
}

/** Abandons the window because the records in `page` fit nowhere else. */
function abandonWindow(page: u32): u32 {
  if (load<u8>(pageEntry(page), PAGE_KIND) == KIND_FENCED_RUN) set(CO_LONGEST, segmentPages(page) - 1);
  set(CO_FAILED, get(CO_FAILED) + 1);
  compactStop();
  return MORE;
}

/** Whether the window is empty: it holds no record, not even one that waits for the next epoch. */
function isEmpty(): bool {
  for (let page = get(CO_FIRST); page < get(CO_END); page += segmentPages(page)) {
    if (load<u8>(pageEntry(page), PAGE_KIND) != KIND_HELD) return false;
  }
  return true;
}

/** Moves all records out of the segment that begins with `page`. False when memory for a copy is lacking. */
function emptySegment(page: u32): bool {
  const entry = pageEntry(page);
  const kind = load<u8>(entry, PAGE_KIND);
  const base = page << 16;
  if (kind == KIND_HELD) return true;
  if (kind == KIND_FENCED_RUN) return moveBlock(base);
  const bytes = classBytes(listClass(<u32>load<u8>(entry, PAGE_CLASS)));
  const bump = load<u32>(entry, PAGE_BUMP);
  const end = bump != 0 ? bump : base + (PAGE_BYTES / bytes) * bytes;
  memory.fill(SCRATCH_BASE, 0, PAGE_BYTES / bytes);
  for (let free = load<u32>(entry, PAGE_LENGTH); free != 0; free = load<u32>(free)) {
    store<u8>(SCRATCH_BASE + (free - base) / bytes, 1);
  }
  for (let block = base, i: u32 = 0; block < end; block += bytes, i++) {
    if (load<u8>(SCRATCH_BASE + i) == 0 && !moveBlock(block)) return false;
  }
  return true;
}

/** Moves what is in a block. False when memory for the copy is lacking. */
function moveBlock(block: u32): bool {
  const start = CHECKS ? block + GUARD_BEFORE : block;
  const kind = load<u32>(start, N_KIND);
  if (!(kind == NODE_OF_ORDER || kind == UNLINKED_NODE ? moveOrderNode(start, kind) : moveAny(start))) return false;
  store<u64>(COMPACT_STATE, load<u64>(COMPACT_STATE, CO_MOVED) + 1, CO_MOVED);
  return true;
}

/** Moves a node of the index of keys, unless it only waits until no reader can use it. */
function moveOrderNode(node: u32, kind: u32): bool {
  return kind == UNLINKED_NODE || moveNode(node);
}

/** Moves the record in the block that begins at `start`. */
function moveAny(start: u32): bool {
  const record = load<u32>(start, NODE_MARKED) == NODE_MARK ? start + NODE_BYTES : start;
  // The record has a copy already and waits until no reader can use it.
  if (recLoose(record)) return true;
  return recNext(record) == 0 ? moveNewest(record) : moveKept(record);
}

function moveNewest(record: u32): bool {
  const slot = locateRecord(recHash(record), record);
  check(slot != 0 && slotRecord(slot) == record, FAIL_COMPACT);
  return moveRecord(slot, record);
}
