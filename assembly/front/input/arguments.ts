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

export function errorArg(c: Connection, message: u32, arg: Arg): u32 {
  return replyWithArg(c, message, arg.start, arg.length);
}

/** Whether an argument exceeds `maxLength`. A mapped key was already checked, without its database prefix. */
export function tooLong(arg: Arg, maxLength: u32): bool {
  return arg.length > maxLength && !isMapped(arg);
}

export function keyError(c: Connection, arg: Arg): u32 {
  return replyWithNumber(c, Msg.KEY_TOO_LONG, arg.length);
}

export function valueError(c: Connection, arg: Arg): u32 {
  return replyWithNumber(c, Msg.VALUE_TOO_LONG, arg.length);
}

// ---- options

/** Whether an argument begins with the four `letters`, ignoring case. It must be at least four bytes long. */
export function beginsWith(arg: Arg, letters: u32): bool {
  return (load<u32>(arg.start) & 0xdfdfdfdf) == letters;
}

/** Whether an argument equals `name`, ignoring case. `name` is a little-endian u64 of up to 8 capital letters. */
export function isOption(arg: Arg, name: u64): bool {
  const rest = (<u64>clz(name)) & 56;
  return arg.length == 8 - ((<u32>rest) >> 3) && (load<u64>(arg.start) & (0xdfdfdfdfdfdfdfdf >> rest)) == name;
}

export function isIfeq(arg: Arg): bool {
  return arg.length == 4 && beginsWith(arg, IFEQ);
}

/** The two letters of an argument in upper case; 0 when its length is not two. */
export function twoLetters(arg: Arg): u32 {
  return arg.length == 2 ? (<u32>load<u16>(arg.start)) & 0xdfdf : 0;
}

// ---- numbers

export function isNumber(arg: Arg): bool {
  return isInteger(<u32>arg.start, arg.length);
}

export function numberIn(arg: Arg): i64 {
  return parseInteger(<u32>arg.start, arg.length);
}

/** Parses a TTL given in units of `unitMs` ms. Returns it in ms, or 0 if it is not a number or is out of range. */
export function timeToLive(arg: Arg, unitMs: u64): u64 {
  if (!isNumber(arg)) return 0;
  const number = numberIn(arg);
  return number < 1 || <u64>number > LARGEST_TTL / unitMs ? 0 : <u64>number * unitMs;
}
