/**
 * Frees the records that a wipe has left behind (wipe.ts), some at a time. What it has not reached yet costs memory,
 * never correctness, so each node does this when it has time for it.
 *
 * The sweep goes through the table by tags (scan.ts), which no change of the table's size disturbs. It waits until no
 * reader is left at a revision before the wipe; only a snapshot it follows, tag by tag. A record with an older version
 * stays until that one was judged (version.ts); the next pass takes it.
 */
import { SCAN_BASE, SCAN_SIZE, WIPE_STATE } from '../layout';
import { PIN_REVISION, pinBelow } from './pins';
import { anyReaders, oldestReader } from './readers';
import { recDeleted, recPrev } from './record';
import { granule, listRange, SCAN_END } from './scan';
import { nextEpoch, published, removeDeletions, removeLater } from './version';
import { isWiped, wipeMark, WS_AGAIN, WS_CURSOR, WS_LEFT } from './wipe';
import { snapshotPassed } from './snapshot-state';

/** Most keys that one step can list: a range, and keys that the table has put behind it. */
const MAX_LISTED: u32 = SCAN_SIZE / 4;
/** Size of a range, in slots of the smaller table. */
const RANGE: u64 = 64;
/** One call frees about this many records, or looks at this many ranges. */
const ENOUGH: u32 = 2048;
const MAX_RANGES: u32 = 512;

/** Whether a wipe has left records behind. */
export function sweeping(): bool {
  return wipeMark() != 0 && load<u64>(WIPE_STATE, WS_CURSOR) != SCAN_END;
}

/** The tag up to which no reader can see any more what the last wipe has deleted. */
function unseenTo(): u64 {
  if (published() < wipeMark()) return 0;
  if (anyReaders() && oldestReader() < wipeMark()) nextEpoch();
  if (oldestReader() < wipeMark()) return 0;
  const pinned = pinBelow(wipeMark());
  if (pinned == 0) return SCAN_END;
  return pinBelow(load<u64>(pinned, PIN_REVISION)) == 0 ? snapshotPassed(pinned) : 0;
}

/** Frees some wiped records. True if there are more that can be freed now. */
export function sweep(): bool {
  if (!sweeping() || load<u64>(WIPE_STATE, WS_AGAIN) == published()) return false;
  // Deletions that wait must not be freed while they are in the list below.
  removeDeletions();
  const last = unseenTo();
  const step = RANGE * granule();
  let tag = load<u64>(WIPE_STATE, WS_CURSOR);
  let end = (tag & ~(step - 1)) + step;
  let freed: u32 = 0;
  for (let ranges: u32 = 0; end <= last && freed < ENOUGH && ranges < MAX_RANGES; ranges++) {
    const n = listRange(tag, end, SCAN_BASE, 0, MAX_LISTED);
    for (let i: u32 = 0; i < n; i++) freed += sweepRecord(load<u32>(SCAN_BASE + (i << 2)));
    tag = end;
    end += step;
  }
  removeDeletions();
  if (anyReaders() && freed != 0) nextEpoch();
  store<u64>(WIPE_STATE, tag, WS_CURSOR);
  if (tag == SCAN_END && load<u32>(WIPE_STATE, WS_LEFT) != 0) beginAgain();
  return end <= last;
}

/** Begins another pass, for the records that this one has left behind. It waits for the next publication. */
function beginAgain(): void {
  store<u64>(WIPE_STATE, 0, WS_CURSOR);
  store<u64>(WIPE_STATE, published(), WS_AGAIN);
  store<u32>(WIPE_STATE, 0, WS_LEFT);
}

/** Returns 1 if the newest record of a key is removed, otherwise 0. */
function sweepRecord(record: u32): u32 {
  // A deletion leaves the table with its last older version.
  if (!isWiped(record) || recDeleted(record)) return 0;
  if (recPrev(record) != 0) {
    store<u32>(WIPE_STATE, load<u32>(WIPE_STATE, WS_LEFT) + 1, WS_LEFT);
    return 0;
  }
  removeLater(record);
  return 1;
}
