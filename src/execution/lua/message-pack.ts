/** The library `cmsgpack`: MessagePack without its types for bytes and extensions, as scripts of Redis have it. */
import { type Functions, longAt, textAt } from './arguments.js';
import { type Machine, maxResults } from './machine.js';
import { floatBytes, floatIn, integerBytes, integerIn } from './struct.js';
import { BadArgument, LuaError, LuaTable, type Value } from './values.js';

/** Tables nested deeper than this are encoded as nil, so that encoding a cyclic table terminates. */
const maxDepth = 16;
const byte = String.fromCharCode;

function packedNumber(n: number): string {
  if (!Number.isInteger(n) || n >= 2 ** 63 || n < -(2 ** 63))
    return Math.fround(n) === n ? `\xca${floatBytes(n, 4)}` : `\xcb${floatBytes(n, 8)}`;
  if (n >= -32 && n < 128) return byte(n & 0xff);
  const width = [8, 16, 32, 64].findIndex((bits) => n < 2 ** bits && n >= -(2 ** (bits - 1)));
  return byte((n < 0 ? 0xd0 : 0xcc) + width) + integerBytes(n, 1 << width);
}

/** Encodes `type` with a 16-bit length, or `type + 1` with a 32-bit length. */
const longHead = (type: number, length: number): string =>
  length < 2 ** 16 ? byte(type) + integerBytes(length, 2) : byte(type + 1) + integerBytes(length, 4);

function packValue(value: Value, machine: Machine, depth: number): string {
  machine.step(12);
  if (typeof value === 'number') return packedNumber(value);
  if (typeof value === 'boolean') return value ? '\xc3' : '\xc2';
  if (value instanceof LuaTable && depth < maxDepth) return packedTable(value, machine, depth + 1);
  if (typeof value !== 'string') return '\xc0';
  const { length } = value;
  machine.step(length >> 4);
  return (length < 32 ? byte(0xa0 + length) : length < 256 ? byte(0xd9, length) : longHead(0xda, length)) + value;
}

function packedTable(table: LuaTable, machine: Machine, depth: number): string {
  const keys = table.keys();
  machine.chargeDeferredCost();
  const isArray = keys.every((_, i) => table.get(i + 1) !== undefined);
  const values = keys.flatMap((key, i) => (isArray ? [table.get(i + 1)] : [key, table.get(key)]));
  const [fixType, longType] = isArray ? [0x90, 0xdc] : [0x80, 0xde];
  const head = keys.length < 16 ? byte(fixType + keys.length) : longHead(longType, keys.length);
  return values.reduce<string>((bytes, one) => machine.joined(bytes, packValue(one, machine, depth)), head);
}

class Unpacker {
  readonly #bytes: string;
  readonly #machine: Machine;
  at: number;

  constructor(bytes: string, at: number, machine: Machine) {
    this.#bytes = bytes;
    this.at = at;
    this.#machine = machine;
  }

  /** Skips `count` bytes and returns their start offset. */
  #skip(count: number): number {
    if (this.at + count > this.#bytes.length) throw new LuaError('Missing bytes in input.');
    this.at += count;
    return this.at - count;
  }

  #take(count: number): string {
    return this.#bytes.slice(this.#skip(count), this.at);
  }

  /** Reads a big-endian unsigned integer of up to 4 bytes. */
  #readUnsigned(size: number): number {
    let n = 0;
    for (let at = this.#skip(size); at < this.at; at++) n = 256 * n + this.#bytes.charCodeAt(at);
    return n;
  }

  value(): Value {
    this.#machine.step(8);
    const type = this.#readUnsigned(1);
    if (type < 0x80 || type >= 0xe0) return (type << 24) >> 24;
    if (type < 0xa0) return this.#table(type & 15, type >= 0x90);
    if (type < 0xc0) return this.#take(type & 31);
    if (type === 0xc0) return undefined;
    if (type === 0xc2 || type === 0xc3) return type === 0xc3;
    if (type === 0xca || type === 0xcb) return floatIn(this.#take(4 << (type & 1)));
    if (type >= 0xcc && type <= 0xce) return this.#readUnsigned(1 << (type & 3));
    // Redis treats all 64-bit integers as signed.
    if (type >= 0xcf && type <= 0xd3) return integerIn(this.#take(1 << (type & 3)), true);
    if (type >= 0xdc) return this.#table(this.#readUnsigned(2 << (type & 1)), type < 0xde);
    if (type >= 0xd9) return this.#take(this.#readUnsigned(1 << (type - 0xd9)));
    throw new LuaError('Bad data format in input.');
  }

  #table(count: number, isArray: boolean): LuaTable {
    const table = new LuaTable();
    for (let i = 1; i <= count; i++) this.#machine.setIndex(table, isArray ? i : this.value(), this.value(), 0);
    return table;
  }
}

/** Returns the next offset (-1 at the end) and up to `limit` values; only the values if `limit` and `offset` are 0. */
function unpackValues(bytes: string, limit: number, offset: number, machine: Machine): Value[] {
  if (offset < 0 || limit < 0)
    throw new LuaError(`Invalid request to unpack with offset of ${offset} and limit of ${bytes.length}.`);
  if (offset > bytes.length) throw new LuaError(`Start offset ${offset} greater than input length ${bytes.length}.`);
  const unpacksAll = limit === 0 && offset === 0;
  const unpacker = new Unpacker(bytes, offset, machine);
  const values: Value[] = [];
  while (unpacker.at < bytes.length && (unpacksAll || values.length < limit))
    if (values.push(unpacker.value()) >= maxResults)
      throw new LuaError('stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)');
  return unpacksAll ? values : [unpacker.at < bytes.length ? unpacker.at : -1, ...values];
}

export function messagePackFunctions(machine: Machine): Functions {
  return {
    pack: (args) => {
      if (args.length === 0) throw new BadArgument(0, 'MessagePack pack needs input.');
      return [args.reduce<string>((bytes, value) => machine.joined(bytes, packValue(value, machine, 0)), '')];
    },
    unpack: (args) => unpackValues(textAt(args, 1), 0, 0, machine),
    unpack_one: (args) => unpackValues(textAt(args, 1), 1, longAt(args, 2, 0), machine),
    unpack_limit: (args) => unpackValues(textAt(args, 1), longAt(args, 2), longAt(args, 3, 0), machine),
  };
}
