import type { Dice } from '../../core/store/dice.js';
import {
  type Comparison,
  checkedPick,
  element,
  filled,
  type Generator,
  integer,
  key,
  type Make,
  nth,
  pagedScan,
  perhaps,
  pickCount,
  samePage,
  sameShape,
  some,
  unordered,
  wholeScan,
} from './generator.js';

const float = (dice: Dice): string => dice.of('1.5', '-0.1', '3e2', '1e400', 'inf', 'nan', ' 1', integer(dice));
const value = (dice: Dice): string => dice.of(element, integer, float)(dice);
const pairs: Make = (dice) => [key(dice), ...some(dice, () => [element(dice), value(dice)])];
const field: Make = (dice) => [key(dice), element(dice)];
const fields: Make = (dice) => [key(dice), ...some(dice, () => [element(dice)])];

/** The hash `small` stays small enough for Redis to keep the order of insertion. */
const shortField = (dice: Dice): string => `f${dice.below(12)}`;
const unlessSmall =
  (same: Comparison): Comparison =>
  (expected, got, words) =>
    words[1] !== 'small' && same(expected, got, words);

export const hashes: Generator = {
  fill: (dice) => [
    ...filled(dice, 'hset', (n) => [nth(n), value(dice)]),
    ['hset', 'small', ...dice.many(1, 12, () => [shortField(dice), integer(dice)]).flat()],
  ],
  commands: {
    hset: pairs,
    hmset: pairs,
    hsetnx: (dice) => [...field(dice), value(dice)],
    hdel: fields,
    hincrby: (dice) => [...field(dice), integer(dice)],
    hincrbyfloat: (dice) => [...field(dice), float(dice)],
    hget: field,
    hexists: field,
    hstrlen: field,
    hlen: (dice) => [key(dice)],
    hmget: fields,
    hgetall: (dice) => [key(dice)],
    hkeys: (dice) => [key(dice)],
    hvals: (dice) => [key(dice)],
    hrandfield: (dice) => [
      key(dice),
      ...perhaps(dice, () => [pickCount(dice), ...perhaps(dice, () => ['WITHVALUES'])]),
    ],
    hscan: wholeScan,
  },
  checks: [
    pagedScan('hscan'),
    checkedPick('hrandfield', 'hexists'),
    (dice) => ['hset', 'small', shortField(dice), integer(dice)],
    (dice) => ['hdel', 'small', shortField(dice), shortField(dice)],
    (dice) => dice.of(['hgetall', 'small'], ['hvals', 'small'], ['hscan', 'small', '0', 'COUNT', '1']),
  ],
  comparisons: {
    hgetall: unlessSmall(unordered(2)),
    hkeys: unordered(1),
    hvals: unlessSmall(unordered(1)),
    hrandfield: sameShape,
    hscan: unlessSmall(samePage(unordered(2))),
  },
};
