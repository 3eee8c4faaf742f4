/** The ids that an iteration over a table has already yielded. */

/** A `Set` throws when it outgrows 2^24 values. */
const maxIdsPerSet = 2 ** 23;

export class IdSet {
  readonly #sets = [new Set<unknown>()];

  /** Returns whether the id is new. */
  addIfNew(id: unknown): boolean {
    if (this.#sets.some((set) => set.has(id))) return false;
    if (this.#sets.at(-1)!.add(id).size === maxIdsPerSet) this.#sets.push(new Set());
    return true;
  }
}
