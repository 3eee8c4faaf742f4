/**
 * What an import that follows a live Redis leaves in the cluster until it is finished: a key with its position, and
 * shifted dates.
 *
 * Only the source may expire a key. Otherwise a session that is renewed while the import lags would be lost. So each
 * date of a key or a hash field lies 95 years later here. Lifetimes are cut to 40 years before that, so that a shifted
 * date cannot be taken for a real one.
 */

/** It is in database 0 while an import is unfinished, and is no part of the data. */
export const POSITION_KEY = 'distributed:import';

export const isPositionKey = (database: number, key: string): boolean => database === 0 && key === POSITION_KEY;

const yearMs = 365 * 24 * 3_600_000;
export const SHIFT_MS = 95 * yearMs;
export const MAX_LIFETIME_MS = 40 * yearMs;

/** The date in the cluster for a date of the source. */
export const shifted = (dateMs: number, nowMs = Date.now()): number =>
  Math.min(dateMs, nowMs + MAX_LIFETIME_MS) + SHIFT_MS;

/** Every later date is a shifted one. It lies halfway between the two ranges, because a date may have passed. */
export const shiftedAfter = (nowMs = Date.now()): number => nowMs + (MAX_LIFETIME_MS + SHIFT_MS) / 2;
