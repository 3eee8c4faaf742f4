/** How the CLI and the web page show a record's TTL: as one more field, which a write takes away again. */

import { DistributedError } from '../core/errors.js';
import { parseIsoDate } from '../iso-date.js';
import type { Fields } from './layout.js';

export const expiresField = '#expires';

/** `ttlMs` is negative without a TTL, and counts from the date `nowMs`. */
export const withExpiry = (record: Fields, ttlMs: number, nowMs: number): Fields =>
  ttlMs < 0 ? record : { ...record, [expiresField]: new Date(nowMs + ttlMs).toJSON() };

/** Removes the field, and returns the TTL that it stands for at the date `nowMs`. */
export function takeTtl(record: Fields, nowMs: number): number | undefined {
  const date = record[expiresField] ?? undefined;
  delete record[expiresField];
  if (date === undefined) return undefined;
  const dateMs = parseIsoDate(`${date}`);
  if (!Number.isNaN(dateMs)) return dateMs - nowMs;
  throw new DistributedError('bad-value', `${expiresField} should be a time with a zone, such as 2030-01-31T12:00:00Z`);
}
