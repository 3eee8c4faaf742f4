/**
 * Integers, state hashes and comparison for binary layouts. Integers are little-endian. No function creates a DataView,
 * because one per log entry would be too slow.
 */
const TWO_32 = 4_294_967_296;

/** A view of the same memory. */
export const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

export function getU32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
}

export function putU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

/** Reads a u64. A value of 2^53 or more comes back as an unsafe integer, which the callers reject. */
export function getU64(bytes: Uint8Array, at: number): number {
  return getU32(bytes, at + 4) * TWO_32 + getU32(bytes, at);
}

/** Writes a non-negative safe integer. `name` appears in the error message. */
export function putU64(bytes: Uint8Array, at: number, name: string, value: number): void {
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new Error(`${name} must be an integer from 0 to 2^53 - 1, not ${value}`);
  }
  putU32(bytes, at, value % TWO_32);
  putU32(bytes, at + 4, Math.floor(value / TWO_32));
}

/** Reads a u64 as 16 hexadecimal digits. */
export function getHash(bytes: Uint8Array, at: number): string {
  const digits = (from: number): string => getU32(bytes, from).toString(16).padStart(8, '0');
  return digits(at + 4) + digits(at);
}

export function putHash(bytes: Uint8Array, at: number, hash: string): void {
  if (!/^[0-9a-f]{16}$/.test(hash)) throw new Error(`log: a state hash has 16 hexadecimal digits, not ${hash}`);
  putU32(bytes, at, Number.parseInt(hash.slice(8), 16));
  putU32(bytes, at + 4, Number.parseInt(hash.slice(0, 8), 16));
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}
