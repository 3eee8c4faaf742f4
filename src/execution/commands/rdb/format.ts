/**
 * RDB, the format of Redis' snapshots and of DUMP.
 *
 *     file:     "REDIS" and 4 digits, or "VALKEY" and 3   records   Opcode.end   CRC-64 (from version 5 on; 0: none)
 *     record:   an opcode and its operands; or an encoding (u8), a key and a value
 *     payload:  encoding (u8)   value   version (u16)   CRC-64
 *     length:   00 and 6 bits | 01 and 14 bits | 0x80 and u32 | 0x81 and u64, all big-endian
 *     string:   a length and bytes | 0xc0 to 0xc2 and an integer of 1, 2 or 4 bytes | 0xc3, two lengths and LZF
 *
 * Other numbers are little-endian, except for the ids of streams.
 */

/** The RDB version of Redis 7.0. */
export const WRITTEN_VERSION = 10;
/** The RDB version of Redis 8.10. */
export const MAX_REDIS_VERSION = 15;
/** The RDB version of Valkey 9. Earlier releases write version 11. */
export const VALKEY_VERSION = 80;

/** Output formats, named after the oldest server that reads each. Redis and Valkey encode field TTLs differently. */
export const writtenVersions = { 'redis-7.0': WRITTEN_VERSION, 'redis-7.4': 12, 'valkey-9': VALKEY_VERSION } as const;
export type Dialect = keyof typeof writtenVersions;

export const isKnownVersion = (version: number): boolean => version <= MAX_REDIS_VERSION || version === VALKEY_VERSION;

/** The encodings that we write, and the non-collection ones. values.ts lists all collection encodings. */
export const Encoding = {
  string: 0,
  list: 1,
  set: 2,
  hash: 4,
  zset: 5,
  module: 7,
  stream: 19,
  streamWithActiveTimes: 21,
  valkeyExpiringHash: 22,
  expiringHash: 24,
  array: 28,
} as const;

export const Opcode = {
  // Only Redis Enterprise writes the next two opcodes. Each is followed by one length.
  ramIdleTime: 107,
  slotNumber: 121,
  slotSizes: 244,
  functions: 245,
  moduleData: 247,
  idleTime: 248,
  frequency: 249,
  auxiliary: 250,
  tableSizes: 251,
  expiresMs: 252,
  expiresSeconds: 253,
  select: 254,
  end: 255,
} as const;

/** Flags of a stream entry. */
export const EntryFlag = { deleted: 1, sameFields: 2 } as const;

/** The only error thrown for invalid RDB input. Its message states the cause. */
export class BadRdb extends Error {}

export const corruptionError = (cause: string): BadRdb => new BadRdb(`it is damaged: ${cause}; make a new dump`);

const [crcTableLow, crcTableHigh] = [new Int32Array(256), new Int32Array(256)];
for (let byte = 0; byte < 256; byte++) {
  let crc = BigInt(byte);
  for (let bit = 0; bit < 8; bit++) crc = (crc >> 1n) ^ (crc & 1n ? 0x95ac9329ac4bc9b5n : 0n);
  crcTableLow[byte] = Number(crc & 0xffffffffn);
  crcTableHigh[byte] = Number(crc >> 32n);
}

/** CRC-64 with the reflected Jones polynomial. */
export class Crc64 {
  #low = 0;
  #high = 0;

  add(bytes: Uint8Array): this {
    let low = this.#low;
    let high = this.#high;
    for (let i = 0; i < bytes.length; i++) {
      const index = (low ^ bytes[i]!) & 255;
      low = ((low >>> 8) | (high << 24)) ^ crcTableLow[index]!;
      high = (high >>> 8) ^ crcTableHigh[index]!;
    }
    this.#low = low;
    this.#high = high;
    return this;
  }

  get bytes(): Buffer {
    const bytes = Buffer.alloc(8);
    bytes.writeInt32LE(this.#low);
    bytes.writeInt32LE(this.#high, 4);
    return bytes;
  }
}
