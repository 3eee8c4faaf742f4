/**
 * Random commands, valid and not, as a seed decides: here those on strings and keys, in generators/ the other families.
 * Left out is what differs on purpose (docs/reference/differences.md) or by chance: short TTLs, sizes
 * beyond the limits, and commands that one of both does not have.
 */
import type { Dice } from '../core/store/dice.js';
import { key as familyKey, type Generator, type Make, perhaps, some, type Words } from './generators/generator.js';
import type { LargeGenerator } from './generators/large.js';

export interface RandomStep {
  /** The client pauses within the request, at this byte modulo its length. */
  readonly splitAt?: number;
  readonly connection: 'a' | 'b';
  readonly words: readonly string[];
}

const keys = ['a', 'b', 'c', 'key:1', '{a}x', ''];
const numbers = ['0', '1', '-1', '10', '9223372036854775807', '-9223372036854775808', '9223372036854775808'];
const noNumbers = ['007', '+1', ' 1', '1 ', '-0', '1.5', '', 'x', '0x10'];
const floats = ['1.5', '-2.25', '3.0e2', '0.1', '1e400', 'inf', 'nan', '.5', '5.', '1e-5', '123456789.123456789'];
const texts = ['hello', 'a b', 'line\r\nend', '\x00\xff', '"', 'x'.repeat(200)];
const wrongTimes = ['0', '-1', '9223372036854775807', '9223372036854775', '-9223372036854775808', 'x', ''];
const words = ['NX', 'XX', 'GT', 'LT', 'EX', 'PX', 'GET', 'KEEPTTL', 'PERSIST', 'REPLACE', 'MATCH', 'COUNT'];

/** Two deadlines are seldom the same: which of them is later would depend on the ms in which a command runs. */
const later = (dice: Dice): number => 2e6 + dice.below(1e6) * 1e3;
/** Times in s and ms that do not run out during a case, and wrong ones. */
const time = (dice: Dice): string => (dice.once(4) ? dice.of(...wrongTimes) : String(later(dice)));
const dates = (dice: Dice, unit: number): string =>
  dice.once(4) ? dice.of(...wrongTimes) : String(Math.floor((Date.now() + later(dice)) / unit));

const key = (dice: Dice): string => dice.of(...keys.slice(0, dice.once(4) ? keys.length : 3));
const value = (dice: Dice): string => dice.of(...dice.of(numbers, numbers, noNumbers, floats, texts));
const number = (dice: Dice): string => dice.of(...(dice.once(5) ? noNumbers : numbers));

function setOption(dice: Dice): readonly string[] {
  const name = dice.of('NX', 'XX', 'GET', 'KEEPTTL', 'EX', 'PX', 'EXAT', 'PXAT', 'PERSIST');
  if (name === 'EX' || name === 'PX') return [name, time(dice)];
  return name.endsWith('AT') ? [name, dates(dice, name === 'EXAT' ? 1_000 : 1)] : [name];
}

const pattern = (dice: Dice): string =>
  dice.of('*', 'a*', '?', '[ab]', '[^a]', 'key:\\1', '*x', '[a-c]*', 'nothing', '');

/** Commands that may stand anywhere, also in scripts. */
const data: Readonly<Record<string, Make>> = {
  get: (dice) => [key(dice)],
  set: (dice) => [key(dice), value(dice), ...perhaps(dice, () => some(dice, () => setOption(dice)))],
  setex: (dice) => [key(dice), time(dice), value(dice)],
  psetex: (dice) => [key(dice), time(dice), value(dice)],
  setnx: (dice) => [key(dice), value(dice)],
  getset: (dice) => [key(dice), value(dice)],
  getdel: (dice) => [key(dice)],
  getex: (dice) => [key(dice), ...perhaps(dice, () => setOption(dice))],
  mget: (dice) => some(dice, () => [key(dice)]),
  mset: (dice) => some(dice, () => [key(dice), value(dice)]),
  msetnx: (dice) => some(dice, () => [key(dice), value(dice)]),
  append: (dice) => [key(dice), value(dice)],
  strlen: (dice) => [key(dice)],
  getrange: (dice) => [key(dice), dice.of('0', '2', '-3', number(dice)), dice.of('-1', '4', number(dice))],
  substr: (dice) => [key(dice), dice.of('0', '2', '-3', number(dice)), dice.of('-1', '4', number(dice))],
  setrange: (dice) => [key(dice), dice.of('0', '3', '100', '-1', '536870912', 'x'), value(dice)],
  incr: (dice) => [key(dice)],
  decr: (dice) => [key(dice)],
  incrby: (dice) => [key(dice), number(dice)],
  decrby: (dice) => [key(dice), number(dice)],
  incrbyfloat: (dice) => [key(dice), dice.of(...dice.of(floats, numbers, noNumbers))],
  del: (dice) => some(dice, () => [key(dice)]),
  unlink: (dice) => some(dice, () => [key(dice)]),
  exists: (dice) => some(dice, () => [key(dice)]),
  touch: (dice) => some(dice, () => [key(dice)]),
  type: (dice) => [key(dice)],
  ttl: (dice) => [key(dice)],
  pttl: (dice) => [key(dice)],
  expiretime: (dice) => [key(dice)],
  pexpiretime: (dice) => [key(dice)],
  persist: (dice) => [key(dice)],
  expire: (dice) => [key(dice), time(dice), ...perhaps(dice, () => some(dice, () => [dice.of(...words)]))],
  pexpire: (dice) => [key(dice), time(dice), ...perhaps(dice, () => [dice.of('NX', 'XX', 'GT', 'LT')])],
  expireat: (dice) => [key(dice), dates(dice, 1_000), ...perhaps(dice, () => [dice.of('NX', 'XX', 'GT', 'LT')])],
  pexpireat: (dice) => [key(dice), dates(dice, 1), ...perhaps(dice, () => [dice.of('NX', 'XX', 'GT', 'LT')])],
  rename: (dice) => [key(dice), key(dice)],
  renamenx: (dice) => [key(dice), key(dice)],
  copy: (dice) => [key(dice), key(dice), ...perhaps(dice, () => [dice.of('REPLACE', 'replace', 'DB', 'x')])],
  keys: (dice) => [pattern(dice)],
  scan: (dice) => ['0', 'COUNT', '1000', ...perhaps(dice, () => ['MATCH', pattern(dice)])],
  dbsize: () => [],
  flushall: (dice) => perhaps(dice, () => [dice.of('ASYNC', 'async', 'x')]),
  ping: (dice) => perhaps(dice, () => [value(dice)]),
  echo: (dice) => [value(dice)],
  publish: (dice) => [key(dice), value(dice)],
};

const bodies = [
  'return redis.call(unpack(ARGV))',
  'return redis.pcall(unpack(ARGV))',
  "redis.call('set', KEYS[1] or 'a', 'script') return {redis.call(unpack(ARGV)), KEYS[1], #ARGV}",
  "local r = redis.pcall(unpack(ARGV)) if type(r) == 'table' and r.err then return 'refused' end return r",
  "return {1, 2.9, 'x', {true, false}, ARGV[1], tonumber(ARGV[2])}",
  'return ARGV[1] .. #ARGV',
  "return redis.error_reply('MINE ' .. (ARGV[1] or ''))",
  'return nothing',
  'return {ok = ARGV[1]}',
  'this is no Lua',
];

const others: Readonly<Record<string, Make>> = {
  eval: (dice) => {
    const args = command(dice, data);
    const count = dice.of('0', '1', '1', '2', String(args.length), '-1', 'x');
    return [dice.of(...bodies), count, ...perhaps(dice, () => [key(dice)]), ...args];
  },
  unwatch: () => [],
  select: (dice) => [dice.of('0', 'x', '-1', '99999999999')],
  wait: (dice) => [dice.of('0', 'x'), dice.of('1', '-1', 'x')],
  'client getname': () => [],
  'client setname': (dice) => [dice.of('me', 'a b', '')],
  'client nothing': () => [],
  'command getkeys': (dice) => command(dice, data),
  'config get': () => ['save'],
  'script exists': (dice) => [value(dice)],
  nothing: (dice) => [value(dice)],
};

/** A command with its arguments, which are sometimes wrong. */
function command(dice: Dice, from: Readonly<Record<string, Make>>): readonly string[] {
  const name = dice.of(...Object.keys(from));
  const made = [...name.split(' '), ...from[name]!(dice)];
  if (dice.once(12)) made.splice(1 + dice.below(made.length), 1);
  if (dice.once(12)) made.splice(1 + dice.below(made.length), 0, dice.of(...words, '-1', 'a'));
  // What Redis lists from a cursor that it never gave depends on its hash table.
  if (name === 'scan' && /^-?\d+$/.test(made[1] ?? '')) made[1] = '0';
  if (dice.once(4)) made[0] = made[0]!.toUpperCase();
  // An extra or missing argument can shift a small number into the position of a time in ms.
  const hasMillis = /^p(setex|expire)$/.test(name) || made.includes('PX');
  return hasMillis ? made.map((word) => (word === '1' || word === '10' ? '2000000' : word)) : made;
}

export const dataCommand = (dice: Dice): readonly string[] => command(dice, data);

/** Where the commands of a case come from. */
interface Source {
  single(dice: Dice): Words;
  /** A command of another client during a transaction. */
  beside(dice: Dice): Words;
}

/** MULTI up to EXEC, with WATCH before it and another client's commands between now and then. */
function transaction(dice: Dice, source: Source): readonly RandomStep[] {
  const step = (...made: readonly string[]): RandomStep => ({ connection: 'a', words: made });
  // One command at most: a key that came and went again is a conflict for Redis alone.
  const place = dice.below(4);
  const beside = (here: number): readonly RandomStep[] =>
    here === place ? [{ connection: 'b', words: source.beside(dice) }] : [];
  return [
    ...(dice.once(2) ? [step('WATCH', ...some(dice, () => [key(dice)])), ...beside(0)] : []),
    step('MULTI'),
    ...dice.many(0, 6, () => step(...source.single(dice))),
    ...beside(1),
    step(dice.once(8) ? 'DISCARD' : 'EXEC'),
  ];
}

function stepsOf(dice: Dice, source: Source, maxGroups = 8): readonly RandomStep[] {
  return dice
    .many(3, maxGroups, (): readonly RandomStep[] => {
      if (dice.once(3)) return transaction(dice, source);
      return dice.many(1, 8, () => ({ connection: dice.once(8) ? 'b' : 'a', words: source.single(dice) }));
    })
    .flat();
}

/** Commands of two clients on strings, which begin with an empty database. */
export const randomCase = (dice: Dice): readonly RandomStep[] =>
  stepsOf(dice, { single: () => command(dice, dice.once(6) ? others : data), beside: dataCommand });

/** Scripts that reply what the command in their arguments replies. */
export const relays = [
  'return redis.call(unpack(ARGV))',
  'return redis.pcall(unpack(ARGV))',
  'redis.setresp(3) return redis.call(unpack(ARGV))',
];

/** Commands that take keys of any type, or of another type. */
const anyType: Make = (dice) => {
  const [one, other] = [familyKey(dice), familyKey(dice)];
  return dice.of<Words>(
    [dice.of('type', 'del', 'exists', 'ttl', 'persist', 'get', 'strlen', 'incr', 'getdel', 'mget'), one],
    [dice.of('llen', 'hlen', 'scard', 'zcard'), one],
    [dice.of('rename', 'renamenx', 'copy'), one, other],
    ['copy', one, other, 'REPLACE'],
    ['expire', one, String(later(dice))],
    ['set', one, 'x', dice.of('NX', 'XX', 'GET', 'KEEPTTL')],
    ['scan', '0', 'COUNT', '1000', 'TYPE', dice.of('string', 'list', 'hash', 'set', 'zset', 'stream')],
  );
};

const inOrder = (all: readonly Words[]): readonly RandomStep[] => all.map((made) => ({ connection: 'a', words: made }));

/** Commands of two clients on the keys that a family has filled. */
export function familyCase(dice: Dice, family: Generator): readonly RandomStep[] {
  const own = (): Words => {
    const made = command(dice, family.commands);
    return (family.admits?.(made) ?? true) ? made : own();
  };
  const single = (): Words => {
    if (dice.once(12)) return anyType(dice);
    if (family.checks && dice.once(8)) return dice.of(...family.checks)(dice);
    return dice.once(6) ? ['eval', dice.of(...relays), '0', ...own()] : own();
  };
  const beside = (): Words => {
    const made = own();
    return (family.isWatched?.(made) ?? true) ? made : beside();
  };
  const filling = [['set', 'text', '1'], ...family.fill(dice)];
  return [...inOrder(filling), ...stepsOf(dice, { single, beside })];
}

/** One pipeline that consists mostly of transactions. */
export function pipelineCase(dice: Dice, family: Generator): readonly RandomStep[] {
  const isControl = ([name]: Words) => /^(MULTI|EXEC|DISCARD|WATCH)$/.test(name!);
  const left = familyCase(dice, family).flatMap(({ words }) => (isControl(words) ? [] : [words]));
  const all: Words[] = [];
  while (left.length > 0) {
    const group = left.splice(0, dice.below(4));
    if (dice.once(12)) group.push(dice.of<Words>(['ping'], ['get'], ['publish', 'c', 'm'], ['evalsha', 'none', '0']));
    if (dice.once(12)) all.push(['WATCH', 'text']);
    all.push(['MULTI'], ...group, [dice.once(12) ? 'DISCARD' : 'EXEC'], ...left.splice(0, dice.once(4) ? 1 : 0));
  }
  return inOrder(all).map((step) => (dice.once(20) ? { ...step, splitAt: dice.below(1_000_000) } : step));
}

/** A short case, since each command takes long. It ends by reading what the commands have left. */
export function largeCase(dice: Dice, { fill, commands, contents }: LargeGenerator): readonly RandomStep[] {
  const single = (): Words => {
    const name = dice.of(...Object.keys(commands));
    const made = [...name.split(' '), ...commands[name]!(dice)];
    return name !== 'eval' && dice.once(3) ? ['eval', dice.of(...relays), '0', ...made] : made;
  };
  return [...inOrder(fill(dice)), ...stepsOf(dice, { single, beside: () => ['del', 'c'] }, 3), ...inOrder(contents)];
}
