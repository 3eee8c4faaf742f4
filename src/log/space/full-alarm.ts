/**
 * Decides when to warn of a full disk: when it becomes full, when waiting entries need more space than was stated, and
 * when space was added but is not enough. A follower learns its need in steps, as it receives what it has missed.
 * The warning is not repeated while free space hovers around the threshold.
 */
import { Alarm } from '../../env/alarm.js';
import type { DiskFreeSpace } from './free-space.js';

/** A smaller gain may come from the directory's own files. */
const MIN_ADDED_BYTES = 1024 ** 2;

export class FullAlarm {
  readonly #alarm = new Alarm();
  /** From this capacity on, the operator is taken to have acted on the last warning. */
  #enlargedBytes = Number.POSITIVE_INFINITY;

  /** To be called regularly. */
  shouldWarn({ entryBytes, backlogBytes, missingBytes, capacityBytes }: DiskFreeSpace, nowMs: number): boolean {
    const isFull = entryBytes === 0;
    const isNew = this.#alarm.shouldLog(isFull ? 1 + backlogBytes : 0, nowMs);
    if (!isFull) return false;
    if (missingBytes <= 0) return isNew;
    if (!isNew && capacityBytes < this.#enlargedBytes) return false;
    this.#enlargedBytes = capacityBytes + Math.max(missingBytes / 2, MIN_ADDED_BYTES);
    return true;
  }
}
