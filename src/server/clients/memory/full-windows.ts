/**
 * Shares a fixed number of full windows among virtual connections (../multiplex/virtual-socket.ts). When all are taken,
 * a connection gets the one that has been unused for the longest time, if that is at least `minUnusedMs`.
 */

/** Credit that is taken back may be in use already. This bounds how often that happens. */
const minUnusedMs = 1_000;

interface WindowHolder {
  /** Gives up the full window. Returns false if the connection is using it. */
  narrow(): boolean;
}

export class FullWindows {
  /** When each holder got its window, or last needed it; the earliest first. */
  readonly #usedAtMs = new Map<WindowHolder, number>();

  acquire(holder: WindowHolder, maxCount: number, nowMs: number): boolean {
    if (this.#usedAtMs.size + 1 > maxCount && !this.#reclaim(nowMs)) return false;
    this.#usedAtMs.set(holder, nowMs);
    return true;
  }

  #reclaim(nowMs: number): boolean {
    for (const [holder, usedAtMs] of this.#usedAtMs) {
      if (nowMs - usedAtMs < minUnusedMs) break;
      if (holder.narrow()) return this.release(holder);
      this.markUsed(holder, nowMs);
    }
    return false;
  }

  markUsed(holder: WindowHolder, nowMs: number): void {
    if (this.release(holder)) this.#usedAtMs.set(holder, nowMs);
  }

  release(holder: WindowHolder): boolean {
    return this.#usedAtMs.delete(holder);
  }
}
