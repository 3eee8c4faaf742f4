/** `--until` takes dates as people type them, and never guesses a zone. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { momentAt, period } from '../../../src/cli/data/moment.js';

const nowMs = Date.parse('2030-01-31T15:00Z');

it.each([
  ['2030-01-31T14:04Z', '2030-01-31T14:04Z'],
  ['2030-01-31T14:04:05.678Z', '2030-01-31T14:04:05.678Z'],
  ['2030-01-31 14:04:05 UTC', '2030-01-31T14:04:05Z'],
  ['2030-01-31 9:04 +0530', '2030-01-31T03:34Z'],
  ['2030-01-31T14:04:05,5-08:00', '2030-01-31T22:04:05.500Z'],
  ['2030-01-31 UTC', '2030-01-31T00:00Z'],
  ['14:04Z', '2030-01-31T14:04Z'],
  ['16:04Z', '2030-01-30T16:04Z'],
  ['0:30+10', '2030-01-31T14:30Z'],
  ['Thu Jan 31 14:04:05 UTC 2030', '2030-01-31T14:04:05Z'],
  ['Thu, 31 Jan 2030 14:04:05 +0100', '2030-01-31T13:04:05Z'],
  ['Thu Jan 31 02:04:05 PM UTC 2030', '2030-01-31T14:04:05Z'],
  ['Fri, 01 Feb 2030 00:04:05 +1100', '2030-01-31T13:04:05Z'],
  ['Thu Jan 31 14:04:05 2030 +0100', '2030-01-31T13:04:05Z'],
  ['Fri Feb 1 00:04:05 2030 +1100', '2030-01-31T13:04:05Z'],
  ['2030-01-31 14:04:05.678901234 +0100 CET m=+0.001', '2030-01-31T13:04:05.678Z'],
  ['2030-01-31 14:04:05 -0300 -03', '2030-01-31T17:04:05Z'],
  ['Thu 2030-01-31 14:04:05 UTC', '2030-01-31T14:04:05Z'],
  ['now', '2030-01-31T15:00Z'],
  ['1h30m', '2030-01-31T13:30Z'],
  ['1h 30min ago', '2030-01-31T13:30Z'],
  ['10m', '2030-01-31T14:50Z'],
  ['2 days ago', '2030-01-29T15:00Z'],
])('parses %s', (text, date) => {
  expect(momentAt(text, nowMs)).toBe(Date.parse(date));
});

it.each([
  ['2030-01-31 14:04', /no time zone; write 2030-01-31T14:04Z/],
  ['2030-01-31 14:04:05.678', /write 2030-01-31T14:04:05.678Z/],
  ['2:04 PM UTC', /24-hour clock/],
  ['2030-01-31', /no time zone/],
  ['14:04 CET', /'CET' is not a known time zone/],
  ['2030-02-30T14:04Z', /no such date/],
  ['Wed Feb 30 23:58:17 UTC 2030', /no such date/],
  ['25:00Z', /no such date/],
  ['10', /such as/],
  ['Thu Jan 31 14:04:05 2030', /such as/],
])('refuses %s', (text, message) => {
  expect(() => momentAt(text, nowMs)).toThrow(message);
});

it("takes systemd's name of a zone only if it is that of this machine", () => {
  vi.stubEnv('TZ', 'Europe/Berlin');
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(momentAt('Thu 2030-01-31 14:04:05 CET', nowMs)).toBe(Date.parse('2030-01-31T13:04:05Z'));
  expect(() => momentAt('Thu 2030-01-31 14:04:05 CST', nowMs)).toThrow(/not a known time zone/);
});

it('requires a unit in a duration', () => {
  expect(period('7d')).toBe(7 * 86_400_000);
  for (const text of ['7', '0d', '7ms']) expect(() => period(text)).toThrow(/with its unit/);
});

it('a period refuses m below an hour, where it may mean months', () => {
  for (const text of ['3m', '1.5m', '12 m', '59m']) expect(() => period(text)).toThrow(/3 months as 90d/);
  expect(['180s', '3min', '60m'].map(period)).toEqual([180_000, 180_000, 3_600_000]);
});
