/**
 * The memory that all HTTP clients hold, and the requests that wait for some.
 *
 * Invariant: each use of memory has a higher limit than the one before it. Bodies therefore always leave room for the
 * longest reply, so waiting requests cannot deadlock, and reads always leave room for writes.
 */
import { type HttpError, maxWaitSeconds, noMemory, writeReplyBytes } from './limits.js';

/** Multiples of the budget. `overdraft` is for replies that turn out longer than what was reserved for them. */
const limits = { body: 1, read: 1.5, write: 2, overdraft: 3 };
export type Use = keyof typeof limits;

interface Waiter {
  /** Takes the memory if it is free. */
  readonly take: () => boolean;
  readonly resolve: () => void;
  readonly reject: (error: HttpError) => void;
  seconds: number;
}

export class HttpMemory {
  readonly #budgetBytes: number;
  #usedBytes = 0;
  #runningWrites = 0;
  /** Oldest first. */
  readonly #reads = new Set<Waiter>();
  readonly #writes = new Set<Waiter>();

  constructor(budgetBytes: number) {
    this.#budgetBytes = budgetBytes;
  }

  /** Counts bytes as held, or as released if the number is negative. */
  add(bytes: number): void {
    this.#usedBytes += bytes;
    if (bytes < 0) this.#admit();
  }

  /** Whether the held bytes are within the limit of a use. A new read does not overtake those that wait. */
  allows(use: Use): boolean {
    return this.#fits(use, 0) && (use !== 'read' || this.#reads.size === 0);
  }

  #fits(use: Use, bytes: number): boolean {
    return this.#usedBytes + bytes <= limits[use] * this.#budgetBytes;
  }

  /** Waits until the reply of a read fits, and charges its bytes to `holder`. */
  reserveRead(holder: { hold(bytes: number): unknown }, bytes: number): Promise<void> {
    return this.#wait(this.#reads, () => {
      const fits = this.#fits('read', bytes);
      if (fits) holder.hold(bytes);
      return fits;
    });
  }

  /** Runs a write once `writeReplyBytes` are reserved for it. This also bounds how many run at the same time. */
  async runWrite<T>(write: () => Promise<T>): Promise<T> {
    await this.#wait(this.#writes, () => {
      const fits = this.#fits('write', (this.#runningWrites + 1) * writeReplyBytes);
      if (fits) this.#runningWrites++;
      return fits;
    });
    try {
      return await write();
    } finally {
      this.#runningWrites--;
      this.#admit();
    }
  }

  #wait(queue: Set<Waiter>, take: () => boolean): Promise<void> {
    if (queue.size === 0 && take()) return Promise.resolve();
    return new Promise((resolve, reject) => queue.add({ take, resolve, reject, seconds: 0 }));
  }

  #admit(): void {
    for (const queue of [this.#reads, this.#writes])
      for (const waiter of queue) {
        if (!waiter.take()) break;
        queue.delete(waiter);
        waiter.resolve();
      }
  }

  /** To be called every second. */
  tick(): void {
    this.refuseWaiters(noMemory, (waiter) => ++waiter.seconds > maxWaitSeconds);
    this.#admit();
  }

  refuseWaiters(error: () => HttpError, isRefused = (_: Waiter) => true): void {
    for (const queue of [this.#reads, this.#writes])
      for (const waiter of queue) if (isRefused(waiter) && queue.delete(waiter)) waiter.reject(error());
  }
}
