/**
 * Shares a fixed number of full windows among virtual connections (../multiplex/virtual-socket.ts).
 *
 * Every connection asks for one, because its next request may be long. A connection that has sent long input comes
 * first: when all windows are taken, it gets one from a holder that has sent none, or else the one that has been unused
 * for the longest time. The other connections take windows only from each other.
 */

/** Credit that is taken back may be in use already. This bounds how often that happens among equal connections. */
const minUnusedMs = 1_000;

interface WindowHolder {
  /** Gives up the full window. Returns false if the connection is using it. */
  narrow(): boolean;
}

export class FullWindows {
  /** The holders that have not needed their window yet, with the time at which they got it; the earliest first. */
  readonly #unused = new Map<WindowHolder, number>();
  /** The other holders, with the time at which they last needed their window; the earliest first. */
  readonly #used = new Map<WindowHolder, number>();

  acquire(holder: WindowHolder, hasSentLongInput: boolean, maxCount: number, nowMs: number): boolean {
    const isAvailable =
      this.#unused.size + this.#used.size + 1 <= maxCount ||
      this.#reclaim(this.#unused, hasSentLongInput ? 0 : minUnusedMs, nowMs) ||
      (hasSentLongInput && this.#reclaim(this.#used, minUnusedMs, nowMs));
    if (isAvailable) (hasSentLongInput ? this.#used : this.#unused).set(holder, nowMs);
    return isAvailable;
  }

  #reclaim(holders: ReadonlyMap<WindowHolder, number>, minAgeMs: number, nowMs: number): boolean {
    for (const [holder, sinceMs] of holders) {
      if (nowMs - sinceMs < minAgeMs) break;
      if (holder.narrow()) return this.release(holder);
      this.markUsed(holder, nowMs);
    }
    return false;
  }

  markUsed(holder: WindowHolder, nowMs: number): void {
    if (this.release(holder)) this.#used.set(holder, nowMs);
  }

  release(holder: WindowHolder): boolean {
    return this.#unused.delete(holder) || this.#used.delete(holder);
  }
}
