/**
 * Computes the CRC32C of two concatenated byte ranges from their separate CRCs.
 *
 * A CRC is the remainder of a polynomial over GF(2). The bytes that follow multiply it by x^8 each. So the CRC of the
 * first part is multiplied by a power of x, and that of the second one is added, as in `crc32_combine` of zlib. This
 * takes some microseconds, whatever the length.
 *
 * The highest bit stands for x^0, because CRC32C is reflected.
 */
const REFLECTED_POLYNOMIAL = 0x82f63b78;
const ONE = 0x80000000;

function multiply(a: number, b: number): number {
  let product = 0;
  for (let bit = ONE, factor = b; bit !== 0; bit >>>= 1) {
    if (a & bit) product ^= factor;
    factor = factor & 1 ? (factor >>> 1) ^ REFLECTED_POLYNOMIAL : factor >>> 1;
  }
  return product;
}

/** x^8, x^16, x^32, …: each element is the square of the previous one. */
const powers = makePowers();

function makePowers(): number[] {
  const table = [ONE >>> 8];
  while (table.length < 32) table.push(multiply(table.at(-1)!, table.at(-1)!));
  return table;
}

/** Combines the CRCs of two adjacent byte ranges. `length` is the size of the second range, below 2^32. */
export function joinedCrc(firstCrc: number, secondCrc: number, length: number): number {
  let crc = firstCrc;
  for (let lengthBits = length, i = 0; lengthBits !== 0; lengthBits >>>= 1, i++)
    if (lengthBits & 1) crc = multiply(powers[i]!, crc);
  return (crc ^ secondCrc) >>> 0;
}
