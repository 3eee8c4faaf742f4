/**
 * Lists records in the order of their keys' hashes, for a snapshot. It can pause while the table changes.
 *
 *     tags     |.........|=========|=========|=========|.........
 *              granule: all keys whose home is the same slot of the smaller table
 *
 * A position in the table loses its meaning when the table grows, but tags (the top 36 bits of a key's hash) do not
 * change. A snapshot goes from granule to granule. It takes all keys with a tag in the granule, from the old table and
 * the new one, or none of them. A key with home slot h is between slot h and the next empty slot, because entries never
 * move within a table.
 */
import { SCAN_BASE, SCAN_SIZE } from '../layout';
import { addressOf, check, FAIL_SCAN, none } from '../memory/memory';
import { asRecord, RecordHeader } from './record';
import { SLOT_ADDRESS_BITS, SLOT_ADDRESS_MASK, SLOT_TOMBSTONE, table } from './table';
import { visibleAt } from './version';

export const TAG_BITS: u64 = 36;
/** The end position of a scan: one past the highest hash tag. */
export const SCAN_END: u64 = (<u64>1) << TAG_BITS;

/** The number of hash tags that share one home slot in the smaller of the current and old tables. */
export function granule(): u64 {
  const logSize = table.log;
  const smallerLog = table.old != 0 ? min(logSize, table.oldLog) : logSize;
  return (<u64>1) << (TAG_BITS - <u64>smallerLog);
}

/**
 * Lists the newest records of all keys whose tags are in [from, end), a range that must cover whole granules. The list
 * at `to` has `count` records already and space for `limit`. Returns the new count.
 */
export function listRange(from: u64, end: u64, to: u32, count: u32, limit: u32): u32 {
  const n = listIn(table.slots, table.log, 0, from, end, to, count, limit);
  const oldSlots = table.old;
  if (oldSlots == 0) return n;
  return listIn(oldSlots, table.oldLog, table.watermark, from, end, to, n, limit);
}

/** Does the work of `listRange` for one hash table, ignoring the slots below `watermark`. */
function listIn(slots: u32, logSize: u32, watermark: u32, from: u64, end: u64, to: u32, count: u32, limit: u32): u32 {
  const mask = ((<u32>1) << logSize) - 1;
  const shift = TAG_BITS - <u64>logSize;
  const lastHomeSlot = <u32>((end - 1) >> shift);
  let n = count;
  let i = <u32>(from >> shift);
  let unwrappedIndex = i;
  let slot = load<u64>(slots + (i << 3));
  // Visit every slot up to the last home slot, then continue to the first empty one.
  while (slot != 0 || unwrappedIndex < lastHomeSlot) {
    const tag = slot >> SLOT_ADDRESS_BITS;
    if ((slot & SLOT_ADDRESS_MASK) > SLOT_TOMBSTONE && i >= watermark && tag >= from && tag < end) {
      check(n < limit, FAIL_SCAN);
      store<u32>(to + (n << 2), <u32>(slot << 4));
      n++;
    }
    unwrappedIndex++;
    i = (i + 1) & mask;
    slot = load<u64>(slots + (i << 3));
  }
  return n;
}

/**
 * Replaces each of the `count` records listed at `list` by the version that is live at `revision` and log time `time`,
 * dropping those without one. Keeps only user records unless `isAll`. Returns the number that remain.
 */
export function keepVisible(list: u32, count: u32, revision: u64, time: u64, isAll: bool): u32 {
  let n: u32 = 0;
  for (let i: u32 = 0; i < count; i++) {
    const record = visibleAt(asRecord(load<u32>(list + (i << 2))), revision, time);
    store<u32>(list + (n << 2), addressOf(record));
    n += !record || (!isAll && !record.isUser) ? 0 : 1;
  }
  return n;
}

/** `randomRecord` examines this many granules per attempt, for at most MAX_LOOKS attempts. */
const GRANULES_PER_LOOK: u64 = 64;
const MAX_LOOKS: u32 = 4096;

/**
 * Picks a random user record that is live at `revision` and log time `time`. May return 0 in a nearly empty table even
 * though keys exist.
 */
export function randomRecord(random: u32, revision: u64, time: u64): RecordHeader {
  const tagsPerAttempt = GRANULES_PER_LOOK * granule();
  let tag = (((<u64>random) << 4) % SCAN_END) & ~(tagsPerAttempt - 1);
  for (let attempts: u32 = 0; attempts < MAX_LOOKS; attempts++) {
    const listedCount = listRange(tag, tag + tagsPerAttempt, SCAN_BASE, 0, SCAN_SIZE / 4);
    const n = keepVisible(SCAN_BASE, listedCount, revision, time, false);
    if (n != 0) return asRecord(load<u32>(SCAN_BASE + ((random % n) << 2)));
    tag = (tag + tagsPerAttempt) % SCAN_END;
  }
  return none<RecordHeader>();
}
