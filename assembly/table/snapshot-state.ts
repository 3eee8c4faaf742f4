/**
 * How far a snapshot is (snapshot.ts), and which versions it still needs.
 *
 *     state, at SNAPSHOT_STATE
 *      0  u64  pinned revision
 *      8  u64  cursor: the tag (36 bits) at which to continue; SCAN_END after the last
 *     16  u32  1: a snapshot is in progress
 *     20  u32  index in the list of the next record to write
 *     24  u32  number of records in the list
 *     28  u32  index in the list after the last record of the current chunk
 *     32  u32  bytes already written of the next record, if it is larger than the window
 *     40  u64  tag below which all records are written
 *     48  u64  the same at the time when versions were last released
 *     56  u64  number of tags in one range
 */
import { SNAPSHOT_BASE, SNAPSHOT_STATE } from '../layout';
import { PIN_COUNT } from './pins';
import { recHash } from './record';
import { SLOT_ADDRESS_BITS } from './table';

export const SN_REVISION: u32 = 0;
export const SN_CURSOR: u32 = 8;
export const SN_RUNNING: u32 = 16;
export const SN_NEXT: u32 = 20;
export const SN_END: u32 = 24;
export const SN_CHUNK: u32 = 28;
export const SN_PART: u32 = 32;
export const SN_PASSED: u32 = 40;
export const SN_GIVEN_BACK: u32 = 48;
export const SN_STEP: u32 = 56;
export const SN_BYTES: u32 = 64;

export function snapshotRunning(): bool {
  return load<u32>(SNAPSHOT_STATE, SN_RUNNING) != 0;
}

/** The tag up to which the snapshot is written, if the only pin in the entry `pinned` is its own; otherwise 0. */
export function snapshotPassed(pinned: u32): u64 {
  if (!snapshotRunning() || load<u64>(pinned) != load<u64>(SNAPSHOT_STATE, SN_REVISION)) return 0;
  return load<u32>(pinned, PIN_COUNT) == 1 ? load<u64>(SNAPSHOT_STATE, SN_PASSED) : 0;
}

/** Whether the snapshot no longer needs this version, because it is written already. */
export function snapshotHasPassed(pinned: u32, record: u32): bool {
  const passed = snapshotPassed(pinned);
  return passed != 0 && tagOf(record) < passed;
}

export function tagOf(record: u32): u64 {
  return recHash(record) >> SLOT_ADDRESS_BITS;
}

/** Updates the list after a record has moved. */
export function snapshotMoved(from: u32, to: u32): void {
  if (!snapshotRunning()) return;
  const old = i32x4.splat(from);
  const end = SNAPSHOT_BASE + (load<u32>(SNAPSHOT_STATE, SN_END) << 2);
  // The last four words may extend beyond the list, where contents do not matter.
  for (let at = SNAPSHOT_BASE + (load<u32>(SNAPSHOT_STATE, SN_NEXT) << 2); at < end; at += 16) {
    const hits = i32x4.bitmask(i32x4.eq(v128.load(at), old));
    if (hits != 0) return store<u32>(at + (ctz(hits) << 2), to);
  }
}
