/**
 * The lengths and strings of RDB, from bytes that may arrive in chunks. Parsers are generators, which yield undefined
 * when they need more input. So one parser serves a payload in memory and a file of any size.
 *
 * Invariant: a length alone allocates nothing. Its bytes must have arrived, and it must be within the limit.
 */
import { BadRdb, Crc64, corruptionError } from './format.js';

export type Parser<Result, Yielded = never> = Generator<Yielded | undefined, Result, void>;

/** LZF's maximum expansion ratio: a 3-byte back-reference yields 264 bytes. */
const maxExpansion = 88;
const [length32Marker, length64Marker, firstIntegerMarker, compressedMarker] = [0x80, 0x81, 0xc0, 0xc3];
/** Allowance for packing overhead, so that a packed list or stream node with one maximum-size value is accepted. */
const packingOverheadBytes = 64 * 1024;

export class Input {
  /** Set when an oversized string is skipped and read as empty. The caller resets it. */
  hasSkipped = false;
  readonly #maxBytes: number;
  readonly #charge: (bytes: number) => void;
  readonly #crc = new Crc64();
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;
  /** The number of bytes consumed before `#bytes`. `#crc` covers them. */
  #consumedBytes = 0;
  #pendingChunks: Buffer[] = [];
  #pendingBytes = 0;
  #isEnded = false;

  /** `charge` receives the length of each string before it is unpacked, and may throw. */
  constructor(valueBytes: number, charge: (bytes: number) => void = () => {}) {
    this.#maxBytes = valueBytes + packingOverheadBytes;
    this.#charge = charge;
  }

  push(bytes: Buffer): void {
    this.#pendingChunks.push(bytes);
    this.#pendingBytes += bytes.length;
  }

  end(): void {
    this.#isEnded = true;
  }

  get offset(): number {
    return this.#consumedBytes + this.#at;
  }

  /** The checksum of all bytes read so far. */
  checksum(): Buffer {
    this.#compact();
    return this.#crc.bytes;
  }

  *byte(): Parser<number> {
    if (this.#bytesLeft < 1) yield* this.#requireBytes(1);
    return this.#bytes[this.#at++]!;
  }

  *bytes(count: number): Parser<Buffer> {
    if (this.#bytesLeft < count) yield* this.#requireBytes(count);
    this.#at += count;
    return this.#bytes.subarray(this.#at - count, this.#at);
  }

  /** Returns the next `count` bytes (fewer at the end of the input) without consuming them. */
  *peek(count: number): Parser<string> {
    yield* this.#fill(count);
    return this.#bytes.toString('latin1', this.#at, this.#at + count);
  }

  /** Reads a time in ms since the Unix epoch. */
  *time(): Parser<number> {
    return Number((yield* this.bytes(8)).readBigInt64LE());
  }

  /** Reads a length. Values beyond 2^53 are rounded, but no valid count is that large. */
  *length(): Parser<number> {
    return Number(yield* this.#lengthAfter(yield* this.byte()));
  }

  *u64(): Parser<bigint> {
    return BigInt(yield* this.#lengthAfter(yield* this.byte()));
  }

  *skipLengths(count: number): Parser<void> {
    for (let i = 0; i < count; i++) yield* this.length();
  }

  /** Reads a string as Latin-1 text. */
  *string(): Parser<string> {
    const length = this.#bytes[this.#at] ?? compressedMarker;
    if (length >= 64 || length >= this.#bytesLeft) return (yield* this.blob()).toString('latin1');
    this.#charge(length);
    this.#at += 1 + length;
    return this.#bytes.toString('latin1', this.#at - length, this.#at);
  }

  *blob(): Parser<Buffer> {
    const firstByte = yield* this.byte();
    if (firstByte >= firstIntegerMarker && firstByte < compressedMarker) {
      const width = 1 << (firstByte - firstIntegerMarker);
      return Buffer.from(String((yield* this.bytes(width)).readIntLE(0, width)));
    }
    const storedLength = Number(
      yield* this.#lengthAfter(firstByte === compressedMarker ? yield* this.byte() : firstByte),
    );
    const length = firstByte === compressedMarker ? yield* this.length() : storedLength;
    if (length > storedLength * maxExpansion) throw corruptionError('a compressed string has an impossible length');
    if (Math.max(length, storedLength) > this.#maxBytes) return yield* this.#skip(storedLength);
    const bytes = yield* this.bytes(storedLength);
    this.#charge(length);
    return firstByte === compressedMarker ? decompress(bytes, length) : bytes;
  }

  *#lengthAfter(firstByte: number): Parser<number | bigint> {
    if (firstByte < 64) return firstByte;
    if (firstByte < length32Marker) return ((firstByte & 63) << 8) | (yield* this.byte());
    if (firstByte === length32Marker) return (yield* this.bytes(4)).readUInt32BE();
    if (firstByte === length64Marker) return (yield* this.bytes(8)).readBigUInt64BE();
    throw corruptionError('a length has an unknown form');
  }

  *#skip(count: number): Parser<Buffer> {
    for (let remainingBytes = count; remainingBytes > 0; )
      remainingBytes -= (yield* this.bytes(Math.min(remainingBytes, this.#bytesLeft || 1))).length;
    this.hasSkipped = true;
    return Buffer.alloc(0);
  }

  get #bytesLeft(): number {
    return this.#bytes.length - this.#at;
  }

  *#requireBytes(count: number): Parser<void> {
    yield* this.#fill(count);
    if (this.#bytesLeft < count) throw new BadRdb('it is cut short, or a length in it is wrong; copy it again');
  }

  /** Waits for `count` bytes of input. Chunks are joined only at the end, so that a long string is copied once. */
  *#fill(count: number): Parser<void> {
    while (this.#bytesLeft + this.#pendingBytes < count && !this.#isEnded) yield;
    this.#compact();
    const pieces = this.#bytesLeft > 0 ? [this.#bytes, ...this.#pendingChunks] : this.#pendingChunks;
    this.#bytes = pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces);
    this.#pendingChunks = [];
    this.#pendingBytes = 0;
  }

  #compact(): void {
    this.#crc.add(this.#bytes.subarray(0, this.#at));
    this.#bytes = this.#bytes.subarray(this.#at);
    this.#consumedBytes += this.#at;
    this.#at = 0;
  }
}

/** LZF. A control byte below 32 precedes literal bytes; any other begins the length and distance of a repetition. */
function decompress(packed: Buffer, length: number): Buffer {
  const corrupt = () => corruptionError('a compressed string does not unpack');
  const bytes = Buffer.allocUnsafe(length);
  let to = 0;
  for (let at = 0; at < packed.length; ) {
    const control = packed[at++]!;
    if (control < 32) {
      if (at + control >= packed.length || to + control >= length) throw corrupt();
      for (let i = 0; i <= control; i++) bytes[to++] = packed[at++]!;
      continue;
    }
    const end = to + 2 + (control >> 5) + (control >> 5 === 7 ? packed[at++]! : 0);
    let from = to - 1 - ((control & 31) << 8) - packed[at++]!;
    if (at > packed.length || from < 0 || end > length) throw corrupt();
    while (to < end) bytes[to++] = bytes[from++]!;
  }
  if (to !== length) throw corrupt();
  return bytes;
}
