/** Integers as text (docs/internals/protocol.md, "Lines and words"): canonical, within 64 bits. */

/** Whether the text is `0`, or an optional `-`, a digit from 1 to 9 and more digits, and its value fits in 64 bits. */
export function isInteger(p: u32, n: u32): bool {
  if (n == 0) return false;
  const negative = load<u8>(p) == ascii('-');
  const firstDigitAt = negative ? p + 1 : p;
  const digitCount = n - (firstDigitAt - p);
  if (digitCount == 0 || digitCount > 19) return false;
  if (load<u8>(firstDigitAt) == ascii('0')) return n == 1;
  let magnitude: u64 = 0;
  for (let i: u32 = 0; i < digitCount; i++) {
    const digit = <u32>load<u8>(firstDigitAt + i) - ascii('0');
    if (digit > 9) return false;
    magnitude = magnitude * 10 + <u64>digit;
  }
  return magnitude <= <u64>i64.MAX_VALUE + (negative ? 1 : 0);
}

/** The value of a text that `isInteger` accepts. */
export function parseInteger(p: u32, n: u32): i64 {
  const negative = load<u8>(p) == ascii('-');
  let value: i64 = 0;
  for (let i: u32 = negative ? 1 : 0; i < n; i++) value = value * 10 + (<i64>load<u8>(p + i) - ascii('0'));
  return negative ? -value : value;
}

/** Writes `value` in decimal to `p`, at most INTEGER_BYTES bytes. Returns the number of bytes. */
export function formatInteger(value: i64, p: u32): u32 {
  if (<u64>value < 10) {
    store<u8>(p, ascii('0') + <u32>value);
    return 1;
  }
  let rest = value < 0 ? -(<u64>value) : <u64>value;
  let digitCount: u32 = 1;
  for (let r = rest; r >= 10; r /= 10) digitCount++;
  const signBytes: u32 = value < 0 ? 1 : 0;
  if (signBytes) store<u8>(p, ascii('-'));
  for (let i = signBytes + digitCount; i > signBytes; i--) {
    store<u8>(p + i - 1, <u8>(ascii('0') + <u32>(rest % 10)));
    rest /= 10;
  }
  return signBytes + digitCount;
}
