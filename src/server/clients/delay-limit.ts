/**
 * Bounds how long a slow client may keep others waiting for memory that they share. A client that delays no other may
 * be as slow as it likes.
 *
 * Delays add up until the client has caught up: one that frees a little now and then ends each wait, and still sets the
 * pace of all. They are counted in ticks, so that a pause of the node's own process is not blamed on a client.
 */

import type { Replica } from '../../replica/replica.js';
import type { Connection } from './connection.js';

export const maxDelayMs = 1_000;
const tickMs = 100;

interface SharedMemory {
  /** Whether a request waits for it now. */
  isAwaited(): boolean;
  /** The connections for whose bytes it waits. None is evicted before those in front of it. */
  holders(): readonly Connection[];
  /** Has to free the connection's bytes. */
  evict(connection: Connection): void;
}

export class DelayLimit {
  readonly #replica: Replica;
  readonly #memory: SharedMemory;
  readonly #delays = new WeakMap<Connection, number>();
  #isTicking = false;

  constructor(replica: Replica, memory: SharedMemory) {
    this.#replica = replica;
    this.#memory = memory;
  }

  /** A request has to wait. */
  watch(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#replica.env.timers.after(tickMs, () => this.#replica.guardWith((limit) => limit.#tick(), this));
  }

  /** Takes time off the delay that a connection has caused; by default all of it. */
  credit(connection: Connection, ms = Number.POSITIVE_INFINITY): void {
    const delayMs = this.#delays.get(connection);
    if (delayMs) this.#delays.set(connection, Math.max(0, delayMs - ms));
  }

  #tick(): void {
    this.#isTicking = false;
    if (!this.#memory.isAwaited()) return;
    const holders = this.#memory.holders();
    for (const holder of holders) this.#delays.set(holder, (this.#delays.get(holder) ?? 0) + tickMs);
    for (const holder of holders) {
      if (this.#delays.get(holder)! < maxDelayMs || !this.#memory.isAwaited()) break;
      this.#memory.evict(holder);
    }
    this.watch();
  }
}
