/**
 * RANGE … FOLLOW prefix: the value of each listed record names a *target*, the key `prefix + value`.
 *
 * Invariants:
 * - A target is read in the same state as its page: a page takes one slice, and FOLLOW is refused in a transaction.
 * - A target begins with the prefix, which the permission check has seen, and lies in the connection's database.
 */
import { Listing, NO_DATABASES, PAGE_KEYS } from './listing';
import { lookUp, lookUpCounted } from './reads';
import { SCAN_BASE } from '../layout';
import { copy, none } from '../memory/memory';
import { hashKey } from '../table/hash';
import { hasDbPrefix, PREFIX_BYTES, prefixOf } from '../table/marked-keys';
import { RecordHeader } from '../table/record';
import { asLookup, LOOKUP, touchRecords, touchValues } from '../table/touch';
import { copyValue } from '../table/value';

/** A longer key is not followed, which bounds the work of a page. */
const MAX_TARGET_BYTES: u32 = 4_096;
/** The key of the present target, after the records that `listKeys` has found for a page. */
const TARGET_KEY: u32 = SCAN_BASE + (PAGE_KEYS << 2);

/** Writes the stored key of a record's target at TARGET_KEY. Returns its length; 0 if there is no target. */
function putTargetKey(request: Listing, record: RecordHeader): u32 {
  const length = request.prefixLength + record.valueLength;
  if (record.type != 0 || length > MAX_TARGET_BYTES) return 0;
  copy(TARGET_KEY, <u32>request.prefix, request.prefixLength);
  copyValue(TARGET_KEY + request.prefixLength, record, 0, record.valueLength);
  // The joined key is mapped, because prefix and value together can spell the marker of another database.
  const database = request.database;
  if (database == NO_DATABASES || (database == 0 && !hasDbPrefix(TARGET_KEY, length))) return length;
  memory.copy(TARGET_KEY + PREFIX_BYTES, TARGET_KEY, length);
  store<u64>(TARGET_KEY, prefixOf(database));
  return PREFIX_BYTES + length;
}

/**
 * Prefetches the targets of the first `n` records from `listKeys`, so that their cache misses overlap. `lookups` is the
 * address of free space for as many lookups.
 */
export function touchTargets(request: Listing, n: u32, lookups: u32): void {
  for (let i: u32 = 0; i < n; i++) {
    const length = putTargetKey(request, load<RecordHeader>(SCAN_BASE + (i << 2)));
    asLookup(lookups + i * LOOKUP).hash = hashKey(TARGET_KEY, length);
  }
  touchRecords(lookups, lookups + n * LOOKUP);
  touchValues(lookups, lookups + n * LOOKUP);
}

/**
 * The target of a record; 0 if it is absent, a collection or a large string. `isCounted`: the lookup is a hit or a miss
 * in the statistics.
 */
export function targetOf(request: Listing, record: RecordHeader, current: bool, isCounted: bool): RecordHeader {
  const length = putTargetKey(request, record);
  if (length == 0) return none<RecordHeader>();
  const target = isCounted ? lookUpCounted(TARGET_KEY, length, current) : lookUp(TARGET_KEY, length, current);
  return target && target.type == 0 ? target : none<RecordHeader>();
}
