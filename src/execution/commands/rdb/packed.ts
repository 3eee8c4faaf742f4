/** The forms in which Redis packs small collections into one string. Each yields its elements one by one, as text. */
import { corruptionError } from './format.js';

export type Unpack = (bytes: Buffer) => Generator<string, undefined>;

const endMark = 255;
/** The value of a header's count field when the real element count does not fit. */
export const unknownCount = 65_535;

class Cursor {
  at = 0;
  readonly #bytes: Buffer;
  readonly #name: string;

  constructor(bytes: Buffer, name: string) {
    this.#bytes = bytes;
    this.#name = name;
  }

  check(condition: boolean): void {
    if (!condition) throw corruptionError(`${this.#name} is malformed`);
  }

  /** Skips `count` bytes and returns their start offset. */
  skip(count: number): number {
    this.at += count;
    this.check(this.at <= this.#bytes.length);
    return this.at - count;
  }

  unsigned(width = 1): number {
    return this.#bytes.readUIntLE(this.skip(width), width);
  }

  integer(width: number): string {
    const at = this.skip(width);
    return String(width === 8 ? this.#bytes.readBigInt64LE(at) : this.#bytes.readIntLE(at, width));
  }

  text(length: number): string {
    return this.#bytes.toString('latin1', this.skip(length), this.at);
  }

  /** Reads a length that is either one byte, or 254 followed by a u32. */
  shortLength(): number {
    const firstByte = this.unsigned();
    return firstByte === 254 ? this.unsigned(4) : firstByte;
  }

  get isAtEnd(): boolean {
    if (this.#bytes[this.at] !== endMark) return false;
    this.check(this.at === this.#bytes.length - 1);
    return true;
  }
}

/** The length of a listpack element's trailer, which repeats its size for backward traversal. */
export const trailerBytes = (size: number): number =>
  size < 128 ? 1 : size < 2 ** 14 - 1 ? 2 : size < 2 ** 21 - 1 ? 3 : size < 2 ** 28 - 1 ? 4 : 5;

/** Parses a listpack: size (u32), count (u16), elements with their trailers, and the end mark. */
export function* listpack(bytes: Buffer): ReturnType<Unpack> {
  const cursor = new Cursor(bytes, 'a listpack');
  cursor.check(cursor.unsigned(4) === bytes.length);
  const count = cursor.unsigned(2);
  let elementCount = 0;
  for (; !cursor.isAtEnd; elementCount++) {
    const start = cursor.at;
    yield listpackElement(cursor);
    skipTrailer(cursor, cursor.at - start);
  }
  cursor.check(count === elementCount || count === unknownCount);
}

/**
 * Skips an element's trailer (7-bit groups, highest first). Reads until the decoded value reaches `size`, because the
 * trailer for size 2^14 - 1 may or may not have a leading zero.
 */
function skipTrailer(cursor: Cursor, size: number): void {
  let value = cursor.unsigned();
  for (let i = 1; i < trailerBytes(size) && value < size; i++) value = value * 128 + (cursor.unsigned() & 127);
  cursor.check(value === size);
}

function listpackElement(cursor: Cursor): string {
  const firstByte = cursor.unsigned();
  if (firstByte < 0x80) return String(firstByte);
  if (firstByte < 0xc0) return cursor.text(firstByte & 63);
  if (firstByte < 0xe0) return String((((firstByte << 8) | cursor.unsigned()) << 19) >> 19);
  if (firstByte < 0xf0) return cursor.text(((firstByte & 15) << 8) | cursor.unsigned());
  if (firstByte === 0xf0) return cursor.text(cursor.unsigned(4));
  cursor.check(firstByte <= 0xf4);
  return cursor.integer(firstByte === 0xf4 ? 8 : firstByte - 0xef);
}

const ziplistWidths: Readonly<Record<number, number>> = { 192: 2, 208: 4, 224: 8, 240: 3, 254: 1 };

/**
 * Parses a ziplist: size (u32), tail offset (u32), count (u16), elements, and the end mark. Each element starts with
 * the size of the previous element.
 */
export function* ziplist(bytes: Buffer): ReturnType<Unpack> {
  const cursor = new Cursor(bytes, 'a ziplist');
  cursor.check(cursor.unsigned(4) === bytes.length);
  cursor.skip(4);
  const count = cursor.unsigned(2);
  let elementCount = 0;
  for (; !cursor.isAtEnd; elementCount++) {
    cursor.shortLength();
    const firstByte = cursor.unsigned();
    if (firstByte < 0x40) yield cursor.text(firstByte);
    else if (firstByte < 0x80) yield cursor.text(((firstByte & 63) << 8) | cursor.unsigned());
    else if (firstByte < 0xc0) yield cursor.text(bytes.readUInt32BE(cursor.skip(4)));
    else if (firstByte > 0xf0 && firstByte < 0xfe) yield String(firstByte - 0xf1);
    else {
      cursor.check(firstByte in ziplistWidths);
      yield cursor.integer(ziplistWidths[firstByte]!);
    }
  }
  cursor.check(count === elementCount || count === unknownCount);
}

/** Parses a zipmap: an unreliable count (u8), fields and values with their lengths and padding, and the end mark. */
export function* zipmap(bytes: Buffer): ReturnType<Unpack> {
  const cursor = new Cursor(bytes, 'a zipmap');
  cursor.skip(1);
  while (!cursor.isAtEnd) {
    yield cursor.text(cursor.shortLength());
    const [length, padding] = [cursor.shortLength(), cursor.unsigned()];
    yield cursor.text(length);
    cursor.skip(padding);
  }
}

/** Parses an intset: integer width (u32), count (u32), and the integers. */
export function* intset(bytes: Buffer): ReturnType<Unpack> {
  const cursor = new Cursor(bytes, 'an intset');
  const [width, count] = [cursor.unsigned(4), cursor.unsigned(4)];
  cursor.check([2, 4, 8].includes(width) && cursor.at + width * count === bytes.length);
  for (let i = 0; i < count; i++) yield cursor.integer(width);
}
