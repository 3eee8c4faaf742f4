/**
 * The keys of locks, semaphores, elections and leases, as Latin-1 text. All end with a zero byte, "lock:" and 24
 * hexadecimal digits, so listings, watches, flushes of prefixes and caches leave them alone.
 *
 *     unsorted key   NAME \0lock: DIGEST                 a holder that did not wait. DIGEST is made of its id
 *     sorted key     NAME \0lock:~ \0lock: TOKEN         a waiter, also once it holds the lock
 *     pointer        NAME \0waiter \0lock: DIGEST        has the token of that waiter
 *     permits key    \0permits \0lock: TOKEN              has the permits of a place whose text lacks them
 *     owner key      \0lease: KEY \0lock: 000…           has the id of the lease of KEY
 *
 * The value of the first two is the token as 16 decimal digits, then the caller's text. No name has a zero byte, so the
 * keys of one name never begin with the prefix of another.
 */
import { MAX_KEY_BYTES } from './databases.js';

const mark = '\0lock:';
const digits = 24;
const lockKeyPattern = /\0lock:[0-9a-f]{24}$/;
export const lockSuffixLength = mark.length + digits;
export const stampDigits = 16;
/** Begins the description of a holder, which follows the token as JSON. */
export const holderMark = ' holder:';
/** Owner keys lie outside the prefix of their key, so that `KEYS services/*` does not show them. */
export const ownerPrefix = '\0lease:';
export const ownerEnd = '\0lease;';

export const isLockKey = (key: string): boolean => key.at(-lockSuffixLength) === '\0' && lockKeyPattern.test(key);

/** The name of the lock in whose queue a key is. Undefined for all other keys, such as pointers and owner keys. */
export function lockNameOf(key: string): string | undefined {
  const end = isLockKey(key) ? key.indexOf('\0') : 0;
  return end > 0 && key.startsWith(mark, end) ? key.slice(0, end) : undefined;
}

export const queuePrefix = (name: string): string => name + mark;
export const queueEnd = (name: string): string => `${name}\0lock;`;
export const unsortedKey = (name: string, digest: string): string => name + mark + digest.slice(0, digits);
export const sortedKey = (name: string, token: number): string =>
  `${name}${mark}~${mark}${`${token}`.padStart(digits, '0')}`;
export const pointerKey = (name: string, digest: string): string => unsortedKey(`${name}\0waiter`, digest);
export const permitsKey = (token: number): string => `\0permits${mark}${`${token}`.padStart(digits, '0')}`;
export const stampedValue = (token: number, text: string): string => `${token}`.padStart(stampDigits, '0') + text;

/** The permits in the description of a holder, whose last field they are. */
export const permitsIn = (text: string): number | undefined =>
  (text.startsWith(holderMark) && Number(/[{,]"permits":(\d+)}$/.exec(text.slice(-32))?.[1])) || undefined;

/** Of a key that leaves no room, the last bytes are hashed into the digits. */
export function ownerKey(key: string): string {
  const head = key.slice(0, MAX_KEY_BYTES - ownerPrefix.length - lockSuffixLength);
  let hash = 0n;
  for (const byte of key.slice(head.length)) hash = (hash * 257n + BigInt(byte.charCodeAt(0) + 1)) % (2n ** 96n - 17n);
  return ownerPrefix + head + mark + hash.toString(16).padStart(digits, '0');
}
