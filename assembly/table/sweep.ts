/**
 * Frees old versions (version.ts) and the records that a wipe has left behind (wipe.ts), some at a time. Delaying the
 * sweep only wastes memory, so each node sweeps when it is idle or needs memory.
 *
 * After a wipe, the sweep scans the table by hash tag (scan.ts), so a resize does not affect it. It waits for all
 * readers at revisions before the wipe, except a running snapshot, which it trails tag by tag. A record that still has
 * an older version is skipped until a later pass.
 */
import { SCAN_BASE, SCAN_SIZE } from '../layout';
import { pinBelow } from './pins';
import { anyReaders, oldestReader } from './readers';
import { asRecord, RecordHeader } from './record';
import { granule, listRange, SCAN_END } from './scan';
import { nextEpoch, published, reclaim, removeDeletions, removeLater } from './version';
import { isWiped, wipes } from './wipe';
import { snapshotPassed } from './snapshot-state';
import { cleanSome } from '../memory/spill';

/**
 * Maximum keys that one call of `listRange` can return: those of its slot range, plus those that probing has displaced
 * past it.
 */
const MAX_LISTED: u32 = SCAN_SIZE / 4;
/** Number of hash table slots scanned as one range (of the smaller table during a resize). */
const RANGE: u64 = 64;
/** One call frees about this many records, or looks at this many ranges. */
const RECORDS_PER_CALL: u32 = 2048;
const MAX_RANGES: u32 = 512;
/** One call examines this many old versions. */
const VERSIONS_PER_CALL: u32 = 4096;

/** Whether a wipe has left records behind. */
export function sweeping(): bool {
  return wipes.mark != 0 && wipes.cursor != SCAN_END;
}

/** The hash tag (scan.ts) up to which wiped records are invisible to all readers, and so can be freed. */
function sweepLimit(): u64 {
  if (published() < wipes.mark) return 0;
  if (anyReaders() && oldestReader() < wipes.mark) nextEpoch();
  if (oldestReader() < wipes.mark) return 0;
  const pinEntry = pinBelow(wipes.mark);
  if (!pinEntry) return SCAN_END;
  return !pinBelow(pinEntry.revision) ? snapshotPassed(pinEntry) : 0;
}

/** Frees some old versions, wiped records or segments of the arenas. True if more may be freed now. */
export function sweep(): bool {
  return reclaim(VERSIONS_PER_CALL) || sweepWiped() || cleanSome();
}

function sweepWiped(): bool {
  if (!sweeping() || wipes.restartedAt == published()) return false;
  // Flush the queued deletions first, so that none is freed while the scan list below refers to it.
  removeDeletions();
  const endTag = sweepLimit();
  const tagsPerRange = RANGE * granule();
  let tag = wipes.cursor;
  let end = (tag & ~(tagsPerRange - 1)) + tagsPerRange;
  let freedCount: u32 = 0;
  for (let ranges: u32 = 0; end <= endTag && freedCount < RECORDS_PER_CALL && ranges < MAX_RANGES; ranges++) {
    const n = listRange(tag, end, SCAN_BASE, 0, MAX_LISTED);
    for (let i: u32 = 0; i < n; i++) freedCount += sweepRecord(asRecord(load<u32>(SCAN_BASE + (i << 2))));
    tag = end;
    end += tagsPerRange;
  }
  removeDeletions();
  if (anyReaders() && freedCount != 0) nextEpoch();
  wipes.cursor = tag;
  if (tag == SCAN_END && wipes.skipped != 0) restartSweep();
  return end <= endTag;
}

/** Schedules another sweep for the skipped records, to start after the next publication. */
function restartSweep(): void {
  wipes.cursor = 0;
  wipes.restartedAt = published();
  wipes.skipped = 0;
}

/** Queues a wiped record for removal and returns 1. Returns 0 if the record must stay. */
function sweepRecord(record: RecordHeader): u32 {
  // Skip deletion markers: each is removed when its last older version is freed.
  if (!isWiped(record) || record.isDeleted) return 0;
  if (record.prev) {
    wipes.skipped++;
    return 0;
  }
  removeLater(record);
  return 1;
}
