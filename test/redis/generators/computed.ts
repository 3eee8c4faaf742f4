/** Random commands on bits, HyperLogLogs, LCS and SORT, with the commands that make their values. */
import type { Dice } from '../../core/store/dice.js';
import { type Generator, key, type Make, type Words } from './generator.js';

const keys: Make = (dice) => dice.many(1, 3, () => key(dice));
/** A key of another type. */
const fill = (): readonly Words[] => [['rpush', 'none', 'x']];
const perhaps = (dice: Dice, ...words: Words): Words => (dice.once(2) ? words : []);
const small = (dice: Dice, bound: number): string => String(dice.below(2 * bound) - bound);
const extremes = ['9223372036854775807', '-9223372036854775808', '9223372036854775808', 'x', ''];
const index = (dice: Dice): string => (dice.once(12) ? dice.of(...extremes) : small(dice, dice.of(4, 40)));
const text = (dice: Dice, letters: string, most: number): string =>
  dice.many(0, most, () => dice.of(...letters)).join('');

const offset = (dice: Dice): string => (dice.once(20) ? dice.of('-1', '4294967296', 'x') : String(dice.below(90)));
const range = (dice: Dice): Words =>
  [index(dice), index(dice), dice.of('BIT', 'bit', 'BYTE', 'x')].slice(0, dice.below(4));

function operation(dice: Dice): Words {
  const name = dice.of('GET', 'SET', 'INCRBY', 'incrby', 'OVERFLOW');
  if (name === 'OVERFLOW') return [name, dice.of('WRAP', 'SAT', 'sat', 'FAIL', 'FAIL', 'x')];
  const type = dice.of('i', 'u') + dice.of(1, 2, 8, 63, 64, dice.below(66));
  // Redis' own arithmetic overflows for the least integers in a signed field of fewer than 64 bits.
  const value = dice.once(3) ? dice.of('9223372036854775807', '-4611686018427387905', '4294967296') : small(dice, 300);
  return [name, type, dice.once(4) ? `#${dice.below(4)}` : offset(dice), ...(name === 'GET' ? [] : [value])];
}

export const bits: Generator = {
  fill,
  commands: {
    set: (dice) => [key(dice), text(dice, '\x00\x00\xff\xff\x01\x80a', 6)],
    get: (dice) => [key(dice)],
    getbit: (dice) => [key(dice), offset(dice)],
    setbit: (dice) => [key(dice), offset(dice), dice.of('0', '1', '1', '2')],
    bitcount: (dice) => [key(dice), ...range(dice)],
    bitpos: (dice) => [key(dice), dice.of('0', '0', '1', '1', '2'), ...range(dice)],
    bitop: (dice) => [dice.of('AND', 'or', 'XOR', 'NOT', 'x'), key(dice), ...keys(dice)],
    bitfield: (dice) => [key(dice), ...dice.many(0, 4, () => operation(dice)).flat()],
    bitfield_ro: (dice) => [
      key(dice),
      ...perhaps(dice, 'GET', 'i7', offset(dice)),
      ...perhaps(dice, ...operation(dice)),
    ],
  },
};

export const hyperLogLogs: Generator = {
  fill,
  commands: {
    pfadd: (dice) => [key(dice), ...dice.many(0, dice.of(3, 3, 1_500), () => text(dice, 'abc\x00\xff', 20))],
    pfcount: (dice) => [key(dice), ...keys(dice)],
    pfmerge: keys,
    strlen: (dice) => [key(dice)],
  },
  // Only Redis writes the count of a single key into its value.
  admits: (words) => !/^pfcount$/i.test(words[0]!) || words.length !== 2,
};

export const subsequences: Generator = {
  fill,
  commands: {
    set: (dice) => [key(dice), text(dice, 'abc', dice.of(5, 60))],
    lcs: (dice) => [
      key(dice),
      key(dice),
      ...dice
        .many(0, 3, () => dice.of(['IDX'], ['idx'], ['LEN'], ['WITHMATCHLEN'], ['MINMATCHLEN', index(dice)]))
        .flat(),
    ],
  },
};

/** No number overflows: Redis 7.0 does not reset errno after one, and then refuses the next valid SORT too. */
const element = (dice: Dice): string =>
  dice.once(25) ? dice.of('x', '', ' 1', '1e300', '0x10', '-inf', '1.0') : small(dice, 4);

function sortOptions(dice: Dice, name: string): Words {
  const order = dice.of([], ['ALPHA'], ['BY', 'w*'], ['by', 'h*->f'], ['BY', 'nosort']);
  const more = (): Words =>
    dice.of(['DESC'], ['ASC'], ['LIMIT', index(dice), index(dice)], ['GET', dice.of('#', 'w*', 'h*->f', 'h*->', 'w')]);
  return [name, ...order, ...dice.many(0, 3, more).flat(), ...perhaps(dice, 'STORE', dice.of('list', 'd'))];
}
const sort = (dice: Dice): Words => sortOptions(dice, dice.of('list', 'list', 'set', 'zset', 'h1', 'nothing'));

export const sorting: Generator = {
  fill: (dice) => [['rpush', 'list', ...dice.many(1, dice.of(5, 2_000), () => small(dice, 4))]],
  commands: {
    rpush: (dice) => ['list', ...dice.many(1, 6, () => element(dice))],
    sadd: (dice) => ['set', ...dice.many(1, 6, () => element(dice))],
    zadd: (dice) => ['zset', small(dice, 3), element(dice), small(dice, 3), element(dice)],
    mset: (dice) => dice.many(1, 4, () => [`w${element(dice)}`, element(dice)]).flat(),
    hset: (dice) => [`h${element(dice)}`, 'f', element(dice)],
    lrange: (dice) => [dice.of('list', 'd'), '0', '-1'],
    sort,
    sort_ro: sort,
  },
  // Redis leaves the order of a set without sorting to chance, and that of ties with BY and ALPHA.
  admits: (words) => !/^sort(_ro)? set .*by (?![wh]\*)|^(?=.* by )(?=.* alpha)/i.test(words.join(' ')),
};
