import { storedKey } from '../../../src/shared/protocol/databases.js';
import type { Dice } from '../../core/store/dice.js';
import { filled, type Generator, nth, perhaps, some } from './generator.js';

const numbers = ['0', '1', '15'];
const number = (dice: Dice) => (dice.once(10) ? dice.of('16', '-1', 'x', '99999999999') : dice.of(...numbers));
/** Some are the stored keys of others. */
const key = (dice: Dice) => dice.of('a', 'b', '', '\xff'.repeat(7), '\xff'.repeat(9), storedKey(1, 'a'));
const selecting = "redis.call('select', ARGV[1]) return redis.call('append', KEYS[1], 'x')";

export const databases: Generator = {
  fill: (dice) => numbers.flatMap((one) => [['select', one], ...filled(dice, 'rpush', (n) => [nth(n)], ['b'])]),
  commands: {
    select: (dice) => [number(dice)],
    move: (dice) => [key(dice), number(dice)],
    copy: (dice) => [key(dice), key(dice), 'DB', number(dice), ...perhaps(dice, () => ['REPLACE'])],
    swapdb: (dice) => [number(dice), number(dice)],
    flushdb: () => [],
    dbsize: () => [],
    keys: (dice) => [dice.of('*', '*a', '\xff*', `${'\xff'.repeat(7)}*`)],
    mset: (dice) => some(dice, () => [key(dice), key(dice)]),
    mget: (dice) => some(dice, () => [key(dice)]),
    lrange: (dice) => [key(dice), '0', '-1'],
  },
  checks: [(dice) => ['eval', selecting, '1', key(dice), number(dice)]],
};
