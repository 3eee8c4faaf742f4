/** What the families of commands have in common. Words are bytes as Latin-1 text. */

import { read } from '../lua/deferred-cost.js';
import { DATABASE_COUNT, type DatabaseMode, MAX_KEY_BYTES } from '../protocol/databases.js';
import type { Keyspace } from './keyspace.js';
import { Failure, type Reply } from './replies/reply.js';

export { wrongType } from './keyspace.js';

/**
 * `args` fit the arity in the command's row, and begin with its name. `isHeard`: the caller uses the reply.
 * A command may throw its Failure, but only before its first write.
 */
export type Command = (keyspace: Keyspace, args: readonly string[], isHeard: boolean) => Reply;

/** Commands by their names in lower case. */
export type Family = Readonly<Record<string, Command>>;

export const maxKeyBytes = MAX_KEY_BYTES;

export const notInteger = new Failure('ERR value is not an integer or out of range');
export const syntaxError = new Failure('ERR syntax error');

/** Sums of two integers of so many characters are exact as numbers. */
const shortDigits = 15;

/** A 64-bit integer in canonical form, as a number if it is short; undefined: the text is none. */
export function integerOf(text: string): number | bigint | undefined {
  if (text.length <= shortDigits) {
    const number = Number(text);
    return Number.isSafeInteger(number) && String(number) === text ? number : undefined;
  }
  if (!/^-?[1-9]\d{0,18}$/.test(read(text))) return undefined;
  const value = BigInt(text);
  return BigInt.asIntN(64, value) === value ? value : undefined;
}

/** How an argument gives a deadline. */
export interface TimeUnit {
  readonly ms: number;
  /** It counts from the Unix epoch, not from now. */
  readonly isDate: boolean;
}

/** By the names of the options of SET. */
export const timeUnits = {
  EX: { ms: 1_000, isDate: false },
  PX: { ms: 1, isDate: false },
  EXAT: { ms: 1_000, isDate: true },
  PXAT: { ms: 1, isDate: true },
} as const satisfies Record<string, TimeUnit>;

export const maxInteger = 2n ** 63n - 1n;
export const minInteger = -(2n ** 63n);
/** Redis adds the date to a TTL, and refuses a sum that overflows. */
const maxTtl = maxInteger - 1_700_000_000_000n;

/** The deadline that an argument of the command `name` gives. `isPositive`: the time must be. */
export function deadlineOf(
  keyspace: Keyspace,
  text: string,
  unit: TimeUnit,
  name: string,
  isPositive: boolean,
): number | Failure {
  const time = integerOf(text);
  if (time === undefined) return notInteger;
  const ms = typeof time === 'number' ? time * unit.ms : time * BigInt(unit.ms);
  const overflows = typeof ms === 'bigint' && (ms > (unit.isDate ? maxInteger : maxTtl) || ms < minInteger);
  if (overflows || (isPositive && time <= 0))
    return new Failure(`ERR invalid expire time in '${name.toLowerCase()}' command`);
  const bounded = Math.min(Number(ms), Number.MAX_SAFE_INTEGER);
  return unit.isDate ? keyspace.deadlineAt(bounded) : keyspace.deadlineIn(bounded);
}

export const databaseOutOfRange = new Failure('ERR DB index is out of range');

/** The number of a database. Until they are enabled, there is only 0. */
export function databaseIn(arg: string, mode: DatabaseMode): number | Failure {
  const number = integerOf(arg);
  if (number === undefined) return notInteger;
  if (number < -(2 ** 31) || number >= 2 ** 31)
    return new Failure('ERR value is out of range, value must between -2147483648 and 2147483647');
  return number >= 0 && number < (mode === 'on' ? DATABASE_COUNT : 1) ? Number(number) : databaseOutOfRange;
}
