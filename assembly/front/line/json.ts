/**
 * Encodes a byte string as one JSON string on one line.
 *
 * ```
 * "  \  \b \f \n \r \t      escapes of two bytes
 * other bytes below 0x20    \u00xx
 * well-formed UTF-8         unchanged
 * any other byte            \udcxx
 * ```
 *
 * The encoder examines sixteen bytes at a time. As signed numbers, all bytes below 0x20 or above 0x7f are less than 32.
 * It stores each block as a whole, and keeps the part before the first byte that needs special treatment.
 *
 * After REPLIES RAW only the quote, the backslash, LF and CR are escaped. The encoder looks at the mode when it meets
 * the first special byte, so plain strings do not pay for it.
 */
import { conn, Flag } from '../conn';
import { NO_SLOT, putByte, replyTooLong, replySlot, reserve, advanceOutput } from '../output';
import { loadShort } from '../../memory/memory';

const QUOTE: u32 = 34;
/** Maximum input bytes encoded at a time. Escaping can make them up to six times as long. */
const PIECE_BYTES: u32 = 4096;
const LOW_ESCAPE: u32 = ascii('\\u00');
const HIGH_ESCAPE: u32 = ascii('\\udc');

/** Writes the string with its quotes. Stops early when the line exceeds its limit. */
export function putJsonString(p: usize, length: u32): void {
  const first = min(length, PIECE_BYTES);
  const at = reserve(first + 2);
  store<u8>(at, QUOTE);
  const plainBytes = copyPlain(at + 1, p, p + first);
  if (plainBytes == length) {
    store<u8>(at + 1 + plainBytes, QUOTE);
    advanceOutput(at + 2 + plainBytes);
  } else {
    advanceOutput(at + 1 + plainBytes);
    putRest(p + plainBytes, p + length);
  }
}

/** Writes the rest of a string that is long or has special bytes, and its closing quote. */
function putRest(p: usize, end: usize): void {
  const slot = replySlot();
  const isRaw = slot != NO_SLOT && (conn(slot).flags & Flag.RAW) != 0;
  while (p < end) {
    const chunkBytes = min(<u32>(end - p), PIECE_BYTES);
    const at = reserve(6 * chunkBytes + 32);
    p = isRaw ? putRawPiece(at, p, p + chunkBytes) : putPiece(at, p, p + chunkBytes, end);
    if (replyTooLong()) return;
  }
  putByte(QUOTE);
}

/**
 * Copies bytes from `p` up to `stop` or the first byte that needs escaping, and returns their count. May write up to 16
 * extra bytes.
 */
// @ts-ignore: decorator
@inline
function copyPlain(at: usize, p: usize, stop: usize): u32 {
  let n: u32 = 0;
  for (; p + n + 16 <= stop; n += 16) {
    const specialMask = copyBlock(at + n, v128.load(p + n));
    if (specialMask != 0) return n + ctz(specialMask);
  }
  if (p + n == stop) return n;
  // `loadShort` pads with zeros, which count as special bytes and so end the plain text.
  return n + ctz(copyBlock(at + n, loadShort(p + n, stop)));
}

/** Stores 16 bytes. Returns a bitmask of the bytes that may need escaping. */
function copyBlock(at: usize, bytes: v128): u32 {
  v128.store(at, bytes);
  const quoteOrBackslash = v128.or(i8x16.eq(bytes, i8x16.splat(34)), i8x16.eq(bytes, i8x16.splat(92)));
  return i8x16.bitmask(v128.or(quoteOrBackslash, i8x16.lt_s(bytes, i8x16.splat(32))));
}

/**
 * Writes the string from `p` to `stop`, and the rest of a character that begins before `stop`. Returns the address at
 * which it stopped.
 */
function putPiece(at: usize, p: usize, stop: usize, end: usize): usize {
  while (p < stop) {
    const byte: u32 = load<u8>(p);
    if (!isSpecial(byte)) {
      const plainBytes = copyPlain(at, p, stop);
      at += plainBytes;
      p += plainBytes;
    } else if (byte < 0x80) {
      at = putEscape(at, byte);
      p++;
    } else {
      const charBytes = utf8LengthAt(p, end);
      at = putNonAscii(at, p, charBytes);
      p += max(charBytes, 1);
    }
  }
  advanceOutput(at);
  return p;
}

/**
 * Writes the string from `p` to `stop` with only the escapes that a quoted argument on one line needs. Returns `stop`.
 */
function putRawPiece(at: usize, p: usize, stop: usize): usize {
  while (p < stop) {
    const left = <u32>(stop - p);
    const bytes = left >= 16 ? v128.load(p) : loadShort(p, stop);
    v128.store(at, bytes);
    const quoteOrBackslash = v128.or(i8x16.eq(bytes, i8x16.splat(34)), i8x16.eq(bytes, i8x16.splat(92)));
    const lineBreaks = v128.or(i8x16.eq(bytes, i8x16.splat(10)), i8x16.eq(bytes, i8x16.splat(13)));
    const specialMask = <u32>i8x16.bitmask(v128.or(quoteOrBackslash, lineBreaks));
    const plainBytes = specialMask == 0 ? min(left, 16) : ctz(specialMask);
    at += plainBytes;
    p += plainBytes;
    if (specialMask != 0) at = putEscape(at, load<u8>(p++));
  }
  advanceOutput(at);
  return stop;
}

function isContinuation(p: usize): bool {
  return (load<u8>(p) & 0xc0) == 0x80;
}

/** Length of the well-formed UTF-8 sequence of two to four bytes at `p`; 0 when there is none (Unicode, table 3-7). */
function utf8LengthAt(p: usize, end: usize): u32 {
  const first: u32 = load<u8>(p);
  if (first < 0xc2 || first > 0xf4 || p + 1 >= end) return 0;
  if (first < 0xe0) return isContinuation(p + 1) ? 2 : 0;
  const secondByte: u32 = load<u8>(p + 1);
  if (first < 0xf0) {
    if (p + 2 >= end || !isContinuation(p + 2)) return 0;
    const minSecondByte: u32 = first == 0xe0 ? 0xa0 : 0x80;
    const maxSecondByte: u32 = first == 0xed ? 0x9f : 0xbf;
    return secondByte >= minSecondByte && secondByte <= maxSecondByte ? 3 : 0;
  }
  if (p + 3 >= end || !isContinuation(p + 2) || !isContinuation(p + 3)) return 0;
  const minimum: u32 = first == 0xf0 ? 0x90 : 0x80;
  const maximum: u32 = first == 0xf4 ? 0x8f : 0xbf;
  return secondByte >= minimum && secondByte <= maximum ? 4 : 0;
}

function isSpecial(byte: u32): bool {
  return byte < 32 || byte == ascii('"') || byte == ascii('\\') || byte >= 0x80;
}

/**
 * Copies the sequence of `charBytes` bytes at `p`. If `charBytes` is 0, writes the escape for the single byte there.
 */
function putNonAscii(at: usize, p: usize, charBytes: u32): usize {
  if (charBytes == 0) return putHexEscape(at, HIGH_ESCAPE, load<u8>(p));
  for (let i: u32 = 0; i < charBytes; i++) store<u8>(at + i, load<u8>(p + i));
  return at + charBytes;
}

/** Writes the escape for a byte below 0x80. */
function putEscape(at: usize, byte: u32): usize {
  const letter = shortEscape(byte);
  if (letter == 0) return putHexEscape(at, LOW_ESCAPE, byte);
  store<u16>(at, 0x5c | (letter << 8));
  return at + 2;
}

/** Writes an escape of six bytes, which ends with the two digits of `byte`. */
function putHexEscape(at: usize, start: u32, byte: u32): usize {
  store<u64>(at, (<u64>start) | ((<u64>hexDigit(byte >> 4)) << 32) | ((<u64>hexDigit(byte & 15)) << 40));
  return at + 6;
}

function hexDigit(n: u32): u32 {
  return n < 10 ? 48 + n : 87 + n;
}

/** The letter of an escape of two bytes, or 0. */
function shortEscape(byte: u32): u32 {
  switch (byte) {
    case ascii('"'):
    case ascii('\\'):
      return byte;
    case ascii('\b'):
      return ascii('b');
    case ascii('\f'):
      return ascii('f');
    case ascii('\n'):
      return ascii('n');
    case ascii('\r'):
      return ascii('r');
    case ascii('\t'):
      return ascii('t');
    default:
      return 0;
  }
}
