/** MSETEX, the newer operators of BITOP, XDELEX and XACKDEL. */
import { type Generator, integer, key, type Make, perhaps, some } from './generator.js';

const bytes: Make = (dice) => [String.fromCharCode(...dice.many(0, 6, () => dice.below(256)))];
const setOption: Make = (dice) =>
  dice.of('NX', 'XX', 'xx', 'KEEPTTL', 'EX 9000', 'PX 8000000', 'EXAT 4000000000', 'EX 0', 'GET').split(' ');

export const newerStrings: Generator = {
  fill: (dice) => [
    ['mset', 'a', ...bytes(dice), 'b', ...bytes(dice)],
    ['rpush', 'c', 'x'],
  ],
  commands: {
    msetex: (dice) => {
      const pairs = some(dice, () => [key(dice), ...bytes(dice)]);
      const count = dice.once(8) ? integer(dice) : String(pairs.length / 2);
      return [count, ...pairs, ...dice.many(0, 2, () => setOption(dice)).flat()];
    },
    bitop: (dice) => [dice.of('DIFF', 'diff1', 'ANDOR', 'ONE'), key(dice), ...dice.many(1, 5, () => key(dice))],
    mget: () => ['a', 'b', 'c', 'none'],
    ttl: (dice) => [key(dice)],
  },
  checks: [(dice) => ['set', key(dice), 'v', 'EXAT', '1']],
};

const deletion: Make = (dice) => {
  const ids = some(dice, () => [dice.once(30) ? 'x' : String(dice.below(14))]);
  const listed = ['IDS', dice.once(12) ? integer(dice) : String(ids.length), ...ids];
  const policy = perhaps(dice, () => [dice.of('KEEPREF', 'DELREF', 'ACKED', 'acked')]);
  return dice.once(4) ? [...listed, ...policy] : [...policy, ...listed];
};

export const newerStreams: Generator = {
  fill: (dice) =>
    ['a', 'b'].flatMap((name) => [
      ...Array.from({ length: 12 }, (_, n) => ['xadd', name, String(n + 1), 'f', 'v']),
      ...['g', 'h'].slice(0, dice.of(0, 1, 2, 2)).flatMap((group) => [
        ['xgroup', 'create', name, group, String(dice.below(4))],
        ['xreadgroup', 'GROUP', group, 'me', 'COUNT', String(1 + dice.below(12)), 'STREAMS', name, '>'],
      ]),
    ]),
  commands: {
    xdelex: (dice) => [key(dice), ...deletion(dice)],
    xackdel: (dice) => [key(dice), dice.of('g', 'h'), ...deletion(dice)],
  },
  checks: [(dice) => ['xrange', key(dice), '-', '+'], (dice) => ['xpending', key(dice), dice.of('g', 'h')]],
  // In Redis, a change of pending entries alone breaks no WATCH.
  isWatched: ([name, ...rest]) => name!.toLowerCase() === 'xdelex' && !rest.includes('DELREF'),
};
