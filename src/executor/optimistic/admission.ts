/** Bounds how many optimistic runs are under way. Two that name the same key would conflict, so one of them waits. */

import { nameOf } from '../../commands/long-names.js';
import { Failure } from '../../commands/replies/reply.js';
import type { Timers } from '../../env/env.js';

const maxWaiting = 1_000;

export const stopping = new Failure('TRYAGAIN this node is stopping; nothing was done');

interface Waiter {
  readonly keys: readonly string[];
  /** It has no time limit, so no later work may overtake it: it could starve. */
  readonly isPatient: boolean;
  /** Undefined: it is admitted. */
  leave(refusal: Failure | undefined): void;
}

export class Admission {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #crowded: Failure;
  #free: number;
  readonly #keysInUse = new Set<string>();
  readonly #waiting = new Set<Waiter>();
  #isStopped = false;

  /** `crowded` is the error of work that cannot wait, or has waited too long. */
  constructor(timers: Pick<Timers, 'after'>, capacity: number, crowded: Failure) {
    this.#timers = timers;
    this.#free = capacity;
    this.#crowded = crowded;
  }

  /** Does work once it is admitted. Rejects with a Failure if it is not. Without `maxWaitMs` it waits for its turn. */
  async run<T>(named: readonly string[], maxWaitMs: number | undefined, work: () => Promise<T>): Promise<T> {
    if (this.#isStopped) throw stopping;
    const keys = named.map(nameOf);
    const isFirst = ![...this.#waiting].some(({ isPatient }) => isPatient);
    const refusal = isFirst && this.#admit(keys) ? undefined : await this.#wait(keys, maxWaitMs);
    if (refusal) throw refusal;
    try {
      return await work();
    } finally {
      this.#free++;
      for (const key of keys) this.#keysInUse.delete(key);
      for (const waiter of this.#waiting) {
        if (this.#admit(waiter.keys)) waiter.leave(undefined);
        else if (waiter.isPatient) break;
      }
    }
  }

  #admit(keys: readonly string[]): boolean {
    if (this.#free === 0 || keys.some((key) => this.#keysInUse.has(key))) return false;
    this.#free--;
    for (const key of keys) this.#keysInUse.add(key);
    return true;
  }

  async #wait(keys: readonly string[], maxMs: number | undefined): Promise<Failure | undefined> {
    if (this.#waiting.size >= maxWaiting) return this.#crowded;
    return new Promise((resolve) => {
      const leave: Waiter['leave'] = (refusal) => {
        timer?.cancel();
        this.#waiting.delete(waiter);
        resolve(refusal);
      };
      const waiter = { keys, isPatient: maxMs === undefined, leave };
      const timer = maxMs === undefined ? undefined : this.#timers.after(maxMs, () => leave(this.#crowded));
      this.#waiting.add(waiter);
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const { leave } of this.#waiting) leave(stopping);
  }
}
