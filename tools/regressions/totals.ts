/** Checks that each counter in the store equals the number of increments that the client has confirmed. */
import type { Db } from '../../src/client/client.js';

export class Totals {
  /** `max` also counts the increments that are in flight, or whose outcome is unknown. */
  readonly #bounds = new Map<string, { min: number; max: number }>();

  /** `increment` adds one to the counter `key`, unless it rejects with a definite error. */
  async track<R>(key: string, increment: Promise<R>): Promise<R> {
    const bounds = this.#bounds.get(key) ?? { min: 0, max: 0 };
    this.#bounds.set(key, bounds);
    bounds.max++;
    try {
      const result = await increment;
      bounds.min++;
      return result;
    } catch (error) {
      if ((error as { definite?: boolean }).definite !== false) bounds.max--;
      throw error;
    }
  }

  /** Describes each counter that has a wrong value. */
  async verify(db: Pick<Db, 'getMany'>): Promise<string[]> {
    const counters = [...this.#bounds];
    const values = counters.length > 0 ? await db.getMany(counters.map(([key]) => key)) : [];
    return counters.flatMap(([key, { min, max }], i) => {
      const value = Number(values[i] ?? 0);
      return value >= min && value <= max ? [] : [`${key} is ${value}, not ${min === max ? min : `${min} to ${max}`}`];
    });
  }
}
