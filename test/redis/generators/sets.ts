import {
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
  wholeScan,
} from './generator.js';

const members: Make = (dice) => [key(dice), ...some(dice, () => [element(dice)])];
const sources: Make = (dice) => some(dice, () => [key(dice)]);
const stored: Make = (dice) => [key(dice), ...sources(dice)];
const anyOrder = unordered(1);

/** Puts back what it has popped: the count of SADD shows that those members were distinct, and were removed. */
const popScript = `local before, popped = redis.call('smembers', KEYS[1]), redis.call('spop', KEYS[1], ARGV[1])
if #popped == 0 then return 0 end
return {redis.call('sadd', KEYS[1], unpack(popped)), redis.call('sadd', KEYS[1], unpack(before))}`;

/** The members of `popped` differ by chance, and only their number is compared. `integers` has a fixed order. */
export const sets: Generator = {
  fill: (dice) => [
    ...filled(dice, 'sadd', (n) => [nth(n)], [...keys, 'popped']),
    ['sadd', 'integers', '-9223372036854775808', ...dice.many(1, 30, () => String(dice.below(2_000) - 1_000))],
  ],
  commands: {
    sadd: members,
    srem: members,
    smove: (dice) => [key(dice), key(dice), element(dice)],
    scard: (dice) => [dice.of(key(dice), 'popped')],
    sismember: (dice) => [key(dice), element(dice)],
    smismember: members,
    smembers: (dice) => [dice.of(key(dice), key(dice), 'integers')],
    spop: (dice) => [dice.of('popped', 'popped', 'absent'), ...perhaps(dice, () => [integer(dice)])],
    srandmember: (dice) => [key(dice), ...perhaps(dice, () => [pickCount(dice)])],
    sscan: wholeScan,
    sunion: sources,
    sinter: sources,
    sdiff: sources,
    sunionstore: stored,
    sinterstore: stored,
    sdiffstore: stored,
    sintercard: (dice) => [...countedKeys(dice), ...perhaps(dice, () => ['LIMIT', integer(dice)])],
  },
  checks: [
    pagedScan('sscan'),
    checkedPick('srandmember', 'sismember'),
    (dice) => ['eval', popScript, '1', dice.of(...keys), dice.of('1', '3', '100', '2000')],
  ],
  admits: ([name, first]) => !/^spop$/i.test(name!) || first !== 'a',
  comparisons: {
    smembers: (expected, got, words) => words[1] !== 'integers' && anyOrder(expected, got, words),
    sunion: anyOrder,
    sinter: anyOrder,
    sdiff: anyOrder,
    spop: sameShape,
    srandmember: sameShape,
    sscan: samePage(anyOrder),
  },
};
