/** The commands whose CPU time costs.ts measures, and the data that they need. */
import { sha1 } from '../../../src/shared/env/sha1.js';
import { DEFAULT_VALUE } from '../plan.js';

export interface Workload {
  readonly title: string;
  readonly words: readonly string[];
  /** The random numbers are below this. */
  readonly range: number;
  /** Commands for `redis-cli` that make the data. */
  readonly prepare: () => string;
}

/** `redis-benchmark` replaces this with a random number of twelve digits. */
const random = '__rand_int__';
const value = 'x'.repeat(DEFAULT_VALUE);
const large = 200_000;

/** A number as `random` writes it. */
const padded = (n: number): string => `${n}`.padStart(12, '0');
const series = (count: number, text: (n: number) => string, separator = ' '): string =>
  Array.from({ length: count }, (_, n) => text(n)).join(separator);
const lines = (count: number, line: (n: number) => string): string => `${series(count, line, '\n')}\n`;

/** Commands that add `count` elements, 500 at a time. */
const fillCommands = (head: string, count: number, element: (n: number) => string): string =>
  lines(Math.ceil(count / 500), (line) => {
    const first = 500 * line;
    return `${head} ${series(Math.min(500, count - first), (i) => element(first + i))}`;
  });

const pair = (n: number): string => `${padded(n)} ${padded(n)}`;
const member = (n: number): string => `member:${n}`;
/** Scores have fractions, and another order than their members. */
const scored = (n: number): string => `${((n * 7_919) % 10_007) / 4} ${member(n)}`;
const field = (n: number): string => `field${n} value${n}`;

/** The keys `a` and `b`, which share half of their elements. */
const overlapping = (name: string, count: number, element: (n: number) => string) => (): string =>
  fillCommands(`${name} a`, count, element) + fillCommands(`${name} b`, count, (n) => element(n + count / 2));

const strings = () => fillCommands('MSET', 100_000, (n) => `key:${padded(n)} ${value}`);
const fewStrings = () => fillCommands('MSET', 1_000, (n) => `key:${padded(n)} ${value}`);
const smallHashes = () => lines(1_000, (n) => `HSET hash:${padded(n)} ${series(10, field)}`);
const hash = () => fillCommands('HSET hash', 1_000, field);
const list = () => fillCommands('RPUSH list', 1_000, (n) => `${(n * 7_919) % 10_007}`);
const sets = overlapping('SADD', 1_000, member);
const sortedSets = overlapping('ZADD', 1_000, scored);
const sparse = () => lines(1_000, (n) => `PFADD counter:${padded(n)} ${series(100, (i) => member(n + i))}`);
const dense = overlapping('PFADD', 20_000, member);
const bitmaps = () => lines(2, (n) => `SET ${'ab'[n]} ${series(12_800, (i) => `${(n + i) % 10}`.repeat(8), '')}`);
const stream = () => lines(1_000, (n) => `XADD stream ${n + 1}-0 ${series(3, field)}`);
const places = () =>
  fillCommands('GEOADD places', 10_000, (n) => `${13 + (n % 100) / 100} ${52 + n / 10_000} ${padded(n)}`);

const work = (title: string, line: string, prepare = () => '', range = 100_000): Workload => ({
  title,
  words: line.split(' '),
  prepare,
  range,
});

const script = "redis.call('set', KEYS[1], ARGV[1]) return redis.call('incr', 'counter')";

/** What applications send most. */
export const commonWorkloads: readonly Workload[] = [
  work('SET', `SET key:${random} ${value}`),
  work('GET', `GET key:${random}`, strings),
  work('HSET', `HSET hash:${random} field ${value}`),
  work('LPUSH', `LPUSH list ${value}`),
  work('HGET among ten fields', `HGET hash:${random} field5`, smallHashes, 1_000),
  work('HGETALL of ten fields', `HGETALL hash:${random}`, smallHashes, 1_000),
  work('HGET among 200,000', `HGET hash ${random}`, () => fillCommands('HSET hash', large, pair), large),
  work('ZADD among 200,000', `ZADD set ${random} ${random}`, () => fillCommands('ZADD set', large, pair), large),
  work(
    'a script of SET and INCR',
    `EVALSHA ${sha1(script)} 1 key:${random} ${value}`,
    () => `SCRIPT LOAD "${script}"\n`,
  ),
];

/** Commands from each family that touch one or a few elements. */
export const smallWorkloads: readonly Workload[] = [
  work('INCR', `INCR counter:${random}`),
  work('EXPIRE', `EXPIRE key:${random} 1000`, fewStrings, 1_000),
  work('HINCRBY', `HINCRBY hash:${random} count 1`, smallHashes, 1_000),
  work('HSETEX of one field', `HSETEX hash:${random} EX 1000 FIELDS 1 field5 ${random}`, smallHashes, 1_000),
  work('LMOVE', 'LMOVE list list LEFT RIGHT', list),
  work('SADD', `SADD set:${random} ${random}`, undefined, 10_000),
  work('ZINCRBY among 1,000', `ZINCRBY set 1 ${random}`, () => fillCommands('ZADD set', 1_000, pair), 1_000),
  work('XADD', `XADD stream MAXLEN ~ 1000 * field ${value}`),
  work('SETBIT', `SETBIT bits:${random} 1000 1`, undefined, 10_000_000),
  work('BITFIELD', `BITFIELD bits:${random} INCRBY u16 #5 1`, undefined, 1_000),
  work('PFADD, sparse', `PFADD counter:${random} ${random}`, sparse, 1_000),
  work('PFADD, dense', `PFADD a ${random}`, dense, 10_000_000),
  work('PFCOUNT, sparse', `PFCOUNT counter:${random}`, sparse, 1_000),
  work('GEODIST', `GEODIST places ${random} ${random}`, places, 10_000),
];

/** Commands from each family that touch many elements or bytes. */
export const largeWorkloads: readonly Workload[] = [
  work('MGET of 100', `MGET ${series(100, () => `key:${random}`)}`, fewStrings, 1_000),
  work('SCAN of 100', 'SCAN 0 COUNT 100', fewStrings),
  work('HSET of 100 fields', `HSET hash:${random} ${series(100, (n) => `field${n} ${random}`)}`, undefined, 100),
  work(
    'HSETEX of 100 fields',
    `HSETEX hash:${random} EX 1000 FIELDS 100 ${series(100, (n) => `field${n} ${random}`)}`,
    undefined,
    100,
  ),
  work('HGETALL of 1,000', 'HGETALL hash', hash),
  work('LRANGE of 100', 'LRANGE list 0 99', list),
  work('SORT of 1,000', 'SORT list', list),
  work('SMEMBERS of 1,000', 'SMEMBERS a', sets),
  work('SINTER of 2 x 1,000', 'SINTER a b', sets),
  work('SDIFF of 2 x 1,000', 'SDIFF a b', sets),
  work('SUNIONSTORE of 2 x 1,000', 'SUNIONSTORE c a b', sets),
  work('ZRANGE of 100 with scores', 'ZRANGE a 0 99 WITHSCORES', sortedSets),
  work('ZUNIONSTORE of 2 x 1,000', 'ZUNIONSTORE c 2 a b', sortedSets),
  work('XRANGE of 100', 'XRANGE stream - + COUNT 100', stream),
  work('BITCOUNT of 100 kB', 'BITCOUNT a', bitmaps),
  work('BITOP of 2 x 100 kB', 'BITOP XOR c a b', bitmaps),
  work('PFCOUNT, dense', 'PFCOUNT a', dense),
  work('PFMERGE, dense', 'PFMERGE c a b', dense),
  work('GEOSEARCH of 100', 'GEOSEARCH places FROMLONLAT 13.5 52.5 BYRADIUS 5 km ASC', places),
];

export const measuredCommands: readonly string[] = [
  ...new Set([...commonWorkloads, ...smallWorkloads, ...largeWorkloads].map(({ words }) => words[0]!)),
];
