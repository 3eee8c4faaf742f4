/**
 * V8 hashes a string of more than 16,383 characters by its length alone. Long names of one length therefore share a
 * bucket of a Map or Set, and adding them takes quadratic time. So their number is limited where clients choose them.
 */
import { sha1 } from '../../shared/env/sha1.js';
import { Failure } from './replies/reply.js';

const maxHashedBytes = 16_383;

export const isLong = (name: string): boolean => name.length > maxHashedBytes;

/** A Map or Set key for `text`, hashed if long. Use it where the number of long names is not limited. */
export const nameOf = (text: string): string => (text.length < 1_024 ? text : sha1(text).padEnd(1_024));

/**
 * Returns an error if `names` and `existingNames` together contain more than `max` long names. `what` labels the error.
 */
export function tooManyLong(
  what: string,
  max: number,
  names: readonly string[],
  existingNames: Iterable<string> = [],
): Failure | undefined {
  const longNames = names.filter(isLong);
  if (longNames.length === 0) return undefined;
  const distinctLongNames = new Set([...existingNames].filter(isLong));
  for (const name of longNames)
    if (distinctLongNames.add(name).size > max)
      return new Failure(`ERR at most ${max} ${what} may be longer than ${maxHashedBytes} bytes; use shorter names`);
  return undefined;
}
