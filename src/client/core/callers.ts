/**
 * Finds the transactions whose functions have made a call.
 *
 * Before Node.js 24, an enabled AsyncLocalStorage slows every promise of the process. So a function is *followed* only
 * when its pool has stalled or it keeps conflicting, and the storage is disabled as soon as none is followed.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

const none: readonly never[] = [];

export class Callers<T> {
  readonly #storage = new AsyncLocalStorage<readonly T[]>();
  readonly #followed = new Set<T>();

  /** The followed callers of the running code, outermost first. */
  get current(): readonly T[] {
    if (this.#followed.size === 0) return none;
    // A timer or socket keeps the context of a caller that has ended.
    return this.#storage.getStore()?.filter((caller) => this.#followed.has(caller)) ?? none;
  }

  async follow<R>(caller: T, work: () => Promise<R>): Promise<R> {
    const callers = [...this.current, caller];
    this.#followed.add(caller);
    try {
      return await this.#storage.run(callers, work);
    } finally {
      this.#followed.delete(caller);
      if (this.#followed.size === 0) this.#storage.disable();
    }
  }
}
