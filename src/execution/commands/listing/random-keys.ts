/**
 * Picks random keys by iterating, for when the key index cannot be sampled. Each iteration also draws keys for later
 * calls, in batches of growing size.
 */
import type { Random } from '../../../shared/env/env.js';
import { addCost } from '../../budget/deferred-cost.js';

const batchGrowthFactor = 16;
const maxSampledKeys = 65_536;

export interface Population {
  has(key: string): boolean;
  count(): number;
  /** Lists the keys. `expected` is how many the caller will consume. */
  keys(expected: number): Iterable<string>;
}

export class RandomKeys {
  #sampledKeys: string[] = [];
  #batchSize = 1;

  /** Returns a random existing key. Newly written keys become eligible only when the next batch is drawn. */
  next(population: Population, random: Pick<Random, 'float'>): string | undefined {
    for (let key = this.#sampledKeys.pop(); key !== undefined; key = this.#sampledKeys.pop())
      if (population.has(key)) return key;
    const count = population.count();
    if (count === 0) return undefined;
    const length = Math.min(this.#batchSize, count);
    this.#batchSize = Math.min(batchGrowthFactor * length, maxSampledKeys);
    addCost(8 * length);
    const ranks = Array.from({ length }, () => Math.floor(random.float() * count));
    const highestRank = ranks.reduce((a, b) => Math.max(a, b));
    const keys = new Map<number, string | undefined>(ranks.map((rank) => [rank, undefined]));
    let rank = 0;
    for (const key of population.keys(highestRank + 1)) {
      if (keys.has(rank)) keys.set(rank, key);
      if (rank++ === highestRank) break;
    }
    this.#sampledKeys = ranks.flatMap((at) => keys.get(at) ?? []);
    return this.#sampledKeys.pop();
  }
}
