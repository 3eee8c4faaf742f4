/**
 * Emulates the x86 `long double` of Redis' INCRBYFLOAT: a 64-bit mantissa, parsed like `strtold` and printed with up to
 * 17 decimals. JavaScript numbers have only 53 bits, so their sums would print differently.
 */

import { addCost } from '../../budget/deferred-cost.js';

/** The number `mantissa * 2 ** exponent`. An infinite one has an infinite exponent. */
export interface LongDouble {
  readonly mantissa: bigint;
  readonly exponent: number;
}

const mantissaBits = 64;
/** Numbers overflow at 2 to this power. */
const maxExponent = 16_384;
/** 2 to this power is the smallest number above 0. */
const minExponent = -16_445;
const decimals = 17;
/** The maximum length of a string that can be parsed as a number. */
export const maxNumberLength = 5_119;
/** Powers of ten beyond this make every number infinite or 0, and are not computed. */
const maxPowerOfTen = 10_000;

const infinite = (sign: bigint): LongDouble => ({ mantissa: sign, exponent: Number.POSITIVE_INFINITY });

export function isFiniteNumber({ exponent }: LongDouble): boolean {
  return exponent !== Number.POSITIVE_INFINITY;
}

function bitsOf(n: bigint): number {
  const bits = n === 0n ? 0 : (n < 0n ? -n : n).toString(2).length;
  // Charge by bit length, because a short input such as 1e4900 produces numbers with thousands of bits.
  addCost(2 * bits);
  return bits;
}

/** Divides non-negative integers, rounding half to even. */
function divide(n: bigint, d: bigint): bigint {
  const quotient = n / d;
  const twiceRemainder = 2n * (n % d);
  return twiceRemainder > d || (twiceRemainder === d && quotient % 2n === 1n) ? quotient + 1n : quotient;
}

/** The nearest number to `sign * n / d * 2 ** exponent`. */
function roundToLongDouble(sign: bigint, n: bigint, d: bigint, exponent: number): LongDouble {
  if (n === 0n) return { mantissa: 0n, exponent: 0 };
  const estimatedShift = bitsOf(n) - bitsOf(d) - mantissaBits;
  // The quotient has as many bits as the mantissa, or one more.
  const scale = (shiftBits: number) =>
    shiftBits > 0 ? divide(n, d << BigInt(shiftBits)) : divide(n << BigInt(-shiftBits), d);
  let by = estimatedShift;
  if (bitsOf(by > 0 ? n / (d << BigInt(by)) : (n << BigInt(-by)) / d) > mantissaBits) by++;
  const mantissa = scale(by);
  if (bitsOf(mantissa) + by + exponent > maxExponent) return infinite(sign);
  return { mantissa: sign * mantissa, exponent: by + exponent };
}

/** Parses a number. Returns undefined if the text is invalid. */
export function parse(text: string): LongDouble | undefined {
  if (text.length > maxNumberLength) return undefined;
  const [, minus, unsignedText] = /^(?:\+|(-))?(.+)$/s.exec(text) ?? [];
  if (unsignedText === undefined) return undefined;
  const sign = minus === undefined ? 1n : -1n;
  if (/^inf(inity)?$/i.test(unsignedText)) return infinite(sign);
  const hexMatch = /^0x([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i.exec(unsignedText);
  const [, integerDigits = '', fractionDigits = '', power = '0'] =
    hexMatch ?? /^(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i.exec(unsignedText) ?? [];
  const digits = integerDigits + fractionDigits;
  if (digits === '') return undefined;
  const n = BigInt(hexMatch ? `0x${digits}` : digits);
  if (hexMatch) return inRange(roundToLongDouble(sign, n, 1n, clampPower(Number(power)) - 4 * fractionDigits.length));
  const powerOfTen = clampPower(Number(power)) - fractionDigits.length;
  return inRange(
    powerOfTen < 0
      ? roundToLongDouble(sign, n, 10n ** BigInt(-powerOfTen), 0)
      : roundToLongDouble(sign, n * 10n ** BigInt(powerOfTen), 1n, 0),
  );
}

/** As in Redis, a number that overflows or underflows is invalid. */
function inRange(number: LongDouble): LongDouble | undefined {
  const isTooSmall = number.mantissa !== 0n && bitsOf(number.mantissa) + number.exponent < minExponent;
  return isFiniteNumber(number) && !isTooSmall ? number : undefined;
}

function clampPower(power: number): number {
  return Math.max(-maxPowerOfTen, Math.min(maxPowerOfTen, power));
}

/** Adds two finite numbers, rounding to the nearest long double. */
export function add(a: LongDouble, b: LongDouble): LongDouble {
  const exponent = Math.min(a.exponent, b.exponent);
  const sum = alignedMantissa(a, exponent) + alignedMantissa(b, exponent);
  return sum < 0n ? roundToLongDouble(-1n, -sum, 1n, exponent) : roundToLongDouble(1n, sum, 1n, exponent);
}

function alignedMantissa({ mantissa, exponent }: LongDouble, to: number): bigint {
  return mantissa << BigInt(exponent - to);
}

/** Formats a finite number with up to 17 decimals and no trailing zeros. */
export function format({ mantissa, exponent }: LongDouble): string {
  const scaled = (mantissa < 0n ? -mantissa : mantissa) * 10n ** BigInt(decimals);
  const rounded = exponent >= 0 ? scaled << BigInt(exponent) : divide(scaled, 1n << BigInt(-exponent));
  const digits = rounded.toString().padStart(decimals + 1, '0');
  const text = digits.slice(0, -decimals) + `.${digits.slice(-decimals)}`.replace(/\.?0+$/, '');
  return mantissa < 0n && text !== '0' ? `-${text}` : text;
}
