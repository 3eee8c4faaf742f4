/**
 * The revisions that open transactions and listings hold, seen from the front (table/holders.ts). The front asks
 * for them before it answers the reads that need them, so every BEGIN sees a state at least as new as its read index.
 */
import { F_CHANNEL, F_RELEASED, OWN } from '../../layout';
import { CH_GRANTED, CH_RELEASED, CH_REVISION, CH_TIME, CH_UNUSED, CH_WANTED } from '../../memory/fronts';

/** Whether there is a revision to hold. If not, asks the state half for one that may be held `n` times. */
export function mayHold(n: u32): bool {
  if (load<u32>(OWN, F_CHANNEL + CH_GRANTED) != 0) return true;
  store<u32>(OWN, n, F_CHANNEL + CH_WANTED);
  return false;
}

/** Holds the revision that the state half has pinned for this front. `mayHold` must have returned true. */
export function holdRevision(): u64 {
  store<u32>(OWN, load<u32>(OWN, F_CHANNEL + CH_GRANTED) - 1, F_CHANNEL + CH_GRANTED);
  return load<u64>(OWN, F_CHANNEL + CH_REVISION);
}

/** Log time of that revision. */
export function heldTime(): u64 {
  return load<u64>(OWN, F_CHANNEL + CH_TIME);
}

/** Ends holding a revision. The state half learns of it at its next call. */
export function releaseRevision(revision: u64): void {
  const n = load<u32>(OWN, F_CHANNEL + CH_RELEASED);
  store<u64>(OWN + F_RELEASED + (n << 3), revision);
  store<u32>(OWN, n + 1, F_CHANNEL + CH_RELEASED);
}

/** Gives up the revision that `mayHold` got: for later reads, it may be too old. */
export function releaseUnused(): void {
  const channel = OWN + F_CHANNEL;
  store<u32>(channel, load<u32>(channel, CH_UNUSED) + load<u32>(channel, CH_GRANTED), CH_UNUSED);
  store<u32>(channel, 0, CH_GRANTED);
}
