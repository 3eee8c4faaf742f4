/**
 * Seeded random numbers for scripts. A rerun of a call, on any thread, must get the same numbers, because key names may
 * depend on them.
 */
import type { Random } from '../../../shared/env/env.js';

function mixBits(nextWord: number): number {
  const mixedOnce = Math.imul(nextWord ^ (nextWord >>> 16), 0x85ebca6b);
  const mixedTwice = Math.imul(mixedOnce ^ (mixedOnce >>> 13), 0xc2b2ae35);
  return (mixedTwice ^ (mixedTwice >>> 16)) >>> 0;
}

/** Creates a deterministic generator from a `seed` in [0, 1). Each output is a hash of the seed and a counter. */
export function seededRandom(seed: number): Pick<Random, 'float'> {
  const [high, low] = [(seed * 2 ** 32) >>> 0, (seed * 2 ** 53) >>> 0];
  let count = 0;
  const nextWord = () => mixBits(mixBits(high + ++count) ^ low);
  return { float: () => (nextWord() * 2 ** 21 + (nextWord() >>> 11)) / 2 ** 53 };
}
