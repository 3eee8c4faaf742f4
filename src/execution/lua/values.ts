/**
 * Values of Lua 5.1 as JavaScript has them: nil is undefined, a string is bytes as Latin-1 text, a number is a double,
 * as in Lua 5.1 itself.
 */
import { addCost } from '../budget/deferred-cost.js';
import { LuaTable, type Value } from './table.js';

export { type LuaFunction, LuaTable, type Value } from './table.js';

/**
 * An error that a script can catch; its value is usually a string. It does not extend Error, because a stack trace
 * costs hundreds of steps, and a script may throw and catch in a loop.
 */
export class LuaError {
  value: Value;
  /** True if the message already has its location prefix, or must not get one. */
  hasLocation: boolean;
  constructor(value: Value, hasLocation = false) {
    this.value = value;
    this.hasLocation = hasLocation;
  }
}

/** An invalid argument to a library function. The machine adds the name by which the function was called. */
export class BadArgument extends LuaError {
  readonly at: number;
  constructor(at: number, what: string) {
    super(what);
    this.at = at;
  }
}

export function typeOf(value: Value): string {
  if (value === undefined) return 'nil';
  if (value === null) return 'userdata';
  if (value instanceof LuaTable) return 'table';
  return typeof value;
}

/** Whether a value is text, or a number, which Lua takes for text. */
export const isText = (value: Value): value is string | number =>
  typeof value === 'string' || typeof value === 'number';

export const isTrue = (value: Value): boolean => value !== undefined && value !== false;

/**
 * The first digits of a positive number, and its power of ten. Halves go to the even digit, as in C; JavaScript rounds
 * them up.
 */
export function digitsOf(n: number, count: number): readonly [digits: string, power: number] {
  addCost(50);
  const shown = (places: number) => n.toExponential(places).replace('.', '').split('e') as [string, string];
  const isHalf = /[02468]5$/.test(shown(count)[0]) && /^50*$/.test(shown(100)[0].slice(count));
  const [digits, power] = shown(isHalf ? count : count - 1);
  return [digits.slice(0, count), Number(power)];
}

/** Formats a number like C's `%.14g`, or with `count` significant digits. */
export function showNumber(n: number, count = 14): string {
  if (Number.isSafeInteger(n)) {
    const text = Object.is(n, -0) ? '-0' : String(n);
    if (text.length <= (text[0] === '-' ? count + 1 : count)) return text;
  }
  // JavaScript does not expose the sign of NaN. On x86, 0/0 is negative.
  if (Number.isNaN(n)) return '-nan';
  if (!Number.isFinite(n)) return n > 0 ? 'inf' : '-inf';
  const sign = n < 0 ? '-' : '';
  const [digits, power] = digitsOf(Math.abs(n), count);
  const trimZeros = (text: string) => text.replace(/\.?0*$/, '');
  if (power >= -4 && power < count) {
    const paddedDigits = power < 0 ? '0'.repeat(-power) + digits : digits;
    const point = Math.max(power, 0) + 1;
    return sign + trimZeros(`${paddedDigits.slice(0, point)}.${paddedDigits.slice(point)}`);
  }
  const shown = String(Math.abs(power)).padStart(2, '0');
  return `${sign}${trimZeros(`${digits[0]}.${digits.slice(1)}`)}e${power < 0 ? '-' : '+'}${shown}`;
}

/** Casts to a 64-bit integer as C does: a number that overflows becomes INT64_MIN. */
export function toInteger(n: number): bigint {
  return Math.abs(n) < 2 ** 63 ? BigInt(Math.trunc(n)) : -(2n ** 63n);
}

/** C's `pow`. JavaScript differs for a base of 1 or -1, and in the rounding of values such as 10^-4. */
export function raise(base: number, exponent: number): number {
  if (base === 1 || (base === -1 && Math.abs(exponent) === Number.POSITIVE_INFINITY)) return 1;
  const isReciprocal = exponent < 0 && Number.isInteger(base) && Number.isSafeInteger(base ** -exponent);
  return isReciprocal && Number.isInteger(exponent) ? 1 / base ** -exponent : base ** exponent;
}

/** Converts a value to a number as Lua does. Returns undefined if it is not numeric. */
export function toNumber(value: Value): number | undefined {
  if (typeof value === 'number') return value;
  if (typeof value !== 'string') return undefined;
  addCost(value.length >> 4);
  if (/^-?\d+$/.test(value)) return Number(value);
  addCost(10);
  const text = value.replace(/^[ \t-\r]+|(?<![ \t-\r])[ \t-\r]+$/g, '');
  if (/^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(text)) return Number(text);
  // The C library of Redis parses `inf` and `nan` too.
  const nonFiniteMatch = /^([+-]?)(?:(inf(?:inity)?)|nan)$/i.exec(text);
  if (nonFiniteMatch) return nonFiniteMatch[2] ? Number(`${nonFiniteMatch[1]}Infinity`) : Number.NaN;
  const hex = /^([+-]?)(0x[\da-f]+)$/i.exec(text);
  return hex ? Number(hex[2]) * (hex[1] === '-' ? -1 : 1) : undefined;
}

export function toText(value: Value): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return showNumber(value);
  if (value === undefined) return 'nil';
  return typeof value === 'boolean' ? String(value) : `${typeOf(value)}: 0x0`;
}
