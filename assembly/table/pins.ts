/**
 * Pins: the revisions that transactions and snapshots read at, each with the old versions that are kept for it.
 *
 * Only the published revision can be pinned, so new pins go at the end. A version is kept on the queue of the newest
 * pin that sees it. A search skips dead entries along links, which get shorter with each search (path compression).
 * When dead entries outnumber the live ones, `tidyPins` removes them all.
 */
import { PINS_BASE, PINS_SIZE, PINS_STATE } from '../layout';
import { addressOf, check, FAIL_PINS_FULL, FAIL_UNPIN, none } from '../memory/memory';
import { RecordHeader } from './record';

/** An element of the array at PINS, in which revisions ascend. */
@unmanaged
export class Pin {
  revision: u64;
  count: u32; // number of pins at this revision; 0: a dead entry, removed later
  first: RecordHeader; // first old record version kept for this pin
  last: RecordHeader; // last old record version kept for this pin
  lower: u32; // in a dead entry: 1 + index of the next lower entry to check, 0: none
  mark: u64; // revision of the last wipe at or before this pin (wipe.ts)
}


@unmanaged
class PinsState {
  length: u32; // entries in use
  deadCount: u32; // dead entries among them
}
const state = changetype<PinsState>(PINS_STATE);

const PIN_BYTES = <u32>offsetof<Pin>();

const MAX_PINS: u32 = PINS_SIZE / PIN_BYTES;
/** Dead entries are compacted only when they outnumber live ones by more than this. */
const DEAD_SLACK: u32 = 64;

function pinAt(i: u32): Pin {
  return changetype<Pin>(PINS_BASE + i * PIN_BYTES);
}

/** The number of distinct pinned revisions. */
export function pinCount(): u32 {
  return state.length - state.deadCount;
}

/** Pins `revision`, which must not be below any pinned revision. `mark` is the revision of the last wipe up to it. */
export function addPin(revision: u64, mark: u64): void {
  const n = state.length;
  if (n > 0 && pinAt(n - 1).revision == revision && pinAt(n - 1).count != 0) {
    pinAt(n - 1).count = pinAt(n - 1).count + 1;
    return;
  }
  check(n < MAX_PINS, FAIL_PINS_FULL);
  const pin = pinAt(n);
  pin.revision = revision;
  pin.count = 1;
  pin.first = none<RecordHeader>();
  pin.last = none<RecordHeader>();
  pin.mark = mark;
  state.length = n + 1;
}

/**
 * Releases one pin of `revision`. Returns its entry if that was the last pin there, otherwise 0. The caller must take
 * over the queue of the returned entry before it calls anything else here.
 */
export function dropPin(revision: u64): Pin {
  const i = entriesBelow(revision + 1);
  check(i > 0 && pinAt(i - 1).revision == revision, FAIL_UNPIN);
  const pin = pinAt(i - 1);
  const count = pin.count;
  check(count > 0, FAIL_UNPIN);
  pin.count = count - 1;
  if (count > 1) return none<Pin>();
  pin.lower = i - 1;
  state.deadCount++;
  return pin;
}

/** Removes all pins without looking at their queues. The caller discards all versions too. */
export function resetPins(): void {
  state.length = 0;
  state.deadCount = 0;
}

/** Removes dead entries. Call it after taking over the queue of a released pin. */
export function tidyPins(): void {
  let n = state.length;
  let deadCount = state.deadCount;
  for (; n > 0 && pinAt(n - 1).count == 0; n--) deadCount--;
  if (deadCount > n - deadCount + DEAD_SLACK) {
    let liveCount: u32 = 0;
    for (let i: u32 = 0; i < n; i++) {
      if (pinAt(i).count == 0) continue;
      if (liveCount != i) memory.copy(addressOf(pinAt(liveCount)), addressOf(pinAt(i)), PIN_BYTES);
      liveCount++;
    }
    n = liveCount;
    deadCount = 0;
  }
  state.length = n;
  state.deadCount = deadCount;
}

/** The newest live pin below `revision`, or 0. */
export function pinBelow(revision: u64): Pin {
  const i = entriesBelow(revision);
  if (i == 0) return none<Pin>();
  let pin = pinAt(i - 1);
  while (pin.count == 0) {
    const lowerLink = pin.lower;
    if (lowerLink == 0) return none<Pin>();
    const next = pinAt(lowerLink - 1);
    if (next.count == 0) pin.lower = next.lower;
    pin = next;
  }
  return pin;
}

/** The number of entries, dead or not, with a revision below `revision`. */
function entriesBelow(revision: u64): u32 {
  let low: u32 = 0;
  let high = state.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (pinAt(middle).revision < revision) low = middle + 1;
    else high = middle;
  }
  return low;
}
