/** Dates in files. The time zone is required, so that a date means the same moment on every machine. */

export const isoDate = /^((?:[+-]\d{2})?\d{4}-\d\d-(\d\d))[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d))$/i;

/** NaN for other text, and for a date that does not exist. */
export function parseIsoDate(text: string): number {
  const [, date, day, time = ''] = isoDate.exec(text) ?? [];
  // `Date.parse` takes February 30 for a day in March.
  const exists = new Date(`${date}T00:00Z`).getUTCDate() === Number(day);
  return exists ? Date.parse(`${date}T${time.toUpperCase()}`) : Number.NaN;
}
