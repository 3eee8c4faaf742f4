/**
 * Encodes and decodes the quoted strings of the line protocol (docs/reference/protocol.md).
 *
 * Concept: between quotes, the client may send every byte unchanged except a quote, a backslash and a newline. The
 * server sends text as its UTF-8, and each byte that is not part of valid UTF-8 as an escape from `\udc80` to `\udcff`.
 * In binary data such as an image, that is half of the bytes. So both directions work byte by byte and never through a
 * JavaScript string. For such values a string would take tens of times as long, and block the caller's event loop.
 */
import { isUtf8 } from 'node:buffer';

const QUOTE = 0x22;
const SINGLE_QUOTE = 0x27;
const BACKSLASH = 0x5c;
const NEWLINE = 0x0a;
const LETTER_N = 0x6e;
const MINUS = 0x2d;
const ZERO = 0x30;

/** Encodes an argument for the server. It is quoted only where the server would misread it otherwise. */
export function encodeBytes(bytes: Uint8Array): Buffer {
  const { length } = bytes;
  let escapeCount = 0;
  let isPlain = length > 0 && bytes[0] !== QUOTE && bytes[0] !== SINGLE_QUOTE;
  for (let i = 0; i < length; i++) {
    const byte = bytes[i]!;
    if (mustEscape(byte)) escapeCount++;
    if (byte <= 0x20 || byte === 0x7f) isPlain = false;
  }
  if (isPlain) return Buffer.from(bytes.buffer, bytes.byteOffset, length);
  const arg = Buffer.allocUnsafe(length + escapeCount + 2);
  let end = 0;
  arg[end++] = QUOTE;
  for (let i = 0; i < length; i++) {
    const byte = bytes[i]!;
    if (mustEscape(byte)) arg[end++] = BACKSLASH;
    arg[end++] = byte === NEWLINE ? LETTER_N : byte;
  }
  arg[end] = QUOTE;
  return arg;
}

function mustEscape(byte: number): boolean {
  return byte === QUOTE || byte === BACKSLASH || byte === NEWLINE;
}

/** Decodes a reply that is one string. Returns undefined if it is not. */
export function decodeString(line: Buffer): Buffer | undefined {
  const reader = new Reader(line);
  const value = reader.string();
  return reader.isAtEnd ? value : undefined;
}

/** Decodes a reply that is a list of strings and nulls. Returns undefined if it is not. */
export function decodeList(line: Buffer): (Buffer | null)[] | undefined {
  const reader = new Reader(line);
  const list: (Buffer | null)[] = [];
  if (!reader.skip('[')) return undefined;
  if (reader.skip(']')) return reader.isAtEnd ? list : undefined;
  do {
    const item = reader.skip('null') ? null : reader.string();
    if (item === undefined) return undefined;
    list.push(item);
  } while (reader.skip(','));
  return reader.skip(']') && reader.isAtEnd ? list : undefined;
}

/** A page of a range, as RANGE replies with it. */
export interface Page {
  /** The revision of the state in which the page was read. */
  readonly revision: number;
  /** The keys, in order. `value` is set only if values were requested and this value fits in the page. */
  readonly entries: readonly { readonly key: Buffer; readonly value: Buffer | undefined; readonly isTooLarge?: true }[];
  /** The next page begins at this key, or below it in reverse. Undefined on the last page. */
  readonly next: Buffer | undefined;
}

/** Decodes a reply that is a page. Returns undefined if it is not. */
export function decodePage(line: Buffer): Page | undefined {
  const reader = new Reader(line);
  const revision = reader.skip('{"revision":') ? reader.number() : undefined;
  if (revision === undefined) return undefined;
  const hasValues = reader.skip(',"entries":[');
  if (!hasValues && !reader.skip(',"keys":[')) return undefined;
  const entries: Page['entries'][number][] = [];
  while (!reader.skip(']')) {
    if (entries.length > 0 && !reader.skip(',')) return undefined;
    const key = !hasValues || reader.skip('[') ? reader.string() : undefined;
    if (key !== undefined && hasValues && reader.skip(',null]')) {
      entries.push({ key, value: undefined, isTooLarge: true });
      continue;
    }
    const value = hasValues && reader.skip(',') ? reader.string() : undefined;
    if (key === undefined || (hasValues && (value === undefined || !reader.skip(']')))) return undefined;
    entries.push({ key, value });
  }
  if (!reader.skip(',"next":')) return undefined;
  const next = reader.skip('null') ? undefined : reader.string();
  return reader.skip('}') && reader.isAtEnd ? { revision, entries, next } : undefined;
}

/** Maps the character after a backslash to the byte that it encodes, or to -1 if that is no two-character escape. */
const shortEscapes = table({ '"': 0x22, '\\': 0x5c, '/': 0x2f, b: 8, f: 12, n: 10, r: 13, t: 9 }, -1);

/**
 * Lookup tables for `\u00xx` and `\udcxx`, one for each of the five characters after the backslash. `d` and `c` map to
 * 0x80, because the top bit of xx must be set in `\udcxx` and clear in `\u00xx`. An invalid character maps to a bit
 * above 0xff, which differs between the tables.
 */
const letterU = table({ u: 0 }, 0x100);
const prefixFirst = table({ 0: 0, d: 0x80 }, 0x200);
const prefixSecond = table({ 0: 0, c: 0x80 }, 0x400);
const hexDigits = [...'0123456789abcdef'];
const highDigit = table(Object.fromEntries(hexDigits.map((digit, value) => [digit, value << 4])), 0x100);
const lowDigit = table(Object.fromEntries(hexDigits.map((digit, value) => [digit, value])), 0x100);

/** Builds a lookup table indexed by byte. Bytes that `values` does not list map to `other`. */
function table(values: Readonly<Record<string, number>>, other: number): Int16Array {
  const byByte = new Int16Array(256).fill(other);
  for (const [character, value] of Object.entries(values)) byByte[character.charCodeAt(0)] = value;
  return byByte;
}

/** The most bytes that `#readBytes` decodes before returning to `#readText`, which is twice as fast on text. */
const stretchBytes = 256;

/** Reads a reply line from left to right. */
export class Reader {
  at = 0;
  readonly #line: Buffer;
  /** Buffer for strings with escapes. A decoded string is never longer than the line. */
  #decoded: Buffer | undefined;
  /** The number of bytes decoded so far for the current string. */
  #decodedLength = 0;

  constructor(line: Buffer) {
    this.#line = line;
  }

  get isAtEnd(): boolean {
    return this.at === this.#line.length;
  }

  /** Moves past `text` and returns true if it is at the current position. */
  skip(text: string): boolean {
    for (let i = 0; i < text.length; i++) if (this.#line[this.at + i] !== text.charCodeAt(i)) return false;
    this.at += text.length;
    return true;
  }

  /** Reads the whole number at the current position. Returns undefined if there is none. */
  number(): number | undefined {
    const digits = /^\d+/.exec(this.#line.toString('latin1', this.at, this.at + 20))?.[0];
    this.at += digits?.length ?? 0;
    return digits === undefined ? undefined : Number(digits);
  }

  /** Reads a signed integer, as a bigint if a number cannot hold it. */
  integer(): number | bigint | undefined {
    const line = this.#line;
    const start = this.at;
    const firstDigitAt = line[start] === MINUS ? start + 1 : start;
    let end = firstDigitAt;
    let value = 0;
    for (; end < start + 20 && line[end]! >= ZERO && line[end]! <= ZERO + 9; end++)
      value = 10 * value + (line[end]! - ZERO);
    if (end === firstDigitAt) return undefined;
    this.at = end;
    if (!Number.isSafeInteger(value)) return BigInt(line.toString('latin1', start, end));
    return firstDigitAt === start ? value : -value;
  }

  /** Reads a signed number with an optional fraction or exponent. */
  decimal(): number | bigint | undefined {
    const start = this.at;
    const integerPart = this.integer();
    if (integerPart === undefined || !(this.skip('.') || this.skip('e'))) return integerPart;
    const [text] = /^-?\d+(\.\d+)?(e[+-]?\d+)?/.exec(this.#line.toString('latin1', start, start + 32))!;
    this.at = start + text.length;
    return Number(text);
  }

  /** Reads the quoted string at the current position into a new Buffer. Returns undefined if there is none. */
  string(): Buffer | undefined {
    const from = this.at + 1;
    const quote = this.#line[this.at] === QUOTE ? this.#line.indexOf(QUOTE, from) : -1;
    if (quote < 0) return undefined;
    // This is the usual case for JSON, and needs no view of the bytes.
    if (this.#line[quote - 1] === BACKSLASH) return this.#readEscaped(from);
    const rawBytes = this.#line.subarray(from, quote);
    if (rawBytes.includes(BACKSLASH)) return this.#readEscaped(from);
    this.at = quote + 1;
    return Buffer.from(rawBytes);
  }

  /** Reads a string with escapes, whose first character is at `from`. */
  #readEscaped(from: number): Buffer | undefined {
    this.#decoded ??= Buffer.allocUnsafe(this.#line.length);
    this.#decodedLength = 0;
    this.at = from;
    for (;;) {
      this.#readText(this.#decoded);
      if (this.#line[this.at] === QUOTE) break;
      const start = this.at;
      this.#readBytes(this.#decoded);
      if (this.at === start && !this.#readUnit(this.#decoded)) return undefined;
    }
    this.at++;
    return Buffer.from(this.#decoded.subarray(0, this.#decodedLength));
  }

  /** Decodes up to the closing quote, or up to a backslash that does not begin an escape of two characters. */
  #readText(decoded: Buffer): void {
    const line = this.#line;
    let { at } = this;
    let end = this.#decodedLength;
    while (at < line.length) {
      const byte = line[at]!;
      if (byte === QUOTE) break;
      if (byte !== BACKSLASH) {
        decoded[end++] = byte;
        at++;
        continue;
      }
      const escapedByte = shortEscapes[line[at + 1]!]!;
      if (!(escapedByte >= 0)) break;
      decoded[end++] = escapedByte;
      at += 2;
    }
    this.at = at;
    this.#decodedLength = end;
  }

  /**
   * Decodes a stretch of plain bytes, `\u00xx` and `\udcxx`, and stops at anything else. In binary data, these three
   * follow each other at random, so a processor would guess every second branch wrong. This loop has no branch that
   * depends on which of the three is next.
   */
  #readBytes(decoded: Buffer): void {
    const line = this.#line;
    let { at } = this;
    let end = this.#decodedLength;
    const stop = Math.min(at + stretchBytes, line.length - 5);
    while (at < stop) {
      const byte = line[at]!;
      const isEscape = Number(byte === BACKSLASH);
      const mask = -isEscape;
      const escapedByte = highDigit[line[at + 4]!]! | lowDigit[line[at + 5]!]!;
      const prefix = prefixFirst[line[at + 2]!]!;
      const invalidBits =
        letterU[line[at + 1]!]! | (prefix ^ prefixSecond[line[at + 3]!]!) | ((prefix ^ escapedByte) & ~0x7f);
      if ((invalidBits & mask) !== 0 || byte === QUOTE) break;
      decoded[end++] = byte ^ ((byte ^ escapedByte) & mask);
      at += 1 + 5 * isEscape;
    }
    this.at = at;
    this.#decodedLength = end;
  }

  /** Decodes any `\uXXXX`, or two that are a surrogate pair. Returns false if there is none. */
  #readUnit(decoded: Buffer): boolean {
    const unit = unitAt(this.#line, this.at);
    if (unit === undefined) return false;
    this.at += 6;
    // A lone surrogate from U+DC80 to U+DCFF encodes one raw byte in its low 8 bits.
    if (unit >= 0xdc80 && unit <= 0xdcff) {
      decoded[this.#decodedLength++] = unit;
      return true;
    }
    const secondUnit = unit >= 0xd800 && unit <= 0xdbff ? unitAt(this.#line, this.at) : undefined;
    const isPair = secondUnit !== undefined && secondUnit >= 0xdc00 && secondUnit <= 0xdfff;
    if (isPair) this.at += 6;
    this.#decodedLength += decoded.write(
      isPair ? String.fromCharCode(unit, secondUnit) : String.fromCharCode(unit),
      this.#decodedLength,
    );
    return true;
  }
}

/** The number in the `\uXXXX` at `at`; undefined if there is none. */
function unitAt(line: Buffer, at: number): number | undefined {
  const digits = /^\\u([0-9a-f]{4})$/i.exec(line.toString('latin1', at, at + 6))?.[1];
  return digits === undefined ? undefined : Number.parseInt(digits, 16);
}

/** Decodes valid UTF-8 as text. Otherwise maps each byte above 0x7f to a lone surrogate. */
export const textOf = (bytes: Buffer): string =>
  isUtf8(bytes)
    ? bytes.toString()
    : bytes.toString('latin1').replace(/[\x80-\xff]/g, (byte) => String.fromCharCode(0xdc00 + byte.charCodeAt(0)));
