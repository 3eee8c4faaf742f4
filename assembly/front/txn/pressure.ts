/**
 * Lets many large transactions share a nearly full heap. Two things would otherwise fill it, so that input is lost:
 *
 * - *Their buffers.* While clients exceed their budget, a large transaction waits before it grows. One transaction at a
 *   time may exceed the budget until it ends, so partial transactions cannot deadlock. If it stalls, another
 *   transaction is admitted too, because the stalled client may be waiting for a reply on another connection.
 *   A replay (hosted.ts) counts until it is decided, because its writes come back to the heap as an entry.
 * - *Their snapshots,* which retain every record that is overwritten or evicted meanwhile. When less than a quarter of
 *   the heap is free, large transactions lose their old snapshots but stay open (txn.ts). A small transaction keeps its
 *   snapshot until the next entry needs that memory.
 *
 * Invariants: connections wait only while `front.overdraftTxn` is set, while a replay is counted, or for a limited time
 * after an allocation has failed. COMMIT and ROLLBACK never wait here.
 */
import { Cause, conn, connWakeWaiting } from '../conn';
import { front } from '../front';
import { freeHeapBytes } from '../heap';
import { activeGateCount } from './gates';
import { Transaction } from './structures';
import { endOverdraft, releaseSnapshot } from './txn';
import { clientBudget, fronts } from '../../memory/fronts';
import { heapBytes, SPARE_PAGES } from '../../memory/pages';

/** A transaction counts as large once it, or its partly received command, reaches this size. */
export const LARGE_BYTES: u32 = 64 << 10;
/** Limits on a transaction's idle time and total time over budget, after which the next transaction is admitted. */
const MAX_IDLE_MS: f64 = 500;
const MAX_TURN_MS: f64 = 5_000;
/** Old snapshots are searched for again after this many more bytes of old record versions have been retained. */
const SEARCH_BYTES: u64 = 1 << 20;

/** Whether a large transaction may take more memory now. If not, hold its connection with Cause.BUDGET. */
export function admitGrowth(txn: Transaction): bool {
  releaseOldSnapshots(heapBytes() / 4);
  if (txn.mayOverdraw || fronts.clientBytes + front.replayingBytes <= clientBudget()) return true;
  if (front.overdraftTxn != null || front.replayingBytes != 0) return false;
  front.overdraftTxn = txn;
  front.overdrawingSince = front.now;
  txn.mayOverdraw = true;
  return true;
}

/**
 * Whether a write of `valueBytes` that found no space in the heap should wait, with Cause.BUDGET. The budget does not
 * guarantee contiguous pages: an entry, compaction or other requests may hold them for a moment. But idle clients may
 * hold them forever, so the wait ends like any other wait for capacity, at `refuseHeld`, which also triggers retries.
 */
export function awaitsHeapSpace(txn: Transaction, valueBytes: u32): bool {
  if (txn.bytes + valueBytes < LARGE_BYTES) return false;
  if (txn.starvedSince == 0) txn.starvedSince = front.now;
  return txn.starvedSince > front.refusedSince;
}

/** Counts a replay that the host begins, or with negative `bytes`, one that it has decided. */
export function countReplay(bytes: i32): void {
  if (<u32>abs(bytes) < LARGE_BYTES) return;
  front.replayingBytes += bytes;
  if (bytes < 0) connWakeWaiting();
}

/** Frees memory before a large request is buffered. The request would be lost if old versions filled the heap. */
export function makeInputSpace(): void {
  releaseOldSnapshots(heapBytes() / 8);
}

/**
 * If fewer than `wantedBytes` are free, releases old transaction snapshots. A snapshot is old once the record versions
 * retained since its BEGIN exceed 1/16 of the heap.
 */
function releaseOldSnapshots(wantedBytes: u64): void {
  const freeBytes = freeHeapBytes();
  if (freeBytes > <i64>wantedBytes || fronts.keptBytes < front.nextSearch) return;
  front.nextSearch = fronts.keptBytes + SEARCH_BYTES;
  const isHeapFull = freeBytes <= (<i64>SPARE_PAGES) << 16;
  let txn = front.oldestSnapshot;
  while (txn != null) {
    const isOld = txn.hasSnapshot && fronts.keptBytes - txn.keptBefore > heapBytes() / 16;
    if (isOld && (isHeapFull || isLarge(txn))) releaseSnapshot(txn);
    txn = txn.newer;
  }
}

/** Whether a transaction counts as large. That includes having had input withheld, which happens only to long input. */
function isLarge(txn: Transaction): bool {
  return txn.bytes >= LARGE_BYTES || txn.withheldAt != 0 || conn(txn.slot).cause == Cause.BUDGET;
}

/** Ends the over-budget transaction's turn if it has been idle or admitted for too long. */
export function checkOverdraft(): void {
  const txn = front.overdraftTxn;
  if (txn == null) return;
  if (txn.usedAt < front.now - MAX_IDLE_MS || front.overdrawingSince < front.now - MAX_TURN_MS) endOverdraft();
}

/** Whether a gate or overdraft timeout is running. If so, the host must call `ingest` even without input. */
export function transactionsWait(): bool {
  return activeGateCount() != 0 || front.overdraftTxn != null;
}
