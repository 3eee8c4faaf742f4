/** The scores of sorted sets: doubles as Redis reads and prints them, and as 8 bytes that sort like the numbers. */
import { addCost, read } from '../../budget/deferred-cost.js';
import { parse } from './long-double.js';

export const SCORE_BYTES = 8;
const view = new DataView(new ArrayBuffer(SCORE_BYTES));

/** Encodes a score as sortable big-endian bytes: sets the sign bit if positive, else inverts all bits. -0 becomes 0. */
export function scoreBytes(score: number): string {
  view.setFloat64(0, score + 0);
  const sign = view.getInt32(0) >> 31;
  const high = view.getInt32(0) ^ (sign | 0x80000000);
  const low = view.getInt32(4) ^ sign;
  return String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 255,
    (high >>> 8) & 255,
    high & 255,
    low >>> 24,
    (low >>> 16) & 255,
    (low >>> 8) & 255,
    low & 255,
  );
}

const wordAt = (bytes: string, at: number): number =>
  (bytes.charCodeAt(at) << 24) |
  (bytes.charCodeAt(at + 1) << 16) |
  (bytes.charCodeAt(at + 2) << 8) |
  bytes.charCodeAt(at + 3);

/** Decodes the score in the first 8 bytes of `bytes`. */
export function scoreIn(bytes: string): number {
  const high = wordAt(bytes, 0);
  const sign = ~high >> 31;
  view.setInt32(0, high ^ (sign | 0x80000000));
  view.setInt32(4, wordAt(bytes, 4) ^ sign);
  return view.getFloat64(0);
}

/**
 * A double as Redis prints it since 7.2: integers up to 2^62 in full, and other numbers with the fewest digits that
 * read back exactly.
 */
export function showDouble(value: number): string {
  if (Number.isSafeInteger(value)) return Object.is(value, -0) ? '-0' : String(value);
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'nan' : value > 0 ? 'inf' : '-inf';
  const magnitude = Math.abs(value);
  // Job queues pack a time and a counter into integers beyond 2^53.
  if (magnitude > Number.MAX_SAFE_INTEGER && magnitude <= 2 ** 62) return value.toFixed(0);
  addCost(20);
  if (magnitude >= 1e-3 && magnitude < 1e4) return String(value);
  // Outside that range, Redis uses an exponent if a number needs more than six decimal places or more than seven
  // trailing zeros.
  const scientificText = value.toExponential();
  const [mantissa, exponent] = scientificText.split('e') as [string, string];
  const [integerDigits, fraction = ''] = mantissa.split('.') as [string, string?];
  const trailingZeros = Number(exponent) - fraction.length;
  if (trailingZeros < -6 || trailingZeros > 7) return scientificText;
  return trailingZeros < 0 ? String(value) : integerDigits + fraction + '0'.repeat(trailingZeros);
}

const decimalPattern = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;

/** Fast path for typical scores (counts and times). Returns -1 unless the text is 1 to 15 digits. */
function digitsOf(text: string): number {
  if (text === '' || text.length > 15) return -1;
  let number = 0;
  for (let i = 0; i < text.length; i++) {
    const digit = text.charCodeAt(i) - 48;
    if (digit < 0 || digit > 9) return -1;
    number = 10 * number + digit;
  }
  return number;
}

/** Parses like `strtod`. Returns NaN unless the whole text is a number. */
function numberOf(text: string): number {
  addCost(2 + (text.length >> 4));
  const digits = digitsOf(text);
  if (digits >= 0) return digits;
  if (decimalPattern.test(read(text))) return Number(text);
  const sign = text[0] === '-' ? -1 : 1;
  if (/^[+-]?inf(?:inity)?$/i.test(text)) return sign * Number.POSITIVE_INFINITY;
  const hex = /^[+-]?0x/i.test(text) ? parse(text) : undefined;
  if (!hex) return Number.NaN;
  // Apply the exponent in two halves, because the power alone may be out of range.
  const halfExponent = hex.exponent >> 1;
  return hex.mantissa === 0n ? sign * 0 : Number(hex.mantissa) * 2 ** halfExponent * 2 ** (hex.exponent - halfExponent);
}

/** Parses a score or weight. Returns NaN if the text is invalid, overflows or underflows. */
export function scoreOf(text: string): number {
  const score = numberOf(text);
  if (score === 0 && text.length > 1) return /^[+-]?(?:[0.]*[1-9]|0x[0.]*[1-9a-f])/i.test(text) ? Number.NaN : score;
  return Number.isFinite(score) || /inf/i.test(text) ? score : Number.NaN;
}

/** Parses a range bound as leniently as Redis: skips leading spaces, stops at a zero byte, reads empty as 0. */
export function boundOf(text: string): number {
  const end = text.indexOf('\0');
  const digits = end < 0 ? text : text.slice(0, end);
  return digits === '' ? 0 : numberOf(digits.replace(/^[ \t-\r]+/, ''));
}
