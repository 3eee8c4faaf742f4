/**
 * CRC32C (Castagnoli, reflected). Tables do sixteen bytes a step ("slicing by 8", Kounavis and Berry, with twice the
 * tables). `initCrc` computes them at start, because the module must have no data segment.
 *
 * Long input is first *folded* into a short one with the same CRC. The CRC's polynomial divides
 * y^209 + y^144 + y^54 + y^39 + y^14 + 1 for y = x, and so for y = x^16 too: squaring only doubles the exponents. So
 * the CRC stays the same when a byte becomes zero and is added (XOR) to the bytes 130, 310, 340, 390 and 418 places
 * after it. Vectors do that for all bytes but the last 418, and zeros at the beginning add nothing to a CRC.
 *
 *     CRC + 1024 * k + 4 * b   u32  the CRC of byte b followed by k zero bytes, k = 0 … 15
 *     CRC + 16384                   512 zeros, then the folded bytes: so only the state half may compute CRCs
 */
import { CRC_BASE } from '../layout';

const CRC_TABLE: u32 = 1024;
const POLYNOMIAL: u32 = 0x82f63b78;

/** The bytes left after folding: the longest fold distance (418), rounded up to whole vectors. */
export const REST_BYTES: u32 = 432;
/** Minimum and maximum bytes of one fold. */
const MIN_FOLDED: u32 = 768;
export const MAX_FOLDED: u32 = 32768;
const FOLDED: u32 = CRC_BASE + 16 * CRC_TABLE + 512;
export const FOLDED_REST: u32 = FOLDED + MAX_FOLDED;

export function initCrc(): void {
  for (let b: u32 = 0; b < 256; b++) {
    let c = b;
    for (let i = 0; i < 8; i++) c = c & 1 ? (c >> 1) ^ POLYNOMIAL : c >> 1;
    store<u32>(CRC_BASE + (b << 2), c);
  }
  for (let at = CRC_BASE; at < CRC_BASE + 15 * CRC_TABLE; at += 4) {
    const c = load<u32>(at);
    store<u32>(at, entry(0, c) ^ (c >> 8), CRC_TABLE);
  }
}

function entry(table: u32, byte: u32): u32 {
  return load<u32>(CRC_BASE + table * CRC_TABLE + ((byte & 255) << 2));
}

/** The CRC of four bytes followed by `zeros` zero bytes. */
function word(zeros: u32, bytes: u32): u32 {
  return (
    entry(zeros + 3, bytes) ^ entry(zeros + 2, bytes >> 8) ^ entry(zeros + 1, bytes >> 16) ^ entry(zeros, bytes >> 24)
  );
}

/** CRC of `len` bytes. `seed` is the CRC of the bytes before them, 0 at the start. */
export function crc32c(ptr: u32, len: u32, seed: u32): u32 {
  let c = ~seed;
  let p = ptr;
  let n = len;
  while (n >= MIN_FOLDED) {
    const foldBytes = min(n & ~15, MAX_FOLDED);
    fold(p, foldBytes, c);
    c = crcByTables(FOLDED_REST, REST_BYTES, 0);
    p += foldBytes;
    n -= foldBytes;
  }
  return ~crcByTables(p, n, c);
}

/** Folds `n` bytes, a multiple of 16, into those at FOLDED_REST. `c` is the remainder of the bytes before them. */
function fold(p: u32, n: u32, c: u32): void {
  const restOffset = n - REST_BYTES;
  v128.store(FOLDED, v128.xor(v128.load(p), i32x4(c, 0, 0, 0)));
  for (let i: u32 = 16; i < restOffset; i += 16) v128.store(i, xorEarlier(v128.load(p + i), i), FOLDED);
  for (let i = restOffset; i < n; i += 16) {
    v128.store(i - restOffset, xorEarlier(v128.load(p + i), i), FOLDED_REST);
    // These bytes belong to the result and are not folded further, so store zeros in their place.
    v128.store(i, i32x4.splat(0), FOLDED);
  }
}

/** XORs `bytes`, at offset `i`, with the five earlier vectors that fold onto that offset. */
function xorEarlier(bytes: v128, i: u32): v128 {
  const farXor = v128.xor(v128.load(i, FOLDED - 418), v128.load(i, FOLDED - 390));
  const middleXor = v128.xor(v128.load(i, FOLDED - 340), v128.load(i, FOLDED - 310));
  return v128.xor(v128.xor(farXor, middleXor), v128.xor(bytes, v128.load(i, FOLDED - 130)));
}

/** Updates the CRC remainder `c` with `n` bytes, using the lookup tables. */
function crcByTables(p: u32, n: u32, c: u32): u32 {
  for (; n >= 16; n -= 16, p += 16) {
    c = word(12, load<u32>(p) ^ c) ^ word(8, load<u32>(p, 4)) ^ word(4, load<u32>(p, 8)) ^ word(0, load<u32>(p, 12));
  }
  for (; n >= 4; n -= 4, p += 4) c = word(0, load<u32>(p) ^ c);
  for (; n > 0; n--, p++) c = entry(0, c ^ (<u32>load<u8>(p))) ^ (c >> 8);
  return c;
}
