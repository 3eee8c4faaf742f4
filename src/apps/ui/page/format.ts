/** Formats and parses numbers, times, keys and values. */
import type { Bytes } from '../api.js';

export const count = (n: number): string => Math.round(n).toLocaleString('en-US');
export const counted = (n: number, one: string, many = `${one}s`): string => `${count(n)} ${n === 1 ? one : many}`;
/** Formats a number with about three significant digits. */
export const rounded = (n: number): string => (n >= 100 ? count(n) : String(Number(n.toPrecision(n < 1 ? 2 : 3))));
export const elapsed = (ms: number): string => (ms < 1000 ? `${rounded(ms)} ms` : `${rounded(ms / 1000)} s`);
export const clock = (time: number): string => new Date(time).toLocaleTimeString('en-GB');
const dateFields = { year: 'numeric', month: '2-digit', day: '2-digit', hour: '2-digit', minute: '2-digit' } as const;
/** The Swedish format is that of ISO 8601. With its zone and milliseconds, a date can be typed back in. */
export const dateTime = (time: number): string =>
  new Date(time)
    .toLocaleString('sv', { ...dateFields, second: '2-digit', fractionalSecondDigits: 3, timeZoneName: 'shortOffset' })
    .replace('−', '-')
    .replace(',', '.');

export function size(bytes: number): string {
  const power = bytes < 1024 ? 0 : Math.min(4, Math.floor(Math.log2(bytes) / 10));
  return `${rounded(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

export function duration(ms: number): string {
  const seconds = Math.max(0, Math.ceil(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${count(Math.round(seconds / 86_400))} d`;
}

/** Matches control, zero-width and bidi characters, and non-UTF-8 bytes, but not the emoji joiner. */
const invisible = String.raw`[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}\u00ad\u200b\u2060\ufeff]`;
/** For `split`: every second part is a run of invisible characters. */
export const invisibleInLine = new RegExp(`(${invisible}+)`, 'u');
export const invisibleInBlock = new RegExp(`((?:(?![\\n\\t])${invisible})+)`, 'u');

const shortEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };
export const escapes = (run: string): string =>
  run.replace(/./gs, (unit) => shortEscapes[unit] ?? `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);

/** A JSON string without invisible characters, as the line protocol takes it. */
export const quoted = (bytes: Bytes): string => JSON.stringify(bytes).replace(new RegExp(invisible, 'gu'), escapes);

/** Parses JSON, or returns undefined if the text is invalid. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** The content of a JSON string; undefined for any other text. */
export function unquoted(text: string): Bytes | undefined {
  const value = tryParseJson(text);
  return typeof value === 'string' ? value : undefined;
}

/** Parses a typed key or prefix: as a JSON string if it is in double quotes, otherwise literally. */
export const fromInput = (text: string): Bytes => unquoted(text) ?? text;
export const toInput = (key: Bytes): string =>
  invisibleInLine.test(key) || fromInput(key) !== key ? quoted(key) : key;

const maxIndent = 16;

/**
 * Indents a JSON object or array; undefined for any other text. Only white space changes, so that large numbers,
 * escapes and repeated names appear as they are stored.
 */
export function indented(text: string): string | undefined {
  if (!/^\s*[[{]/.test(text) || tryParseJson(text) === undefined) return undefined;
  let depth = 0;
  const newLine = (step: number): string => {
    depth += step;
    return `\n${'  '.repeat(Math.min(depth, maxIndent))}`;
  };
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\[\s*\]|\{\s*\}|[[\]{},:]|\s+/g, (token) => {
    if (token === '[' || token === '{') return token + newLine(1);
    if (token === ']' || token === '}') return newLine(-1) + token;
    if (token === ',') return token + newLine(0);
    return token === ':' ? ': ' : token.trim();
  });
}
