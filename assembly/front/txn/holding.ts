/**
 * The front's side of pinning revisions for transactions and listings (table/holders.ts). The front requests pins just
 * before answering the reads that need them, so every BEGIN sees a state at least as new as its read index.
 */
import { F_RELEASED, OWN } from '../../layout';
import { ownChannel } from '../../memory/fronts';

/** Whether a pinned revision is available. If not, asks the state half for `n` pins. */
export function mayHold(n: u32): bool {
  if (ownChannel().pinsGranted != 0) return true;
  ownChannel().pinsWanted = n;
  return false;
}

/** Holds the revision that the state half has pinned for this front. `mayHold` must have returned true. */
export function holdRevision(): u64 {
  ownChannel().pinsGranted--;
  return ownChannel().revision;
}

/** Log time of the revision that `holdRevision` returns. */
export function heldTime(): u64 {
  return ownChannel().time;
}

/** Queues a pinned revision for release. The state half unpins it when it next runs. */
export function releaseRevision(revision: u64): void {
  const n = ownChannel().releasedRevisions;
  store<u64>(OWN + F_RELEASED + (n << 3), revision);
  ownChannel().releasedRevisions = n + 1;
}

/** Returns the unused pins from `mayHold`, because their revision may be too old for later reads. */
export function releaseUnused(): void {
  ownChannel().pinsUnused += ownChannel().pinsGranted;
  ownChannel().pinsGranted = 0;
}
