/**
 * Decides whether the simulation catches a mutant. One of its `checkers` must fail, on a seed that passes without the
 * mutant. A crash counts only if its message matches the mutant's pattern `crash`. Any other failure shows nothing
 * about the checker that should see the bug, so the search goes on.
 */
import { isBrokenEdit } from './plant.mjs';

const searchedSeeds = Array.from({ length: 2_000 }, (_, i) => i + 2);

/** A client's checker may also be the first to see a crash, in an error reply. */
const isCrash = ({ checker, message }) =>
  checker === 'node' || checker === 'error' || /TypeError|RangeError|internal error/.test(message);

function isExpected({ checkers = [], crash }, failure) {
  if (isCrash(failure)) return crash !== undefined && new RegExp(crash).test(failure.message);
  // `serializability` stands for each of its anomalies, such as `serializability: G1a`.
  return checkers.includes(failure.checker.split(':')[0]);
}

const describe = ({ seed, checker, message }) => `seed ${seed}: ${checker}: ${message.split('\n')[0].slice(0, 200)}`;

/** `mutated` and `original` run seeds with and without the mutant, like `simulate`. */
export async function search(mutant, { mutated, original }) {
  const unexpected = new Map();
  for await (const result of mutated([...new Set([mutant.seed ?? searchedSeeds[0], ...searchedSeeds])])) {
    if (!result.checker) continue;
    if (isBrokenEdit(result.message)) return { isCaught: false, detail: `its code does not run; ${describe(result)}` };
    if (!isExpected(mutant, result)) {
      unexpected.set(result.checker, describe(result));
      continue;
    }
    for await (const control of original([result.seed]))
      if (control.checker) return { isCaught: false, detail: `the original fails too; ${describe(control)}` };
    return { isCaught: true, seed: result.seed, detail: describe(result) };
  }
  return { isCaught: false, detail: ['no seed failed as expected', ...unexpected.values()].join('\n  ') };
}

/** Sets a mutant's seed, which follows its name, in the text of its list. The rest keeps its layout. */
export function withSeed(text, name, seed) {
  return text.replace(/("name": ?("(?:[^"\\]|\\.)*"),)(\s*"seed": ?\d+,)?/g, (whole, field, quoted) =>
    JSON.parse(quoted) === name ? `${field}\n    "seed": ${seed},` : whole,
  );
}
