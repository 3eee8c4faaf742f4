/** The notation of durations, which is the same for all flags. */

export const msByUnit = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 } as const;
type Unit = keyof typeof msByUnit;

const number = String.raw`\d{1,9}(?:\.\d{1,3})?`;
const term = `(${number}) ?(ms|seconds?|secs?|s|minutes?|mins?|m|hours?|h|days?|d|weeks?|w)`;

/** Converts 500ms, 1h30m or 7 days to milliseconds, which is also the unit of a bare number. NaN for other text. */
export function parseDuration(text: string): number {
  if (new RegExp(`^${number}$`).test(text)) return Number(text);
  if (!new RegExp(`^${term}(?: ?${term})*$`).test(text)) return Number.NaN;
  const terms = [...text.matchAll(new RegExp(term, 'g'))];
  return terms.reduce(
    (ms, [, count, unit]) => ms + Number(count) * msByUnit[(unit === 'ms' ? unit : unit![0]) as Unit],
    0,
  );
}

export const hasUnit = (text: string): boolean => /[a-z]$/.test(text);

/** Formats a duration in the largest unit up to days that divides it. */
export function formatDuration(ms: number): string {
  const unit = (['d', 'h', 'm', 's'] as const).find((one) => ms % msByUnit[one] === 0) ?? 'ms';
  return `${ms / msByUnit[unit]}${unit}`;
}
