import type { Dice } from '../../core/store/dice.js';
import { type Generator, type Make, nth, perhaps, type Words } from './generator.js';

const timeouts = ['0.001', '1e-3', '0.0001', '-1', 'x', '', 'inf', 'nan', '1e30', ' 1', '0x1p-10'];
const timeout = (dice: Dice): string => (dice.once(5) ? dice.of(...timeouts) : '0.001');
/** Redis notices a timeout after up to 100 ms, so few commands find nothing. */
const key = (dice: Dice, usual: string): string => (dice.once(25) ? dice.of('none', 'text', 'a', 'b') : usual);
const keys = (dice: Dice, usual: string): Words => [...perhaps(dice, () => ['none']), key(dice, usual)];
const end = (dice: Dice): string => (dice.once(20) ? 'x' : dice.of('LEFT', 'right'));

const pop =
  (usual: string): Make =>
  (dice) => [...keys(dice, usual), timeout(dice)];
const multiPop =
  (usual: string, ...ends: Words): Make =>
  (dice) => {
    const names = keys(dice, usual);
    const count = perhaps(dice, () => ['COUNT', dice.of('1', '3', '0', 'x')]);
    return [timeout(dice), dice.once(20) ? '0' : String(names.length), ...names, dice.of(...ends), ...count];
  };

const many = Array.from({ length: 300 }, (_, n) => n);

/** `a` is a list, and `b` a sorted set. */
export const blocking: Generator = {
  fill: () => [
    ['rpush', 'a', ...many.map(nth)],
    ['zadd', 'b', ...many.flatMap((n) => [String(n / 4), nth(n)])],
  ],
  commands: {
    blpop: pop('a'),
    brpop: pop('a'),
    bzpopmin: pop('b'),
    bzpopmax: pop('b'),
    blmove: (dice) => [key(dice, 'a'), key(dice, dice.of('a', 'c')), end(dice), end(dice), timeout(dice)],
    brpoplpush: (dice) => [key(dice, 'a'), key(dice, dice.of('a', 'c')), timeout(dice)],
    blmpop: multiPop('a', 'LEFT', 'right'),
    bzmpop: multiPop('b', 'MIN', 'max'),
  },
  // An extra or missing argument must not produce a long timeout.
  admits: (words) => !/^b/i.test(words[0]!) || timeouts.includes(words.at(/mpop$/i.test(words[0]!) ? 1 : -1)!),
};
