/**
 * The ids of stream entries. An id is 16 bytes, the ms and the sequence number as big-endian u64, so ids compare as
 * strings and are the keys of a tree as they are.
 */
import { Failure } from '../replies/reply.js';

export type Id = string;

export const idBytes = 16;
const zeroU64 = '\0'.repeat(8);
const maxU64 = '\xff'.repeat(8);
export const minId: Id = zeroU64 + zeroU64;
export const maxId: Id = maxU64 + maxU64;

const u32 = (n: number): string => String.fromCharCode(n >>> 24, (n >>> 16) & 255, (n >>> 8) & 255, n & 255);

/** A big-endian u64. A negative bigint is stored as its two's complement. */
export function u64(value: number | bigint): string {
  const isNumber = typeof value === 'number';
  const high = isNumber ? Math.floor(value / 2 ** 32) : Number(BigInt.asUintN(32, value >> 32n));
  const low = isNumber ? value >>> 0 : Number(BigInt.asUintN(32, value));
  return u32(high) + u32(low);
}

function u32At(bytes: string, at: number): number {
  const low = (bytes.charCodeAt(at + 1) << 16) | (bytes.charCodeAt(at + 2) << 8) | bytes.charCodeAt(at + 3);
  return bytes.charCodeAt(at) * 2 ** 24 + low;
}

/** Reads a big-endian u64, as a number if that is exact and otherwise as a bigint. */
export function u64At(bytes: string, at: number): number | bigint {
  const high = u32At(bytes, at);
  const low = u32At(bytes, at + 4);
  return high < 2 ** 21 ? high * 2 ** 32 + low : (BigInt(high) << 32n) | BigInt(low);
}

export const i64At = (bytes: string, at: number): bigint => BigInt.asIntN(64, BigInt(u64At(bytes, at)));

/** Adds 1 to a big-endian number of any length, which wraps around. */
export function increment(bytes: string): string {
  let at = bytes.length - 1;
  while (bytes.charCodeAt(at) === 255) at--;
  const zeros = '\0'.repeat(bytes.length - 1 - at);
  return at < 0 ? zeros : bytes.slice(0, at) + String.fromCharCode(bytes.charCodeAt(at) + 1) + zeros;
}

export const idText = (id: Id): string => `${u64At(id, 0)}-${u64At(id, 8)}`;

/** Generates an id for `time` (ms). It exceeds `lastId` even if the clock went back. `lastId` must not be `maxId`. */
export function nextId(lastId: Id, time: number): Id {
  return time > u64At(lastId, 0) ? u64(time) + zeroU64 : increment(lastId);
}

/** Parses half of an id. Like `strtoull` in Redis, it accepts a sign and leading spaces and zeros. */
function parseIdHalf(text: string): string | undefined {
  if (/^\d{1,15}$/.test(text)) return u64(Number(text));
  if (!/^[ \t-\r]*[+-]?\d+$/.test(text)) return undefined;
  const value = BigInt(text);
  const isNegativeInteger = /^-[1-9]/.test(text) && value >= -(2n ** 63n);
  return isNegativeInteger || value >= 2n ** 64n || value <= -(2n ** 64n) ? undefined : u64(value);
}

const maxIdTextLength = 127;

/** Parses `ms-sequence` or `ms` alone. Returns undefined if the text is invalid. */
export function parseId(text: string, missingSequence = zeroU64): Id | undefined {
  if (text.length > maxIdTextLength) return undefined;
  const dashAt = text.indexOf('-');
  const ms = parseIdHalf(dashAt < 0 ? text : text.slice(0, dashAt));
  const sequence = dashAt < 0 ? missingSequence : parseIdHalf(text.slice(dashAt + 1));
  return ms && sequence && ms + sequence;
}

const invalidId = new Failure('ERR Invalid stream ID specified as stream command argument');

export function idOf(text: string, missingSequence = zeroU64): Id {
  const id = parseId(text, missingSequence);
  if (id === undefined) throw invalidId;
  return id;
}

/** Parses a range bound: an id, `-` or `+`. */
export function boundOf(text: string, missingSequence = zeroU64): Id {
  return text === '-' ? minId : text === '+' ? maxId : idOf(text, missingSequence);
}

/** Parses the start of a range into an inclusive lower bound. A leading `(` excludes the given id. */
export function startOf(text: string): Id {
  if (!text.startsWith('(')) return boundOf(text);
  const id = idOf(text.slice(1));
  if (id === maxId) throw new Failure('ERR invalid start ID for the interval');
  return increment(id);
}

/** Returns a range bound that sorts after `id` but before the next possible id. */
export const after = (id: Id): string => `${id}\0`;

/** Parses the end of a range into an exclusive upper bound. */
export function endOf(text: string): string {
  if (!text.startsWith('(')) return after(boundOf(text, maxU64));
  const id = idOf(text.slice(1), maxU64);
  if (id === minId) throw new Failure('ERR invalid end ID for the interval');
  return id;
}
