/**
 * Words: partial keys that let the index compare without reading the full key. A word tells where a key first differs
 * from the key before it, and what follows there ("partial keys" of Bohannon, McIlroy and Rastogi, "Main-memory index
 * structures with fixed-size partial keys").
 *
 *     word, u64
 *      0 … 39   the five bytes after that, the last one lowest, as symbols:
 *               0 the key ends before it, 1 … 254 byte 0 … 253, 255 unknown
 *     40 … 47   the first byte that differs
 *     48 … 63   its offset;  FAR: 65,535 or more, and the other bits are 0
 *
 *     user:17:name
 *     user:23:name      its word: offset 5, "2", symbols of "3:nam"
 *
 * The greater of two keys always has a byte at their first difference; the smaller key may end there. Leaves store only
 * the upper half of a word, whose other symbols are then unknown.
 *
 * The functions below are about keys a < b < c.
 */
import { namedRecord } from '../table/table';

/** The offset in the word of two keys whose first 65,535 bytes are equal. */
export const FAR_OFFSET: u32 = 0xffff;
const FAR_WORD: u64 = (<u64>FAR_OFFSET) << 48;
export const UNKNOWN: u32 = 0xff;
/** The result of `firstDifference` for equal keys. */
export const EQUAL: u32 = 0xffffffff;

// @ts-ignore: decorator
@inline
export function symbolAt(key: u32, length: u32, at: u32): u32 {
  return at < length ? min(<u32>load<u8>(key + at) + 1, UNKNOWN) : 0;
}

// @ts-ignore: decorator
@inline
export function offsetOf(word: u64): u32 {
  return <u32>(word >> 48);
}

/** The partial-key word of a key that differs first at offset `at` from the key before it. */
export function wordOf(key: u32, length: u32, at: u32): u64 {
  if (at >= FAR_OFFSET) return FAR_WORD;
  let word = ((<u64>at) << 8) | (<u64>load<u8>(key + at));
  for (let i: u32 = 1; i <= 5; i++) word = (word << 8) | (<u64>symbolAt(key, length, at + i));
  return word;
}

/**
 * For keys a < b < c, computes c's partial-key word relative to a, from b's word relative to a and c's relative to b.
 */
export function joinWords(b: u64, c: u64): u64 {
  if (offsetOf(c) <= offsetOf(b)) return c;
  const sharedBytes = offsetOf(c) - offsetOf(b);
  if (sharedBytes > 5) return b;
  // c shares its first `sharedBytes` bytes with b; the rest come from c.
  const leadSymbol = <u64>min(((<u32>(c >> 40)) & 0xff) + 1, UNKNOWN);
  const ownSymbols = offsetOf(c) == FAR_OFFSET ? u64.MAX_VALUE : (leadSymbol << 40) | (c & 0xffffffffff);
  const lowMask = ((<u64>1) << (48 - ((<u64>sharedBytes) << 3))) - 1;
  return (b & ~lowMask) | ((ownSymbols >> ((<u64>sharedBytes) << 3)) & lowMask);
}

/**
 * For keys a < b < c, computes c's partial-key word relative to b, given both words relative to a. If these are not
 * enough, reads the keys `nameB` and `nameC`.
 */
export function splitWords(b: u64, c: u64, nameB: u32, nameC: u32): u64 {
  // b shares at least as many bytes with a as c does, because it lies between them.
  if (b >> 40 != c >> 40) return c;
  const symbolIndex = firstSymbol(b, c);
  if (symbolIndex != 0) return laterWord(c, symbolIndex);
  const recordB = namedRecord(nameB);
  const recordC = namedRecord(nameC);
  const length = recordC.keyLength;
  const at = firstDifference(recordB.key, recordB.keyLength, recordC.key, length, offsetOf(b));
  return wordOf(recordC.key, length, at);
}

/** The position (1 to 5) of the first symbol in which two words differ; 0 if unknown. */
function firstSymbol(a: u64, b: u64): u32 {
  if (offsetOf(a) == FAR_OFFSET) return 0;
  for (let i: u32 = 1, shift: u64 = 32; i <= 5; i++, shift -= 8) {
    const symbolA = (<u32>(a >> shift)) & 0xff;
    const symbolB = (<u32>(b >> shift)) & 0xff;
    if (symbolA == UNKNOWN || symbolB == UNKNOWN) return 0;
    if (symbolA != symbolB) return i;
  }
  return 0;
}

/**
 * Recomputes the partial-key word `c` for a new predecessor that matches it up to, but excluding, symbol `symbolIndex`.
 */
export function laterWord(c: u64, symbolIndex: u32): u64 {
  const at = offsetOf(c) + symbolIndex;
  if (at >= FAR_OFFSET) return FAR_WORD;
  const shift = (<u64>symbolIndex) << 3;
  const unknownMask = ((<u64>1) << shift) - 1;
  const bytes = ((c << shift) | unknownMask) & 0xffffffffffff;
  return ((<u64>at) << 48) | (bytes - ((<u64>1) << 40));
}

/**
 * The offset where two keys first differ (the shorter length if one is a prefix), or EQUAL. The first `from` bytes are
 * known to be equal.
 */
export function firstDifference(a: u32, lengthA: u32, b: u32, lengthB: u32, from: u32): u32 {
  const n = min(lengthA, lengthB);
  let i = from;
  for (; i + 16 <= n; i += 16) {
    const equalMask = i8x16.bitmask(i8x16.eq(v128.load(a + i), v128.load(b + i)));
    if (equalMask != 0xffff) return i + <u32>ctz(~equalMask);
  }
  if (i < n) {
    // The last load ends where the shorter key does. Bytes that were already compared are shifted out.
    const equalMask = i8x16.bitmask(i8x16.eq(v128.load(a + n - 16), v128.load(b + n - 16)));
    i += <u32>ctz(~(equalMask >> (i + 16 - n)));
  }
  return i == lengthA && i == lengthB ? EQUAL : i;
}

/** Whether one key is less than another. */
export function isBefore(a: u32, lengthA: u32, b: u32, lengthB: u32): bool {
  const at = firstDifference(a, lengthA, b, lengthB, 0);
  if (at == EQUAL || at == lengthB) return false;
  return at == lengthA || load<u8>(a + at) < load<u8>(b + at);
}
