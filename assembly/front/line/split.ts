/**
 * The splitter of the line protocol: splits a line into the arguments of a command (docs/internals/protocol.md, "Lines
 * and words").
 *
 * An argument without escapes stays where it is. The escapes of other arguments are resolved into a buffer
 * (`textSpace`), so the line itself does not change, and can be split again when its command has to wait.
 *
 * The code reads lines 16 bytes at a time, so every buffer for lines has at least 16 readable bytes after its end.
 */
import { Connection, Flag } from '../conn';
import { copyWithSlack } from '../front';
import { Msg } from '../messages';
import { addArg, clearArgs, textSpace, textEnd } from '../input/arg-list';
import { Err } from '../../apply/errors';

const QUOTE: u32 = 34;
const SINGLE_QUOTE: u32 = 39;
const BACKSLASH: u32 = 92;

/** Results of `quotedArg` up to this value are error numbers. No address is this low. */
const MAX_ERROR: usize = 64;

/** Address of the first newline from `p` on, or `end`. */
export function findNewline(p: usize, end: usize): usize {
  const newline = i8x16.splat(10);
  for (; p < end; p += 16) {
    const matchMask = i8x16.bitmask(i8x16.eq(v128.load(p), newline));
    if (matchMask) return min(p + ctz(matchMask), end);
  }
  return end;
}

/** Address of the first space or tab from `p` on, or `end`. */
function findBlank(p: usize, end: usize): usize {
  const space = i8x16.splat(32);
  const tab = i8x16.splat(9);
  for (; p < end; p += 16) {
    const bytes = v128.load(p);
    const matchMask = i8x16.bitmask(v128.or(i8x16.eq(bytes, space), i8x16.eq(bytes, tab)));
    if (matchMask) return min(p + ctz(matchMask), end);
  }
  return end;
}

/** Address of the first quote or backslash from `p` on, or `end`. */
function findQuoteOrEscape(p: usize, end: usize): usize {
  const quote = i8x16.splat(34);
  const backslash = i8x16.splat(92);
  for (; p < end; p += 16) {
    const bytes = v128.load(p);
    const matchMask = i8x16.bitmask(v128.or(i8x16.eq(bytes, quote), i8x16.eq(bytes, backslash)));
    if (matchMask) return min(p + ctz(matchMask), end);
  }
  return end;
}

function isBlank(byte: u32): bool {
  return byte == ascii(' ') || byte == ascii('\t');
}

/**
 * Whether the single quote at `p` must be refused, because its author may expect it to group words, as in Redis' inline
 * commands. Only a program that knows this protocol sends REPLIES RAW.
 */
function isAmbiguousQuote(c: Connection, p: usize, end: usize): bool {
  if ((c.flags & Flag.RAW) != 0) return false;
  while (++p < end) if (load<u8>(p) == SINGLE_QUOTE) return true;
  return false;
}

/** Splits the line from `p` to `end`. Returns 0, or the error number for the first bad argument. */
export function splitLine(c: Connection, p: usize, end: usize): u32 {
  clearArgs();
  // Each iteration ends at a blank or at the end of the line.
  for (; p < end; p++) {
    const first: u32 = load<u8>(p);
    if (first == QUOTE) {
      p = quotedArg(p + 1, end);
      if (p <= MAX_ERROR) return <u32>p;
    } else {
      if (first == SINGLE_QUOTE && isAmbiguousQuote(c, p, end)) return Msg.SINGLE_QUOTES;
      const start = p;
      p = findBlank(p, end);
      if (p == start) continue;
      if (!inline.always(addArg(start, <u32>(p - start)))) return Err.REQUESTS_FULL;
    }
  }
  return 0;
}

/**
 * Adds the argument after an opening quote. Returns the address after its closing quote, or the error number for a bad
 * argument.
 */
function quotedArg(start: usize, end: usize): usize {
  const specialAt = findQuoteOrEscape(start, end);
  if (specialAt == end) return Msg.UNTERMINATED_QUOTE;
  if (load<u8>(specialAt) == BACKSLASH) return escapedArg(start, specialAt, end);
  if (specialAt + 1 < end && !isBlank(load<u8>(specialAt + 1))) return Msg.AFTER_QUOTE;
  return addArg(start, <u32>(specialAt - start)) ? specialAt + 1 : Err.REQUESTS_FULL;
}

/** Unescapes and adds a quoted argument whose first escape is at `specialAt`. Returns the same as `quotedArg`. */
function escapedArg(start: usize, specialAt: usize, end: usize): usize {
  const text = textSpace(<u32>(end - start));
  if (text == 0) return Err.REQUESTS_FULL;
  let to = text;
  while (true) {
    copyWithSlack(to, start, <u32>(specialAt - start));
    to += specialAt - start;
    if (load<u8>(specialAt) == QUOTE) break;
    if (specialAt + 1 == end) return Msg.UNTERMINATED_QUOTE;
    const escapeBytes = escapeLengthAt(specialAt, end);
    if (escapeBytes == 0) return Msg.BAD_ESCAPE;
    to = putCharacter(to, escapedCharacter(specialAt, escapeBytes));
    start = specialAt + escapeBytes;
    specialAt = findQuoteOrEscape(start, end);
    if (specialAt == end) return Msg.UNTERMINATED_QUOTE;
  }
  if (specialAt + 1 < end && !isBlank(load<u8>(specialAt + 1))) return Msg.AFTER_QUOTE;
  textEnd(to);
  return addArg(text, <u32>(to - text)) ? specialAt + 1 : Err.REQUESTS_FULL;
}

/** Length of the escape at the backslash `p`: 2, 6, or 12 for a pair of surrogates; 0 for an invalid one. */
function escapeLengthAt(p: usize, end: usize): u32 {
  const escapeLetter: u32 = load<u8>(p + 1);
  if (escapeLetter != 117) return simpleEscape(escapeLetter) < 0 ? 0 : 2;
  const codeUnit = hexUnit(p + 2, end);
  if (codeUnit < 0) return 0;
  if (codeUnit < 0xd800 || codeUnit > 0xdfff) return 6;
  if (codeUnit >= 0xdc00) return codeUnit >= 0xdc80 && codeUnit <= 0xdcff ? 6 : 0;
  if (p + 12 > end || load<u16>(p + 6) != ascii('\\u')) return 0;
  const lowSurrogate = hexUnit(p + 8, end);
  return lowSurrogate >= 0xdc00 && lowSurrogate <= 0xdfff ? 12 : 0;
}

/** The byte that a backslash followed by the character `escapeLetter` stands for, or -1. */
function simpleEscape(escapeLetter: u32): i32 {
  switch (escapeLetter) {
    case ascii('"'):
    case ascii('\\'):
    case ascii('/'):
      return escapeLetter;
    case ascii('b'):
      return ascii('\b');
    case ascii('f'):
      return ascii('\f');
    case ascii('n'):
      return ascii('\n');
    case ascii('r'):
      return ascii('\r');
    case ascii('t'):
      return ascii('\t');
    default:
      return -1;
  }
}

/** The value of four hexadecimal digits at `p`; -1 when there are not four. */
function hexUnit(p: usize, end: usize): i32 {
  if (p + 4 > end) return -1;
  let codeUnit = 0;
  for (let i: usize = 0; i < 4; i++) {
    const digit = hexDigit(load<u8>(p + i));
    if (digit < 0) return -1;
    codeUnit = (codeUnit << 4) | digit;
  }
  return codeUnit;
}

function hexDigit(byte: u32): i32 {
  if (byte - ascii('0') < 10) return byte - ascii('0');
  const letter = byte | 0x20;
  return letter - 97 < 6 ? letter - 87 : -1;
}

/**
 * The character of a valid escape of `escapeBytes` bytes at `p`. The single escapes \udc80 … \udcff give the bytes 0x80
 * … 0xff, with bit 31 set.
 */
function escapedCharacter(p: usize, escapeBytes: u32): u32 {
  if (escapeBytes == 2) return simpleEscape(load<u8>(p + 1));
  const codeUnit = <u32>hexUnit(p + 2, p + 6);
  if (escapeBytes == 12) return 0x10000 + ((codeUnit - 0xd800) << 10) + (<u32>hexUnit(p + 8, p + 12) - 0xdc00);
  return codeUnit >= 0xdc80 && codeUnit <= 0xdcff ? 0x80000000 | (codeUnit & 0xff) : codeUnit;
}

/** Writes the character in UTF-8, or the single byte. Returns the address after it. */
function putCharacter(dst: usize, codePoint: u32): usize {
  if (codePoint < 0x80 || codePoint >= 0x80000000) {
    store<u8>(dst, codePoint);
    return dst + 1;
  }
  if (codePoint < 0x800) {
    store<u8>(dst, 0xc0 | (codePoint >> 6));
    store<u8>(dst + 1, 0x80 | (codePoint & 63));
    return dst + 2;
  }
  if (codePoint < 0x10000) {
    store<u8>(dst, 0xe0 | (codePoint >> 12));
    store<u8>(dst + 1, 0x80 | ((codePoint >> 6) & 63));
    store<u8>(dst + 2, 0x80 | (codePoint & 63));
    return dst + 3;
  }
  store<u8>(dst, 0xf0 | (codePoint >> 18));
  store<u8>(dst + 1, 0x80 | ((codePoint >> 12) & 63));
  store<u8>(dst + 2, 0x80 | ((codePoint >> 6) & 63));
  store<u8>(dst + 3, 0x80 | (codePoint & 63));
  return dst + 4;
}
