/**
 * Pins: the revisions that transactions and snapshots read at, each with the old versions that are kept for it.
 *
 *     pin, 32 bytes at PINS + 32 * i, revisions ascending
 *      0  u64  revision
 *      8  u32  number of pins at this revision; 0: a dead entry, removed later
 *     12  u32  first version kept for it
 *     16  u32  last version kept for it
 *     20  u32  of a dead entry: 1 + index of the next lower entry to check, 0: none
 *     24  u64  mark of the last wipe up to this revision (wipe.ts)
 *
 *     state, at PINS_STATE
 *      0  u32  entries in use
 *      4  u32  dead entries among them
 *
 * Only the published revision can be pinned, so new pins go at the end. A version is kept on the queue of the largest
 * pin that sees it. A search skips dead entries along links, which get shorter with each search (path compression).
 * When dead entries outnumber the live ones, `tidyPins` removes them all.
 */
import { PINS_BASE, PINS_SIZE, PINS_STATE } from '../layout';
import { check, FAIL_PINS_FULL, FAIL_UNPIN } from '../memory/memory';

export const PIN_BYTES: u32 = 32;
export const PIN_REVISION: u32 = 0;
export const PIN_COUNT: u32 = 8;
export const PIN_FIRST: u32 = 12;
export const PIN_LAST: u32 = 16;
export const PIN_LOWER: u32 = 20;
export const PIN_MARK: u32 = 24;

export const PI_PLACES: u32 = 0;
export const PI_DEAD: u32 = 4;

const MAX_PLACES: u32 = PINS_SIZE / PIN_BYTES;
/** Up to this many dead entries more than live ones are not worth a removal. */
const FEW: u32 = 64;

function place(i: u32): u32 {
  return PINS_BASE + i * PIN_BYTES;
}

/** The number of distinct pinned revisions. */
export function pinCount(): u32 {
  return load<u32>(PINS_STATE, PI_PLACES) - load<u32>(PINS_STATE, PI_DEAD);
}

/** Pins `revision`, which must not be lower than any pinned revision, with the mark of the last wipe up to it. */
export function addPin(revision: u64, mark: u64): void {
  const n = load<u32>(PINS_STATE, PI_PLACES);
  if (n > 0 && load<u64>(place(n - 1)) == revision && load<u32>(place(n - 1), PIN_COUNT) != 0) {
    store<u32>(place(n - 1), load<u32>(place(n - 1), PIN_COUNT) + 1, PIN_COUNT);
    return;
  }
  check(n < MAX_PLACES, FAIL_PINS_FULL);
  const pin = place(n);
  store<u64>(pin, revision);
  store<u32>(pin, 1, PIN_COUNT);
  store<u32>(pin, 0, PIN_FIRST);
  store<u32>(pin, 0, PIN_LAST);
  store<u64>(pin, mark, PIN_MARK);
  store<u32>(PINS_STATE, n + 1, PI_PLACES);
}

/**
 * Releases one pin of `revision`. Returns its entry if that was the last pin there, otherwise 0. The caller must take
 * over the queue of the returned entry before it calls anything else here.
 */
export function dropPin(revision: u64): u32 {
  const i = placesBelow(revision + 1);
  check(i > 0 && load<u64>(place(i - 1)) == revision, FAIL_UNPIN);
  const pin = place(i - 1);
  const count = load<u32>(pin, PIN_COUNT);
  check(count > 0, FAIL_UNPIN);
  store<u32>(pin, count - 1, PIN_COUNT);
  if (count > 1) return 0;
  store<u32>(pin, i - 1, PIN_LOWER);
  store<u32>(PINS_STATE, load<u32>(PINS_STATE, PI_DEAD) + 1, PI_DEAD);
  return pin;
}

/** Removes all pins without looking at their queues. The caller discards all versions too. */
export function resetPins(): void {
  store<u32>(PINS_STATE, 0, PI_PLACES);
  store<u32>(PINS_STATE, 0, PI_DEAD);
}

/** Removes dead entries. Call it after taking over the queue of a released pin. */
export function tidyPins(): void {
  let n = load<u32>(PINS_STATE, PI_PLACES);
  let dead = load<u32>(PINS_STATE, PI_DEAD);
  for (; n > 0 && load<u32>(place(n - 1), PIN_COUNT) == 0; n--) dead--;
  if (dead > n - dead + FEW) {
    let kept: u32 = 0;
    for (let i: u32 = 0; i < n; i++) {
      if (load<u32>(place(i), PIN_COUNT) == 0) continue;
      if (kept != i) memory.copy(place(kept), place(i), PIN_BYTES);
      kept++;
    }
    n = kept;
    dead = 0;
  }
  store<u32>(PINS_STATE, n, PI_PLACES);
  store<u32>(PINS_STATE, dead, PI_DEAD);
}

/** The entry of the largest pin below `revision`, or 0. */
export function pinBelow(revision: u64): u32 {
  const i = placesBelow(revision);
  if (i == 0) return 0;
  let pin = place(i - 1);
  while (load<u32>(pin, PIN_COUNT) == 0) {
    const lower = load<u32>(pin, PIN_LOWER);
    if (lower == 0) return 0;
    const next = place(lower - 1);
    if (load<u32>(next, PIN_COUNT) == 0) store<u32>(pin, load<u32>(next, PIN_LOWER), PIN_LOWER);
    pin = next;
  }
  return pin;
}

/** The number of entries, dead or not, with a revision below `revision`. */
function placesBelow(revision: u64): u32 {
  let low: u32 = 0;
  let high = load<u32>(PINS_STATE, PI_PLACES);
  while (low < high) {
    const middle = (low + high) >> 1;
    if (load<u64>(place(middle)) < revision) low = middle + 1;
    else high = middle;
  }
  return low;
}
