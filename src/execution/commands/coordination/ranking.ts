/**
 * Places of one queue in the order of their tokens, and the rule of who holds the lock: a place holds it if the places
 * ahead are fewer than its own permits, and fewer than those of each of them. A place without a number imposes none.
 *
 * Invariant: the holders are the first places, and a holder stays one, because places join only at the end.
 */

export interface Rank {
  readonly token: number;
  readonly key: string;
  readonly permits: number | undefined;
}

/** The number of `ranks` before this one. Only keys that were copied by hand share a token. */
function positionIn(ranks: readonly Rank[], { token, key }: Pick<Rank, 'token' | 'key'>): number {
  let low = 0;
  for (let high = ranks.length; low < high; ) {
    const middle = (low + high) >>> 1;
    const other = ranks[middle]!;
    if (other.token < token || (other.token === token && other.key < key)) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class Ranking {
  readonly ranks: Rank[] = [];
  readonly #byKey = new Map<string, Rank>();
  readonly #byPermits = new Map<number | undefined, Rank[]>();

  constructor(ranks: Rank[]) {
    for (const rank of ranks.sort((a, b) => a.token - b.token)) this.set(rank.key, rank);
  }

  /** Adds, replaces or removes the place at a key. */
  set(key: string, rank: Rank | undefined): void {
    const old = this.#byKey.get(key);
    if (old?.token === rank?.token && old?.permits === rank?.permits) return;
    if (old) {
      const peers = this.#byPermits.get(old.permits)!;
      for (const ranks of [this.ranks, peers]) ranks.splice(positionIn(ranks, old), 1);
      if (peers.length === 0) this.#byPermits.delete(old.permits);
      this.#byKey.delete(key);
    }
    if (!rank) return;
    const peers = this.#byPermits.get(rank.permits) ?? [];
    for (const ranks of [this.ranks, peers]) ranks.splice(positionIn(ranks, rank), 0, rank);
    this.#byPermits.set(rank.permits, peers);
    this.#byKey.set(key, rank);
  }

  positionOf(place: Pick<Rank, 'token' | 'key'>): number {
    return positionIn(this.ranks, place);
  }

  /** The first position at which a caller with these permits would have to wait. It may be beyond the last place. */
  capacity(permits: number): number {
    let capacity = permits;
    for (const [limit = capacity, [first]] of this.#byPermits)
      if (limit < capacity) capacity = Math.min(capacity, Math.max(limit, this.positionOf(first!)));
    return capacity;
  }
}
