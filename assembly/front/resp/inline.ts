/**
 * Inline commands: a line of arguments, as a person types them. An argument may end with a part in quotes:
 *
 * ```
 * SET k "a b"          the arguments SET, k and a b
 * "\n \r \t \b \a \x41 \\ \""     escapes in double quotes; before any other character the backslash is dropped
 * '\''                 the only escape in single quotes
 * ```
 *
 * An argument without quotes stays where it is. Quoted arguments are assembled in a buffer (`textSpace`).
 */
import { RespMsg } from './messages';
import { copyWithSlack } from '../front';
import { findNewline } from '../line/split';
import { addArg, textSpace, textEnd } from '../input/arg-list';
import { Err } from '../../apply/errors';
import { LONGEST_LINE, MORE, PartialRequest, skip } from './request';

const DOUBLE_QUOTE: u32 = 34;
const SINGLE_QUOTE: u32 = 39;
const BACKSLASH: u32 = 92;

/** Splits an inline command; returns the same as `splitRequest`. In an incomplete line, only new bytes are scanned. */
export function splitInline(r: PartialRequest, p: usize, end: usize): usize {
  const newlineAt = findNewline(p + r.rest, end);
  if (newlineAt - p > LONGEST_LINE) return RespMsg.BAD_INLINE_LENGTH;
  r.rest = newlineAt == end ? <u32>(end - p) : 0;
  if (newlineAt == end) return MORE;
  const lineEndAt = newlineAt > p && load<u8>(newlineAt - 1) == ascii('\r') ? newlineAt - 1 : newlineAt;
  while (p < lineEndAt) {
    if (isBlank(load<u8>(p))) p++;
    else p = splitArg(r, p, lineEndAt);
    if (p == RespMsg.BAD_QUOTES) return p;
  }
  return newlineAt + 1;
}

/** Equivalent to C's `isspace`. */
function isBlank(byte: u32): bool {
  return byte == ascii(' ') || byte - 9 < 5;
}

/** Adds the argument at `p`. Returns the address after it, or RespMsg.BAD_QUOTES. */
function splitArg(r: PartialRequest, p: usize, lineEndAt: usize): usize {
  const start = p;
  for (; p < lineEndAt && !isBlank(load<u8>(p)); p++) {
    const byte: u32 = load<u8>(p);
    if (byte == DOUBLE_QUOTE || byte == SINGLE_QUOTE) return quotedArg(r, start, p, lineEndAt);
  }
  if (!addArg(start, <u32>(p - start))) skip(r, Err.REQUESTS_FULL, 0);
  return p;
}

/** Adds an argument whose quoted part begins at `quoteAt`. Returns the address after it, or RespMsg.BAD_QUOTES. */
function quotedArg(r: PartialRequest, start: usize, quoteAt: usize, lineEndAt: usize): usize {
  const text = textSpace(<u32>(lineEndAt - start));
  if (text == 0) {
    skip(r, Err.REQUESTS_FULL, 0);
    return lineEndAt;
  }
  copyWithSlack(text, start, <u32>(quoteAt - start));
  const quote: u32 = load<u8>(quoteAt);
  let to = text + (quoteAt - start);
  let p = quoteAt + 1;
  for (; p < lineEndAt && load<u8>(p) != quote; to++) {
    const escapeBytes = escapeLengthAt(p, lineEndAt, quote);
    store<u8>(to, escapeBytes == 0 ? load<u8>(p) : escapedByte(p, escapeBytes));
    p += max(escapeBytes, 1);
  }
  if (p == lineEndAt || (p + 1 < lineEndAt && !isBlank(load<u8>(p + 1)))) return RespMsg.BAD_QUOTES;
  textEnd(to);
  if (!addArg(text, <u32>(to - text))) skip(r, Err.REQUESTS_FULL, 0);
  return p + 1;
}

/** Length of the escape at `p`: 2, or 4 with two hexadecimal digits; 0 when there is none. */
function escapeLengthAt(p: usize, lineEndAt: usize, quote: u32): u32 {
  if (load<u8>(p) != BACKSLASH || p + 1 == lineEndAt) return 0;
  const kind: u32 = load<u8>(p + 1);
  if (quote == SINGLE_QUOTE) return kind == SINGLE_QUOTE ? 2 : 0;
  return kind == ascii('x') && p + 3 < lineEndAt && hexDigit(load<u8>(p + 2)) < 16 && hexDigit(load<u8>(p + 3)) < 16
    ? 4
    : 2;
}

/** The byte for which the escape of `escapeBytes` bytes at `p` stands. */
function escapedByte(p: usize, escapeBytes: u32): u32 {
  if (escapeBytes == 4) return (hexDigit(load<u8>(p + 2)) << 4) | hexDigit(load<u8>(p + 3));
  const kind: u32 = load<u8>(p + 1);
  switch (kind) {
    case ascii('n'):
      return ascii('\n');
    case ascii('r'):
      return ascii('\r');
    case ascii('t'):
      return ascii('\t');
    case ascii('b'):
      return ascii('\b');
    case ascii('a'):
      return 7;
    default:
      return kind;
  }
}

/** The value of a hexadecimal digit; at least 16 if the byte is not a hex digit. */
function hexDigit(byte: u32): u32 {
  if (byte - ascii('0') < 10) return byte - ascii('0');
  const letter = (byte | 0x20) - 97;
  return letter < 6 ? letter + 10 : 16;
}
