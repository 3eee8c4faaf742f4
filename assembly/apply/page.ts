/**
 * A page of RANGE … FOLLOW as a side read: it is read between two commands of an entry. So a connection that mixes
 * pages and writes needs one commit for all of them, and not a commit and a read barrier for each change of kind.
 *
 * Invariant: the reply is one that the front's own walk (front/listing/walks.ts) could give for the same state.
 */
import { Err } from './errors';
import { targetOf, touchTargets } from './follow';
import { isWithinRange, Listing, PAGE_BYTES, PAGE_KEYS, REVERSE } from './listing';
import * as outcomes from './outcomes';
import { hasMemoryFor, MAX_SPARE_BYTES } from './reads';
import { SCAN_BASE } from '../layout';
import { addWaiting } from '../order/keys';
import { AFTER, BEFORE, FROM, lastExamined, listKeys } from '../order/walk';
import { none } from '../memory/memory';
import { RecordHeader } from '../table/record';
import { wholeValue } from '../table/value';
import { newest, published, publishedTime } from '../table/version';

/** The keys that one call of `listKeys` examines. */
const BATCH: u32 = 32;
/** The heads and the padding of a key and a value in an outcome. */
const ROW_BYTES: u32 = 24;
/** Examining a key takes about as long as copying this many bytes into a reply. */
const BYTES_PER_KEY: u32 = 256;

/** What the last `walk` has found. Like the records from `listKeys`, it is valid only within one call. */
@unmanaged
class Extent {
  rows: u32;
  /** The bytes of the rows' keys and values. */
  bytes: u32;
  examinedKeys: u32;
}
const extent = changetype<Extent>(SCAN_BASE + (BATCH << 2));
const LOOKUPS: u32 = SCAN_BASE + (BATCH << 2) + 16;

/**
 * Walks a page, and writes its rows to `stream` unless that is 0. Returns the record of the key at which it has
 * stopped, or 0 at the end of the range.
 */
function walk(request: Listing, current: bool, stream: usize): RecordHeader {
  const isReverse = (request.flags & REVERSE) != 0;
  let last = none<RecordHeader>();
  extent.rows = extent.bytes = extent.examinedKeys = 0;
  do {
    let n: u32;
    if (last) n = list(last.key, last.keyLength, isReverse ? BEFORE : AFTER, BATCH, current);
    else if (isReverse) n = list(<u32>request.to, request.toLength, BEFORE, BATCH, current);
    else n = list(<u32>request.from, request.fromLength, FROM, BATCH, current);
    last = lastExamined();
    extent.examinedKeys += BATCH;
    // The walk for the estimate comes first, and brings the targets into the cache for the others.
    if (!current) touchTargets(request, min(n, request.limit - extent.rows), LOOKUPS);
    for (let i: u32 = 0; i < n; i++) {
      const record = load<RecordHeader>(SCAN_BASE + (i << 2));
      if (!isWithinRange(request, record.key, record.keyLength)) return none<RecordHeader>();
      addRow(stream, record, targetOf(request, record, current, stream != 0));
      if (extent.rows == request.limit || extent.bytes >= PAGE_BYTES) return record;
    }
    if (!last || !isWithinRange(request, last.key, last.keyLength)) return none<RecordHeader>();
  } while (extent.examinedKeys < PAGE_KEYS);
  return last;
}

function list(key: u32, length: u32, start: u32, maxKeys: u32, current: bool): u32 {
  const revision = current ? u64.MAX_VALUE : published();
  return listKeys(key, length, start, maxKeys, revision, current ? newest.time : publishedTime());
}

function addRow(stream: usize, record: RecordHeader, target: RecordHeader): void {
  extent.rows++;
  extent.bytes += record.keyLength + (target ? target.valueLength : 0);
  if (stream == 0) return;
  outcomes.putBytes(stream, 0, record.key, record.keyLength);
  if (target) outcomes.putBytes(stream, 0, wholeValue(target), target.valueLength);
  else outcomes.putNil(stream, 0);
}

/** The record whose key bounds the page after one that has stopped at `stop`; 0 if there is no such page. */
function boundAfter(request: Listing, stop: RecordHeader): RecordHeader {
  if (!stop) return stop;
  const isReverse = (request.flags & REVERSE) != 0;
  list(stop.key, stop.keyLength, isReverse ? BEFORE : AFTER, 1, true);
  const next = lastExamined();
  if (!next || !isWithinRange(request, next.key, next.keyLength)) return none<RecordHeader>();
  return isReverse ? stop : next;
}

/** Estimates the work and memory of a page from the published state, in bytes of replies. */
export function estimatePage(request: Listing): u32 {
  walk(request, false, 0);
  return extent.bytes + extent.examinedKeys * BYTES_PER_KEY;
}

/** Writes the outcome of a page of the current state. Measures it first, because the outcome must fit in one block. */
export function readCurrentPage(stream: usize, to: u32, request: Listing): void {
  // Index the keys that earlier commands of this entry added, so that the page has them.
  addWaiting();
  const bound = boundAfter(request, walk(request, true, 0));
  const bytes = extent.bytes + (extent.rows + 1) * ROW_BYTES + (bound ? bound.keyLength : 0);
  if (bytes > MAX_SPARE_BYTES && !hasMemoryFor(bytes)) return outcomes.putError(stream, to, Err.REQUESTS_FULL);
  outcomes.putPage(stream, to, newest.revision, (request.flags & REVERSE) != 0, extent.rows, bytes);
  walk(request, true, stream);
  if (bound) outcomes.putBytes(stream, 0, bound.key, bound.keyLength);
  else outcomes.putNil(stream, 0);
}
