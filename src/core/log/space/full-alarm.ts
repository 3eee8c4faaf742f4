/**
 * Decides when to warn of a full disk: when it becomes full, when waiting entries need more space than was stated, and
 * when space was added but is not enough. A follower learns its need in steps, as it receives what it has missed.
 * The warning is not repeated while free space hovers around the threshold.
 */
import { Alarm } from '../../../shared/env/alarm.js';
import type { DiskFreeSpace } from './free-space.js';

/** A smaller gain may come from the directory's own files. */
const MIN_ADDED_BYTES = 1024 ** 2;
/** Added space counts as too little only after this time, in which a snapshot may free the rest. */
const RECOVERY_MS = 2_000;

export class FullAlarm {
  readonly #alarm = new Alarm();
  /** The largest backlog in a warning since the disk became full. */
  #statedBacklogBytes = 0;
  /** From this capacity on, the operator is taken to have acted on the last warning. */
  #enlargedBytes = Number.POSITIVE_INFINITY;
  /** Since when the disk has been full despite that. */
  #stillFullSinceMs = Number.POSITIVE_INFINITY;

  /** To be called regularly. */
  shouldWarn({ entryBytes, backlogBytes, missingBytes, capacityBytes }: DiskFreeSpace, nowMs: number): boolean {
    const isFull = entryBytes === 0;
    const hasChanged = this.#alarm.shouldLog(Number(isFull), nowMs);
    if (hasChanged) this.#statedBacklogBytes = 0;
    const isStillFull = isFull && missingBytes > 0 && capacityBytes >= this.#enlargedBytes;
    this.#stillFullSinceMs = isStillFull ? Math.min(this.#stillFullSinceMs, nowMs) : Number.POSITIVE_INFINITY;
    const needsMore = backlogBytes > this.#statedBacklogBytes || nowMs - this.#stillFullSinceMs >= RECOVERY_MS;
    if (!isFull || !(hasChanged || needsMore)) return false;
    this.#statedBacklogBytes = Math.max(this.#statedBacklogBytes, backlogBytes);
    this.#enlargedBytes = capacityBytes + Math.max(missingBytes / 2, MIN_ADDED_BYTES);
    return true;
  }
}
