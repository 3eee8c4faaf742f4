/** Helpers that parse option and number arguments, and report argument errors. */
import { isMapped } from '../stored-keys';
import { Msg } from '../messages';
import { replyWithNumber, replyWithArg } from '../place';
import { isInteger, parseInteger } from '../../apply/operations/integer';
import { LARGEST_TTL } from '../../apply/validate';
import { Connection } from '../conn';
import { Arg } from './arg';

export const EX: u32 = ascii('EX');
export const PX: u32 = ascii('PX');
const IFEQ: u32 = ascii('IFEQ');

// ---- errors

export function errorArg(c: Connection, message: u32, w: Arg): u32 {
  return replyWithArg(c, message, w.start, w.length);
}

/** Whether an argument exceeds `maxLength`. A mapped key was already checked, without its database prefix. */
export function tooLong(w: Arg, maxLength: u32): bool {
  return w.length > maxLength && !isMapped(w);
}

export function keyError(c: Connection, w: Arg): u32 {
  return replyWithNumber(c, Msg.KEY_TOO_LONG, w.length);
}

export function valueError(c: Connection, w: Arg): u32 {
  return replyWithNumber(c, Msg.VALUE_TOO_LONG, w.length);
}

// ---- options

/** Whether an argument begins with the four `letters`, ignoring case. It must be at least four bytes long. */
export function beginsWith(w: Arg, letters: u32): bool {
  return (load<u32>(w.start) & 0xdfdfdfdf) == letters;
}

/** Whether an argument equals `name`, ignoring case. `name` is a little-endian u64 of up to 8 capital letters. */
export function isOption(w: Arg, name: u64): bool {
  const rest = <u64>clz(name) & 56;
  return w.length == 8 - (<u32>rest >> 3) && (load<u64>(w.start) & (0xdfdfdfdfdfdfdfdf >> rest)) == name;
}

export function isIfeq(w: Arg): bool {
  return w.length == 4 && beginsWith(w, IFEQ);
}

/** The two letters of an argument in upper case; 0 when its length is not two. */
export function twoLetters(w: Arg): u32 {
  return w.length == 2 ? <u32>load<u16>(w.start) & 0xdfdf : 0;
}

// ---- numbers

export function isNumber(w: Arg): bool {
  return isInteger(<u32>w.start, w.length);
}

export function numberIn(w: Arg): i64 {
  return parseInteger(<u32>w.start, w.length);
}

/** Parses a TTL given in units of `unit` ms. Returns it in ms, or 0 if it is not a number or is out of range. */
export function timeToLive(w: Arg, unit: u64): u64 {
  if (!isNumber(w)) return 0;
  const number = numberIn(w);
  return number < 1 || <u64>number > LARGEST_TTL / unit ? 0 : <u64>number * unit;
}
