/**
 * RANGE in a COMMIT: whether the keys of a range are still those that the transaction saw (docs/formats.md, "Ranges").
 *
 *     state, at COMMIT_STATE + 40
 *      0  16 B  digest of the keys compared so far (order/digest.ts)
 *     16  u32   1: some are compared
 *     20  u32   length of the last one, a copy of which is at RANGE_KEY
 */
import { CODE_RANGE, HEAD, HEAD_KEY, HEAD_VALUE, RANGE_HEAD, RANGE_NUMBER, RANGE_REVISIONS } from '../validate';
import { COMMIT_STATE, RANGE_KEY, RANGE_KEY_SIZE } from '../../layout';
import { copy } from '../../memory/memory';
import { DIGEST_NUMBER, digestKeys } from '../../order/digest';
import { addWaiting } from '../../order/keys';
import { AFTER, FROM } from '../../order/walk';
import { recKey, recKeyLen } from '../../table/record';
import { newestTime } from '../../table/version';

const DIGEST: usize = COMMIT_STATE + 40;
const UNDER_WAY: usize = 16;
const LAST_LENGTH: usize = 20;
/** Keys that one call examines. */
const SOME: u32 = 1_024;

export const RANGE_HOLDS: u32 = 0;
export const RANGE_FAILS: u32 = 1;
export const RANGE_GOES_ON: u32 = 2;

export function isRange(at: u32): bool {
  return <u32>load<u8>(at) == CODE_RANGE;
}

/** Compares some keys of the RANGE at `at` with the current state. */
export function compareRange(at: u32): u32 {
  const data = at + HEAD + load<u32>(at, HEAD_KEY);
  const wanted = <u64>load<u32>(data, RANGE_NUMBER);
  let key = at + HEAD;
  let length = load<u32>(at, HEAD_KEY);
  let start = FROM;
  if (load<u32>(DIGEST, UNDER_WAY) == 0) memory.fill(DIGEST, 0, UNDER_WAY);
  else {
    key = RANGE_KEY;
    length = load<u32>(DIGEST, LAST_LENGTH);
    start = AFTER;
  }
  store<u32>(DIGEST, 0, UNDER_WAY);
  // The keys that earlier commands of the entry have added belong to the state too.
  addWaiting();
  while (true) {
    const last = digestSome(data, key, length, start, load<u32>(at, HEAD_VALUE) - RANGE_HEAD);
    if (load<u64>(DIGEST, DIGEST_NUMBER) > wanted) return RANGE_FAILS;
    if (last == 0) return isSame(data) ? RANGE_HOLDS : RANGE_FAILS;
    key = recKey(last);
    length = recKeyLen(last);
    start = AFTER;
    // A longer key than usual has no room there, so the walk goes on to the next one.
    if (length <= RANGE_KEY_SIZE) break;
  }
  store<u32>(DIGEST, 1, UNDER_WAY);
  store<u32>(DIGEST, length, LAST_LENGTH);
  copy(RANGE_KEY, key, length);
  return RANGE_GOES_ON;
}

function digestSome(data: u32, key: u32, length: u32, start: u32, toLength: u32): u32 {
  const revisions = load<u32>(data, RANGE_REVISIONS) != 0;
  const to = data + RANGE_HEAD;
  const time = newestTime();
  return digestKeys(DIGEST, key, length, start, to, toLength, SOME, u64.MAX_VALUE, time, load<u64>(data), revisions);
}

function isSame(data: u32): bool {
  const number = load<u64>(DIGEST, DIGEST_NUMBER);
  return number == <u64>load<u32>(data, RANGE_NUMBER) && load<u64>(DIGEST) == load<u64>(data, 8);
}
