/**
 * The deadlines of a hash's fields, in log time. The side tree has each of them twice, and is empty without any:
 *
 *     0, deadline, field   →   nothing
 *     1, field             →   deadline
 *
 * Invariant: both halves have the same deadlines, and each of their fields is in the main tree.
 */
import type { Contents } from '../collections/collection.js';
import type { Keyspace } from '../keyspace.js';

export const TIME_BYTES = 6;
/** The latest field expiry time that Redis accepts, in the year 4199. */
export const maxFieldDateMs = 2 ** 46 - 1;

const bigEndian = (n: number): string => String.fromCharCode(n >>> 16, (n >>> 8) & 255, n & 255);

/** Encodes a time as big-endian bytes, which sort chronologically. */
export const encodeTime = (ms: number): string => bigEndian(Math.floor(ms / 2 ** 24)) + bigEndian(ms % 2 ** 24);

export function timeAt(text: string, at: number): number {
  let ms = 0;
  for (let i = 0; i < TIME_BYTES; i++) ms = 256 * ms + text.charCodeAt(at + i);
  return ms;
}

const timeIndexKey = (deadline: number, field: string): string => `\0${encodeTime(deadline)}${field}`;
const fieldIndexKey = (field: string): string => `\x01${field}`;

export const hasDeadlines = ({ side }: Contents): boolean => side.root !== '';

/** Returns a field's deadline, or 0 if it has none. */
export function deadlineOfField(hash: Contents, field: string): number {
  const text = hasDeadlines(hash) ? hash.side.get(fieldIndexKey(field)) : undefined;
  return text === undefined ? 0 : timeAt(text, 0);
}

export const dateOfDeadline = ({ logTime, wallTime }: Keyspace, deadline: number): number =>
  Math.min(wallTime + deadline - logTime, maxFieldDateMs);

/** Sets a field's deadline (0 removes it), and returns the previous one. */
export function setDeadline(hash: Contents, field: string, deadline: number): number {
  const { side } = hash;
  const oldDeadline = deadlineOfField(hash, field);
  if (deadline !== 0) side.set(fieldIndexKey(field), encodeTime(deadline));
  else if (oldDeadline !== 0) side.delete(fieldIndexKey(field));
  if (oldDeadline !== 0) side.delete(timeIndexKey(oldDeadline, field));
  if (deadline !== 0) side.set(timeIndexKey(deadline, field), '');
  return oldDeadline;
}

/** Returns the hash's earliest field deadline, or Infinity if there is none. */
export const earliestDeadline = (hash: Contents): number =>
  hasDeadlines(hash) ? timeAt(hash.side.at(0).key, 1) : Number.POSITIVE_INFINITY;

export const expiredCount = (hash: Contents, logTime: number): number =>
  hasDeadlines(hash) ? hash.side.rank(timeIndexKey(logTime + 1, '')) : 0;

/** The number of fields whose deadlines are still to come. */
export const pendingCount = (hash: Contents, logTime: number): number =>
  hash.side.size / 2 - expiredCount(hash, logTime);

export function isExpired(hash: Contents, field: string, logTime: number): boolean {
  const deadline = deadlineOfField(hash, field);
  return deadline !== 0 && deadline <= logTime;
}

/** Removes the `count` earliest deadlines, or fewer if their fields exceed `maxBytes`. Returns those fields. */
export function takeEarliest({ side }: Contents, count: number, maxBytes: number): string[] {
  const fields: string[] = [];
  let bytes = 0;
  for (const { key } of side.entries(0, count)) {
    fields.push(key.slice(1 + TIME_BYTES));
    bytes += key.length;
    if (bytes > maxBytes) break;
  }
  side.deleteRange(0, fields.length);
  side.deleteAll(fields.map(fieldIndexKey));
  return fields;
}
