/** The commands on strings. */

import { isString, ValueType } from '../../core/store/collections.js';
import { respMessages } from '../../shared/protocol/resp.js';
import { addCost } from '../budget/deferred-cost.js';
import {
  type Command,
  deadlineOf,
  type Family,
  integerOf,
  minInteger,
  notInteger,
  syntaxError,
  type TimeUnit,
  timeUnits,
} from './arguments.js';
import { lengthOf, putString, sliceOf, spliceString, stringAt, textOf, viewOf } from './collections/large-strings.js';
import { isDetachedOwner } from './coordination/leases.js';
import { deleteKey, setDeadline } from './keys.js';
import type { Keyspace } from './keyspace.js';
import { maxLimits, valueRemedy } from './limits.js';
import { add, format, isFiniteNumber, maxNumberLength, parse } from './numbers/long-double.js';
import { replyFits, replyTooLong } from './replies/limit.js';
import { CodedFailure, Failure, ok, type Reply } from './replies/reply.js';
import { wrongArgCount } from './table/lookup.js';

const overflow = new Failure('ERR increment or decrement would overflow');

const valueAt = (keyspace: Keyspace, key: string): string | null => stringAt(keyspace, key) ?? null;
const lengthAt = (keyspace: Keyspace, key: string): number => viewOf(keyspace, key)?.length ?? 0;

/** Whether a key has this value. A large string of another length is not read. */
export const hasValue = (keyspace: Keyspace, key: string, value: string): boolean =>
  lengthAt(keyspace, key) === value.length && valueAt(keyspace, key) === value;

/** Sets a key and emits its events. An undefined `deadline` keeps the current one. */
function assign(keyspace: Keyspace, key: string, value: string, deadline: number | undefined, isMsetex = false): void {
  if (deadline !== undefined && deadline < 0) {
    deleteKey(keyspace, key);
    return;
  }
  putString(keyspace, key, value, deadline);
  // Redis emits `expire` before `set` for MSETEX, and after it for the other commands.
  if (deadline && isMsetex) keyspace.notify('g', 'expire', key);
  keyspace.notify('$', 'set', key);
  if (deadline && !isMsetex) keyspace.notify('g', 'expire', key);
}

// Getting and setting

interface Options {
  /** KEEPTTL, PERSIST, or an option with a time. */
  expiry: string | undefined;
  unit: TimeUnit | undefined;
  time: string;
  condition: string | undefined;
  operand: string;
  gets: boolean;
}

const units: ReadonlyMap<string, TimeUnit> = new Map(Object.entries(timeUnits));
const conditions: ReadonlySet<string> = new Set(['NX', 'XX', 'IFEQ', 'IFNE']);

/** Parses the options of SET, MSETEX or GETEX, starting at `args[first]`. */
function optionsOf(name: 'set' | 'getex', args: readonly string[], first: number): Options | Failure {
  const isSet = name === 'set';
  const options: Options = {
    expiry: undefined,
    unit: undefined,
    time: '',
    condition: undefined,
    operand: '',
    gets: false,
  };
  for (let i = first; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    if (units.has(option) || option === (isSet ? 'KEEPTTL' : 'PERSIST')) {
      if ((options.expiry ?? option) !== option) return syntaxError;
      options.expiry = option;
      options.unit = units.get(option);
      if (options.unit) options.time = args[++i] ?? '';
    } else if (isSet && conditions.has(option) && (options.condition ?? option) === option) {
      options.condition = option;
      if (option.startsWith('IF')) options.operand = args[++i] ?? '';
    } else if (isSet && option === 'GET') options.gets = true;
    else return syntaxError;
    if (i >= args.length) return syntaxError;
  }
  return options;
}

function conditionHolds(keyspace: Keyspace, key: string, condition: string | undefined, operand: string): boolean {
  if (condition === 'NX') return !keyspace.get(key);
  if (condition === 'XX') return keyspace.get(key) !== undefined;
  if (condition === 'IFEQ') return hasValue(keyspace, key, operand);
  return condition !== 'IFNE' || !hasValue(keyspace, key, operand);
}

function set(keyspace: Keyspace, args: readonly string[]): Reply {
  const [, key, value] = args;
  const options = optionsOf('set', args, 3);
  if (options instanceof Failure) return options;
  const { expiry, unit, time, condition, operand, gets } = options;
  const deadline = unit ? deadlineOf(keyspace, time, unit, 'set', true) : 0;
  if (deadline instanceof Failure) return deadline;
  const oldValue = gets ? valueAt(keyspace, key!) : null;
  const isConditionMet = conditionHolds(keyspace, key!, condition, operand);
  if (isConditionMet) assign(keyspace, key!, value!, expiry === 'KEEPTTL' ? undefined : deadline);
  return gets ? oldValue : isConditionMet ? ok : null;
}

function setex(unit: TimeUnit): Command {
  return (keyspace, [name, key, time, value]) => {
    const deadline = deadlineOf(keyspace, time!, unit, name!, true);
    if (deadline instanceof Failure) return deadline;
    assign(keyspace, key!, value!, deadline);
    return ok;
  };
}

function getex(keyspace: Keyspace, args: readonly string[]): Reply {
  const options = optionsOf('getex', args, 2);
  if (options instanceof Failure) return options;
  const item = keyspace.string(args[1]!);
  if (!item || options.expiry === undefined) return valueAt(keyspace, args[1]!);
  const deadline = options.unit ? deadlineOf(keyspace, options.time, options.unit, 'getex', true) : 0;
  if (deadline instanceof Failure) return deadline;
  const value = textOf(keyspace, item);
  if (deadline !== 0 || item.deadline !== 0) setDeadline(keyspace, args[1]!, deadline);
  return value;
}

function getdel(keyspace: Keyspace, [, key]: readonly string[]): Reply {
  const value = valueAt(keyspace, key!);
  deleteKey(keyspace, key!);
  return value;
}

function delex(keyspace: Keyspace, args: readonly string[]): Reply {
  if (args.length !== 2 && args.length !== 4) return wrongArgCount('delex');
  const [, key, option, operand = ''] = args;
  const condition = option?.toUpperCase();
  if (condition === 'IFDEQ' || condition === 'IFDNE') return syntaxError;
  if (condition !== undefined && condition !== 'IFEQ' && condition !== 'IFNE')
    return keyspace.get(key!) ? new Failure(respMessages.badCondition.slice(1)) : 0;
  return conditionHolds(keyspace, key!, condition, operand) && deleteKey(keyspace, key!) ? 1 : 0;
}

/**
 * Implements GET. Checks the reply size before copying, so that a long value is copied on a worker thread. Scripts skip
 * the check, because they may read more than they return.
 */
function get(keyspace: Keyspace, args: readonly string[]): Reply {
  // The client's scripts check the fence of a lease with GET.
  if (isDetachedOwner(keyspace, args[1]!)) return null;
  const item = keyspace.string(args[1]!);
  if (!item) return null;
  return keyspace.isInScript || replyFits(lengthOf(keyspace, item), true) ? textOf(keyspace, item) : replyTooLong();
}

function mget(keyspace: Keyspace, args: readonly string[]): Reply {
  const values: (string | null)[] = [];
  for (let i = 1, bytes = 0; i < args.length; i++) {
    const item = keyspace.get(args[i]!);
    const stringItem = item && isString(item.type) ? item : undefined;
    bytes += lengthOf(keyspace, stringItem);
    if (!replyFits(bytes, true)) return replyTooLong();
    values.push(stringItem ? textOf(keyspace, stringItem) : null);
  }
  return values;
}

/** MSET, and MSETNX, which sets all or none. */
function mset(ifAbsent: boolean): Command {
  return (keyspace, args) => {
    if (args.length % 2 === 0) return wrongArgCount(args[0]!);
    if (ifAbsent && args.some((key, i) => i % 2 === 1 && keyspace.get(key))) return 0;
    for (let i = 1; i < args.length; i += 2) assign(keyspace, args[i]!, args[i + 1]!, 0);
    return ifAbsent ? 1 : ok;
  };
}

/** MSETEX count key value… [NX | XX] [TTL]. It sets all or none. */
function msetex(keyspace: Keyspace, args: readonly string[]): Reply {
  const count = Number(integerOf(args[1]!) ?? 0);
  if (count < 1 || count >= 2 ** 31) return new Failure('ERR invalid numkeys value');
  const end = 2 + 2 * count;
  if (end > args.length) return new Failure('ERR wrong number of key-value pairs');
  const options = optionsOf('set', args, end);
  if (options instanceof Failure || options.gets || options.condition?.startsWith('IF')) return syntaxError;
  const { expiry, unit, time, condition } = options;
  const deadline = unit ? deadlineOf(keyspace, time, unit, 'msetex', true) : expiry ? undefined : 0;
  if (deadline instanceof Failure) return deadline;
  for (let i = 2; i < end; i += 2) if (!conditionHolds(keyspace, args[i]!, condition, '')) return 0;
  for (let i = 2; i < end; i += 2) assign(keyspace, args[i]!, args[i + 1]!, deadline, true);
  return 1;
}

// Numbers

/** INCR, DECR, INCRBY and DECRBY. */
function increment(sign: 1 | -1): Command {
  return (keyspace, args) => {
    const amount = args.length > 2 ? integerOf(args[2]!) : 1;
    if (amount === undefined) return notInteger;
    if (sign < 0 && amount === minInteger) return new CodedFailure('overflow', 'ERR decrement would overflow');
    const item = keyspace.string(args[1]!);
    const oldValue = !item ? 0 : item.type === ValueType.string ? integerOf(item.value) : undefined;
    if (oldValue === undefined) return notInteger;
    const areSmallIntegers = typeof oldValue === 'number' && typeof amount === 'number';
    const sum = areSmallIntegers ? oldValue + sign * amount : BigInt(oldValue) + BigInt(sign) * BigInt(amount);
    if (typeof sum === 'bigint' && BigInt.asIntN(64, sum) !== sum) return overflow;
    keyspace.put(args[1]!, String(sum));
    keyspace.notify('$', 'incrby', args[1]!);
    return sum;
  };
}

function incrByFloat(keyspace: Keyspace, [, key, amount]: readonly string[]): Reply {
  addCost(400);
  const item = keyspace.string(key!);
  const [oldValue, number] = [parse(item ? sliceOf(keyspace, item, 0, maxNumberLength + 1) : '0'), parse(amount!)];
  if (!oldValue || !number) return new Failure('ERR value is not a valid float');
  const sum = isFiniteNumber(oldValue) && isFiniteNumber(number) ? add(oldValue, number) : undefined;
  if (!sum || !isFiniteNumber(sum)) return new Failure('ERR increment would produce NaN or Infinity');
  const text = format(sum);
  putString(keyspace, key!, text);
  keyspace.notify('$', 'incrbyfloat', key!);
  return text;
}

// Parts of a value

function getrange(keyspace: Keyspace, [, key, first, last]: readonly string[]): Reply {
  const [startIndex, endIndex] = [integerOf(first!), integerOf(last!)];
  if (startIndex === undefined || endIndex === undefined) return notInteger;
  const view = viewOf(keyspace, key!);
  if (!view || (startIndex < 0 && endIndex < 0 && startIndex > endIndex)) return '';
  const { length } = view;
  const at = (n: number | bigint) => Math.max(Number(n) + (n < 0 ? length : 0), 0);
  return view.slice(Math.min(at(startIndex), length), at(endIndex) + 1);
}

/** Writes `bytes` at offset `at` of a value of `length` bytes, and returns the new length. */
function splice(keyspace: Keyspace, key: string, length: number, at: number, bytes: string, event: string): Reply {
  const { limits } = keyspace;
  const newLength = Math.max(length, at + bytes.length);
  if (newLength > Math.max(length, limits.valueBytes)) {
    const remedy = newLength <= maxLimits.valueBytes ? valueRemedy(limits) : '';
    return new CodedFailure('too-large', `ERR string exceeds maximum allowed size (proto-max-bulk-len)${remedy}`);
  }
  spliceString(keyspace, key, at, bytes);
  keyspace.notify('$', event, key);
  return newLength;
}

function setrange(keyspace: Keyspace, [, key, offset, bytes]: readonly string[]): Reply {
  const from = integerOf(offset!);
  if (from === undefined) return notInteger;
  if (from < 0) return new Failure('ERR offset is out of range');
  const length = lengthAt(keyspace, key!);
  return bytes === '' ? length : splice(keyspace, key!, length, Number(from), bytes!, 'setrange');
}

function append(keyspace: Keyspace, [, key, bytes]: readonly string[]): Reply {
  const length = lengthAt(keyspace, key!);
  return splice(keyspace, key!, length, length, bytes!, 'append');
}

export const stringCommands: Family = {
  get,
  set,
  setex: setex(timeUnits.EX),
  psetex: setex(timeUnits.PX),
  setnx: (keyspace, args) => (set(keyspace, [...args, 'NX']) === null ? 0 : 1),
  getset: (keyspace, args) => set(keyspace, [...args, 'GET']),
  getdel,
  getex,
  delex,
  mget,
  mset: mset(false),
  msetnx: mset(true),
  msetex,
  incr: increment(1),
  decr: increment(-1),
  incrby: increment(1),
  decrby: increment(-1),
  incrbyfloat: incrByFloat,
  strlen: (keyspace, [, key]) => lengthAt(keyspace, key!),
  getrange,
  substr: getrange,
  setrange,
  append,
};
