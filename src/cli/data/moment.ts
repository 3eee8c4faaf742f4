/** Parses the dates and periods of continuous backups and of history. */
import { InvalidArgumentError } from 'commander';
import type { Moment } from '../../client/history/history.js';
import { hasUnit, msByUnit, parseDuration } from '../duration.js';

/** A longer period could reach back beyond the range of a `Date`. */
const maxPeriodMs = 10_000 * msByUnit.w;
const datePattern = /^(?:(\d{4}-\d\d-\d\d)(?:[T ]|$))?(?:(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?)? ?(.*)$/i;
const zonePattern = /^(?:Z|UTC|GMT|(?:UTC|GMT)?([+-])(\d\d?):?(\d\d)?)$/i;
const momentForm = 'a date such as 2030-01-31T14:04Z, or 10m for ten minutes ago';

function parsePeriod(text: string): number | undefined {
  const ms = Math.round(parseDuration(text));
  return hasUnit(text) && ms <= maxPeriodMs ? ms : undefined;
}

const agoMsOf = (text: string): number | undefined => (text === 'now' ? 0 : parsePeriod(text.replace(/ ago$/, '')));

function refuseMonths(text: string, ms: number): void {
  if (/^[\d.]+ ?m( ago)?$/.test(text) && ms < msByUnit.h)
    throw new InvalidArgumentError('It could be minutes or months; write 3 minutes as 3min, and 3 months as 90d.');
}

/** A period such as 12h or 7d, in ms. 3ms and 3m are refused, because they are more likely meant as months. */
export function period(text: string): number {
  const ms = parsePeriod(text);
  if (ms === undefined || ms < msByUnit.s)
    throw new InvalidArgumentError('It should be a time with its unit, such as 12h or 7d; write 3 months as 90d.');
  refuseMonths(text, ms);
  return ms;
}

/** Parses `2030-01-31T14:04Z`, `14:04Z` (within the last 24 hours) or `10m` (ago) into Unix milliseconds. */
export const moment = (text: string): number => momentAt(text, Date.now());

export const whenForm = 'a revision, a date such as 2030-01-31T14:04Z, a period such as "2h ago", or now';

/** Parses a revision, a period or a date. Only the cluster's clock decides what is past (`resolveMoment`). */
export function when(text: string): Moment {
  if (/^\d{1,15}$/.test(text.trim())) return Number(text);
  const agoMs = agoMsOf(text.trim());
  return agoMs === undefined ? new Date(momentAt(text, Date.now(), whenForm)) : { agoMs };
}

/** Like `when`, for a command that erases. */
export function unambiguousWhen(text: string): Moment {
  refuseMonths(text.trim(), agoMsOf(text.trim()) ?? 0);
  return when(text);
}

export function momentAt(input: string, nowMs: number, form = momentForm): number {
  const text = input
    .trim()
    // Go adds the zone's name to its offset, and a monotonic clock.
    .replace(/^(\d{4}-.* [+-]\d{4}) [\w+-]+( m=[+-][\d.]+)?$/, '$1')
    // systemd begins with the weekday, and names the local zone.
    .replace(
      /^[a-z]{3} (\d{4}-\S+) (\S+) (\S+)$/i,
      (_, day, time, zone) => `${day} ${time} ${localOffset(`${day}T${time}`, zone)}`,
    );
  const agoMs = agoMsOf(text);
  if (agoMs !== undefined) return nowMs - agoMs;
  const [, day, time, seconds = '', zone = ''] = datePattern.exec(text) ?? [];
  if (day === undefined && time === undefined) return parseTextualDate(text, form);
  // Reject am/pm here, because the time zone hint below would drop it and suggest the wrong time.
  if (/^[ap]\.?m\b/i.test(zone)) throw new InvalidArgumentError('It should use the 24-hour clock, as in 14:04Z.');
  const offset = offsetOf(zone, `${day ? `${day}T` : ''}${time ?? '00:00'}${seconds}`);
  const date = day ?? new Date(nowMs).toISOString().slice(0, 10);
  const ms = Date.parse(`${date}T${(time ?? '00:00').padStart(5, '0')}${seconds.replace(',', '.')}Z`);
  // Check the round trip, because `Date.parse` accepts February 30 as a day in March.
  if (Number.isNaN(ms) || !new Date(ms).toISOString().startsWith(date))
    throw new InvalidArgumentError('There is no such date.');
  const dayMs = msByUnit.d;
  return day ? ms - offset : ms - offset + Math.floor((nowMs - ms + offset) / dayMs) * dayMs;
}

/** Abbreviations are ambiguous, so only that of this machine's zone becomes an offset. */
function localOffset(localDate: string, zone: string): string {
  const nameIn = (locale: string, timeZoneName: 'short' | 'shortOffset'): string =>
    new Date(localDate).toLocaleString(locale, { timeZoneName }).split(' ').at(-1)!;
  const isLocal = ['en-US', 'en-GB', 'en-IN', 'en-AU'].some((locale) => nameIn(locale, 'short') === zone);
  return isLocal ? nameIn('en-US', 'shortOffset') : zone;
}

/** Returns the zone's offset in ms. `localDateText` is the date without its zone, for the error message. */
function offsetOf(zone: string, localDateText: string): number {
  const [isZone, sign, hours = '0', minutes = '0'] = zonePattern.exec(zone) ?? [];
  if (isZone && Number(hours) <= 14 && Number(minutes) < 60)
    return (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
  const fault = zone === '' ? 'It has no time zone' : `'${zone}' is not a known time zone`;
  throw new InvalidArgumentError(
    `${fault}; write ${localDateText}Z for UTC, or an offset as in ${localDateText}+01:00.`,
  );
}

/** Parses the date formats of `date -u`, `date -R`, git and HTTP. */
function parseTextualDate(text: string, form: string): number {
  const isComplete =
    /^[a-z]{3},? .*\b\d{4}\b/i.test(text) && /\d:\d\d ([AP]M |\d{4} )?(UTC|GMT|[+-]\d{4})\b/.test(text);
  const ms = isComplete ? Date.parse(text) : Number.NaN;
  if (Number.isNaN(ms)) throw new InvalidArgumentError(`It should be ${form}.`);
  // A day beyond the end of its month would overflow into the next one.
  const [day] = /\b\d\d?\b/.exec(text)!;
  const inItsZone = new Date(Date.parse(text.replace(/(UTC|GMT)?[+-]\d{4}\b/, 'UTC')));
  if (inItsZone.getUTCDate() !== Number(day)) throw new InvalidArgumentError('There is no such date.');
  return ms;
}
