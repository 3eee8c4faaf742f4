/**
 * Piles: buckets that roughly sort a loaded snapshot's records before they enter the expiry index (expiry.ts).
 *
 * A snapshot has its records in the order of their hashes. Added in that order, each would miss the CPU's cache on most
 * levels of the treap. So the first records of a load divide the index's order into ranges, each with a pile, and all
 * records go on the pile of their range. Afterwards the piles enter the index one after another, and each stays within
 * a small part of the treap. The ranges affect only speed: the index is the same in whatever order records enter it.
 *
 * A pile is linked through the treap nodes of its records, so no record may move or be freed while it is on a pile.
 * The piles themselves are in the region for writing snapshots, which is free during a load.
 */
import { expiryAdd, nodeOf } from './expiry';
import { SNAPSHOT_BASE } from '../layout';
import { addressOf, none } from '../memory/memory';
import { RecordHeader } from './record';

/** A bucket of loaded records. Its range ends at this deadline and revision, except for the last bucket. */
@unmanaged
class Pile {
  deadline: u64;
  revision: u32; // low 32 bits of the revision, enough to break ties
  top: RecordHeader; // top of the stack, or 0; records are linked through `left` in their treap nodes
}
const PILE_BYTES = <u32>offsetof<Pile>();
const MAX_PILES: u32 = 8192;


@unmanaged
class Piles {
  count: u32;
}
const piles = changetype<Piles>(SNAPSHOT_BASE + MAX_PILES * PILE_BYTES);

function pileAt(i: u32): Pile {
  return changetype<Pile>(SNAPSHOT_BASE + i * PILE_BYTES);
}

export function resetPiles(): void {
  piles.count = 0;
}

/**
 * Binary-searches for the number of piles that end before a record. Branch-free, because the comparisons are
 * unpredictable.
 */
function pilesBefore(record: RecordHeader): u32 {
  const deadline = record.deadline;
  const revision = <u32>record.revision;
  let low: u32 = 0;
  for (let n = piles.count; n > 0;) {
    const half = n >> 1;
    const pile = pileAt(low + half);
    const winsTie = u32(pile.deadline == deadline) & u32(pile.revision < revision);
    const isBefore = u32(pile.deadline < deadline) | winsTie;
    low += (n - half) & -isBefore;
    n = half;
  }
  return low;
}

/** Puts a loaded record with a deadline on its pile. */
export function addToPile(record: RecordHeader): void {
  const pileIndex = pilesBefore(record);
  const pile = pileAt(min(pileIndex, MAX_PILES - 1));
  if (piles.count < MAX_PILES) {
    memory.copy(addressOf(pile) + PILE_BYTES, addressOf(pile), (piles.count - pileIndex) * PILE_BYTES);
    piles.count++;
    pile.deadline = record.deadline;
    pile.revision = <u32>record.revision;
    pile.top = none<RecordHeader>();
  }
  nodeOf(record).left = pile.top;
  pile.top = record;
}

/** Moves up to `maxRecords` records from the piles to the index. True when some remain. */
export function indexPiles(maxRecords: u32): bool {
  for (let left = maxRecords; left > 0 && piles.count > 0; left--) {
    const pile = pileAt(piles.count - 1);
    const record = pile.top;
    pile.top = nodeOf(record).left;
    if (!pile.top) piles.count--;
    expiryAdd(record);
  }
  return piles.count > 0;
}
