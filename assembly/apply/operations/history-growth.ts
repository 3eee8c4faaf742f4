/**
 * What the memory limits count for the history of a write, from data version 15 on. The old record counts once
 * already, because history keeps it (`freedBy` of records.ts). The twin has the same rule (twin/history.ts).
 */
import { changeOverhead, history, keptLength, MAX_COPIED_BYTES, mayHaveHistory } from '../../table/history';
import { nextDeclaration, widestDeclaration } from '../../table/history';
import { expired, RecordHeader } from '../../table/record';
import { valueEquals } from '../../table/value';
import { newest } from '../../table/version';

/** The number of histories that count for a write of this key. */
// @ts-ignore: decorator
@inline
export function countedHistories(key: u32, keyLen: u32): u32 {
  return mayHaveHistory(key) && history.hasRetention ? historiesOf(key, keyLen) : 0;
}

function historiesOf(key: u32, keyLen: u32): u32 {
  const first = nextDeclaration(key, keyLen, 0);
  return first == history.count ? 0 : widestDeclaration(key, keyLen, first) == first ? 1 : 2;
}

/**
 * How many more times `old` (may be 0) counts when `value` replaces it: once for a second history, and -1 times for a
 * renewal, whose histories share the value.
 */
export function extraCopies(histories: u32, old: RecordHeader, value: u32, valueLen: u32, hasTtl: bool): i64 {
  if (histories == 0 || !old) return 0;
  const mayRenew = (hasTtl || old.deadline != 0) && !expired(old, newest.time) && keptLength(old) > MAX_COPIED_BYTES;
  return mayRenew && old.valueLength == valueLen && valueEquals(old, value, valueLen) ? -1 : <i64>histories - 1;
}

export function overheadOf(histories: u32, keyLen: u32): i64 {
  return <i64>histories * changeOverhead(keyLen);
}
