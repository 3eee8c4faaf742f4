/**
 * The *final writes* of `COMMIT [IFVALUE key value] WITH count arg ... [count arg ...]`. They run only on the leader,
 * after the transaction's other commands. The client has not seen their replies, so they cause no conflict. COMMIT
 * replies with the list of these replies. If one is an error, it replies with that error, and writes nothing.
 *
 * The first three arguments after WITH may be a second `IFVALUE key value`, which the fence of a lease needs.
 *
 * Invariant: the list fits the 1 KiB that a session keeps, so a repeated COMMIT gets it too.
 */

import { isNamed } from './command-sets/command-set.js';
import { finalWrites } from './command-sets/execution.js';

export const maxFinalWrites = 32;
export const maxFinalArgs = 1_000;

/** SET with GET is excluded, because its reply is a value. */
export const canBeFinal = ([name, , , ...options]: readonly unknown[]): boolean =>
  finalWrites.has(String(name)) &&
  (!isNamed(String(name), 'set') || options.every((arg) => /^(NX|PX|\d+)$/i.test(`${arg}`)));

export const secondGuardIn = ([name = '', key, value]: readonly string[]) =>
  isNamed(name, 'ifvalue') && value !== undefined ? { key: key!, value } : undefined;

/** Splits the arguments after WITH into commands. Returns undefined if they are not valid. */
export function finalWritesIn(args: readonly string[]): string[][] | undefined {
  const writes: string[][] = [];
  for (let at = secondGuardIn(args) ? 3 : 0; at < args.length; ) {
    const count = Number(args[at++]);
    const write = args.slice(at, at + count);
    if (write.length !== count || !canBeFinal(write) || writes.push(write) > maxFinalWrites) return undefined;
    at += count;
  }
  return writes;
}
