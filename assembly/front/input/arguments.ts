/** Arguments of commands: errors about them, options and numbers. */
import { MSG_KEY_TOO_LONG, MSG_VALUE_TOO_LONG } from '../messages';
import { constantNumber, constantWord } from '../place';
import { wordLength, wordStart } from './words';
import { isInteger, parseInteger } from '../../apply/operations/integer';
import { LARGEST_TTL } from '../../apply/validate';
import { Connection } from '../conn';

export const EX: u32 = ascii('EX');
export const PX: u32 = ascii('PX');
const IFEQ: u32 = ascii('IFEQ');

// ---- errors

export function errorWord(c: Connection, message: u32, w: usize): u32 {
  return constantWord(c, message, wordStart(w), wordLength(w));
}

export function tooLong(w: usize, maximum: u32): bool {
  return wordLength(w) > maximum;
}

export function keyError(c: Connection, w: usize): u32 {
  return constantNumber(c, MSG_KEY_TOO_LONG, wordLength(w));
}

export function valueError(c: Connection, w: usize): u32 {
  return constantNumber(c, MSG_VALUE_TOO_LONG, wordLength(w));
}

// ---- options

/** Whether a word of four letters or more begins with these four, in either case. */
export function beginsWith(w: usize, letters: u32): bool {
  return (load<u32>(wordStart(w)) & 0xdfdfdfdf) == letters;
}

/** Whether a word is this option, in either case. `name` is a little-endian word of up to 8 capital letters. */
export function isOption(w: usize, name: u64): bool {
  const rest = <u64>clz(name) & 56;
  return wordLength(w) == 8 - (<u32>rest >> 3) && (load<u64>(wordStart(w)) & (0xdfdfdfdfdfdfdfdf >> rest)) == name;
}

export function isIfeq(w: usize): bool {
  return wordLength(w) == 4 && beginsWith(w, IFEQ);
}

/** The two letters of a word in upper case; 0 when its length is not two. */
export function twoLetters(w: usize): u32 {
  return wordLength(w) == 2 ? <u32>load<u16>(wordStart(w)) & 0xdfdf : 0;
}

// ---- numbers

export function isNumber(w: usize): bool {
  return isInteger(<u32>wordStart(w), wordLength(w));
}

export function numberIn(w: usize): i64 {
  return parseInteger(<u32>wordStart(w), wordLength(w));
}

/** The time to live in ms that a word gives in units of `unit` ms; 0 when it is not a number within the bounds. */
export function timeToLive(w: usize, unit: u64): u64 {
  if (!isNumber(w)) return 0;
  const number = numberIn(w);
  return number < 1 || <u64>number > LARGEST_TTL / unit ? 0 : <u64>number * unit;
}
