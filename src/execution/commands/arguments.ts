/** Types and argument parsers shared by all command families. Arguments are bytes, held as Latin-1 strings. */

import { DATABASE_COUNT, type DatabaseMode, MAX_KEY_BYTES } from '../../shared/protocol/databases.js';
import { read } from '../budget/deferred-cost.js';
import type { Keyspace } from './keyspace.js';
import { CodedFailure, Failure, type Reply } from './replies/reply.js';

export { wrongType } from './keyspace.js';

/**
 * Implements a command. `args` start with its name and match its arity. `isReplyUsed` is false if the reply is unused.
 * A command may throw its Failure, but only before its first write.
 */
export type Command = (keyspace: Keyspace, args: readonly string[], isReplyUsed: boolean) => Reply;

/** Commands by their names in lower case. */
export type Family = Readonly<Record<string, Command>>;

export const maxKeyBytes = MAX_KEY_BYTES;

export const notInteger = new CodedFailure('not-an-integer', 'ERR value is not an integer or out of range');
export const syntaxError = new CodedFailure('syntax', 'ERR syntax error');

/** Two integers of up to this many characters can be added exactly as JavaScript numbers. */
const maxExactDigits = 15;

/** Parses a canonical 64-bit integer, as a number if it is short. Returns undefined for any other text. */
export function integerOf(text: string): number | bigint | undefined {
  if (text.length <= maxExactDigits) {
    const number = Number(text);
    return Number.isSafeInteger(number) && String(number) === text ? number : undefined;
  }
  if (!/^-?[1-9]\d{0,18}$/.test(read(text))) return undefined;
  const value = BigInt(text);
  return BigInt.asIntN(64, value) === value ? value : undefined;
}

/** The unit and origin of an expiry argument. */
export interface TimeUnit {
  readonly ms: number;
  /** True for a Unix timestamp, false for a time relative to now. */
  readonly isDate: boolean;
}

/** Time units, keyed by SET option name. */
export const timeUnits = {
  EX: { ms: 1_000, isDate: false },
  PX: { ms: 1, isDate: false },
  EXAT: { ms: 1_000, isDate: true },
  PXAT: { ms: 1, isDate: true },
} as const satisfies Record<string, TimeUnit>;

export const maxInteger = 2n ** 63n - 1n;
export const minInteger = -(2n ** 63n);
/** Redis adds the current Unix time to a TTL, and rejects the TTL if the sum overflows. */
const maxTtlMs = maxInteger - 1_700_000_000_000n;

/** Parses an expiry argument of command `name` into a deadline. `isPositive` rejects times of zero or less. */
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
  const overflows = typeof ms === 'bigint' && (ms > (unit.isDate ? maxInteger : maxTtlMs) || ms < minInteger);
  if (overflows || (isPositive && time <= 0))
    return new CodedFailure('syntax', `ERR invalid expire time in '${name.toLowerCase()}' command`);
  const clampedMs = Math.min(Number(ms), Number.MAX_SAFE_INTEGER);
  return unit.isDate ? keyspace.deadlineAt(clampedMs) : keyspace.deadlineIn(clampedMs);
}

export const databaseOutOfRange = new Failure('ERR DB index is out of range');

/** Parses a database number. Only 0 is valid until databases are enabled. */
export function parseDatabase(arg: string, mode: DatabaseMode): number | Failure {
  const number = integerOf(arg);
  if (number === undefined) return notInteger;
  if (number < -(2 ** 31) || number >= 2 ** 31)
    return new Failure('ERR value is out of range, value must between -2147483648 and 2147483647');
  return number >= 0 && number < (mode === 'on' ? DATABASE_COUNT : 1) ? Number(number) : databaseOutOfRange;
}

export const invalid = (text: string) => new CodedFailure('syntax', `ERR ${text}`);

/** Parses the options from `args[start]` on. `forms` are such as `COUNT n`; one without a value has the value ''. */
export function optionsOf(args: readonly string[], start: number, ...forms: string[]): Partial<Record<string, string>> {
  const options: Record<string, string> = {};
  for (let at = start; at < args.length; at++) {
    const name = args[at]!.slice(0, 16).toUpperCase();
    const form = forms.find((one) => one === name || one.startsWith(`${name} `));
    const value = form === name ? '' : args[++at];
    if (!form || value === undefined || name in options)
      throw invalid(`the options of ${args[0]!.toUpperCase()} are ${forms.join(', ')}, each at most once`);
    options[name] = value;
  }
  return options;
}
