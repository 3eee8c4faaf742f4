/**
 * Checks a RANGE in a COMMIT: the range must still hold the keys that the transaction saw (docs/internals/formats.md,
 * "Ranges").
 */
import { HEAD, RANGE_HEAD } from '../validate';
import { Op } from '../../format';
import { COMMIT_STATE, RANGE_KEY, RANGE_KEY_SIZE } from '../../layout';
import { copy } from '../../memory/memory';
import { Digest, digestKeys } from '../../order/digest';
import { addWaiting } from '../../order/keys';
import { AFTER, FROM } from '../../order/walk';
import { RecordHeader } from '../../table/record';
import { newest } from '../../table/version';
import { asOperation } from './step-format';
import { asRangeData } from './data-format';

/** The digest of the keys compared so far, and the position at which to resume. */
@unmanaged
class RangeState extends Digest {
  inProgress: u32; // 1: a comparison has started
  lastLength: u32; // length of the last compared key, which is copied to RANGE_KEY
}
export const RANGE_STATE: usize = COMMIT_STATE + 48;
const state = changetype<RangeState>(RANGE_STATE);

/** Keys that one call examines. */
const KEYS_PER_CALL: u32 = 1_024;

export const RANGE_HOLDS: u32 = 0;
export const RANGE_FAILS: u32 = 1;
const RANGE_MORE: u32 = 2;

export function isRange(at: u32): bool {
  return <u32>asOperation(at).code == Op.RANGE;
}

/** Compares the next batch of keys of the RANGE at `at` with the current state. */
export function compareRange(at: u32): u32 {
  const data = at + HEAD + asOperation(at).keyLength;
  const expectedKeys = <u64>asRangeData(data).keyCount;
  let key = at + HEAD;
  let length = asOperation(at).keyLength;
  let start = FROM;
  if (state.inProgress == 0) memory.fill(RANGE_STATE, 0, offsetof<Digest>());
  else {
    key = RANGE_KEY;
    length = state.lastLength;
    start = AFTER;
  }
  state.inProgress = 0;
  // Index the keys that earlier commands of this entry added, so that the comparison sees them.
  addWaiting();
  while (true) {
    const lastRecord = digestSome(data, key, length, start, asOperation(at).valueLength - RANGE_HEAD);
    if (state.keys > expectedKeys) return RANGE_FAILS;
    if (!lastRecord) return digestMatches(data) ? RANGE_HOLDS : RANGE_FAILS;
    key = lastRecord.key;
    length = lastRecord.keyLength;
    start = AFTER;
    // An oversized key does not fit in RANGE_KEY, so the walk cannot pause on it.
    if (length <= RANGE_KEY_SIZE) break;
  }
  state.inProgress = 1;
  state.lastLength = length;
  copy(RANGE_KEY, key, length);
  return RANGE_MORE;
}

function digestSome(data: u32, key: u32, length: u32, start: u32, toLength: u32): RecordHeader {
  const revisions = asRangeData(data).withRevisions != 0;
  const to = data + RANGE_HEAD;
  const time = newest.time;
  const seed = asRangeData(data).seed;
  return digestKeys(RANGE_STATE, key, length, start, to, toLength, KEYS_PER_CALL, u64.MAX_VALUE, time, seed, revisions);
}

function digestMatches(data: u32): bool {
  const keyCount = state.keys;
  return keyCount == <u64>asRangeData(data).keyCount && state.sum == asRangeData(data).hashSum;
}
