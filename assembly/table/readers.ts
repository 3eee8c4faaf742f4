/**
 * Readers on other threads (assembly/reader/), and when the writer may reuse memory that they may be reading.
 *
 * A reader takes no lock and does not register its reads. It loads the epoch, then the published revision. At that
 * revision it looks up what it wants and copies it out. Then it loads the epoch again: if that is still the same, the
 * copy is right, otherwise the reader starts again. So a stalled or terminated thread never blocks the writer. The
 * writer follows two rules to make this safe:
 *
 * 1. Memory to which a reader may have an address is reused in a later epoch than the one in which it was unlinked.
 * 2. A version leaves its chain only if its successor was published before the epoch began. So a chain is complete for
 *    every revision at which a reader of this epoch can read.
 *
 * An epoch is long compared with a read: it ends when the heap has grown by EPOCH_BYTES, when EPOCH_REVISIONS
 * were published, or when memory is needed. A read interrupted by the end of an epoch succeeds at its second attempt,
 * unless it takes longer than an epoch.
 *
 * A reader at a pinned revision is below the epoch's floor, so rule 2 does not cover the versions that it passes on its
 * way. It confirms each walk along a chain by the sequence lock `unlinking`.
 */
import { READERS_STATE } from '../layout';
import { allocator } from '../memory/alloc';
import { barrier, check, FAIL_READER } from '../memory/memory';


@unmanaged
export class Readers {
  epoch: u32; // epoch; odd: no thread may read now; 0: this state has no readers
  mayReturn: u32; // 1: reading may begin again with the next publication
  floor: u64; // the revision that was published when the epoch began, or the one before it
  next: u64; // bytes in use at which the next epoch begins
  pins: u32; // number of pins at which other threads read (assembly/reader/pin.ts)
  isTemporary: u32; // 1: readers are disabled when the last pin is released
  unlinking: u32; // sequence lock for readers at a pin: odd while record versions are being unlinked
}
export const readers = changetype<Readers>(READERS_STATE);

const EPOCH_BYTES: u64 = 8 << 20;
const EPOCH_REVISIONS: u64 = 1 << 15;

export function anyReaders(): bool {
  return readers.epoch != 0;
}

/**
 * Stores a word that readers load. Atomic stores wait for all earlier stores and their cache misses, so they are used
 * only if there are readers.
 */
export function storeShared64(at: u32, value: u64): void {
  if (anyReaders()) atomic.store<u64>(at, value);
  else store<u64>(at, value);
}
export function storeShared32(at: u32, value: u32): void {
  if (anyReaders()) atomic.store<u32>(at, value);
  else store<u32>(at, value);
}

/** Toggles the `unlinking` sequence lock. Called before and after record versions are unlinked from their chains. */
export function advanceUnlinking(): void {
  if (readers.pins != 0) atomic.add<u32>(READERS_STATE, 1, offsetof<Readers>('unlinking'));
}

/** Lets other threads read from the next publication on. The host calls this once, before the first entry. */
export function allowReaders(): void {
  check(!anyReaders(), FAIL_READER);
  readers.epoch = 1;
  returnReaders();
}

/** Whether the state has never been published, and no snapshot is being loaded. Any thread may ask. */
export function awaitsFirstEntry(): bool {
  if (atomic.load<u32>(READERS_STATE, offsetof<Readers>('epoch')) != 1) return false;
  return atomic.load<u32>(READERS_STATE, offsetof<Readers>('mayReturn')) == 1;
}

/** Suspends reads on other threads, for a snapshot load or an exclusive entry. */
export function stopReaders(): void {
  const epoch = readers.epoch;
  if (epoch != 0) setEpoch(epoch | 1);
  readers.mayReturn = 0;
}

/** Lets threads read again, from the next publication on. */
export function returnReaders(): void {
  readers.mayReturn = 1;
}

/** Begins a new epoch, in which the writer may reuse what was unlinked before. */
export function beginEpoch(publishedRevision: u64): void {
  const epoch = readers.epoch;
  if ((epoch & 1) != 0 && readers.mayReturn == 0) return;
  readers.floor = publishedRevision;
  readers.next = allocator().bytes + EPOCH_BYTES;
  setEpoch(followingEpoch(epoch));
}

/**
 * Delays freeing the versions retired up to `publishedRevision` until the next epoch. They may have been unlinked in
 * this epoch even if it began at that revision, because some entries do not advance the revision.
 */
export function outlastEpoch(publishedRevision: u64): void {
  if (readers.floor == publishedRevision) readers.floor = publishedRevision - 1;
}

/** Forces reads in progress on other threads to restart, so that already unlinked memory can be reused at once. */
export function interruptReaders(): void {
  const epoch = readers.epoch;
  if (epoch != 0 && (epoch & 1) == 0) setEpoch(followingEpoch(epoch));
}

/** The next epoch in which threads may read: an even number, but not 0. */
function followingEpoch(epoch: u32): u32 {
  return max((epoch | 1) + 1, 2);
}

/** Sets the epoch, with a barrier so that readers see it before any later write. */
function setEpoch(epoch: u32): void {
  atomic.store<u32>(READERS_STATE, epoch, offsetof<Readers>('epoch'));
  barrier(READERS_STATE + offsetof<Readers>('epoch'));
}

/** Whether a new reader epoch should begin. Checked at each publication. */
export function epochIsOver(publishedRevision: u64): bool {
  const nextEpochBytes = allocator().bytes + EPOCH_BYTES;
  if (nextEpochBytes < readers.next) readers.next = nextEpochBytes;
  return (
    (readers.epoch & 1) != 0 ||
    allocator().bytes >= readers.next ||
    publishedRevision - readers.floor >= EPOCH_REVISIONS
  );
}

/** The lowest revision at which another thread can be reading, or u64.MAX_VALUE if no thread can read. */
export function oldestReader(): u64 {
  return (readers.epoch & 1) != 0 || !anyReaders() ? u64.MAX_VALUE : readers.floor;
}
