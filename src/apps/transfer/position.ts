/**
 * What an import that follows a live Redis leaves in the cluster until it is finished: a key with its position, and
 * shifted dates.
 *
 * Only the source may expire a key. Otherwise a session that is renewed while the import lags would be lost. So every
 * expiry date of a key or hash field is *shifted* 95 years into the future. TTLs are first capped at 40 years, so that
 * a shifted date cannot be mistaken for a real one.
 */
import { isLockKey } from '../../shared/protocol/lock-keys.js';

/** This key exists in database 0 while an import is unfinished. It is not part of the imported data. */
export const POSITION_KEY = 'distributed:import';

/** Whether a key is data. The position and the keys of locks are neither compared nor deleted as extra. */
export const isDataKey = (database: number, key: string): boolean =>
  !(database === 0 && key === POSITION_KEY) && !isLockKey(key);

const yearMs = 365 * 24 * 3_600_000;
export const SHIFT_MS = 95 * yearMs;
export const MAX_TTL_MS = 40 * yearMs;

/** Converts an expiry date in the source to the shifted date that the cluster stores. */
export const shifted = (dateMs: number, nowMs = Date.now()): number => Math.min(dateMs, nowMs + MAX_TTL_MS) + SHIFT_MS;

/** Dates after this count as shifted. The margin allows for an import that was abandoned years ago. */
export const shiftedAfter = (nowMs = Date.now()): number => nowMs + SHIFT_MS - 5 * yearMs;

/** The earliest and the latest shifted date that an import has written; empty if it has written none. */
export type DateSpan = readonly [] | readonly [earliestMs: number, latestMs: number];

/** Margin for the drift of expiry dates in the cluster, whose TTLs pause during short or unmeasured outages. */
const driftMs = yearMs / 2;

/**
 * The range of dates that `--finish` treats as shifted. It is as narrow as possible, because applications may already
 * be writing, and some use a TTL of decades to mean "never". `span` is undefined for an import begun by release 0.7.
 */
export function shiftedRange(span: DateSpan | undefined, nowMs = Date.now()): readonly [after: number, before: number] {
  if (!span) return [shiftedAfter(nowMs), nowMs + MAX_TTL_MS + SHIFT_MS + driftMs];
  return span.length === 0 ? [0, 0] : [span[0] - driftMs, span[1] + driftMs];
}

/** Returns a function that restores a date as `--finish` does, given the spans that the import has recorded. */
export function unshifter(spans: readonly (DateSpan | undefined)[], nowMs: number): (dateMs: number) => number {
  const ranges = spans.map((span) => shiftedRange(span, nowMs));
  return (dateMs) => (ranges.some(([after, before]) => dateMs > after && dateMs < before) ? dateMs - SHIFT_MS : dateMs);
}
