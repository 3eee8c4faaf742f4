/** Finds the part of the change ring (table/ring.ts) that the next reply to a watcher covers. */
import { databaseOf, prefixLength } from '../stored-keys';
import { selectedDb } from '../databases';
import { conn } from '../conn';
import { front } from '../front';
import { firstPrefixOf } from './prefixes';
import { Watcher } from './watcher';
import { F_SCAN, OWN } from '../../layout';
import { none } from '../../memory/memory';
import { Change, CHANGE_ERASED, CHANGE_FLUSH, CHANGE_TOUCH, changeAfter, nextChange } from '../../table/ring';
import { published } from '../../table/version';

/** The result of the last scan. */
@unmanaged @at(F_SCAN)
export class Scan {
  /** The position at which the scan ended. */
  after: u64;
  /** The last revision in which the watcher would get an erased value, or 0. */
  erased: u64;
  skip: u32;
  /** The number of changes for the watcher, and the first of them. */
  count: u32;
  first: Change;
  /** The scan stopped at a limit, before the published revision. */
  isTruncated: bool;
  /** Whether any change is more than a touch event, and so ends the long poll. */
  endsWait: bool;
}
export const scan = changetype<Scan>(OWN);

/** Limit for the changes that one scan examines. CHANGES_PER_KEY changes cost as much as listing one key. */
const MAX_EXAMINED: u32 = 16_384;
const CHANGES_PER_KEY: u32 = 16;
/** Soft limit for the key and value bytes in one reply. */
const MAX_BYTES: u32 = 256 << 10;

export function matchesWatcher(w: Watcher, change: Change): bool {
  if (change.type == CHANGE_FLUSH) return true;
  if (databaseOf(change.key, change.keyLength) != selectedDb(conn(w.slot))) return false;
  return !!firstPrefixOf(w.set, clientKey(change), clientKeyLength(change));
}

export function clientKey(change: Change): u32 {
  return change.key + prefixLength(change.key, change.keyLength);
}

export function clientKeyLength(change: Change): u32 {
  return change.keyLength - prefixLength(change.key, change.keyLength);
}

/** The change at the watcher's position, or the first one of a later revision, or 0 if none. */
function changeAt(w: Watcher): Change {
  let change = changeAfter(w.after);
  for (let left = w.skip; left > 0 && change && change.revision == w.after + 1; left--) change = nextChange(change);
  return change;
}

/**
 * Scans from the watcher's position, which must not be below the ring's floor. A scan that hits a limit backs up to the
 * last complete revision, unless that would leave it with no changes.
 */
export function scanRing(w: Watcher): void {
  const lastRevision = published();
  // Use an eighth of the reply limit, because JSON escaping can expand one byte to six.
  const maxBytes = min(MAX_BYTES, front.maxReply >> 3);
  let count: u32 = 0;
  let bytes: u32 = 0;
  let examinedCount: u32 = 0;
  scan.after = w.after;
  scan.skip = w.skip;
  scan.erased = 0;
  scan.count = 0;
  scan.first = none<Change>();
  scan.isTruncated = scan.endsWait = false;
  // A position at the published revision may be below the ring's floor.
  const first = w.after < lastRevision ? changeAt(w) : none<Change>();
  for (let change = first; change && change.revision <= lastRevision; change = nextChange(change)) {
    if (change.revision - 1 != scan.after) {
      scan.after = change.revision - 1;
      scan.skip = 0;
      scan.count = count;
    }
    const matches = matchesWatcher(w, change);
    if (matches) bytes += w.hasValues ? change.bytes : change.bytes - change.valueLength;
    scan.isTruncated = ++examinedCount > MAX_EXAMINED || (matches && count != 0 && bytes > maxBytes);
    if (scan.isTruncated) break;
    scan.skip++;
    if (!matches) continue;
    if (count++ == 0) scan.first = change;
    if (change.type == CHANGE_ERASED && w.hasValues) scan.erased = change.revision;
    if (change.type != CHANGE_TOUCH) scan.endsWait = true;
  }
  front.keysExamined += examinedCount / CHANGES_PER_KEY;
  if (scan.isTruncated && scan.count != 0) scan.skip = 0;
  else scan.count = count;
  if (scan.isTruncated || lastRevision <= scan.after) return;
  scan.after = lastRevision;
  scan.skip = 0;
}
