/** The library `struct`: numbers and strings as bytes, by a format, with the sizes of C on a machine of 64 bits. */

import { addCost, noteJoined } from '../budget/deferred-cost.js';
import { type Functions, longAt, numberAt, textAt } from './arguments.js';
import type { Machine } from './machine.js';
import { BadArgument, LuaError, toInteger, toNumber, type Value } from './values.js';

// Numbers as big-endian bytes.

const scratch = Buffer.alloc(8);

export function integerBytes(n: number, size: number): string {
  scratch.writeBigUInt64BE(BigInt.asUintN(64, toInteger(n >= 2 ** 63 ? n - 2 ** 64 : n)));
  return scratch.toString('latin1', Math.max(0, 8 - size)).padStart(size, '\0');
}

export function integerIn(bytes: string, isSigned: boolean): number {
  scratch.write(bytes.slice(-8).padStart(8, '\0'), 'latin1');
  const n = scratch.readBigUInt64BE();
  return Number(isSigned ? BigInt.asIntN(8 * Math.min(bytes.length, 8), n) : n);
}

export function floatBytes(n: number, size: number): string {
  return scratch.toString('latin1', 0, size === 4 ? scratch.writeFloatBE(n) : scratch.writeDoubleBE(n));
}

export function floatIn(bytes: string): number {
  return scratch.write(bytes, 'latin1') === 4 ? scratch.readFloatBE() : scratch.readDoubleBE();
}

// Formats

interface Field {
  readonly letter: string;
  /** The size in bytes, or 0 for a variable-length string. */
  readonly size: number;
  readonly alignment: number;
  readonly isLittle: boolean;
}

const sizes: Readonly<Record<string, number>> = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  i: 4,
  I: 4,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  c: 1,
  s: 0,
  '!': 8,
};

function sizeOf(option: string): number {
  const size = option.length > 1 ? Number(option.slice(1)) : sizes[option];
  if (size === undefined) throw new BadArgument(1, `invalid format option '${option}'`);
  if (size >= 2 ** 31) throw new LuaError('integral size overflow');
  if (/^i/i.test(option) && size > 32) throw new LuaError(`integral size ${size} is larger than limit of 32`);
  if (option[0] === '!' && (size === 0 || size & (size - 1)))
    throw new LuaError(`alignment ${size} is not a power of 2`);
  return size;
}

function* fieldsOf(format: string, machine: Machine): Generator<Field> {
  let [isLittle, maxAlignment] = [true, 1];
  machine.step(40 * format.length);
  for (const option of format.match(/[iIc!]\d+|[^ ]/g) ?? []) {
    const letter = option[0]!;
    if (letter === '<' || letter === '>') isLittle = letter === '<';
    else if (letter === '!') maxAlignment = sizeOf(option);
    else {
      const size = sizeOf(option);
      yield { letter, size, isLittle, alignment: letter === 'c' ? 1 : Math.min(size || 1, maxAlignment) };
    }
  }
}

const paddingBefore = ({ alignment }: Field, at: number): number =>
  (alignment - (at & (alignment - 1))) & (alignment - 1);
const inByteOrder = ({ isLittle }: Field, bytes: string): string => (isLittle ? [...bytes].reverse().join('') : bytes);

function packField(field: Field, args: readonly Value[], at: number): string {
  const { letter, size } = field;
  if (!'cs'.includes(letter))
    return inByteOrder(field, ('fd'.includes(letter) ? floatBytes : integerBytes)(numberAt(args, at), size));
  const text = textAt(args, at);
  // Redis reports the next argument's position here, so we do too.
  if (text.length < size) throw new BadArgument(at + 1, 'string too short');
  return letter === 's' ? `${text}\0` : text.slice(0, size || text.length);
}

function pack(args: readonly Value[], machine: Machine): string {
  // Append a nil, because Redis' error message describes the first missing argument as nil.
  const paddedArgs = [...args, undefined];
  let [bytes, at] = ['', 2];
  for (const field of fieldsOf(textAt(args, 1), machine)) {
    const part =
      '\0'.repeat(paddingBefore(field, bytes.length)) +
      (field.letter === 'x' ? '\0' : packField(field, paddedArgs, at++));
    bytes = machine.joined(bytes, part);
  }
  noteJoined(bytes.length);
  return bytes;
}

/** The bytes that a field takes. `c0` pops its length from the preceding values. */
function lengthAt({ letter, size }: Field, bytes: string, at: number, values: Value[]): number {
  if (letter === 's' && at <= bytes.length) {
    const end = bytes.indexOf('\0', at);
    if (end >= 0) return end + 1 - at;
    addCost((bytes.length - at) >> 6);
    throw new LuaError('unfinished string in data');
  }
  const length = letter === 'c' && size === 0 ? toNumber(values.pop()) : size;
  if (length === undefined) throw new LuaError("format 'c0' needs a previous size");
  if (!(length >= 0 && at + length <= bytes.length)) throw new BadArgument(2, 'data string too short');
  return Math.trunc(length);
}

function unpackField(field: Field, bytes: string): Value {
  const { letter } = field;
  if ('cs'.includes(letter)) return letter === 's' ? bytes.slice(0, -1) : bytes;
  return 'fd'.includes(letter)
    ? floatIn(inByteOrder(field, bytes))
    : integerIn(inByteOrder(field, bytes), letter >= 'a');
}

function unpack(args: readonly Value[], machine: Machine): Value[] {
  const [format, bytes] = [textAt(args, 1), textAt(args, 2)];
  let at = longAt(args, 3, 1) - 1;
  if (at < 0) throw new BadArgument(3, 'offset must be 1 or greater');
  const values: Value[] = [];
  for (const field of fieldsOf(format, machine)) {
    at += paddingBefore(field, at);
    const length = lengthAt(field, bytes, at, values);
    machine.step(length >> 6);
    if (field.letter !== 'x') values.push(unpackField(field, bytes.slice(at, at + length)));
    at += length;
  }
  return [...values, at + 1];
}

function totalSize(format: string, machine: Machine): number {
  let total = 0;
  for (const field of fieldsOf(format, machine)) {
    if (field.size === 0) throw new BadArgument(1, `option '${field.letter === 's' ? 's' : 'c0'}' has no fixed size`);
    total += paddingBefore(field, total) + field.size;
  }
  return total;
}

export function structFunctions(machine: Machine): Functions {
  return {
    pack: (args) => [pack(args, machine)],
    unpack: (args) => unpack(args, machine),
    size: (args) => [totalSize(textAt(args, 1), machine)],
  };
}
