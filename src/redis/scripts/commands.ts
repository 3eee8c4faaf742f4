/**
 * The commands that scripts can call, on a View. Replies and errors are those of the kernel (assembly/front/redis/):
 * the recorded cases hold both to the same.
 */

import { addCost, noteJoined, read } from '../../lua/deferred-cost.js';
import { type Permissions, Refusal, refusalOfResp, wordsOf } from '../../protocol/permissions.js';
import { redisCommands } from '../../protocol/redis-commands.js';
import { respMessages } from '../../protocol/resp.js';
import { type Glob, globOf, type Meter } from '../listing/glob.js';
import { cursorAfter, flushProblem, scanOf } from '../listing/listing.js';
import { add, format, isFiniteNumber, parse } from '../long-double.js';
import { Failure, ok, type Reply, Status } from '../reply.js';
import { commandNamed, fitsArity, wrongNumber } from '../subcommands.js';
import type { Deadline, View } from './view.js';

/** Bytes are Latin-1 text. */
type Result = number | bigint | string | null | Status | Failure | readonly Result[];
type Command = (view: View, words: readonly string[]) => Reply;

const maxValueBytes = 1_048_576;
export const readOnly = new Failure('ERR Write commands are not allowed from read-only scripts.');
const notInteger = new Failure('ERR value is not an integer or out of range');
const syntaxError = new Failure('ERR syntax error');
const overflow = new Failure('ERR increment or decrement would overflow');
const tooLong = new Failure('ERR string exceeds maximum allowed size (proto-max-bulk-len)');

function integer(text: string): bigint | undefined {
  if (!/^(0|-?[1-9]\d{0,18})$/.test(read(text))) return undefined;
  const value = BigInt(text);
  return BigInt.asIntN(64, value) === value ? value : undefined;
}

const maximum = 2n ** 63n - 1n;

/** A time in ms; a Failure: the text is none. `isMoment`: it is a date. */
function timeOf(text: string, unit: bigint, isMoment: boolean, name: string, isPositive: boolean): number | Failure {
  const time = integer(text);
  if (time === undefined) return notInteger;
  const maxMs = isMoment ? maximum : maximum - 1_700_000_000_000n;
  const ms = time * unit;
  if ((isPositive && time <= 0n) || ms > maxMs || ms < -maximum - 1n)
    return new Failure(`ERR invalid expire time in '${name}' command`);
  // No deadline can be later.
  return Math.min(Number(ms), Number.MAX_SAFE_INTEGER);
}

const deadlines: Readonly<Record<string, readonly [unit: bigint, isMoment: boolean]>> = {
  EX: [1_000n, false],
  PX: [1n, false],
  EXAT: [1_000n, true],
  PXAT: [1n, true],
};

interface Options {
  /** As an option says it: KEEPTTL, PERSIST or one with a time. */
  deadline: string | undefined;
  time: string;
  condition: string | undefined;
  operand: string;
  gets: boolean;
}

/** The options of SET, or of GETEX. */
function optionsOf(name: 'set' | 'getex', words: readonly string[]): Options | Failure {
  const options: Options = { deadline: undefined, time: '', condition: undefined, operand: '', gets: false };
  for (let i = 0; i < words.length; i++) {
    const option = words[i]!.toUpperCase();
    const isCondition = name === 'set' && /^(NX|XX|IFEQ|IFNE)$/.test(option);
    if (option in deadlines || option === (name === 'set' ? 'KEEPTTL' : 'PERSIST')) {
      if ((options.deadline ?? option) !== option) return syntaxError;
      options.deadline = option;
      if (option in deadlines) options.time = words[++i] ?? '';
    } else if (isCondition && (options.condition ?? option) === option) {
      options.condition = option;
      if (option.startsWith('IF')) options.operand = words[++i] ?? '';
    } else if (name === 'set' && option === 'GET') options.gets = true;
    else return syntaxError;
    if (i >= words.length) return syntaxError;
  }
  return options;
}

/** What the options make of a deadline. */
function deadlineOf(name: 'set' | 'getex', { deadline, time }: Options): Deadline | Failure {
  if (deadline === 'KEEPTTL') return 'kept';
  if (deadline === undefined || deadline === 'PERSIST') return 'none';
  const [unit, isMoment] = deadlines[deadline]!;
  const ms = timeOf(time, unit, isMoment, name, true);
  if (ms instanceof Failure) return ms;
  return isMoment ? { date: ms } : { lifetime: ms };
}

function holds(condition: string | undefined, operand: string, old: string | null): boolean {
  if (condition === 'NX') return old === null;
  if (condition === 'XX') return old !== null;
  if (condition === 'IFEQ') return old === operand;
  return condition !== 'IFNE' || old !== operand;
}

function set(view: View, [, key, value, ...rest]: readonly string[]): Result {
  const options = optionsOf('set', rest);
  if (options instanceof Failure) return options;
  const deadline = deadlineOf('set', options);
  if (deadline instanceof Failure) return deadline;
  const old = view.get(key!);
  const isDone = holds(options.condition, options.operand, old);
  if (isDone) view.set(key!, value!, deadline);
  return options.gets ? old : isDone ? ok : null;
}

function getex(view: View, [, key, ...rest]: readonly string[]): Result {
  const options = optionsOf('getex', rest);
  if (options instanceof Failure) return options;
  const value = view.get(key!);
  if (value === null || options.deadline === undefined) return value;
  const deadline = deadlineOf('getex', options);
  if (deadline instanceof Failure) return deadline;
  view.set(key!, value, deadline);
  return value;
}

function setex(unit: bigint): Command {
  return (view, [name, key, time, value]) => {
    const ms = timeOf(time!, unit, false, name!.toLowerCase(), true);
    if (ms instanceof Failure) return ms;
    view.set(key!, value!, { lifetime: ms });
    return ok;
  };
}

/** INCR, DECR, INCRBY and DECRBY. */
function adds(sign: bigint, hasBy: boolean): Command {
  return (view, [, key, by]) => {
    const number = hasBy ? integer(by!) : 1n;
    if (number === undefined) return notInteger;
    if (sign < 0n && number === -maximum - 1n) return new Failure('ERR decrement would overflow');
    const old = integer(view.get(key!) ?? '0');
    if (old === undefined) return notInteger;
    const sum = old + sign * number;
    if (BigInt.asIntN(64, sum) !== sum) return overflow;
    view.set(key!, String(sum), 'kept');
    return Number.isSafeInteger(Number(sum)) ? Number(sum) : sum;
  };
}

function incrByFloat(view: View, [, key, by]: readonly string[]): Result {
  addCost(400);
  const [old, number] = [parse(read(view.get(key!) ?? '0')), parse(by!)];
  if (!old || !number) return new Failure('ERR value is not a valid float');
  const sum = isFiniteNumber(old) && isFiniteNumber(number) ? add(old, number) : undefined;
  if (!sum || !isFiniteNumber(sum)) return new Failure('ERR increment would produce NaN or Infinity');
  view.set(key!, format(sum), 'kept');
  return format(sum);
}

function getrange(view: View, [, key, first, last]: readonly string[]): Result {
  const [a, b] = [integer(first!), integer(last!)];
  if (a === undefined || b === undefined) return notInteger;
  const value = view.get(key!) ?? '';
  if (a < 0n && b < 0n && a > b) return '';
  const at = (n: bigint) => Number(n < 0n ? n + BigInt(value.length) : n);
  return read(value).slice(Math.max(at(a), 0), Math.max(at(b), 0) + 1);
}

function setrange(view: View, [, key, offset, bytes]: readonly string[]): Result {
  const from = integer(offset!);
  if (from === undefined) return notInteger;
  if (from < 0n) return new Failure('ERR offset is out of range');
  const old = view.get(key!) ?? '';
  if (bytes === '') return old.length;
  if (from + BigInt(bytes!.length) > BigInt(maxValueBytes)) return tooLong;
  const at = Number(from);
  const value = old.slice(0, at).padEnd(at, '\0') + bytes + old.slice(at + bytes!.length);
  addCost(value.length >> 4);
  view.set(key!, value, 'kept');
  return value.length;
}

function append(view: View, [, key, bytes]: readonly string[]): Result {
  const value = (view.get(key!) ?? '') + bytes;
  if (value.length > maxValueBytes) return tooLong;
  noteJoined(value.length);
  view.set(key!, value, 'kept');
  return value.length;
}

function pairsOf(words: readonly string[]): readonly (readonly [string, string])[] {
  const pairs: [string, string][] = [];
  for (let i = 1; i < words.length; i += 2) pairs.push([words[i]!, words[i + 1]!]);
  return pairs;
}

/** MSET, and MSETNX, which sets all or none. */
function mset(ifAbsent: boolean): Command {
  return (view, words) => {
    if (words.length % 2 === 0) return wrongNumber(words[0]!);
    const pairs = pairsOf(words);
    if (ifAbsent && pairs.some(([key]) => view.get(key) !== null)) return 0;
    for (const [key, value] of pairs) view.set(key, value, 'none');
    return ifAbsent ? 1 : ok;
  };
}

// keys

function expires(unit: bigint, isMoment: boolean): Command {
  return (view, [name, key, time, ...rest]) => {
    const options = rest.map((option) => option.toUpperCase());
    const wrong = options.findIndex((option) => !/^(NX|XX|GT|LT)$/.test(option));
    if (wrong >= 0) return new Failure(`ERR Unsupported option ${rest[wrong]}`);
    const has = (option: string) => options.includes(option);
    if (has('NX') && (has('XX') || has('GT') || has('LT')))
      return new Failure('ERR NX and XX, GT or LT options at the same time are not compatible');
    if (has('GT') && has('LT')) return new Failure('ERR GT and LT options at the same time are not compatible');
    const ms = timeOf(time!, unit, isMoment, name!.toLowerCase(), false);
    if (ms instanceof Failure) return ms;
    const value = view.get(key!);
    if (value === null) return 0;
    const old = options.length > 0 ? view.deadline(key!)?.[isMoment ? 'date' : 'left'] : undefined;
    if ((has('NX') && old !== undefined) || (has('XX') && old === undefined)) return 0;
    if (has('GT') && (old === undefined || ms <= old)) return 0;
    if (has('LT') && old !== undefined && ms >= old) return 0;
    view.set(key!, value, isMoment ? { date: ms } : { lifetime: ms });
    return 1;
  };
}

/** TTL, PTTL, EXPIRETIME and PEXPIRETIME. */
function shows(what: 'left' | 'date', inSeconds: boolean): Command {
  return (view, [, key]) => {
    if (view.get(key!) === null) return -2;
    const deadline = view.deadline(key!);
    if (!deadline) return -1;
    return inSeconds ? Math.floor((deadline[what] + 500) / 1_000) : deadline[what];
  };
}

function persist(view: View, [, key]: readonly string[]): Result {
  const value = view.get(key!);
  if (value === null || !view.deadline(key!)) return 0;
  view.set(key!, value, 'none');
  return 1;
}

/** Gives a key the value and the deadline of another one. */
function copyTo(view: View, from: string, to: string): void {
  const value = view.get(from)!;
  view.set(to, value, view.deadline(from) ?? 'none');
}

function renames(ifFree: boolean): Command {
  return (view, [, from, to]) => {
    if (view.get(from!) === null) return new Failure('ERR no such key');
    if (ifFree && view.get(to!) !== null) return 0;
    if (from !== to) {
      copyTo(view, from!, to!);
      view.delete(from!);
    }
    return ifFree ? 1 : ok;
  };
}

/** COPY source destination [DB 0] [REPLACE]. */
function copy(view: View, [, from, to, ...options]: readonly string[]): Result {
  let replaces = false;
  for (let i = 0; i < options.length; i++) {
    const option = options[i]!.toUpperCase();
    if (option === 'REPLACE') replaces = true;
    else if (option === 'DB' && i + 1 < options.length) {
      const problem = databaseProblem(options[++i]!);
      if (problem) return problem;
    } else return syntaxError;
  }
  if (from === to) return new Failure('ERR source and destination objects are the same');
  if (view.get(from!) === null || (!replaces && view.get(to!) !== null)) return 0;
  copyTo(view, from!, to!);
  return 1;
}

/** There is one database, 0. */
function databaseProblem(word: string): Failure | undefined {
  const number = integer(word);
  if (number === undefined) return notInteger;
  if (BigInt.asIntN(32, number) !== number)
    return new Failure('ERR value is out of range, value must between -2147483648 and 2147483647');
  return number === 0n ? undefined : new Failure('ERR DB index is out of range');
}

function delex(view: View, words: readonly string[]): Result {
  if (words.length !== 2 && words.length !== 4) return wrongNumber('delex');
  const [, key, option, value] = words;
  const condition = option?.toUpperCase();
  if (condition === 'IFDEQ' || condition === 'IFDNE') return syntaxError;
  if (condition !== undefined && !/^(IFEQ|IFNE)$/.test(condition))
    return view.get(key!) === null ? 0 : new Failure(respMessages.badCondition.slice(1));
  return holds(condition, value ?? '', view.get(key!)) && view.delete(key!) ? 1 : 0;
}

const count = (keys: readonly string[], does: (key: string) => boolean): number =>
  keys.reduce((sum, key) => sum + (does(key) ? 1 : 0), 0);

const deletes: Command = (view, [, ...keys]) => count(keys, (key) => view.delete(key));
const exists: Command = (view, [, ...keys]) => count(keys, (key) => view.get(key) !== null);

// all keys

const meter: Meter = { spend: (work) => addCost(work / 4) };
const matching = (glob: Glob, keys: readonly string[]) => keys.filter((key) => glob.matches(key, meter));

function keys(view: View, [, pattern]: readonly string[]): Result {
  const glob = globOf(pattern!, meter);
  return glob instanceof Failure ? glob : matching(glob, view.keys(glob.prefix));
}

function scan(view: View, words: readonly string[]): Result {
  const what = scanOf(words, meter);
  if (what instanceof Failure) return what;
  const { cursor, count, glob, wantsStrings } = what;
  const after = cursor === undefined ? undefined : view.keyOfCursor(cursor);
  const left = view.keys(glob.prefix).filter((key) => after === undefined || key > after);
  const page = { keys: left.slice(0, count), isLast: left.length <= count };
  return [cursorAfter(page, view.scope, view.tools), wantsStrings ? matching(glob, page.keys) : []];
}

function randomKey(view: View): Result {
  const keys = view.keys('');
  return keys.length === 0 ? null : keys[Math.floor(view.tools.random.float() * keys.length)]!;
}

function flush(view: View, words: readonly string[]): Result {
  const problem = flushProblem(words);
  if (!problem) view.clear();
  return problem ?? ok;
}

const asks: Command = (view, words) => view.answer(words);

const commands: Readonly<Record<string, Command>> = {
  get: (view, [, key]) => view.get(key!),
  set,
  setex: setex(1_000n),
  psetex: setex(1n),
  setnx: (view, [, key, value]) => (set(view, ['', key!, value!, 'NX']) === null ? 0 : 1),
  getset: (view, [, key, value]) => set(view, ['', key!, value!, 'GET']),
  getdel: (view, [, key]) => {
    const value = view.get(key!);
    view.delete(key!);
    return value;
  },
  getex,
  mget: (view, [, ...keys]) => keys.map((key) => view.get(key)),
  mset: mset(false),
  msetnx: mset(true),
  append,
  strlen: (view, [, key]) => (view.get(key!) ?? '').length,
  getrange,
  substr: getrange,
  setrange,
  incr: adds(1n, false),
  decr: adds(-1n, false),
  incrby: adds(1n, true),
  decrby: adds(-1n, true),
  incrbyfloat: incrByFloat,
  delex,
  del: deletes,
  unlink: deletes,
  exists,
  touch: exists,
  type: (view, [, key]) => new Status(view.get(key!) === null ? 'none' : 'string'),
  expire: expires(1_000n, false),
  pexpire: expires(1n, false),
  expireat: expires(1_000n, true),
  pexpireat: expires(1n, true),
  ttl: shows('left', true),
  pttl: shows('left', false),
  expiretime: shows('date', true),
  pexpiretime: shows('date', false),
  persist,
  rename: renames(false),
  renamenx: renames(true),
  copy,
  keys,
  scan,
  randomkey: randomKey,
  dbsize: (view) => view.countKeys(),
  flushdb: flush,
  flushall: flush,
  select: (_, [, index]) => databaseProblem(index!) ?? ok,
  ping: (_, [, text, more]) => (more === undefined ? (text ?? new Status('PONG')) : wrongNumber('ping')),
  echo: (_, [, text]) => text!,
  info: asks,
  command: asks,
  cluster: asks,
  pubsub: asks,
  time: ({ now }) => [String(Math.floor(now / 1_000)), String((now % 1_000) * 1_000)],
};

const denied = (what: string): Failure => new Failure(`ERR The user executing the script can't ${what}`);
export const keyRefusal = denied('access at least one of the keys mentioned in the command arguments');
const refusals = {
  [Refusal.login]: denied('run this command or subcommand'),
  [Refusal.command]: denied('run this command or subcommand'),
  [Refusal.key]: keyRefusal,
  [Refusal.listing]: keyRefusal,
  [Refusal.channel]: denied('publish to the channel mentioned in the command'),
};

/** Why the client that has sent a script may not carry out a command; undefined: it may. */
export function refusalInScript(
  permissions: Permissions | 'all' | 'none',
  words: readonly string[],
): Failure | undefined {
  const place = permissions === 'all' ? -1 : redisCommands.findIndex(({ name }) => name === words[0]!.toLowerCase());
  if (place < 0) return undefined;
  const refusal = refusalOfResp(typeof permissions === 'string' ? undefined : permissions, place, wordsOf(words));
  return refusal === Refusal.none ? undefined : refusals[refusal];
}

/** Carries out a command that a script has called. */
export function callCommand(view: View, words: readonly string[], isReadOnly: boolean): Reply {
  const name = words[0]!.toLowerCase();
  const known = commandNamed(name);
  if (!known) return new Failure('ERR Unknown Redis command called from script');
  if (!fitsArity(known, words)) return new Failure('ERR Wrong number of args calling Redis command from script');
  const long = words.find(({ length }) => length > maxValueBytes);
  if (long !== undefined) return new Failure(`ERR value of ${long.length} bytes; the limit is ${maxValueBytes}`);
  const command = Object.hasOwn(commands, name) ? commands[name] : undefined;
  if (!command) return new Failure('ERR This Redis command is not allowed from script');
  if (isReadOnly && known.flags.includes('write')) return readOnly;
  return command(view, words);
}
