import type { Dice } from '../../core/store/dice.js';
import { elementsOf } from '../replies.js';
import {
  type Comparison,
  checkedPick,
  countedKeys,
  element,
  filled,
  type Generator,
  integer,
  key,
  keys,
  type Make,
  nth,
  pagedScan,
  perhaps,
  pickCount,
  samePage,
  sameShape,
  some,
  unordered,
  type Words,
  wholeScan,
} from './generator.js';

const rareScores = '-0 inf -inf +Infinity .5 5. 0x1.8p1 5e-324 1e17 1e21 0.00001 9007199254740993 -7e16'.split(' ');
const noScores = ['nan', '', ' 1', '1 ', '1e400', '1e-400', 'x', '1\x00', '0x', '1e'];

function validScore(dice: Dice): string {
  if (dice.once(8)) return dice.of(...rareScores);
  if (dice.once(8)) return `${dice.below(1e9)}.${dice.below(1e9)}e${dice.below(50) - 30}`;
  return String((dice.below(dice.of(6, 100)) - 2) / dice.of(1, 1, 10));
}

const score = (dice: Dice): string => (dice.once(15) ? dice.of(...noScores) : validScore(dice));
const bound = (dice: Dice): string => dice.of('', '', '(') + score(dice);
const scores: Make = (dice) => [dice.of('-inf', bound(dice)), dice.of('+inf', bound(dice))];
const memberBound = (dice: Dice): string =>
  dice.once(8) ? dice.of('+', '-', 'x', '+x', '') : dice.of('[', '(') + element(dice);
const members: Make = (dice) => [dice.of('-', memberBound(dice)), dice.of('+', memberBound(dice))];
const indexes: Make = (dice) => [integer(dice), dice.of('-1', integer(dice))];
/** Ranges by member are defined only where all scores are equal. */
const lexKey = (dice: Dice): string => (dice.once(10) ? dice.of('text', 'absent') : 'lex');

const flag = (dice: Dice, name: string): Words => perhaps(dice, () => [name]);
const limit: Make = (dice) => perhaps(dice, () => ['LIMIT', integer(dice), integer(dice)]);

const range: Make = (dice) => {
  const [by, isReverse] = [dice.of('', 'BYSCORE', 'BYLEX'), dice.once(2)];
  const bounds = by === '' ? indexes(dice) : (by === 'BYLEX' ? members : scores)(dice);
  return [
    by === 'BYLEX' ? lexKey(dice) : key(dice),
    ...(isReverse && by ? bounds.toReversed() : bounds),
    ...(by ? [by] : []),
    ...(isReverse ? ['REV'] : []),
    ...(by || dice.once(4) ? limit(dice) : []),
  ];
};

const combined: Make = (dice) => {
  const sources = countedKeys(dice);
  return [
    ...sources,
    ...perhaps(dice, () => ['WEIGHTS', ...sources.slice(1).map(() => score(dice))]),
    ...perhaps(dice, () => ['AGGREGATE', dice.of('SUM', 'min', 'MAX')]),
  ];
};

const member: Make = (dice) => [key(dice), element(dice)];
const pop: Make = (dice) => [key(dice), ...perhaps(dice, () => [integer(dice)])];

const commands: Generator['commands'] = {
  zadd: (dice) => [
    key(dice),
    ...dice.many(0, 2, () => dice.of('NX', 'XX', 'gt', 'LT', 'CH', 'INCR')),
    ...dice.many(1, dice.of(1, 3), () => [score(dice), element(dice)]).flat(),
  ],
  zincrby: (dice) => [key(dice), score(dice), element(dice)],
  zrem: (dice) => [...member(dice), element(dice)],
  zcard: (dice) => [key(dice)],
  zscore: member,
  zmscore: (dice) => [key(dice), ...some(dice, () => [element(dice)])],
  zrank: member,
  zrevrank: member,
  zrange: (dice) => [...range(dice), ...flag(dice, 'WITHSCORES')],
  zrevrange: (dice) => [key(dice), ...indexes(dice), ...flag(dice, 'withscores')],
  zrangebyscore: (dice) => [key(dice), ...scores(dice), ...flag(dice, 'WITHSCORES'), ...limit(dice)],
  zrevrangebyscore: (dice) => [key(dice), ...scores(dice).toReversed(), ...limit(dice), ...flag(dice, 'WITHSCORES')],
  zrangebylex: (dice) => [lexKey(dice), ...members(dice), ...limit(dice)],
  zrevrangebylex: (dice) => [lexKey(dice), ...members(dice).toReversed(), ...limit(dice)],
  zrangestore: (dice) => [dice.of(...keys), ...range(dice)],
  zcount: (dice) => [key(dice), ...scores(dice)],
  zlexcount: (dice) => [lexKey(dice), ...members(dice)],
  zremrangebyrank: (dice) => [key(dice), ...indexes(dice)],
  zremrangebyscore: (dice) => [key(dice), ...scores(dice)],
  zremrangebylex: (dice) => [lexKey(dice), ...members(dice)],
  zpopmin: pop,
  zpopmax: pop,
  zmpop: (dice) => [...countedKeys(dice), dice.of('MIN', 'max'), ...perhaps(dice, () => ['COUNT', integer(dice)])],
  zrandmember: (dice) => [key(dice), ...perhaps(dice, () => [pickCount(dice), ...flag(dice, 'WITHSCORES')])],
  zscan: wholeScan,
  zunion: (dice) => [...combined(dice), ...flag(dice, 'WITHSCORES')],
  zinter: (dice) => [...combined(dice), ...flag(dice, 'WITHSCORES')],
  zdiff: (dice) => [...countedKeys(dice), ...flag(dice, 'WITHSCORES')],
  zunionstore: (dice) => [dice.of(...keys), ...combined(dice)],
  zinterstore: (dice) => [dice.of(...keys), ...combined(dice)],
  zdiffstore: (dice) => [dice.of(...keys), ...countedKeys(dice)],
  zintercard: (dice) => [...countedKeys(dice), ...perhaps(dice, () => ['LIMIT', integer(dice)])],
};

/** Redis stores -0 as 0 in a small set, as a node does in all, but keeps it in a large one. */
const unsigned = (reply: string): string =>
  reply.replaceAll('$2\r\n-0\r\n', '$1\r\n0\r\n').replaceAll(',-0\r\n', ',0\r\n');
const sameButForZero: Comparison = (expected, got) => unsigned(expected) === unsigned(got);

/** ZSCAN of a small set in Redis prints some integers in full that every other command gives an exponent. */
function withNumbers(page: string): string {
  const shown = elementsOf(page).map((text, i) =>
    i % 2 === 0 ? text : `+${Number(text.split('\r\n')[1]!.replace('inf', 'Infinity'))}\r\n`,
  );
  return `*${shown.length}\r\n${shown.join('')}`;
}

export const sortedSets: Generator = {
  fill: (dice) => [
    ...filled(dice, 'zadd', (n) => [validScore(dice), nth(n)], ['a', 'b']),
    ...(dice.once(3)
      ? filled(dice, 'sadd', (n) => [nth(n)], ['c'])
      : filled(dice, 'zadd', (n) => ['1', nth(n)], ['c'])),
    ...filled(dice, 'zadd', (n) => ['0', nth(n)], ['lex']),
  ],
  commands,
  checks: [
    pagedScan('zscan'),
    checkedPick('zrandmember', 'zscore'),
    (dice) => ['zrange', dice.of(...keys, 'lex'), '0', '-1', 'WITHSCORES'],
  ],
  admits: (words) =>
    // The family `newer` has the option of ZRANK.
    !(/^z(rev)?rank$/i.test(words[0]!) && words.length > 3) &&
    (!words.some((word) => /lex(count)?$/i.test(word)) || words[/store$/i.test(words[0]!) ? 2 : 1] !== 'a'),
  comparisons: {
    ...Object.fromEntries(Object.keys(commands).map((name) => [name, sameButForZero])),
    zrandmember: sameShape,
    zscan: samePage((expected, got, words) => unordered(2)(withNumbers(expected), withNumbers(got), words)),
  },
};

/** Redis' algorithm, Grisu2, sometimes misses the shortest or the closest digits. It then prints at least 16. */
const sameDouble: Comparison = (expected, got) => {
  const [a, b] = [expected, got].map((reply) => /([^\n,]*)\r\n$/.exec(reply)![1]!) as [string, string];
  return /[1-9]\d{14,}[1-9]/.test(a.replace('.', '')) && Number(a) === Number(b);
};

const anyDouble = (dice: Dice): string =>
  `${dice.of('', '-')}${1 + dice.below(10 ** dice.below(9))}${dice.below(10 ** dice.below(8))}e${dice.below(44) - 24}`;

/** How scores are printed, which has changed since Redis 7.0. */
export const newerScores: Generator = {
  fill: () => [],
  commands: { zincrby: (dice) => ['a', anyDouble(dice), nth(dice.below(50))] },
  comparisons: { zincrby: sameDouble },
};
