/**
 * Control parts: the fields of a message, encoded as one MessagePack array of numbers, booleans, nil, strings, bytes
 * and arrays.
 *
 * Anything that can reach this port can send a control part, so `wellFormed` checks it before msgpackr decodes it. The
 * check walks the tokens without allocating. It accepts only the types used here, a bounded depth, and counts that the
 * bytes can hold: an array header alone may claim four billion elements, and an extension type may run a constructor.
 * `Fields` then returns the fields one by one and checks the type and range of each.
 *
 * The import is 'msgpackr/pack', which is plain JavaScript. The package's main entry would load a native addon if it
 * finds one.
 */
import { FLOAT32_OPTIONS, Packr, REUSE_BUFFER_MODE } from 'msgpackr/pack';
import { isAddress } from '../../shared/protocol/address.js';

/** Maximum bytes of a control part. It must fit into one frame. */
const MAX_CONTROL_BYTES = 65_520;
/** Size of the buffer that msgpackr encodes into. msgpackr requires 2 KiB of spare space in it. */
const TARGET_BYTES = 16_384;
/** Maximum depth of nested arrays: fields, bootstrap, members, member. */
const MAX_DEPTH = 4;

export type Field = number | boolean | string | Uint8Array | undefined | readonly Field[];

/** Thrown when a message's control part is invalid. */
export class ControlError extends Error {}

const packr = new Packr({
  useRecords: false,
  int64AsType: 'number',
  copyBuffers: true,
  moreTypes: false,
  structuredClone: false,
  bundleStrings: false,
  encodeUndefinedAsNil: true,
  useFloat32: FLOAT32_OPTIONS.NEVER,
});

/** A reusable decode buffer, so that msgpackr need not create a DataView for each message. */
const decodeBuffer = Buffer.alloc(MAX_CONTROL_BYTES);

/** The reusable encode buffer. If a control part does not fit, msgpackr allocates a larger buffer itself. */
const encodeBuffer = Buffer.alloc(TARGET_BYTES);

/** An encoded control part: the bytes from `start` to `end`. */
export interface Packed extends Uint8Array {
  readonly start: number;
  readonly end: number;
}

/** Encodes fields. The result is valid only until the next call. */
export function packControl(fields: readonly Field[]): Packed {
  packr.useBuffer(encodeBuffer);
  const packed = packr.pack(fields, REUSE_BUFFER_MODE) as Buffer & Packed;
  if (packed.end - packed.start > MAX_CONTROL_BYTES) {
    throw new ControlError(
      `control part of ${packed.end - packed.start} bytes; at most ${MAX_CONTROL_BYTES} are allowed`,
    );
  }
  return packed;
}

/** Encodes fields into new memory, which belongs to the caller. */
export function encodeControl(fields: readonly Field[]): Uint8Array {
  const packed = packControl(fields);
  return Uint8Array.prototype.slice.call(packed, packed.start, packed.end);
}

/** Decodes the control part from `from` to `to`. Throws ControlError unless it is exactly one well-formed array. */
export function decodeControl(bytes: Uint8Array, from = 0, to = bytes.length): Fields {
  if (to - from > MAX_CONTROL_BYTES || !wellFormed(bytes, from, to)) throw new ControlError('malformed control part');
  for (let at = from; at < to; at++) decodeBuffer[at - from] = bytes[at]!;
  const value: unknown = packr.unpack(decodeBuffer, to - from);
  if (!Array.isArray(value)) throw new ControlError('control part is not an array');
  return new Fields(value);
}

/**
 * The elements of one decoded array, in order. Each getter throws ControlError if the next element has another type.
 */
export class Fields {
  readonly #values: readonly unknown[];
  #nextIndex = 0;

  constructor(values: readonly unknown[]) {
    this.#values = values;
  }

  get length(): number {
    return this.#values.length;
  }

  /** Whether elements are left. */
  get more(): boolean {
    return this.#nextIndex < this.#values.length;
  }

  /** A safe integer from `min` to `max`. */
  integer(min = 0, max = Number.MAX_SAFE_INTEGER): number {
    const value = this.#values[this.#nextIndex++];
    if (typeof value === 'number' && Number.isSafeInteger(value) && value >= min && value <= max) return value;
    throw this.#typeError(`an integer from ${min} to ${max}`);
  }

  boolean(): boolean {
    const value = this.#values[this.#nextIndex++];
    if (typeof value === 'boolean') return value;
    throw this.#typeError('a boolean');
  }

  /** Text of 1 to `max` characters. Control characters are refused, because the text may be logged. */
  text(max: number): string {
    const value = this.#values[this.#nextIndex++];
    if (typeof value === 'string' && value.length > 0 && value.length <= max && !/[\x00-\x1f\x7f]/.test(value)) {
      return value;
    }
    throw this.#typeError(`printable text of 1 to ${max} characters`);
  }

  /** An address `host:port` of at most `max` characters, which this node may dial. */
  address(max: number): string {
    const value = this.text(max);
    if (isAddress(value)) return value;
    throw this.#typeError('host:port');
  }

  bytes(length: number): Uint8Array {
    const value = this.#values[this.#nextIndex++];
    if (value instanceof Uint8Array && value.length === length) return Uint8Array.from(value);
    throw this.#typeError(`${length} bytes`);
  }

  array(): Fields {
    const value = this.#values[this.#nextIndex++];
    if (Array.isArray(value)) return new Fields(value);
    throw this.#typeError('an array');
  }

  /** Reads a nested array, or returns undefined if the field is nil. */
  optionalArray(): Fields | undefined {
    if (this.#values[this.#nextIndex] !== null) return this.array();
    this.#nextIndex++;
    return undefined;
  }

  /** Reads an array of arrays: calls `read` for each inner array and returns the results. */
  list<T>(read: (item: Fields) => T): T[] {
    const items = this.array();
    return Array.from({ length: items.length }, () => read(items.array()));
  }

  #typeError(expected: string): ControlError {
    return new ControlError(`field ${this.#nextIndex} is not ${expected}`);
  }
}

/**
 * Number of bytes after the first byte of a fixed-size token, indexed by that first byte − 0xc0; -1 for other tokens.
 */
const fixedSizeByToken: readonly number[] = [
  // nil, (unused), false, true, bin 8, bin 16, bin 32, ext 8, ext 16, ext 32, float 32, float 64
  0, -1, 0, 0, -1, -1, -1, -1, -1, -1, -1, 8,
  // unsigned 8 to 64, signed 8 to 64
  1, 2, 4, 8, 1, 2, 4, 8,
];
const BIN_8 = 0xc4;
const STRING_8 = 0xd9;
const STRING_16 = 0xda;
const ARRAY_16 = 0xdc;

/** How many elements each enclosing array still lacks, by depth. */
const remainingByDepth = new Int32Array(MAX_DEPTH + 1);

/** Whether the bytes are exactly one value that consists only of the allowed MessagePack types. Allocates nothing. */
function wellFormed(bytes: Uint8Array, from: number, to: number): boolean {
  let depth = 0;
  remainingByDepth[0] = 1;
  let at = from;
  do {
    if (at >= to) return false;
    const token = bytes[at++]!;
    const count = arrayLength(bytes, token, at, to);
    remainingByDepth[depth]!--;
    if (count >= 0) {
      if (token === ARRAY_16) at += 2;
      if (depth === MAX_DEPTH || count > to - at) return false;
      remainingByDepth[++depth] = count;
    } else {
      const size = scalarSize(bytes, token, at);
      if (size < 0) return false;
      at += size;
    }
    while (depth > 0 && remainingByDepth[depth] === 0) depth--;
  } while (depth > 0);
  return at === to;
}

/**
 * Length of the array that `token` begins; -1 for any other token. If the length itself is cut off, returns a number
 * that is certainly too large.
 */
function arrayLength(bytes: Uint8Array, token: number, at: number, to: number): number {
  if ((token & 0xf0) === 0x90) return token & 0x0f;
  if (token !== ARRAY_16) return -1;
  return at + 2 <= to ? (bytes[at]! << 8) | bytes[at + 1]! : to;
}

/**
 * The number of bytes that follow a MessagePack scalar's first byte, `token`, or -1 for a type that control parts do
 * not allow. The caller must check that the input has that many bytes.
 */
function scalarSize(bytes: Uint8Array, token: number, at: number): number {
  if (token < 0x80 || token >= 0xe0) return 0;
  if ((token & 0xe0) === 0xa0) return token & 0x1f;
  if (token === STRING_8 || token === BIN_8) return 1 + (bytes[at] ?? 0);
  if (token === STRING_16) return 2 + (((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0));
  return token >= 0xc0 ? (fixedSizeByToken[token - 0xc0] ?? -1) : -1;
}
