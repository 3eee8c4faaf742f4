/**
 * What an import that follows a live Redis leaves in the cluster until it is finished: a key with its position, and
 * shifted dates.
 *
 * Only the source may expire a key. Otherwise a session that is renewed while the import lags would be lost. So each
 * date of a key or a hash field lies 95 years later here. TTLs are cut to 40 years before that, so that a shifted
 * date cannot be taken for a real one.
 */

/** This key exists in database 0 while an import is unfinished. It is not part of the imported data. */
export const POSITION_KEY = 'distributed:import';

export const isPositionKey = (database: number, key: string): boolean => database === 0 && key === POSITION_KEY;

const yearMs = 365 * 24 * 3_600_000;
export const SHIFT_MS = 95 * yearMs;
export const MAX_TTL_MS = 40 * yearMs;

/** The date in the cluster for a date of the source. */
export const shifted = (dateMs: number, nowMs = Date.now()): number => Math.min(dateMs, nowMs + MAX_TTL_MS) + SHIFT_MS;

/** Dates after this count as shifted. The margin allows for an import that was abandoned years ago. */
export const shiftedAfter = (nowMs = Date.now()): number => nowMs + SHIFT_MS - 5 * yearMs;

/** The earliest and the latest shifted date that an import has written; empty if it has written none. */
export type DateSpan = readonly [] | readonly [earliestMs: number, latestMs: number];

/** Dates in the cluster drift, because time without a leader does not count towards a TTL. */
const driftMs = yearMs / 2;

/**
 * The dates that `--finish` takes for shifted ones. Programs may already write by then, and some set a TTL of decades
 * to mean "never", so the range is as narrow as possible. A position of 0.7 has no span.
 */
export function shiftedRange(span: DateSpan | undefined, nowMs = Date.now()): readonly [after: number, before: number] {
  if (!span) return [shiftedAfter(nowMs), nowMs + MAX_TTL_MS + SHIFT_MS + driftMs];
  return span.length === 0 ? [0, 0] : [span[0] - driftMs, span[1] + driftMs];
}
