/** The scores of sorted sets: doubles as C reads and prints them, and as 8 bytes that sort like the numbers. */
import { addCost, read } from '../../lua/deferred-cost.js';
import { showNumber } from '../../lua/values.js';
import { parse } from './long-double.js';

export const SCORE_BYTES = 8;
const view = new DataView(new ArrayBuffer(SCORE_BYTES));

/** Big-endian, with the sign bit of a positive number set and all bits of a negative one inverted. -0 becomes 0. */
export function scoreBytes(score: number): string {
  view.setFloat64(0, score + 0);
  const sign = view.getInt32(0) >> 31;
  const high = view.getInt32(0) ^ (sign | 0x80000000);
  const low = view.getInt32(4) ^ sign;
  return (
    String.fromCharCode(high >>> 24, (high >>> 16) & 255, (high >>> 8) & 255, high & 255) +
    String.fromCharCode(low >>> 24, (low >>> 16) & 255, (low >>> 8) & 255, low & 255)
  );
}

const wordAt = (bytes: string, at: number): number =>
  (bytes.charCodeAt(at) << 24) |
  (bytes.charCodeAt(at + 1) << 16) |
  (bytes.charCodeAt(at + 2) << 8) |
  bytes.charCodeAt(at + 3);

/** The score that `bytes` begin with. */
export function scoreIn(bytes: string): number {
  const high = wordAt(bytes, 0);
  const sign = ~high >> 31;
  view.setInt32(0, high ^ (sign | 0x80000000));
  view.setInt32(4, wordAt(bytes, 4) ^ sign);
  return view.getFloat64(0);
}

/** As `%.17g`. */
export function showScore(score: number): string {
  // Job queues pack a time and a counter into integers beyond 2^53.
  const isLongInteger = Math.abs(score) > Number.MAX_SAFE_INTEGER && Math.abs(score) < 1e17;
  return isLongInteger ? score.toFixed(0) : showNumber(score, 17);
}

const decimal = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;

/** As `strtod`, if it takes the whole text; NaN otherwise. */
function numberOf(text: string): number {
  addCost(2 + (text.length >> 4));
  if (decimal.test(read(text))) return Number(text);
  const sign = text[0] === '-' ? -1 : 1;
  if (/^[+-]?inf(?:inity)?$/i.test(text)) return sign * Number.POSITIVE_INFINITY;
  const hex = /^[+-]?0x/i.test(text) ? parse(text) : undefined;
  if (!hex) return Number.NaN;
  // In two halves, because the power alone may be out of range.
  const half = hex.exponent >> 1;
  return hex.mantissa === 0n ? sign * 0 : Number(hex.mantissa) * 2 ** half * 2 ** (hex.exponent - half);
}

/** A score or a weight; NaN: the text is none, or its digits overflow or underflow. */
export function scoreOf(text: string): number {
  const score = numberOf(text);
  if (score === 0 && text.length > 1) return /^[+-]?(?:[0.]*[1-9]|0x[0.]*[1-9a-f])/i.test(text) ? Number.NaN : score;
  return Number.isFinite(score) || /inf/i.test(text) ? score : Number.NaN;
}

/** The bound of a range, which Redis reads more leniently: after spaces, up to a zero byte, and empty as 0. */
export function boundOf(text: string): number {
  const end = text.indexOf('\0');
  const digits = end < 0 ? text : text.slice(0, end);
  return digits === '' ? 0 : numberOf(digits.replace(/^[ \t-\r]+/, ''));
}
