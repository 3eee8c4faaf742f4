import type { Dice } from '../../core/store/dice.js';
import {
  countedKeys,
  element,
  filled,
  type Generator,
  integer,
  key,
  type Make,
  nth,
  perhaps,
  some,
} from './generator.js';

const end = (dice: Dice): string => dice.of('LEFT', 'RIGHT', 'left', 'right');
const push: Make = (dice) => [key(dice), ...some(dice, () => [element(dice)])];
const pop: Make = (dice) => [key(dice), ...perhaps(dice, () => [integer(dice)])];
const range: Make = (dice) => [key(dice), integer(dice), dice.of('-1', integer(dice), integer(dice))];

export const lists: Generator = {
  fill: (dice) => filled(dice, 'rpush', (n) => [nth(dice.once(3) ? dice.below(3) : n)]),
  commands: {
    lpush: push,
    rpush: push,
    lpushx: push,
    rpushx: push,
    lpop: pop,
    rpop: pop,
    lmpop: (dice) => [...countedKeys(dice), end(dice), ...perhaps(dice, () => ['COUNT', integer(dice)])],
    lmove: (dice) => [key(dice), key(dice), end(dice), end(dice)],
    rpoplpush: (dice) => [key(dice), key(dice)],
    llen: (dice) => [key(dice)],
    lindex: (dice) => [key(dice), integer(dice)],
    lset: (dice) => [key(dice), integer(dice), element(dice)],
    lrange: range,
    ltrim: range,
    linsert: (dice) => [key(dice), dice.of('BEFORE', 'after'), element(dice), element(dice)],
    lrem: (dice) => [key(dice), integer(dice), element(dice)],
    lpos: (dice) => [
      key(dice),
      element(dice),
      ...perhaps(dice, () => some(dice, () => [dice.of('RANK', 'count', 'MAXLEN'), integer(dice)])),
    ],
  },
  isWatched: ([name]) => !/^ltrim$/i.test(name!),
  checks: [(dice) => ['lrange', key(dice), '0', '-1']],
};
