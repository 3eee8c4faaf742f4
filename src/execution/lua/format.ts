/** `string.format`, which is `printf` of C. */
import { integerAt, numberAt, textAt } from './arguments.js';
import type { Machine } from './machine.js';
import { BadArgument, digitsOf, LuaError, showNumber, toInteger, type Value } from './values.js';

/** Formats `%f` as C does. `toFixed` alone rounds halves up instead of to even, and uses exponents from 1e21. */
export function fixed(n: number, places: number): string {
  if (n >= 1e21) return BigInt(n) + (0).toFixed(places).slice(1);
  const isHalf = (n * 2 ** (places + 1)) % 2 === 1;
  const roundedDown = isHalf ? n.toFixed(places + 1).replace(/\.?5$/, '') : '';
  return /[02468]$/.test(roundedDown) ? roundedDown : n.toFixed(places);
}

function exponential(n: number, places: number): string {
  const [digits, power] = digitsOf(n, places + 1);
  const exponent = `${power < 0 ? '-' : '+'}${String(Math.abs(power)).padStart(2, '0')}`;
  return `${digits[0]}${places > 0 ? '.' : ''}${digits.slice(1)}e${exponent}`;
}

/** Formats `%e`, `%f` or `%g`. `hasAlternateFlag` is the `#` flag, which keeps the decimal point and trailing zeros. */
function floatText(letter: string, n: number, places: number, hasAlternateFlag: boolean): string {
  if (!Number.isFinite(n)) return Number.isNaN(n) ? 'nan' : 'inf';
  if (letter !== 'g') {
    const text = (letter === 'f' ? fixed : exponential)(n, places);
    return hasAlternateFlag && places === 0 ? text.replace(/\d+/, '$&.') : text;
  }
  const count = places || 1;
  if (!hasAlternateFlag) return showNumber(n, count);
  const [, power] = digitsOf(n, count);
  return power < -4 || power >= count ? floatText('e', n, count - 1, true) : floatText('f', n, count - 1 - power, true);
}

type Parts = readonly [prefix: string, rest: string];

const signOf = (isNegative: boolean, flags: string): string =>
  isNegative ? '-' : flags.includes('+') ? '+' : flags.includes(' ') ? ' ' : '';

function integerParts(letter: string, n: number, flags: string, minDigits = 1): Parts {
  const digits = (value: bigint, base: number) => (value === 0n ? '' : value.toString(base)).padStart(minDigits, '0');
  if (letter === 'd' || letter === 'i') {
    const value = toInteger(n);
    return [signOf(value < 0n, flags), digits(value < 0n ? -value : value, 10)];
  }
  const value = BigInt.asUintN(64, toInteger(n >= 2 ** 63 ? n - 2 ** 64 : n));
  const [prefix, base] = letter === 'x' ? ['0x', 16] : letter === 'o' ? ['0', 8] : ['', 10];
  return [flags.includes('#') && value > 0n ? prefix : '', digits(value, base)];
}

function numberText(letter: string, n: number, flags: string, width: number, precision: number | undefined): string {
  const lowerLetter = letter.toLowerCase();
  const isFloat = 'efg'.includes(lowerLetter);
  const [prefix, rest] = isFloat
    ? [
        signOf(!(n >= 0) || Object.is(n, -0), flags),
        floatText(lowerLetter, Math.abs(n), precision ?? 6, flags.includes('#')),
      ]
    : integerParts(lowerLetter, n, flags, precision);
  const isZeroPadded = /^[^-]*0[^-]*$/.test(flags) && (isFloat ? Number.isFinite(n) : precision === undefined);
  const text = prefix + (isZeroPadded ? rest.padStart(width - prefix.length, '0') : rest);
  return lowerLetter === letter ? text : text.toUpperCase();
}

/** What `%q` adds for each byte. */
const escapeBytes = Uint8Array.from({ length: 256 }, (_, code) =>
  code === 0 ? 3 : Number('"\\\n\r'.includes(String.fromCharCode(code))),
);

function quoted(text: string, machine: Machine): string {
  machine.step(2 * text.length);
  let bytes = text.length + 2;
  for (let at = 0; at < text.length; at++) bytes += escapeBytes[text.charCodeAt(at)] ?? 0;
  machine.checkStringLength(bytes);
  return `"${text
    .replace(/["\\\n]/g, '\\$&')
    .replace(/\r/g, '\\r')
    .replace(/\0/g, '\\000')}"`;
}

/** Truncates `%s` at the precision and at a zero byte. Lua skips this for a long string without a precision. */
function truncateAsC(text: string, precision: number | undefined): string {
  return precision === undefined && text.length >= 100 ? text : text.slice(0, precision).split('\0', 1)[0]!;
}

function formatOne(spec: string, args: readonly Value[], at: number, machine: Machine): string {
  const [, flags = '', width, places, letter = ''] = /^%([-+ #0]*)(\d{0,2})(?:\.(\d{0,2}))?(.?)/s.exec(spec)!;
  if (at > args.length) throw new BadArgument(at, 'no value');
  if (flags.length > 5) throw new LuaError('invalid format (repeated flags)');
  if (/\d/.test(letter)) throw new LuaError('invalid format (width or precision too long)');
  if (!/[cdiouxXeEfgGqs]/.test(letter)) throw new LuaError(`invalid option '%${letter}' to 'format'`);
  if (letter === 'q') return quoted(textAt(args, at), machine);
  const precision = places === undefined ? undefined : Number(places);
  let text: string;
  if (letter === 's') text = truncateAsC(textAt(args, at), precision);
  else if (letter === 'c') text = truncateAsC(String.fromCharCode(integerAt(args, at) & 0xff), 1);
  else text = numberText(letter, numberAt(args, at), flags, Number(width), precision);
  return flags.includes('-') ? text.padEnd(Number(width)) : text.padStart(Number(width));
}

export function format(args: readonly Value[], machine: Machine): string {
  let [at, bytes] = [1, textAt(args, 1).length];
  machine.step(textAt(args, 1).length);
  return textAt(args, 1).replace(/%[-+ #0]*\d{0,2}(?:\.\d{0,2})?.?/gs, (spec) => {
    const part = spec === '%%' ? '%' : formatOne(spec, args, ++at, machine);
    machine.step(30 + (part.length >> 3));
    bytes += part.length - spec.length;
    machine.checkStringLength(bytes);
    return part;
  });
}
