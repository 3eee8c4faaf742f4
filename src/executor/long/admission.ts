/** Bounds how many optimistic runs are under way. Two that name the same key would conflict, so one of them waits. */

import { nameOf } from '../../commands/long-names.js';
import { Failure } from '../../commands/replies/reply.js';
import type { Timers } from '../../env/env.js';
import { contended } from './run-failure.js';

export const stopping = new Failure('TRYAGAIN this node is stopping; nothing was done');

interface Waiter {
  readonly keys: readonly string[];
  readonly weight: number;
  /** Undefined: it is admitted. */
  leave(refusal: Failure | undefined): void;
}

export class Admission {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #maxWaitMs: number | undefined;
  #free: number;
  readonly #keysInUse = new Set<string>();
  readonly #waiting = new Set<Waiter>();
  #isStopped = false;

  /** Without `maxWaitMs`, no work overtakes earlier work, which could starve. */
  constructor(timers: Pick<Timers, 'after'>, capacity: number, maxWaitMs?: number) {
    this.#timers = timers;
    this.#free = capacity;
    this.#maxWaitMs = maxWaitMs;
  }

  get isAwaited(): boolean {
    return this.#waiting.size > 0;
  }

  /** Does work once `weight` of the capacity is free. Else rejects with a Failure, such as the reason of `signal`. */
  async run<T>(named: readonly string[], work: () => Promise<T>, signal?: AbortSignal, weight = 1): Promise<T> {
    if (this.#isStopped) throw stopping;
    const keys = named.map(nameOf);
    const isInOrder = this.#maxWaitMs === undefined;
    const refusal =
      !(isInOrder && this.#waiting.size > 0) && this.#admit(keys, weight)
        ? undefined
        : await this.#wait(keys, weight, signal);
    if (refusal) {
      // It may have been all that held back the work behind it.
      if (isInOrder) this.#admitWaiting();
      throw refusal;
    }
    try {
      return await work();
    } finally {
      this.#free += weight;
      for (const key of keys) this.#keysInUse.delete(key);
      this.#admitWaiting();
    }
  }

  #admitWaiting(): void {
    for (const waiter of this.#waiting) {
      if (this.#admit(waiter.keys, waiter.weight)) waiter.leave(undefined);
      else if (this.#maxWaitMs === undefined) break;
    }
  }

  #admit(keys: readonly string[], weight: number): boolean {
    if (this.#free < weight || keys.some((key) => this.#keysInUse.has(key))) return false;
    this.#free -= weight;
    for (const key of keys) this.#keysInUse.add(key);
    return true;
  }

  #wait(keys: readonly string[], weight: number, signal: AbortSignal | undefined): Promise<Failure | undefined> {
    return new Promise((resolve) => {
      const leave: Waiter['leave'] = (refusal) => {
        timer?.cancel();
        this.#waiting.delete(waiter);
        resolve(refusal);
      };
      const waiter = { keys, weight, leave };
      const maxMs = this.#maxWaitMs;
      const timer = maxMs === undefined ? undefined : this.#timers.after(maxMs, () => leave(contended));
      this.#waiting.add(waiter);
      signal?.addEventListener('abort', () => leave(signal.reason));
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const { leave } of this.#waiting) leave(stopping);
  }
}
