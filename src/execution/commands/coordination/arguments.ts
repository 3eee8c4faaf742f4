/** Parses the arguments of the commands for locks and leases. Each function throws a Failure for bad input. */

import { defaultLimits } from '../../../core/store/store.js';
import { holderMark, lockSuffixLength, permitsIn, stampDigits } from '../../../shared/protocol/lock-keys.js';
import { integerOf, invalid, maxKeyBytes, optionsOf } from '../arguments.js';
import { CodedFailure } from '../replies/reply.js';

type Args = readonly string[];

const maxWaitMs = 60_000;
const idPattern = /^([\da-f]{24,64}|[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12})$/i;

export function numberOf(what: string, text: string, min: number, max = Number.MAX_SAFE_INTEGER): number {
  const number = integerOf(text);
  if (number !== undefined && number >= min && number <= max) return Number(number);
  throw invalid(`${what} must be an integer from ${min} to ${max}`);
}

/** A shorter TTL is probably meant as seconds, and would often end before the reply arrives. */
export const ttlOf = (text: string): number => numberOf('the TTL in milliseconds', text, 100, 1e13);

/** Two processes with one id would both hold a lock, so text such as a host's name is refused. */
export function idOf(text: string): string {
  if (text.length <= 64 && idPattern.test(text)) return text;
  throw invalid('the id must be a new random UUID, or 24 to 64 random hexadecimal digits');
}

export function limited(what: string, text: string, maxBytes: number): string {
  if (text.length <= maxBytes) return text;
  throw new CodedFailure('too-large', `ERR ${what} of ${text.length} bytes; the limit is ${maxBytes}`);
}

/** A fence compares the value, which therefore cannot be a large string. */
export const checkedValue = (text: string, reservedBytes = 0): string =>
  limited('value', text, defaultLimits.maxValue - reservedBytes);

export function nameOf(text: string): string {
  if (text === '' || text.includes('\0')) throw invalid('the name of a lock must not be empty or have a zero byte');
  return limited('name', text, maxKeyBytes - lockSuffixLength);
}

export interface Acquisition {
  readonly name: string;
  readonly id: string;
  readonly ttlMs: number;
  readonly permits: number;
  readonly text: string;
  /** Undefined for a try. */
  readonly waitMs: number | undefined;
  readonly wantsToken: boolean;
}

export function parseAcquire(args: Args): Acquisition {
  const [name, id, ttlMs] = [nameOf(args[1]!), idOf(args[2]!), ttlOf(args[3]!)];
  const {
    PERMITS = '1',
    VALUE,
    WAIT,
    WITHTOKEN,
  } = optionsOf(args, 4, 'PERMITS n', 'VALUE text', 'WAIT ms', 'WITHTOKEN');
  const permits = numberOf('PERMITS', PERMITS, 1);
  const text = checkedValue(VALUE ?? `${holderMark}{"permits":${permits}}`, stampDigits);
  if ((permitsIn(text) ?? permits) !== permits) throw invalid('VALUE describes a holder with other PERMITS');
  // The wait ends in time for the caller to renew its place.
  const waitMs = WAIT === undefined ? undefined : Math.min(numberOf('WAIT', WAIT, 0), ttlMs / 3, maxWaitMs);
  return { name, id, ttlMs, permits, text, waitMs, wantsToken: WITHTOKEN !== undefined };
}
