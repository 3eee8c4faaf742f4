/**
 * The progress of a snapshot (snapshot.ts), and which versions it still needs.
 */
import { SNAPSHOT_BASE, SNAPSHOT_STATE } from '../layout';
import { Pin } from './pins';
import { recHash, RecordHeader } from './record';
import { SLOT_ADDRESS_BITS } from './table';
import { addressOf } from '../memory/memory';


@unmanaged
export class Snapshot {
  revision: u64; // pinned revision
  cursor: u64; // the tag (36 bits) at which to continue; SCAN_END after the last
  running: u32; // 1: a snapshot is in progress
  next: u32; // index in the list of the next record to write
  end: u32; // number of records in the list
  chunk: u32; // index in the list after the last record of the current chunk
  part: u32; // bytes already written of the next record, if it is larger than the window
  writtenUpTo: u64; // tag below which all records are written
  released: u64; // value of `writtenUpTo` when versions were last released
  step: u64; // number of tags in one range
}
export const snapshot = changetype<Snapshot>(SNAPSHOT_STATE);

export function snapshotRunning(): bool {
  return snapshot.running != 0;
}

/**
 * The hash tag up to which the snapshot has been written, if the snapshot is the only holder of this pin; otherwise 0.
 */
export function snapshotPassed(pinEntry: Pin): u64 {
  if (!snapshotRunning() || pinEntry.revision != snapshot.revision) return 0;
  return pinEntry.count == 1 ? snapshot.writtenUpTo : 0;
}

/** Whether the snapshot no longer needs this version, because it is written already. */
export function snapshotHasPassed(pinEntry: Pin, record: RecordHeader): bool {
  const writtenUpTo = snapshotPassed(pinEntry);
  return writtenUpTo != 0 && tagOf(record) < writtenUpTo;
}

export function tagOf(record: RecordHeader): u64 {
  return recHash(record) >> SLOT_ADDRESS_BITS;
}

/** Updates the snapshot's list of pending records after a record has moved. */
export function snapshotMoved(from: RecordHeader, to: RecordHeader): void {
  if (!snapshotRunning()) return;
  const oldAddress = i32x4.splat(addressOf(from));
  const end = SNAPSHOT_BASE + (snapshot.end << 2);
  // The last four words may extend beyond the list, where contents do not matter.
  for (let at = SNAPSHOT_BASE + (snapshot.next << 2); at < end; at += 16) {
    const matchMask = i32x4.bitmask(i32x4.eq(v128.load(at), oldAddress));
    if (matchMask != 0) return store<u32>(at + (ctz(matchMask) << 2), addressOf(to));
  }
}
