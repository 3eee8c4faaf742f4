/** The bitmap commands. Bit 0 is the most significant bit of a string's first byte. */
import { leafBytes } from '../../shared/base/rope.js';
import { addCost, read } from '../budget/deferred-cost.js';
import { type Command, type Family, integerOf, notInteger, syntaxError } from './arguments.js';
import { lengthOf, putString, type StringView, spliceString, stringAt, viewOf } from './collections/large-strings.js';
import { deleteKey } from './keys.js';
import type { Keyspace } from './keyspace.js';
import { type Limits, valueRemedy } from './limits.js';
import { CodedFailure, Failure, type Reply } from './replies/reply.js';

/** BITCOUNT, BITOP and BITPOS read this many bytes at a time, and BITFIELD skips longer gaps between its fields. */
const chunkBytes = 16 * 1024;

const badOffset = new Failure('ERR bit offset is not an integer or out of range');

function valueTooLongError(limits: Limits): Failure {
  const size = `a value has up to ${limits.valueBytes / 1024 ** 2} MiB`;
  const last = `the last bit offset is ${8 * limits.valueBytes - 1}`;
  return new CodedFailure(
    'too-large',
    `ERR string exceeds maximum allowed size: ${size}, so ${last}${valueRemedy(limits)}`,
  );
}

function valueAt(keyspace: Keyspace, key: string): string | undefined {
  const value = stringAt(keyspace, key);
  return value && read(value);
}

const bytesAt = (keyspace: Keyspace, key: string, from: number, to: number): string =>
  viewOf(keyspace, key)?.slice(from, to) ?? '';

function integerOrThrow(text: string): number | bigint {
  const value = integerOf(text);
  if (value === undefined) throw notInteger;
  return value;
}

/** Parses an offset given in multiples of `unit` bits. Accepts up to Redis' 2^32 bits, even beyond the value limit. */
function offsetOf(text: string, unit = 1): number {
  const offset = Number(integerOf(text) ?? -1) * unit;
  if (offset < 0 || offset >= 2 ** 32) throw badOffset;
  return offset;
}

/** Bits beyond the end of the value are zero. */
const bitAt = (value: string, offset: number): number => (value.charCodeAt(offset >>> 3) >> (7 - (offset & 7))) & 1;

/** The byte range [from, to), and the indexes of the operations within it. */
interface Span {
  readonly from: number;
  to: number;
  readonly indexes: number[];
}

const endOf = ({ offset, bits }: Field): number => Math.ceil((offset + bits) / 8);

/** Disjoint spans that cover the fields, in ascending order. Fields up to `gapBytes` apart share a span. */
function spansOf(fields: readonly Field[], gapBytes: number): Span[] {
  const spans: Span[] = [];
  for (const index of fields.map((_, at) => at).sort((a, b) => fields[a]!.offset - fields[b]!.offset)) {
    const [from, to, last] = [fields[index]!.offset >>> 3, endOf(fields[index]!), spans.at(-1)];
    if (last && from <= last.to + gapBytes) {
      last.to = Math.max(last.to, to);
      last.indexes.push(index);
    } else spans.push({ from, to, indexes: [index] });
  }
  return spans;
}

/** Runs BITFIELD operations, growing the value as needed. Only changed spans are written back. */
function runOperations(keyspace: Keyspace, key: string, operations: readonly Operation[]): Reply[] {
  const { valueBytes, inlineBytes } = keyspace.limits;
  const length = viewOf(keyspace, key)?.length ?? 0;
  const newLength = operations.reduce((max, one) => (one.name === 'GET' ? max : Math.max(max, endOf(one))), length);
  if (newLength > Math.max(length, valueBytes)) throw valueTooLongError(keyspace.limits);
  // Group fields by the unit that a write copies: a page of a large string, or a rope leaf of an inline string.
  const gapBytes = length > inlineBytes ? Math.min(inlineBytes, chunkBytes) : leafBytes;
  const replies = new Array<Reply>(operations.length);
  let hasEvent = false;
  for (const span of spansOf(operations, gapBytes)) {
    const [from, to] = [Math.min(span.from, newLength), Math.min(span.to, newLength)];
    const old = bytesAt(keyspace, key, from, to);
    addCost((to - from) >> 4);
    const bytes = Buffer.alloc(to - from);
    bytes.write(old, 'latin1');
    for (const index of span.indexes.sort((a, b) => a - b)) {
      const { reply, differs } = runOperation(bytes, operations[index]!, 8 * from);
      replies[index] = reply;
      hasEvent ||= differs !== undefined && (differs || newLength > length);
    }
    const part = bytes.toString('latin1');
    if (part !== old) spliceString(keyspace, key, from, part);
  }
  if (hasEvent) keyspace.notify('$', 'setbit', key);
  return replies;
}

function getbit(keyspace: Keyspace, [, key, text]: readonly string[]): Reply {
  const offset = offsetOf(text!);
  return bitAt(bytesAt(keyspace, key!, offset >>> 3, (offset >>> 3) + 1), offset & 7);
}

function setbit(keyspace: Keyspace, [, key, text, bit]: readonly string[]): Reply {
  const offset = offsetOf(text!);
  if (bit !== '0' && bit !== '1')
    return new CodedFailure('not-an-integer', 'ERR bit is not an integer or out of range');
  const at = offset >>> 3;
  const byte = bytesAt(keyspace, key!, at, at + 1);
  if (byte === '' && at >= keyspace.limits.valueBytes) return valueTooLongError(keyspace.limits);
  const old = bitAt(byte, offset & 7);
  const flipMask = (old ^ Number(bit)) << (7 - (offset & 7));
  if (flipMask === 0 && byte !== '') return old;
  spliceString(keyspace, key!, at, String.fromCharCode(byte.charCodeAt(0) ^ flipMask));
  keyspace.notify('$', 'setbit', key!);
  return old;
}

// Ranges

/** Parses the BIT or BYTE option of BITCOUNT and BITPOS into a number of bits. */
function unitOf(word = 'BYTE'): number {
  if (!/^(bit|byte)$/i.test(word)) throw syntaxError;
  return word.length === 3 ? 1 : 8;
}

/** Converts inclusive indexes to the bit range [from, to). Negative indexes count from the end. */
function rangeOf(bytes: number, start: number, end: number, unit: number): readonly [from: number, to: number] {
  const length = (8 * bytes) / unit;
  const at = (index: number) => Math.max(index < 0 ? index + length : index, 0);
  return [at(start) * unit, Math.min(at(end) + 1, length) * unit];
}

/** Returns the bytes that cover the bit range [from, to), and the offset of their first bit. */
function bytesCoveringBits(view: StringView, from: number, to: number): readonly [value: string, base: number] {
  addCost(Math.max(to - from, 0) >> 6);
  return [from < to ? view.slice(from >>> 3, Math.ceil(to / 8)) : '', from - (from % 8)];
}

const chunkWords = new Int32Array(chunkBytes / 4);
const chunk = Buffer.from(chunkWords.buffer);

/** Copies a chunk of `value` into `chunkWords`, zero-padded to a multiple of 16 bytes. Returns the word count. */
function loadChunk(value: string, at: number): number {
  const length = chunk.write(value.slice(at, at + chunkBytes), 'latin1');
  for (let end = length; end % 16 > 0; end++) chunk[end] = 0;
  return (length + 3) >> 2;
}

/** Counts the set bits of a 32-bit word by summing bits, pairs and nibbles. The multiplication sums the bytes. */
function onesInWord(word: number): number {
  const pairs = (word - ((word >>> 1) & 0x55555555)) | 0;
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

/** Counts set bits with the Harley-Seal method, which adds four words at a time and counts only the carries. */
function onesInWords(words: Int32Array, length: number): number {
  let [ones, twos, fours] = [0, 0, 0];
  for (let i = 0; i < length; i += 4) {
    const first = ones ^ words[i]!;
    const carry = (ones & words[i]!) | (first & words[i + 1]!);
    const half = first ^ words[i + 1]!;
    const second = half ^ words[i + 2]!;
    const nextCarry = (half & words[i + 2]!) | (second & words[i + 3]!);
    ones = second ^ words[i + 3]!;
    fours = (fours + onesInWord((twos & carry) | ((twos ^ carry) & nextCarry))) | 0;
    twos ^= carry ^ nextCarry;
  }
  return 4 * fours + 2 * onesInWord(twos) + onesInWord(ones);
}

function bitcount(keyspace: Keyspace, args: readonly string[]): Reply {
  const view = viewOf(keyspace, args[1]!);
  if (!view) return 0;
  if (args.length === 3 || args.length > 5) return syntaxError;
  const [start, end] = [integerOrThrow(args[2] ?? '0'), integerOrThrow(args[3] ?? '-1')];
  if (start < 0 && start > end) return 0;
  const [from, to] = rangeOf(view.length, Number(start), Number(end), unitOf(args[4]));
  if (from >= to) return 0;
  const [value, baseBitOffset] = bytesCoveringBits(view, from, to);
  let count = 0;
  for (let at = 0; at < value.length; at += chunkBytes) count += onesInWords(chunkWords, loadChunk(value, at));
  // The first and the last byte may have bits outside the range.
  for (let at = 0; at < from - baseBitOffset; at++) count -= bitAt(value, at);
  for (let at = to - baseBitOffset; at < 8 * value.length; at++) count -= bitAt(value, at);
  return count;
}

function bitpos(keyspace: Keyspace, args: readonly string[]): Reply {
  const bit = integerOrThrow(args[2]!);
  if (bit !== 0 && bit !== 1) return new Failure('ERR The bit argument must be 1 or 0.');
  const view = viewOf(keyspace, args[1]!);
  if (!view) return bit === 1 ? -1 : 0;
  if (args.length > 6) return syntaxError;
  const [start, unit, end] = [integerOrThrow(args[3] ?? '0'), unitOf(args[5]), integerOrThrow(args[4] ?? '-1')];
  const [from, to] = rangeOf(view.length, Number(start), Number(end), unit);
  const skipByte = bit === 1 ? 0 : 0xff;
  for (let first = from; first < to; first += 8 * chunkBytes) {
    const chunkEndBit = Math.min(first + 8 * chunkBytes, to);
    const [value, baseBitOffset] = bytesCoveringBits(view, first, chunkEndBit);
    for (let at = first - baseBitOffset; at < chunkEndBit - baseBitOffset; at++) {
      if (value.charCodeAt(at >>> 3) === skipByte) at |= 7;
      else if (bitAt(value, at) === bit) return baseBitOffset + at;
    }
  }
  // Without an end argument, the value counts as padded with zeros, so the first clear bit is just past its end.
  return bit === 0 && args.length < 5 && from < to ? to : -1;
}

// BITOP

/**
 * Combines `count` words (a multiple of four) of `chunkWords` into `result`, starting at `at`. Each operator has its
 * own loop, because a call per word would be slow.
 */
type Operator = (result: Int32Array, at: number, count: number) => void;
/** Computes a BITOP result of `length` 32-bit words (a multiple of four) from the values of `keys`. */
type Combination = (keyspace: Keyspace, keys: readonly string[], length: number) => Int32Array;

const and: Operator = (result, at, count) => {
  for (let i = 0; i < count; i += 4) {
    result[at + i]! &= chunkWords[i]!;
    result[at + i + 1]! &= chunkWords[i + 1]!;
    result[at + i + 2]! &= chunkWords[i + 2]!;
    result[at + i + 3]! &= chunkWords[i + 3]!;
  }
};
const or: Operator = (result, at, count) => {
  for (let i = 0; i < count; i += 4) {
    result[at + i]! |= chunkWords[i]!;
    result[at + i + 1]! |= chunkWords[i + 1]!;
    result[at + i + 2]! |= chunkWords[i + 2]!;
    result[at + i + 3]! |= chunkWords[i + 3]!;
  }
};
const xor: Operator = (result, at, count) => {
  for (let i = 0; i < count; i += 4) {
    result[at + i]! ^= chunkWords[i]!;
    result[at + i + 1]! ^= chunkWords[i + 1]!;
    result[at + i + 2]! ^= chunkWords[i + 2]!;
    result[at + i + 3]! ^= chunkWords[i + 3]!;
  }
};
const andNot: Operator = (result, at, count) => {
  for (let i = 0; i < count; i += 4) {
    result[at + i]! &= ~chunkWords[i]!;
    result[at + i + 1]! &= ~chunkWords[i + 1]!;
    result[at + i + 2]! &= ~chunkWords[i + 2]!;
    result[at + i + 3]! &= ~chunkWords[i + 3]!;
  }
};

const addCostOf = (value: string, result: Int32Array): void => addCost((value.length >> 2) + (result.length >> 6));

/** Combines each key's value into `result`. Shorter values are padded with zeros. */
function fold(keyspace: Keyspace, keys: readonly string[], result: Int32Array, operator: Operator): Int32Array {
  for (const key of keys) {
    const value = valueAt(keyspace, key) ?? '';
    for (let at = 0; at < value.length; at += chunkBytes) operator(result, at >> 2, (loadChunk(value, at) + 3) & ~3);
    if (operator === and) result.fill(0, Math.ceil(value.length / 4));
    addCostOf(value, result);
  }
  return result;
}

/** Copies the first value, and combines the others with it. */
const foldWith =
  (operator: Operator): Combination =>
  (keyspace, [first, ...others], length) => {
    const [result, value] = [new Int32Array(length), valueAt(keyspace, first!) ?? ''];
    Buffer.from(result.buffer).write(value, 'latin1');
    addCostOf(value, result);
    return fold(keyspace, others, result, operator);
  };
const union = foldWith(or);

const inverse: Combination = (keyspace, keys, length) => fold(keyspace, keys, new Int32Array(length).fill(-1), xor);

/** Combines the union of all other values with the first one. */
const againstOthers =
  (operator: Operator): Combination =>
  (keyspace, [first, ...others], length) =>
    fold(keyspace, [first!], union(keyspace, others, length), operator);

const exactlyOne: Combination = (keyspace, keys, length) => {
  const bitsSeenTwice = new Int32Array(length);
  return fold(keyspace, keys, new Int32Array(length), (bitsSeenOnce, at, count) => {
    for (let i = 0; i < count; i++) {
      bitsSeenTwice[at + i]! |= bitsSeenOnce[at + i]! & chunkWords[i]!;
      bitsSeenOnce[at + i] = (bitsSeenOnce[at + i]! | chunkWords[i]!) & ~bitsSeenTwice[at + i]!;
    }
  });
};

const combinations = new Map<string, Combination>([
  ['AND', foldWith(and)],
  ['OR', union],
  ['XOR', foldWith(xor)],
  ['NOT', inverse],
  ['DIFF', foldWith(andNot)],
  ['DIFF1', againstOthers(andNot)],
  ['ANDOR', againstOthers(and)],
  ['ONE', exactlyOne],
]);

function bitop(keyspace: Keyspace, [, word, destination, ...keys]: readonly string[]): Reply {
  const name = word!.toUpperCase();
  const combine = combinations.get(name);
  if (!combine) return syntaxError;
  if (name === 'NOT' && keys.length > 1) return new Failure('ERR BITOP NOT must be called with a single source key.');
  if (/^(DIFF|ANDOR)/.test(name) && keys.length < 2)
    return new Failure(`ERR BITOP ${name} must be called with at least two source keys.`);
  const length = keys.reduce((maxLength, key) => Math.max(maxLength, lengthOf(keyspace, keyspace.string(key))), 0);
  addCost(length >> 4);
  const result = Buffer.from(combine(keyspace, keys, 4 * Math.ceil(length / 16)).buffer, 0, length);
  if (length === 0) deleteKey(keyspace, destination!);
  else {
    putString(keyspace, destination!, result.toString('latin1'), 0);
    keyspace.notify('$', 'set', destination!);
  }
  return length;
}

// BITFIELD

interface Field {
  readonly offset: number;
  readonly bits: number;
  readonly isSigned: boolean;
}

interface Operation extends Field {
  readonly name: string;
  readonly operand: bigint;
  /** WRAP, SAT or FAIL. */
  readonly overflow: string;
}

const wrapToField = ({ bits, isSigned }: Field, value: bigint): bigint =>
  isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);

function readField(bytes: Uint8Array, field: Field): bigint {
  const end = field.offset + field.bits;
  let value = 0n;
  for (let at = field.offset >>> 3; 8 * at < end; at++) value = (value << 8n) | BigInt(bytes[at] ?? 0);
  return wrapToField(field, value >> BigInt(-end & 7));
}

function putField(bytes: Uint8Array, field: Field, value: bigint): void {
  const end = field.offset + field.bits;
  let flipMask = BigInt.asUintN(field.bits, value ^ readField(bytes, field)) << BigInt(-end & 7);
  for (let at = (end - 1) >>> 3; flipMask !== 0n; at--, flipMask >>= 8n) bytes[at]! ^= Number(flipMask & 0xffn);
}

function parseField(type: string, offset: string): Field {
  const [isSigned, bits] = [type[0] === 'i', Number(type.slice(1))];
  if (!/^[iu][1-9]\d?$/.test(type) || bits > (isSigned ? 64 : 63))
    throw new Failure(
      'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.',
    );
  return { offset: offset[0] === '#' ? offsetOf(offset.slice(1), bits) : offsetOf(offset), bits, isSigned };
}

/** The argument count of each BITFIELD subcommand, including its name. */
const bitfieldArities = new Map(Object.entries({ GET: 3, SET: 4, INCRBY: 4, OVERFLOW: 2 }));

function operationsOf(args: readonly string[]): readonly Operation[] {
  const operations: Operation[] = [];
  let overflow = 'WRAP';
  for (let i = 2; i < args.length; ) {
    const name = args[i]!.toUpperCase();
    const end = i + (bitfieldArities.get(name) ?? args.length);
    if (end > args.length) throw syntaxError;
    if (name === 'OVERFLOW') {
      overflow = args[i + 1]!.toUpperCase();
      if (!/^(WRAP|SAT|FAIL)$/.test(overflow)) throw new Failure('ERR Invalid OVERFLOW type specified');
    } else {
      const { offset, bits, isSigned } = parseField(args[i + 1]!, args[i + 2]!);
      const operand = name === 'GET' ? 0n : BigInt(integerOrThrow(args[i + 3]!));
      operations.push({ offset, bits, isSigned, name, operand, overflow });
    }
    addCost(30);
    i = end;
  }
  return operations;
}

/** Runs one operation on `bytes`, which start at bit `base`. For a write, `differs` says if the value changed. */
function runOperation(
  bytes: Uint8Array,
  operation: Operation,
  baseBitOffset: number,
): { reply: Reply; differs?: boolean } {
  const { name, operand, overflow, bits, isSigned } = operation;
  addCost(30);
  const field = { offset: operation.offset - baseBitOffset, bits, isSigned };
  const old = readField(bytes, field);
  if (name === 'GET') return { reply: old };
  // Redis reinterprets a negative operand for an unsigned field as an unsigned 64-bit integer.
  const unwrappedValue = name === 'INCRBY' ? old + operand : isSigned ? operand : BigInt.asUintN(64, operand);
  let value = wrapToField(field, unwrappedValue);
  if (value !== unwrappedValue && overflow === 'FAIL') return { reply: null };
  if (value !== unwrappedValue && overflow === 'SAT') {
    const minValue = isSigned ? -1n << BigInt(bits - 1) : 0n;
    value = unwrappedValue < 0n ? minValue : minValue + (1n << BigInt(bits)) - 1n;
  }
  putField(bytes, field, value);
  return { reply: name === 'SET' ? old : value, differs: value !== old };
}

function bitfield(isReadOnly: boolean): Command {
  return (keyspace, args) => {
    const operations = operationsOf(args);
    if (isReadOnly && operations.some(({ name }) => name !== 'GET'))
      return new Failure('ERR BITFIELD_RO only supports the GET subcommand');
    return runOperations(keyspace, args[1]!, operations);
  };
}

export const bitCommands: Family = {
  getbit,
  setbit,
  bitcount,
  bitpos,
  bitop,
  bitfield: bitfield(false),
  bitfield_ro: bitfield(true),
};
