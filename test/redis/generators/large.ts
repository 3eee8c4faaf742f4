/**
 * Random commands at sizes that take other paths than small ones: values of several pages, collections whose changes
 * need a chain of entries, and replies in chunks. Their arguments are never shifted, because a large value in the place
 * of a key passes a limit that Redis lacks.
 */
import { Dice } from '../../core/store/dice.js';
import { type Generator, type Make, perhaps, some, unordered, type Words } from './generator.js';

export interface LargeGenerator extends Pick<Generator, 'fill' | 'commands' | 'comparisons'> {
  /** The commands with which a case ends. They read all that it may have changed. */
  readonly contents: readonly Words[];
}

export const MIB = 1024 ** 2;
const key = (dice: Dice): string => dice.of('a', 'a', 'b', 'c');
const eachKey = (make: (name: string) => Words): readonly Words[] => ['a', 'b', 'c'].map(make);
const onKey: Make = (dice) => [key(dice)];
const twoKeys: Make = (dice) => [key(dice), key(dice)];
const anyType = {
  copy: (dice) => [dice.of('a', 'b'), dice.of('b', 'c'), 'REPLACE'],
  rename: (dice) => [dice.of('b', 'c'), dice.of('b', 'c')],
} satisfies Generator['commands'];

// ---- values

/** Its length is a prime, so no two pages of a value are equal. */
const noise = ((dice) => Buffer.from(dice.many(65_521, 65_521, () => dice.below(256))).toString('latin1'))(new Dice(1));
const bytes = (length: number, from = 0): string =>
  noise.repeat(2 + Math.floor(length / noise.length)).slice(from, from + length);

/** A length or an offset: at the end of a page, or anywhere up to 3 MiB. */
const place = (dice: Dice): number =>
  dice.once(3) ? dice.below(3 * MIB) : dice.of(MIB, MIB, 2 * MIB) + dice.of(-3, -1, 0, 1, 2);
const piece = (dice: Dice): string => bytes(dice.once(2) ? dice.below(6) : place(dice), dice.below(noise.length));
/** The longest leaves room below the limit of 64 MiB for the pieces that a case appends. */
const value = (dice: Dice): string =>
  bytes(dice.once(10) ? dice.of(8, 8, 20) * MIB + dice.below(MIB) : place(dice), dice.below(noise.length));
const offset = (dice: Dice): string => String(dice.of(1, 1, -1) * dice.of(place(dice), dice.below(3)));
const bit = (dice: Dice): string => String(8 * place(dice) + dice.below(8));

const scripts = [
  "return redis.call('set', KEYS[1], ARGV[1] .. 'x')",
  "return redis.call('append', KEYS[1], string.rep('ab', #ARGV[1] % 700000))",
  "return {redis.sha1hex(ARGV[1]), redis.sha1hex(redis.call('get', KEYS[1]) or '')}",
  'return string.rep(ARGV[1], 4)',
  'return {#ARGV[1], ARGV[1]:sub(-1048580), {ARGV[1]}}',
  'return cmsgpack.unpack(cmsgpack.pack({ARGV[1]}))',
];

const strings: LargeGenerator = {
  fill: (dice) => [
    ['set', 'a', bytes(MIB - dice.below(3))],
    ['set', 'b', value(dice)],
  ],
  commands: {
    ...anyType,
    set: (dice) => [key(dice), value(dice), ...dice.of([], ['GET'], ['NX'], ['XX', 'KEEPTTL'], ['EX', '5000'])],
    mset: (dice) => some(dice, () => [key(dice), piece(dice)]),
    msetnx: (dice) => ['c', value(dice)],
    getset: (dice) => [key(dice), dice.of(piece, value)(dice)],
    get: onKey,
    getdel: onKey,
    getex: (dice) => [key(dice), ...dice.of(['EX', '5000'], ['PERSIST'])],
    mget: (dice) => some(dice, () => [key(dice)]),
    strlen: onKey,
    incr: onKey,
    append: (dice) => [key(dice), piece(dice)],
    setrange: (dice) => [key(dice), String(place(dice)), piece(dice)],
    getrange: (dice) => [key(dice), offset(dice), offset(dice)],
    setbit: (dice) => [key(dice), bit(dice), dice.of('0', '1')],
    bitfield: (dice) => [key(dice), 'INCRBY', 'i64', bit(dice), '12345', 'GET', 'u63', bit(dice)],
    bitcount: (dice) => [key(dice), ...perhaps(dice, () => [offset(dice), offset(dice)])],
    bitpos: (dice) => [key(dice), dice.of('0', '1'), offset(dice)],
    bitop: (dice) => [dice.of('AND', 'OR', 'XOR'), key(dice), ...twoKeys(dice)],
    publish: (dice) => ['channel', value(dice)],
    eval: (dice) => [dice.of(...scripts), '1', key(dice), bytes(place(dice))],
  },
  contents: eachKey((name) => ['get', name]),
};

/** Drawn from a set small enough for repeats. Some differ only in their last byte or their length. */
const element = (dice: Dice): string =>
  dice.once(6) ? 'short' : bytes(dice.of(MIB - 1, MIB, MIB, 2.5 * MIB)) + dice.of('x', 'x', 'y');
const withElement =
  (...words: Words): Make =>
  (dice) => [...words, element(dice)];

const elements: LargeGenerator = {
  fill: (dice) => [
    ['rpush', 'list', element(dice), element(dice), element(dice)],
    ['hset', 'hash', element(dice), element(dice), 'field', value(dice)],
    ['sadd', 'set', element(dice), element(dice)],
    ['zadd', 'zset', '0', element(dice), '0', element(dice)],
    ['xadd', 'stream', '1-*', 'field', element(dice)],
  ],
  commands: {
    lpush: withElement('list'),
    lset: withElement('list', '-1'),
    lrem: withElement('list', '0'),
    lpos: withElement('list'),
    linsert: (dice) => ['list', 'BEFORE', element(dice), element(dice)],
    lmove: () => ['list', 'list', 'LEFT', 'RIGHT'],
    rpop: () => ['list'],
    hset: (dice) => ['hash', element(dice), element(dice)],
    hget: withElement('hash'),
    hstrlen: () => ['hash', 'field'],
    hdel: withElement('hash'),
    sadd: withElement('set'),
    srem: withElement('set'),
    smove: withElement('set', 'other'),
    sunionstore: () => ['other', 'set', 'other'],
    zadd: withElement('zset', '0'),
    zrank: withElement('zset'),
    zrem: withElement('zset'),
    zlexcount: (dice) => ['zset', `(${element(dice)}`, '+'],
    zunionstore: () => ['zset', '2', 'zset', 'set', 'WEIGHTS', '1', '0'],
    zpopmin: () => ['zset'],
    xadd: (dice) => ['stream', 'MAXLEN', '2', '1-*', element(dice), element(dice)],
    xread: () => ['STREAMS', 'stream', '0'],
    copy: (dice) => [dice.of('list', 'hash', 'zset', 'stream'), 'copy', 'REPLACE'],
  },
  contents: [
    ['lrange', 'list', '0', '-1'],
    ['hgetall', 'hash'],
    ['sunion', 'set', 'other'],
    ['zrange', 'zset', '0', '-1'],
    ['xrange', 'stream', '-', '+'],
  ],
  comparisons: { hgetall: unordered(2), sunion: unordered(1) },
};

// ---- collections of many elements

/** Ordered alike as numbers and as text. A quarter need a page of their own, and 110,000 make a reply above 8 MiB. */
const member = (n: number): string => `${String(n).padStart(6, '0')}.`.padEnd(n % 4 === 0 ? 280 : 8, '0');
const size = (dice: Dice): number => dice.of(12_000, 30_000, 110_000) + dice.below(1_000);
const count = (dice: Dice): number => dice.below(dice.of(10, 4_000, 12_000, 30_000, 120_000));
const counted: Make = (dice) => [key(dice), String(count(dice))];
const indexes: Make = (dice) => [String(count(dice)), String(-1 - count(dice))];
const series = (length: number, make: (n: number) => Words): Words => Array.from({ length }, (_, n) => make(n)).flat();
/** Fewer than the 8,000 that Lua can unpack. */
const members: Make = (dice) => {
  const step = dice.of(1, 17);
  return [key(dice), ...series(dice.below(7_000), (n) => [member(n * step)])];
};

/** `a` is large, and `b` has every third element of it, and others. */
const filled =
  (name: string, make: (n: number) => Words): Generator['fill'] =>
  (dice) => [
    [name, 'a', ...series(size(dice), make)],
    [name, 'b', ...series(11_000, (n) => make(3 * n))],
  ];

const sort: Make = (dice) => [
  key(dice),
  ...dice.of([], ['DESC'], ['ALPHA', 'DESC'], ['GET', '#', 'GET', 'absent*']),
  ...perhaps(dice, () => ['LIMIT', String(count(dice)), String(count(dice))]),
];

const lists: LargeGenerator = {
  fill: filled('rpush', (n) => [member(n % 7 === 0 ? 7 : (n * 7_919) % 120_011)]),
  commands: {
    ...anyType,
    lpush: members,
    ltrim: (dice) => [key(dice), ...indexes(dice)],
    lrange: (dice) => [key(dice), ...indexes(dice)],
    lpop: counted,
    rpop: counted,
    lindex: counted,
    lrem: (dice) => [key(dice), String(dice.of(0, 1, -1) * count(dice)), member(7)],
    lpos: (dice) => [key(dice), member(7), 'RANK', dice.of('1', '-2'), 'COUNT', String(count(dice))],
    linsert: (dice) => [key(dice), 'AFTER', member(count(dice)), '1'],
    sort: (dice) => [...sort(dice), ...perhaps(dice, () => ['STORE', key(dice)])],
  },
  contents: eachKey((name) => ['lrange', name, '0', '-1']),
};

const hashes: LargeGenerator = {
  fill: filled('hset', (n) => [String(n), member(n)]),
  commands: {
    ...anyType,
    hset: (dice) => [key(dice), ...series(dice.below(3_500), (n) => [String(31 * n), member(n)])],
    hdel: (dice) => [key(dice), ...series(dice.below(7_000), (n) => [String(3 * n)])],
    hmget: (dice) => [key(dice), ...series(dice.below(7_000), (n) => [String(16 * n)])],
    hvals: onKey,
    hlen: onKey,
  },
  contents: eachKey((name) => ['hgetall', name]),
  comparisons: { hgetall: unordered(2), hvals: unordered(1) },
};

const stored: Make = (dice) => [key(dice), ...twoKeys(dice)];

const sets: LargeGenerator = {
  fill: filled('sadd', (n) => [member(n)]),
  commands: {
    ...anyType,
    sadd: members,
    srem: members,
    smismember: members,
    sunionstore: stored,
    sinterstore: stored,
    sdiffstore: stored,
    sunion: twoKeys,
    sdiff: twoKeys,
    sintercard: (dice) => ['2', ...twoKeys(dice), 'LIMIT', String(count(dice))],
    sort_ro: sort,
  },
  contents: eachKey((name) => ['smembers', name]),
  comparisons: { smembers: unordered(1), sunion: unordered(1), sdiff: unordered(1) },
};

const scores: Make = (dice) => [dice.of('-inf', `(${count(dice)}`), dice.of('+inf', String(count(dice)))];
const combined: Make = (dice) => [key(dice), '2', ...twoKeys(dice)];

/** Ranges by member are defined only where all scores are equal, as in `lex`. */
const sortedSets: LargeGenerator = {
  fill: (dice) => [
    ...filled('zadd', (n) => [String((n * 7_919) % 60_013), member(n)])(dice),
    ['zadd', 'lex', ...series(11_000, (n) => ['0', member(n)])],
  ],
  commands: {
    ...anyType,
    zrem: members,
    zremrangebyrank: (dice) => [key(dice), ...indexes(dice)],
    zremrangebyscore: (dice) => [key(dice), ...scores(dice)],
    zremrangebylex: (dice) => ['lex', `[${member(count(dice))}`, '+'],
    zpopmax: counted,
    zrangebyscore: (dice) => [key(dice), ...scores(dice), 'WITHSCORES'],
    zrangestore: (dice) => [...twoKeys(dice), ...indexes(dice)],
    zunionstore: (dice) => [...combined(dice), 'WEIGHTS', '1', '0.5'],
    zinterstore: (dice) => [...combined(dice), 'AGGREGATE', 'MAX'],
    zdiffstore: combined,
    sort_ro: sort,
  },
  contents: [...eachKey((name) => ['zrange', name, '0', '-1', 'WITHSCORES']), ['zrange', 'lex', '0', '-1']],
};

const streamScript = `for i = 1, ARGV[1] do
  redis.call('xadd', KEYS[1], i, 'text', string.rep('.', i % 4 == 0 and 280 or 8))
end
return redis.call('xlen', KEYS[1])`;
const trimming: Make = (dice) => [dice.of('MAXLEN', 'MINID'), String(count(dice))];

const streams: LargeGenerator = {
  fill: (dice) => [
    ['eval', streamScript, '1', 'a', String(size(dice))],
    ['xgroup', 'create', 'a', 'g', '0'],
  ],
  commands: {
    copy: anyType.copy,
    xtrim: (dice) => [key(dice), ...trimming(dice)],
    xadd: (dice) => [key(dice), ...trimming(dice), '200000-*', 'field', 'value'],
    xdel: (dice) => [key(dice), ...series(dice.below(7_000), (n) => [String(5 * n)])],
    xrevrange: (dice) => [key(dice), '+', String(count(dice))],
    xread: (dice) => ['STREAMS', key(dice), String(count(dice))],
    xreadgroup: (dice) => ['GROUP', 'g', 'c', 'COUNT', String(count(dice)), 'STREAMS', 'a', dice.of('>', '>', '0')],
    xautoclaim: (dice) => ['a', 'g', 'other', '0', '-', 'COUNT', String(1 + count(dice)), 'JUSTID'],
    'xgroup delconsumer': () => ['a', 'g', 'c'],
  },
  contents: [...eachKey((name) => ['xrange', name, '-', '+']), ['xpending', 'a', 'g']],
};

/** The large command families, by their names for `--family`. */
export const largeFamilies: Readonly<Record<string, LargeGenerator>> = {
  'large-strings': strings,
  'large-elements': elements,
  'large-lists': lists,
  'large-hashes': hashes,
  'large-sets': sets,
  'large-sorted-sets': sortedSets,
  'large-streams': streams,
};
