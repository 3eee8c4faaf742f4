/** What Redis 7.0 lacks. Redis 8 prints fractions with fewer digits, so scores here are exact in binary. */
import {
  element,
  filled,
  type Generator,
  integer,
  key,
  type Make,
  nth,
  perhaps,
  samePage,
  some,
  unordered,
  wholeScan,
} from './generator.js';

const rank: Make = (dice) => [
  key(dice),
  element(dice),
  ...perhaps(dice, () => [dice.of('WITHSCORE', 'withscore', 'x')]),
];

export const newer: Generator = {
  fill: (dice) => [
    ...filled(dice, 'hset', (n) => [nth(n), element(dice)], ['a']),
    ...filled(dice, 'zadd', (n) => [String(dice.below(40) / 4), nth(n)], ['b', 'c']),
  ],
  commands: {
    zrank: rank,
    zrevrank: rank,
    hgetdel: (dice) => {
      const fields = some(dice, () => [element(dice)]);
      return [key(dice), dice.of('FIELDS', 'fields'), dice.once(8) ? integer(dice) : String(fields.length), ...fields];
    },
    hscan: (dice) => wholeScan(dice).toSpliced(dice.of(2, 4), 0, 'NOVALUES'),
    hlen: (dice) => [key(dice)],
  },
  checks: [(dice) => ['waitaof', dice.of('0', '2', 'x'), dice.of('0', '-1', 'x'), dice.of('-1', 'x')]],
  comparisons: { hscan: samePage(unordered(1)) },
};
