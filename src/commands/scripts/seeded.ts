/**
 * Seeded random numbers for scripts. A rerun of a call, on any thread, must get the same numbers, because key names may
 * depend on them.
 */
import type { Random } from '../../env/env.js';

function mixBits(word: number): number {
  const once = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35);
  return (twice ^ (twice >>> 16)) >>> 0;
}

/** Creates a deterministic generator from a `seed` in [0, 1). Each output is a hash of the seed and a counter. */
export function seededRandom(seed: number): Pick<Random, 'float'> {
  const [high, low] = [(seed * 2 ** 32) >>> 0, (seed * 2 ** 53) >>> 0];
  let count = 0;
  const word = () => mixBits(mixBits(high + ++count) ^ low);
  return { float: () => (word() * 2 ** 21 + (word() >>> 11)) / 2 ** 53 };
}
