/**
 * CRC32C (Castagnoli) in plain TypeScript: polynomial 0x1EDC6F41, reflected, initial and final inversion.
 *
 * Uses slicing-by-8 (Kounavis and Berry, "Novel Table Lookup-Based Algorithms for High-Performance CRC Generation",
 * 2008) with twice the tables. Table k holds the CRC of a byte followed by k zero bytes, so sixteen independent
 * look-ups process sixteen bytes.
 * All arithmetic is on int32, which V8 keeps in registers.
 */
import type { Crc32c } from '../log/types.js';

const REFLECTED_POLYNOMIAL = 0x82f63b78;

/** Sixteen consecutive tables of 256 entries. */
const tables = makeTables();

function makeTables(): Int32Array {
  const table = new Int32Array(16 * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ REFLECTED_POLYNOMIAL : crc >>> 1;
    table[byte] = crc;
  }
  for (let at = 256; at < table.length; at++) {
    const previousCrc = table[at - 256]!;
    table[at] = (previousCrc >>> 8) ^ table[previousCrc & 0xff]!;
  }
  return table;
}

/**
 * See `Crc32c`. The result is unsigned. `seed` is the CRC of the preceding bytes, so a caller can process data in
 * parts.
 */
export const crc32c: Crc32c = (bytes, seed = 0, from = 0, to = bytes.length) => {
  const t = tables;
  const stepsEnd = to - ((to - from) & 15);
  let crc = ~seed;
  let at = from;
  for (; at < stepsEnd; at += 16) {
    crc ^= bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
    crc =
      t[3840 + (crc & 0xff)]! ^
      t[3584 + ((crc >>> 8) & 0xff)]! ^
      t[3328 + ((crc >>> 16) & 0xff)]! ^
      t[3072 + (crc >>> 24)]! ^
      t[2816 + bytes[at + 4]!]! ^
      t[2560 + bytes[at + 5]!]! ^
      t[2304 + bytes[at + 6]!]! ^
      t[2048 + bytes[at + 7]!]! ^
      t[1792 + bytes[at + 8]!]! ^
      t[1536 + bytes[at + 9]!]! ^
      t[1280 + bytes[at + 10]!]! ^
      t[1024 + bytes[at + 11]!]! ^
      t[768 + bytes[at + 12]!]! ^
      t[512 + bytes[at + 13]!]! ^
      t[256 + bytes[at + 14]!]! ^
      t[bytes[at + 15]!]!;
  }
  for (; at < to; at++) crc = (crc >>> 8) ^ t[(crc ^ bytes[at]!) & 0xff]!;
  return ~crc >>> 0;
};
