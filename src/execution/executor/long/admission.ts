/** A semaphore that admits work in the order of its arrival, so that heavy work does not starve. */

import type { Failure } from '../../commands/replies/reply.js';
import { threadsStopped } from '../errors.js';

interface Waiter {
  readonly weight: number;
  /** Ends the wait. Without a refusal, the waiter is admitted. */
  leave(refusal: Failure | undefined): void;
}

export class Admission {
  readonly #capacity: number;
  readonly #mayOverlap: () => boolean;
  #freeCapacity: number;
  readonly #waiters = new Set<Waiter>();
  #isStopped = false;

  /** `mayOverlap` returns whether new work may currently start while other work is running. */
  constructor(capacity: number, mayOverlap = () => true) {
    this.#capacity = this.#freeCapacity = capacity;
    this.#mayOverlap = mayOverlap;
  }

  get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  /** Runs `work` once `weight` units of capacity are free. Rejects with a Failure if aborted or stopped first. */
  async run<T>(work: () => Promise<T>, signal?: AbortSignal, weight = 1): Promise<T> {
    if (this.#isStopped) throw threadsStopped;
    const refusal = !this.hasWaiters && this.#admit(weight) ? undefined : await this.#wait(weight, signal);
    if (refusal) {
      // The refused waiter may have been blocking the ones behind it.
      this.#admitWaiting();
      throw refusal;
    }
    try {
      return await work();
    } finally {
      this.#freeCapacity += weight;
      this.#admitWaiting();
    }
  }

  #admitWaiting(): void {
    for (const waiter of this.#waiters) {
      if (this.#admit(waiter.weight)) waiter.leave(undefined);
      else break;
    }
  }

  #admit(weight: number): boolean {
    if (this.#freeCapacity < weight || (this.#freeCapacity < this.#capacity && !this.#mayOverlap())) return false;
    this.#freeCapacity -= weight;
    return true;
  }

  #wait(weight: number, signal: AbortSignal | undefined): Promise<Failure | undefined> {
    return new Promise((resolve) => {
      const leave: Waiter['leave'] = (refusal) => {
        this.#waiters.delete(waiter);
        resolve(refusal);
      };
      const waiter = { weight, leave };
      this.#waiters.add(waiter);
      signal?.addEventListener('abort', () => leave(signal.reason));
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const { leave } of this.#waiters) leave(threadsStopped);
  }
}
