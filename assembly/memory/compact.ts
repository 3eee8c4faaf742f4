/**
 * Compaction: moves records out of sparse pages when physical memory runs low, so that a load which fills, deletes and
 * refills with values of another size can continue forever.
 *
 * The pages that an entry reserves (apply/space.ts) must be free *in a row*, so compaction has to empty sparse
 * pages that are neighbours. It examines all windows of the required length that hold only records and free
 * pages. Among the windows whose records fit elsewhere, it picks the cheapest to copy and puts that window behind a
 * fence (`alloc.ts`), so that no new block is allocated in it.
 *
 * Then it copies each record to another page of its class and points the record's slot at the copy with one atomic
 * store (`moveRecord`). When the window is empty, it removes the fence, which leaves the pages free and in a row. Large
 * records that occupy their own run of pages are moved too. When there is no place for such a run, it avoids windows
 * with runs of that length. When no window is left, it empties a shorter window to make room for the run, and searches
 * again.
 *
 * Old versions that are kept for a pin move as well. No slot points to them, but they are on the queue of their pin. A
 * snapshot that is being written learns of every record that moves, and releases the versions that it has already
 * written (`snapshot.ts`).
 *
 * When moving records does not free enough memory, compaction spills values (`spill.ts`). Then it asks the fronts to
 * release the revisions that clients hold (`holders.ts`): first those of listings, then those of open transactions,
 * beginning with the one that was idle longest. After that, it waits for the snapshot that is being written.
 *
 * No replicated data contains an address, so compaction changes no reply, no hash and no logical size. It works in
 * slices. Between two slices all invariants hold: clients may allocate, read, and begin transactions and snapshots.
 */
import * as alloc from './alloc';
import { blockBytesIn, isUsedBlock, listBlocks, nodeInBlock, recordInBlock } from './blocks';
import { demandSpilling, spillRequested } from './spill';
import { COMPACT_STATE } from '../layout';
import { moveNode } from '../order/tree';
import { IndexNode, UNLINKED_NODE } from '../order/node';
import { check, FAIL_COMPACT } from './memory';
import {
  firstHeapPage,
  growWhole,
  heap,
  KIND_BLOCKS,
  KIND_FENCED_RUN,
  KIND_FREE,
  KIND_HELD,
  PAGE_BYTES,
  pageBudget,
  pageEntry,
  reserve,
  segmentPages,
  splitFree,
  totalPages,
} from './pages';
import { isPending, movePending } from '../table/pending';
import { anyReaders } from '../table/readers';
import { requestRelease, askPending } from '../table/holders';
import { recHash, RecordHeader } from '../table/record';
import { snapshotReleases } from '../table/snapshot';
import { sweep } from '../table/sweep';
import { locateRecord, slotRecord, tableBytes } from '../table/table';
import { allReclaimed, moveKept, moveRecord, nextEpoch, openGate, removeDeletions } from '../table/version';
import { snapshotRunning } from '../table/snapshot-state';


@unmanaged
export class CompactState {
  first: u32; // first page of the window that is being emptied; 0: none
  end: u32; // the page after the window
  at: u32; // the page to empty next
  longestRun: u32; // length of the longest multi-page record that compaction tries to move, in pages
  failures: u32; // failed attempts so far: windows that could not be emptied or were too short
  awaitsSnapshot: u32; // 1: only a running snapshot can free more memory
  moved: u64; // records moved so far
  free: u32; // free pages in the window that `chooseWindow` examines
  runs: u32; // pages of multi-page records in that window
  newPages: u32; // new pages needed to move that window's blocks
  cost: u32; // bytes to copy, in units of 16
}
export const compaction = changetype<CompactState>(COMPACT_STATE);

/**
 * Offset of an i32 for each class of records: how many more pages of the class the window can include before their
 * blocks need new pages elsewhere.
 */
export const CO_CLASSES: u32 = 64;

/** Results of `makeFreeRun`. `apply()` and `run()` in apply/apply.ts use the same codes. */
export const DONE: u32 = 0;
export const MORE: u32 = 1;
export const NO_MEMORY: u32 = 2;
export const WAIT: u32 = 5;

/** Work of one slice. Each record that moves costs one unit, and so does each 2 KiB of the pages that are emptied. */
const SLICE_UNITS: i32 = 2000;
/** Extra pages to empty beyond the request, so that not every entry needs a new window. */
const EXTRA_PAGES: u32 = 64;
/** After this many failed attempts, compaction reports that there is no free space. */
const MAX_FAILED: u32 = 64;

/** Whether compaction is currently emptying a range of pages. */
export function compacting(): bool {
  return compaction.first != 0;
}

/**
 * Does one slice of the work of freeing `need` contiguous pages. The state must be fully published.
 *
 * - DONE: the pages are free.
 * - MORE: call again.
 * - WAIT: call again, but there is no progress before a snapshot has ended, or the front has released the requested
 *   revisions.
 * - NO_MEMORY: memory cannot provide the pages.
 */
export function makeFreeRun(need: u32): u32 {
  const outcome = freeSome(need);
  if (outcome != NO_MEMORY) return outcome;
  if (askPending() || (compaction.awaitsSnapshot != 0 && snapshotRunning())) return WAIT;
  if (beginWindow(need)) return MORE;
  if (demandSpilling(need)) return endSearch(MORE);
  if (requestRelease()) return endSearch(WAIT);
  endSearch(NO_MEMORY);
  if (!snapshotRunning()) return NO_MEMORY;
  compaction.awaitsSnapshot = 1;
  return WAIT;
}

/** Best-effort variant of `makeFreeRun`: takes no revision from a client, and never returns WAIT. */
export function compactOnly(need: u32): u32 {
  const outcome = freeSome(need);
  if (outcome != NO_MEMORY) return outcome;
  return usedPages() + need <= heap.limit && beginWindow(need) ? MORE : endSearch(NO_MEMORY);
}

/** The number of pages in use, excluding fragmentation. */
export function usedPages(): u32 {
  return firstHeapPage() + pageBudget.regions + <u32>((alloc.allocator().bytes + tableBytes()) >> 16);
}

/**
 * Frees unreachable record versions and continues compaction. Returns DONE, MORE, or NO_MEMORY if that is not enough.
 */
function freeSome(need: u32): u32 {
  openGate();
  if (sweep()) return MORE;
  removeDeletions();
  if (!compacting() && spillRequested()) return MORE;
  if (!compacting() && reserve(need)) return endSearch(DONE);
  if (anyReaders()) nextEpoch();
  if (!allReclaimed()) return MORE;
  if (compacting()) return emptySome(need);
  return snapshotReleases() ? endSearch(MORE) : NO_MEMORY;
}

/** Ends a search for space with the result `code`, so that the next search starts afresh. */
function endSearch(code: u32): u32 {
  compaction.failures = 0;
  compaction.awaitsSnapshot = 0;
  return code;
}

/** Abandons the window that is being emptied. Records that have moved stay where they are now. */
export function compactStop(): void {
  if (!compacting()) return;
  const end = compaction.end;
  let page = compaction.first;
  compaction.first = 0;
  while (page < end) {
    const pages = segmentPages(page);
    alloc.unfence(page);
    page += pages;
  }
}

// ---- choosing a window

/** Chooses a window of pages to empty, and fences it. False if there is none, or after too many failed attempts. */
function beginWindow(need: u32): bool {
  growWhole();
  if (compaction.failures == 0) compaction.longestRun = u32.MAX_VALUE;
  if (compaction.failures == MAX_FAILED) return false;
  if (!chooseWindow(need + EXTRA_PAGES, u32.MAX_VALUE) && !chooseWindow(need, u32.MAX_VALUE) && !chooseShorter(need))
    return false;
  for (let page = compaction.first; page < compaction.end;) {
    const pages = segmentPages(page);
    alloc.fence(page);
    page += pages;
  }
  compaction.at = compaction.first;
  return true;
}

/**
 * Chooses a shorter window, trying half of `need` pages, then a quarter, and so on. Once it is empty, it has space for
 * the runs that block the longer windows.
 */
function chooseShorter(need: u32): bool {
  compaction.failures++;
  for (let pages = need >> 1; pages != 0; pages >>= 1) if (chooseWindow(pages, pages)) return true;
  return false;
}

/**
 * Chooses the window of at least `need` pages that is cheapest to empty. Skips page runs of `runLimit` pages or more.
 */
function chooseWindow(need: u32, runLimit: u32): bool {
  const freePageCount = countSpace(runLimit);
  const pageCount = totalPages();
  let bestCost: u32 = u32.MAX_VALUE;
  let chosenPage: u32 = 0;
  let chosenSkippedPages: u32 = 0;
  let chosenEnd: u32 = 0;
  let first = firstHeapPage();
  let end = first;
  while (end < pageCount) {
    const pages = segmentPages(end);
    if (pages >= runLimit || !alloc.canBeEmptied(end, compaction.longestRun)) {
      while (first < end) first = countSegment(first, -1);
      first = end + pages;
      end = first;
      continue;
    }
    end = countSegment(end, 1);
    while (end - first - segmentPages(first) >= need) first = countSegment(first, -1);
    if (end - first < need || compaction.cost >= bestCost) continue;
    // Exclude the unneeded part of a leading free run: it may be the only place for the window's records.
    const left = pageEntry(first).kind == KIND_FREE ? end - first - need : 0;
    if (compaction.newPages + compaction.runs + compaction.free - left > freePageCount) continue;
    bestCost = compaction.cost;
    chosenPage = first;
    chosenSkippedPages = left;
    chosenEnd = end;
  }
  if (chosenSkippedPages != 0) splitFree(chosenPage, chosenSkippedPages);
  compaction.first = chosenPage + chosenSkippedPages;
  compaction.end = chosenEnd;
  return chosenPage != 0;
}

function classCounterAt(c: u32): u32 {
  return COMPACT_STATE + CO_CLASSES + (c << 2);
}

/**
 * Counts, for each class, the free blocks in all of memory, as whole pages. A window can include that many pages of the
 * class, because their records fit into the class's remaining pages. Returns the number of free pages in runs shorter
 * than `runLimit`.
 */
function countSpace(runLimit: u32): u32 {
  let freePageCount: u32 = 0;
  const countsOffset = <u32>offsetof<CompactState>('free');
  memory.fill(COMPACT_STATE + countsOffset, 0, CO_CLASSES - countsOffset + 4 * alloc.CLASSES);
  for (let page = firstHeapPage(), pages: u32 = 0; page < totalPages(); page += pages) {
    const entry = pageEntry(page);
    const kind = entry.kind;
    pages = segmentPages(page);
    if (kind == KIND_FREE && pages < runLimit) freePageCount += pages;
    if (kind != KIND_BLOCKS || !alloc.isRecordPage(entry)) continue;
    const c = alloc.listClass(<u32>entry.list);
    store<u32>(classCounterAt(c), load<u32>(classCounterAt(c)) + PAGE_BYTES / alloc.classBytes(c) - <u32>entry.used);
  }
  for (let c: u32 = 0; c < alloc.CLASSES; c++) {
    store<u32>(classCounterAt(c), load<u32>(classCounterAt(c)) / (PAGE_BYTES / alloc.classBytes(c)));
  }
  return freePageCount;
}

/**
 * Adds the segment that begins with `page` to the counts of the window (`sign` 1), or subtracts it (-1). Returns the
 * page after it.
 */
function countSegment(page: u32, sign: i32): u32 {
  const entry = pageEntry(page);
  const kind = entry.kind;
  const pages = segmentPages(page);
  if (kind == KIND_FREE) compaction.free += sign * pages;
  else if (kind != KIND_BLOCKS) {
    compaction.runs += sign * pages;
    compaction.cost += sign * (pages << 12);
  } else if (alloc.isRecordPage(entry)) {
    const c = alloc.listClass(<u32>entry.list);
    const left = load<i32>(classCounterAt(c));
    store<i32>(classCounterAt(c), left - sign);
    if (min(left, left - sign) < 0) compaction.newPages += sign;
    compaction.cost += sign * ((<u32>entry.used * alloc.classBytes(c)) >> 4);
  }
  return page + pages;
}

// ---- emptying the window

/** Empties one slice of the window. Returns DONE when the window is empty and `need` pages in a row are free. */
function emptySome(need: u32): u32 {
  let left = SLICE_UNITS;
  while (compaction.at < compaction.end) {
    if (left <= 0) return MORE;
    const page = compaction.at;
    const pages = segmentPages(page);
    const movedBefore = compaction.moved;
    if (!emptySegment(page)) return abandonWindow(page);
    left -= 1 + <i32>(compaction.moved - movedBefore) + <i32>(pages << 5);
    compaction.at = page + pages;
  }
  if (!isEmpty()) {
    check(anyReaders(), FAIL_COMPACT);
    return MORE;
  }
  compactStop();
  // Allow long multi-page records to move again, since the emptied window may have room for them.
  compaction.longestRun = u32.MAX_VALUE;
  // Reserve the pages in this slice: before the next one, clients could allocate them.
  return reserve(need) ? endSearch(DONE) : MORE;
}

/** Abandons the window because the records in `page` fit nowhere else. */
function abandonWindow(page: u32): u32 {
  if (pageEntry(page).kind == KIND_FENCED_RUN) compaction.longestRun = segmentPages(page) - 1;
  compaction.failures++;
  compactStop();
  return MORE;
}

/** Whether the window is empty: it holds no record, not even one that waits for the next epoch. */
function isEmpty(): bool {
  for (let page = compaction.first; page < compaction.end; page += segmentPages(page)) {
    if (pageEntry(page).kind != KIND_HELD) return false;
  }
  return true;
}

/** Moves all records out of the segment that begins with `page`. Returns false if out of memory. */
function emptySegment(page: u32): bool {
  if (pageEntry(page).kind == KIND_HELD) return true;
  const bytes = blockBytesIn(page);
  for (let i: u32 = 0, n = listBlocks(page); i < n; i++) {
    if (isUsedBlock(i) && !moveBlock((page << 16) + i * bytes)) return false;
  }
  return true;
}

/** Moves the record or key index node in a block. Returns false if out of memory. */
function moveBlock(block: u32): bool {
  const record = recordInBlock(block);
  if (!(record ? moveAny(record) : moveOrderNode(nodeInBlock(block)))) return false;
  compaction.moved++;
  return true;
}

/** Moves a key index node, unless it is already unlinked and waiting to be freed. */
function moveOrderNode(node: IndexNode): bool {
  return node.kind == UNLINKED_NODE || moveNode(node);
}

function moveAny(record: RecordHeader): bool {
  // The record was already copied, and will be freed once no reader can reach it.
  if (record.isLoose) return true;
  if (isPending(record)) return movePending(record);
  return !record.next ? moveNewest(record) : moveKept(record);
}

function moveNewest(record: RecordHeader): bool {
  const slot = locateRecord(recHash(record), record);
  check(slot != 0 && slotRecord(slot) == record, FAIL_COMPACT);
  return moveRecord(slot, record);
}
