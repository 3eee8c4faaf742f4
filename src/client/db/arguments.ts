/**
 * Checks arguments at run time, for callers without types. Each check throws a TypeError that names the argument, at
 * the call. A misspelt option could overwrite what another client holds, or keep a key for good that should expire.
 */
import { isMap, isUint8Array } from 'node:util/types';
import { databaseForm, isDatabase } from '../../shared/protocol/databases.js';
import type { CallOptions, Fence } from '../core/core.js';
import { checkWellFormed } from '../line-codec.js';

/** The longest TTL that a node accepts. */
export const maxTtlMs = 1e13;

/** Builds the TypeError for a bad argument. It never quotes a string, which may be a secret. */
export function argumentError(name: string, expected: string, value: unknown): TypeError {
  const isShown = value === null || ['undefined', 'number', 'boolean'].includes(typeof value);
  const object = Array.isArray(value) ? 'an array' : isMap(value) ? 'a Map' : 'an object';
  const kind = typeof value === 'object' ? object : `a ${typeof value}`;
  return new TypeError(`${name} must be ${expected}, not ${isShown ? String(value) : kind}`);
}

/** For a string that is not sent as it is. */
export function checkAnyString(name: string, value: unknown): string {
  if (typeof value !== 'string') throw argumentError(name, 'a string', value);
  return value;
}

export const checkString = (name: string, value: unknown): string => checkWellFormed(name, checkAnyString(name, value));

export function checkInteger(name: string, value: unknown, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value;
  const limits = max === Number.MAX_SAFE_INTEGER ? `${min} or more` : `${min} to ${max}`;
  throw argumentError(name, min === Number.MIN_SAFE_INTEGER ? 'a safe integer' : `an integer, ${limits}`, value);
}

export const checkTtl = (ttlMs: unknown): number => checkInteger('ttlMs', ttlMs, 1, maxTtlMs);

export function checkTimeout(timeoutMs: unknown): void {
  if (timeoutMs !== undefined && !(typeof timeoutMs === 'number' && timeoutMs > 0))
    throw argumentError('timeoutMs', 'a number above 0', timeoutMs);
}

/** Checks that `options` is an object without other fields than `names`. */
export function checkNames(method: string, options: unknown, names: readonly string[]): void {
  if (typeof options !== 'object' || options === null || (Array.isArray(options) && options.length > 0))
    throw argumentError(`the options of ${method}`, 'an object', options);
  for (const name in options)
    if (!names.includes(name)) throw new TypeError(`${method} has no option '${name}'; it has ${names.join(', ')}`);
}

/** Checks a call's options. Allowed are `signal`, `timeoutMs` and the names in `extraNames`. */
export function checkOptions(method: string, options: CallOptions | undefined, ...extraNames: readonly string[]): void {
  if (options === undefined) return;
  checkNames(method, options, [...extraNames, 'signal', 'timeoutMs']);
  const { signal, timeoutMs } = options;
  if (signal !== undefined && typeof signal?.addEventListener !== 'function')
    throw argumentError('signal', 'an AbortSignal', signal);
  checkTimeout(timeoutMs);
}

const isWord = (arg: unknown): boolean => typeof arg === 'string' || isUint8Array(arg);

/** Returns the `fence` option. Rejects an explicit undefined, so a failed `tryLock` cannot unfence a write. */
export function fenceOf(options: { readonly fence?: Fence } | undefined): Fence | undefined {
  if (options === undefined || !('fence' in options)) return undefined;
  const { fence } = options;
  if (!isWord(fence?.key) || !isWord(fence?.value)) throw argumentError('fence', 'a lock', fence);
  return fence;
}

/** The keys that must have their values for a fence to hold. */
export const conditionsOf = (fence: Fence | undefined): Fence[] =>
  fence ? [fence, ...conditionsOf(fence.leaseOwner)] : [];

export function checkClientName(name: unknown): void {
  if (name !== undefined && !/^[!-~]{1,256}$/.test(checkString('clientName', name)))
    throw new TypeError('clientName must be 1 to 256 printable ASCII characters without spaces');
}

export function checkDatabase(database: unknown): void {
  if (database !== undefined && !isDatabase(database)) throw argumentError('database', databaseForm, database);
}
