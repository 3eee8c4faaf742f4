/**
 * Wiping: a step can delete all user keys at once (docs/internals/formats.md, "Steps"), however many there are.
 *
 * A wipe touches no record. It stores its revision as the *mark*, and resets the state's totals to count only system
 * records. From then on a user record or page with a revision below the mark is *wiped*: it counts as deleted, and is
 * in no total. Readers at a pinned revision use the mark stored with their pin. Each node frees the memory later
 * (sweep.ts), which does not affect the replicated state.
 */
import { pinBelow } from './pins';
import { RecordHeader } from './record';
import { WIPE_STATE } from '../layout';


@unmanaged
export class Wipes {
  mark: u64; // the revision of the last wipe; 0: there was none
  published: u64; // `mark` as of the last publication
  logical: u64; // logical bytes of the system records
  hash: u64; // state hash of the system records
  cursor: u64; // hash tag (scan.ts) at which the sweep (sweep.ts) resumes
  restartedAt: u64; // published revision when the sweep restarted for skipped records
  skipped: u32; // number of records that the sweep has skipped
}
export const wipes = changetype<Wipes>(WIPE_STATE);

/** Resets the wipe state before a snapshot is loaded. */
export function resetWipe(): void {
  memory.fill(WIPE_STATE, 0, offsetof<Wipes>());
}

/** Wipes the user records and the pages of all lower revisions. */
export function setMark(revision: u64): void {
  wipes.mark = revision;
  wipes.cursor = 0;
  wipes.restartedAt = 0;
  wipes.skipped = 0;
}

export function publishMark(): void {
  wipes.published = wipes.mark;
}

/** Adds to the totals of the system records. */
export function countSystem(logical: u64, hash: u64): void {
  wipes.logical += logical;
  wipes.hash += hash;
}

/** Whether a record is wiped in the newest state, even if that wipe is not yet published. */
// @ts-ignore: decorator
@inline
export function isWiped(record: RecordHeader): bool {
  return record.revision < wipes.mark && !record.isSystem;
}

/** Whether a record is wiped for readers at `revision`, which must be pinned or published. */
// @ts-ignore: decorator
@inline
export function isWipedAt(record: RecordHeader, revision: u64): bool {
  return isWiped(record) && record.revision < markAt(revision);
}

/** The revision of the last wipe at or before `revision`. */
function markAt(revision: u64): u64 {
  if (revision >= wipes.mark) return wipes.mark;
  return revision >= wipes.published ? wipes.published : pinBelow(revision + 1).mark;
}
