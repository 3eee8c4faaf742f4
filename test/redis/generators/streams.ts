/** Ids are explicit and idle times far from any threshold, so that no effect depends on the clock. */
import type { Dice } from '../../core/store/dice.js';
import { elementsOf } from '../replies.js';
import {
  type Comparison,
  element,
  type Generator,
  integer,
  key,
  keys,
  type Make,
  perhaps,
  some,
  unordered,
  type Words,
} from './generator.js';

const max = '18446744073709551615';
const oddIds = ['0', '0-0', max, `${max}-${max}`, `5-${max}`, `${max}0`, '-', '+', '$', '>', '', 'x', '1-', '1-2-3'];
const lenientIds = ['007', '+3', ' 2', '2--0', '2--1', '2-+1', '2 ', '1.5', '9007199254740993-9007199254740993'];

function id(dice: Dice): string {
  if (dice.once(10)) return dice.of(...oddIds, ...lenientIds);
  return dice.below(dice.of(3, 3, 12, 700)) + dice.of('', '-0', '-1', '-1');
}

const bound = (dice: Dice, open: string): string => (dice.once(2) ? open : dice.of('', '', '(') + id(dice));
const ids = (dice: Dice): Words => some(dice, () => [id(dice)]);
const group = (dice: Dice): string => (dice.once(6) ? dice.of('', 'gg', 'g\xff') : 'g');
const consumer = (dice: Dice): string => dice.of('c', 'c', 'cc', '');
const inGroup: Make = (dice) => [key(dice), group(dice)];
const count: Make = (dice) => perhaps(dice, () => ['COUNT', integer(dice)]);
const minIdle = (dice: Dice): string => dice.of('0', '0', '0', '1000000', '-1', 'x');
const rarely = (dice: Dice, ...words: Words): Words => (dice.once(5) ? words : []);
const position: Make = (dice) => [dice.of('$', '0', id(dice)), ...rarely(dice, 'ENTRIESREAD', integer(dice))];

const trimming: Make = (dice) => [
  ...dice.of(['MAXLEN', ...rarely(dice, '='), integer(dice)], ['minid', ...rarely(dice, '='), id(dice)]),
  ...(dice.once(15) ? dice.of(['LIMIT', integer(dice)], ['MAXLEN', '1']) : []),
];

function reading(dice: Dice, usual: string): Words {
  const names = [...new Set(some(dice, () => [key(dice)]))];
  const positions = names.map(() => (dice.once(3) ? id(dice).replace(/^\+$/, '-') : usual));
  return [...count(dice), ...rarely(dice, 'BLOCK', dice.of('1', '1', '-1', '0.5')), 'STREAMS', ...names, ...positions];
}

const claimOption: Make = (dice) =>
  dice.of<Words>(
    ['FORCE'],
    ['JUSTID'],
    ['IDLE', '5000000'],
    ['TIME', dice.of('5', '-5', '9'.repeat(15))],
    ['RETRYCOUNT', integer(dice)],
    ['LASTID', id(dice)],
  );

const fillScript = `for i = 1, ARGV[1] do
  local text = string.rep('.', i % 97 == 11 and 9000 or i % 60)
  redis.call('xadd', KEYS[1], math.floor(i / 2) .. '-*', 'n', i, 'text', text)
end`;

/** The nodes of Redis hold 100 entries if these are short, and none was deleted. */
const approximateScript = `local lengths = {}
for i = 1, 350 do
  redis.call('xadd', 'trimmed', 'MAXLEN', '~', ARGV[1], i, 'f', 'v')
  lengths[i] = redis.call('xlen', 'trimmed')
end
redis.call('xtrim', 'trimmed', 'MINID', 33)
local removed = redis.call('xtrim', 'trimmed', ARGV[2], '~', ARGV[3], 'LIMIT', ARGV[4])
return {lengths, removed, redis.call('del', 'trimmed')}`;

const automaticScript = `local first = redis.call('xadd', 'timed', '*', 'f', 'v')
local second = redis.call('xadd', 'timed', '*', 'f', 'v')
local later = redis.call('xrange', 'timed', '(' .. first, '+')
local age = redis.call('time')[1] - string.match(first, '^%d+') / 1000
return {#later, later[1][1] == second, math.abs(age) < 5, redis.call('del', 'timed')}`;

const incomparable = /^\$\d+\r\n(idle|seen-time|radix-tree-keys|radix-tree-nodes)\r\n$/;

/** Without times and sizes of the radix tree. A map that has passed through a script has any order. */
function plain(reply: string): string {
  const all = elementsOf(reply);
  if (all.length === 0) return reply.replace(/^:\d{13}\r/, ':date\r');
  if (!all.includes('$4\r\nname\r\n') && !all.includes('$6\r\nlength\r\n')) return `[${all.map(plain).join('')}]`;
  const pairs = all.flatMap((name, i) =>
    i % 2 === 1 ? [] : [name + (incomparable.test(name) ? '' : plain(all[i + 1]!))],
  );
  return reply[0] + pairs.sort().join('');
}

/** Reduces each inactive time to whether it is -1. */
const withoutInactive = (reply: string): string => reply.replace(/(?<=inactive\r\n:)\d+/g, '0');

/** Redis 7.0 has no active times, and creates no consumer for a read or claim that finds nothing. */
function asInRedis70(reply: string): string {
  const all = elementsOf(reply);
  if (!/^[*%]\d/.test(reply)) return reply;
  const isIdleConsumer = (one: string) =>
    /\n(pending|pel-count)\r\n:0\r/.test(one) &&
    elementsOf(one).some((name) => /^\$\d+\r\n(idle|seen-time)\r/.test(name));
  const isNewerField = (at: number) => /^\$\d+\r\n(inactive|active-time|consumers)\r\n:/.test(all[at]! + all[at + 1]);
  const kept = all.filter((one, i) => !isIdleConsumer(one) && !isNewerField(i - (i % 2)));
  return `${reply[0]}${kept.length / (reply[0] === '%' ? 2 : 1)}\r\n${kept.map(asInRedis70).join('')}`;
}

/** Redis estimates a lag from counters, or does not know it. A node counts the entries. */
const withoutLags = (reply: string): string => reply.replace(/(?<=\nlag\r\n)(:-?\d+|\$-1|_)/g, ':0');

const withoutConsumerEvents = (events: string): string =>
  events.replace(/ __keyspace\S* xgroup-(create|del)consumer __keyevent\S* [^ "]*/g, '');

/** Reduces each idle time to whether it is long. */
const withoutIdle = (reply: string): string =>
  reply.replace(/\n:(\d+)(?=\r\n:-?\d+\r\n)/g, (_, ms: string) => String(Number(ms) > 1e6));

/** A script in RESP3 returns the streams in any order. */
const sameStreams: Comparison = (expected, got) =>
  !/^\*\d+\r\n\*/.test(expected) && elementsOf(expected).length > 2 && unordered(2)(expected, got, []);

export const streams: Generator = {
  fill: (dice) =>
    keys.flatMap((name) => [
      ['eval', fillScript, '1', name, dice.of('0', '1', '4', '4', '20', '20', '300', '1200')],
      ...(dice.once(6) ? [] : [['xgroup', 'create', name, 'g', '0', 'MKSTREAM']]),
      ...dice.many(0, 2, () => {
        return ['xreadgroup', 'GROUP', 'g', consumer(dice), 'COUNT', dice.of('2', '5', '500'), 'STREAMS', name, '>'];
      }),
    ]),
  commands: {
    xadd: (dice) => [
      key(dice),
      ...rarely(dice, 'NOMKSTREAM'),
      ...rarely(dice, ...trimming(dice)),
      dice.of(id(dice), `${dice.of('0', '2', '5', '700', '700', max)}-*`),
      ...some(dice, () => [element(dice), element(dice)]),
    ],
    xtrim: (dice) => [key(dice), ...trimming(dice)],
    xdel: (dice) => [key(dice), ...ids(dice)],
    xlen: (dice) => [key(dice)],
    xrange: (dice) => [key(dice), bound(dice, '-'), bound(dice, '+'), ...count(dice)],
    xrevrange: (dice) => [key(dice), bound(dice, '+'), bound(dice, '-'), ...count(dice)],
    xsetid: (dice) => [
      key(dice),
      dice.of('700', id(dice)),
      ...perhaps(dice, () => ['ENTRIESADDED', integer(dice)]),
      ...perhaps(dice, () => ['MAXDELETEDID', id(dice)]),
    ],
    xread: (dice) => [...(dice.once(20) ? dice.of(['NOACK'], ['GROUP', 'g', 'c']) : []), ...reading(dice, '$')],
    xreadgroup: (dice) => ['GROUP', group(dice), consumer(dice), ...rarely(dice, 'NOACK'), ...reading(dice, '>')],
    xack: (dice) => [...inGroup(dice), ...ids(dice)],
    xpending: (dice) => [
      ...inGroup(dice),
      ...perhaps(dice, () => [
        ...rarely(dice, 'IDLE', minIdle(dice)),
        ...[bound(dice, '-'), bound(dice, '+'), integer(dice)],
        ...perhaps(dice, () => [consumer(dice)]),
      ]),
    ],
    xclaim: (dice) => [
      ...[...inGroup(dice), consumer(dice), minIdle(dice), ...ids(dice)],
      ...dice.many(0, 3, () => claimOption(dice)).flat(),
    ],
    xautoclaim: (dice) => [
      ...[...inGroup(dice), consumer(dice), minIdle(dice), bound(dice, '-')],
      ...[...count(dice), ...rarely(dice, 'JUSTID')],
    ],
    'xgroup create': (dice) => [...inGroup(dice), ...position(dice), ...perhaps(dice, () => ['MKSTREAM'])],
    'xgroup setid': (dice) => [...inGroup(dice), ...position(dice)],
    'xgroup destroy': inGroup,
    'xgroup createconsumer': (dice) => [...inGroup(dice), consumer(dice)],
    'xgroup delconsumer': (dice) => [...inGroup(dice), consumer(dice)],
    'xinfo stream': (dice) => [key(dice), ...perhaps(dice, () => ['FULL', ...count(dice)])],
    'xinfo groups': (dice) => [key(dice)],
    'xinfo consumers': inGroup,
  },
  checks: [
    (dice) => ['xinfo', 'stream', key(dice), 'FULL', 'COUNT', '0'],
    (dice) => ['xinfo', 'groups', key(dice)],
    (dice) => {
      const [length, limit] = [dice.of('0', '30', '100', '555'), dice.of('0', '99', '100', '250')];
      return ['eval', approximateScript, '0', length, dice.of('MAXLEN', 'MINID'), String(dice.below(400)), limit];
    },
    () => ['eval', automaticScript, '0'],
  ],
  // An extra or missing argument can shift a small number into the position of an idle time.
  admits: (words) => {
    const times = words.filter((_, i) => words[i - 1] === 'IDLE' || (i === 4 && /claim$/i.test(words[0]!)));
    return !times.some((time) => /^[1-9]\d{0,4}$/.test(time));
  },
  isWatched: ([name]) => !/^x(readgroup|ack|claim|autoclaim|group|setid)$/i.test(name!),
  comparisons: {
    xinfo: (expected, got) => plain(asInRedis70(withoutLags(expected))) === plain(asInRedis70(withoutLags(got))),
    xgroup: (expected, got, [, name]) => name === 'createconsumer' && expected === ':1\r\n' && got === ':0\r\n',
    '(events)': (expected, got) => withoutConsumerEvents(expected) === withoutConsumerEvents(got),
    xpending: (expected, got) => withoutIdle(expected) === withoutIdle(got),
    xread: sameStreams,
    xreadgroup: sameStreams,
  },
};

/** What `streams` cannot compare with Redis 7.0: the id `+`, active times, and consumers without pending entries. */
export const newerConsumers: Generator = {
  fill: (dice) => keys.map((name) => ['xgroup', 'create', name, 'g', dice.of('0', '$'), 'MKSTREAM']),
  commands: {
    xadd: (dice) => [key(dice), '1-*', 'f', 'v'],
    xdel: (dice) => [key(dice), `1-${dice.below(3)}`],
    xclaim: (dice) => [...inGroup(dice), consumer(dice), dice.of('0', '1000000'), `1-${dice.below(3)}`],
    xautoclaim: (dice) => [...inGroup(dice), consumer(dice), dice.of('0', '1000000'), '-'],
    'xgroup createconsumer': (dice) => [...inGroup(dice), consumer(dice)],
    'xgroup delconsumer': (dice) => [...inGroup(dice), consumer(dice)],
    'xinfo consumers': inGroup,
  },
  // Reads are not among `commands`, which get wrong arguments too: Redis 8 words some of those errors differently.
  checks: [
    (dice) => ['xread', ...count(dice), 'STREAMS', key(dice), '+'],
    (dice) => [
      ...['xreadgroup', 'GROUP', 'g', consumer(dice), ...rarely(dice, 'NOACK'), ...rarely(dice, 'BLOCK', '1')],
      ...['STREAMS', key(dice), dice.of('>', '>', '>', '0', '+')],
    ],
  ],
  isWatched: streams.isWatched!,
  comparisons: { xinfo: (expected, got) => plain(withoutInactive(expected)) === plain(withoutInactive(got)) },
};
