/**
 * Debounces the logging of a fluctuating condition: a worse level is logged at once, a better one only after it has
 * lasted for `settleMs`. A value that hovers around a threshold therefore logs few lines.
 */
const settleMs = 30_000;

export class Alarm {
  #loggedLevel = 0;
  /** The last time at which the observed level was at least as bad as `#loggedLevel`. */
  #confirmedAtMs = 0;

  /** Whether this level is to be logged. 0 is healthy, and a higher level is worse. To be called regularly. */
  shouldLog(level: number, nowMs: number): boolean {
    if (level < this.#loggedLevel && nowMs - this.#confirmedAtMs < settleMs) return false;
    const isNew = level !== this.#loggedLevel;
    this.#loggedLevel = level;
    this.#confirmedAtMs = nowMs;
    return isNew;
  }
}
