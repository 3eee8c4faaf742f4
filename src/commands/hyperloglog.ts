/**
 * HyperLogLog. Format, hash and estimator are those of Redis, so counts are equal and values can move between both.
 *
 *     header   0  "HYLL"      4  u8  0: dense, 1: sparse      8  u64 LE  cached count; stale if its top bit is set
 *     dense    16,384 registers of 6 bits, the lowest bit first
 *     sparse   runs:  00nnnnnn  n + 1 zeros      01nnnnnn nnnnnnnn  n + 1 zeros      1vvvvvnn  n + 1 times v + 1
 *
 * PFCOUNT only reads: it uses a cached count, but stores none.
 */
import { addCost } from '../lua/deferred-cost.js';
import type { Family } from './arguments.js';
import { u24, u24At } from './collections/entries.js';
import { lengthOf, putString, sliceOf, spliceString } from './collections/large-strings.js';
import type { Keyspace } from './keyspace.js';
import { Failure, ok, type Reply } from './replies/reply.js';

const indexBits = 14;
const size = 2 ** indexBits;
/** The bits of a hash in which zeros are counted. */
const restBits = 64 - indexBits;
const headerBytes = 16;
const denseBytes = headerBytes + (size * 6) / 8;
/** Redis' default. */
const maxSparseBytes = 3_000;
const maxSparseValue = 32;
const empty = `HYLL\x01${'\0'.repeat(11)}\x7f\xff`;

const isDense = (value: string): boolean => value[4] === '\0';

function valueAt(keyspace: Keyspace, key: string): string | undefined {
  const item = keyspace.string(key);
  if (!item) return undefined;
  // No run has more than two bytes, so a longer value shows within these that it is invalid.
  const value = sliceOf(keyspace, item, 0, headerBytes + 2 * (size + 1));
  const fits = isDense(value) ? value.length === denseBytes : value[4] === '\x01' && value.length >= headerBytes;
  if (!fits || !value.startsWith('HYLL')) throw new Failure('WRONGTYPE Key is not a valid HyperLogLog string value.');
  return value;
}

/** The offset of the three bytes that hold a register of the dense form, and three others. */
const groupAt = (index: number): number => headerBytes + 3 * (index >> 2);

/** Raises each register to that of the value. */
function merge(registers: Uint8Array, value: string): Uint8Array {
  addCost(size >> 3);
  if (isDense(value)) {
    for (let i = 0, at = headerBytes; i < size; at += 3) {
      let four = u24At(value, at);
      for (const end = i + 4; i < end; i++, four >>= 6) registers[i] = Math.max(registers[i]!, four & 63);
    }
    return registers;
  }
  let i = 0;
  for (let at = headerBytes; at < value.length && i <= size; at++) {
    const byte = value.charCodeAt(at);
    if (byte < 0x40) i += byte + 1;
    else if (byte < 0x80) i += (((byte & 63) << 8) | value.charCodeAt(++at)) + 1;
    else for (const end = i + (byte & 3) + 1; i < end; i++) registers[i] = Math.max(registers[i]!, (byte >> 2) - 31);
  }
  if (i !== size) throw new Failure('INVALIDOBJ Corrupted HLL object detected');
  return registers;
}

/** Writes the runs after the header. Returns their end, or undefined if the sparse form cannot hold the registers. */
function writeSparse(registers: Uint8Array, bytes: Buffer): number | undefined {
  let at = headerBytes;
  for (let i = 0; i < size; ) {
    const [start, value] = [i, registers[i]!];
    const end = value === 0 ? size : Math.min(i + 4, size);
    while (i < end && registers[i] === value) i++;
    const more = i - start - 1;
    if (value > 0) bytes[at++] = ((value + 31) << 2) | more;
    else if (more < 64) bytes[at++] = more;
    else at = bytes.writeUInt16BE(0x4000 | more, at);
    if (value > maxSparseValue || at > maxSparseBytes) return undefined;
  }
  return at;
}

function writeDense(registers: Uint8Array, bytes: Buffer): void {
  for (let i = 0, at = headerBytes; i < size; i += 4) {
    const four = registers[i]! | (registers[i + 1]! << 6) | (registers[i + 2]! << 12) | (registers[i + 3]! << 18);
    bytes[at++] = four;
    bytes[at++] = four >> 8;
    bytes[at++] = four >> 16;
  }
}

function save(keyspace: Keyspace, key: string, registers: Uint8Array, staysDense: boolean): void {
  const old = keyspace.get(key);
  const bytes = Buffer.alloc(denseBytes);
  bytes.write(old ? sliceOf(keyspace, old, 0, headerBytes) : empty, 0, headerBytes, 'latin1');
  const sparseEnd = staysDense ? undefined : writeSparse(registers, bytes);
  if (sparseEnd === undefined) writeDense(registers, bytes);
  bytes[4] = sparseEnd === undefined ? 0 : 1;
  bytes[15]! |= 0x80;
  addCost(size >> 3);
  putString(keyspace, key, bytes.toString('latin1', 0, sparseEnd), old?.deadline ?? 0);
}

// The hash: MurmurHash64A, with the seed of Redis

const multiplied = (n: bigint): bigint => BigInt.asUintN(64, n * 0xc6a4a7935bd1e995n);
const mixed = (n: bigint): bigint => n ^ (n >> 47n);

function hashOf(text: string): bigint {
  addCost(20 + text.length);
  const bytes = Buffer.from(`${text}\0\0\0\0\0\0\0`, 'latin1');
  let hash = 0xadc83b19n ^ multiplied(BigInt(text.length));
  for (let at = 0; at < text.length; at += 8) {
    const word = bytes.readBigUInt64LE(at);
    hash = multiplied(hash ^ (at + 8 <= text.length ? multiplied(mixed(multiplied(word))) : word));
  }
  return mixed(multiplied(mixed(hash)));
}

/** The register of an element, and the value that the element gives it. */
function placeOf(element: string) {
  const hash = hashOf(element);
  const index = Number(BigInt.asUintN(indexBits, hash));
  let rank = 1;
  for (let rest = Number(hash >> BigInt(indexBits)); rank <= restBits && rest % 2 === 0; rest /= 2) rank++;
  return { index, rank };
}

// The estimator: Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017), algorithm 6

function sigma(share: number): number {
  if (share === 1) return Number.POSITIVE_INFINITY;
  for (let [sum, power, weight] = [share, share * share, 1]; ; power *= power, weight *= 2) {
    if (sum + power * weight === sum) return sum;
    sum += power * weight;
  }
}

function tau(share: number): number {
  if (share === 0 || share === 1) return 0;
  for (let [sum, root, weight] = [1 - share, Math.sqrt(share), 0.5]; ; root = Math.sqrt(root), weight /= 2) {
    const next = sum - (1 - root) ** 2 * weight;
    if (next === sum) return sum / 3;
    sum = next;
  }
}

/** How many registers have each value. */
function countsOf(registers: Uint8Array): Uint16Array {
  const counts = new Uint16Array(64);
  for (let i = 0; i < size; i++) counts[registers[i]!]!++;
  return counts;
}

function denseCountsOf(value: string): Uint16Array {
  addCost(size >> 4);
  const counts = new Uint16Array(64);
  for (let at = headerBytes; at < denseBytes; at += 3) {
    const four = u24At(value, at);
    counts[four & 63]!++;
    counts[(four >> 6) & 63]!++;
    counts[(four >> 12) & 63]!++;
    counts[four >> 18]!++;
  }
  return counts;
}

function estimate(counts: Uint16Array): bigint {
  let sum = size * tau(1 - counts[restBits + 1]! / size);
  for (let rank = restBits; rank >= 1; rank--) sum = (sum + counts[rank]!) / 2;
  sum += size * sigma(counts[0]! / size);
  // Only registers that no element can have set give more than a reply holds.
  return BigInt(Math.min(Math.round(((0.5 / Math.LN2) * size * size) / sum), 2 ** 63 - 1024));
}

// Commands

/** For so many elements, an edit of the value for each is faster than decoding it. */
const maxSpliced = 32;

function holdsDense(keyspace: Keyspace, key: string): boolean {
  const item = keyspace.string(key);
  return lengthOf(keyspace, item) === denseBytes && sliceOf(keyspace, item, 0, 5) === 'HYLL\0';
}

function addToDense(keyspace: Keyspace, key: string, elements: readonly string[]): Reply {
  const bytesAt = (at: number, length: number) => sliceOf(keyspace, keyspace.get(key), at, at + length);
  let hasChanged = false;
  for (const element of elements) {
    const { index, rank } = placeOf(element);
    const [at, shift] = [groupAt(index), 6 * (index & 3)];
    const group = u24At(bytesAt(at, 3), 0);
    const more = rank - ((group >> shift) & 63);
    if (more <= 0) continue;
    spliceString(keyspace, key, at, u24(group + (more << shift)));
    hasChanged = true;
  }
  if (!hasChanged) return 0;
  const top = bytesAt(15, 1).charCodeAt(0);
  if (top < 0x80) spliceString(keyspace, key, 15, String.fromCharCode(top | 0x80));
  keyspace.notify('$', 'pfadd', key);
  return 1;
}

function pfadd(keyspace: Keyspace, [, key, ...elements]: readonly string[]): Reply {
  if (elements.length <= maxSpliced && holdsDense(keyspace, key!)) return addToDense(keyspace, key!, elements);
  const value = valueAt(keyspace, key!);
  const registers = merge(new Uint8Array(size), value ?? empty);
  let hasChanged = value === undefined;
  for (const element of elements) {
    const { index, rank } = placeOf(element);
    hasChanged ||= rank > registers[index]!;
    registers[index] = Math.max(registers[index]!, rank);
  }
  if (!hasChanged) return 0;
  save(keyspace, key!, registers, isDense(value ?? empty));
  keyspace.notify('$', 'pfadd', key!);
  return 1;
}

function unionOf(keyspace: Keyspace, keys: readonly string[]) {
  const union = { registers: new Uint8Array(size), hasDense: false };
  for (const key of keys) {
    const value = valueAt(keyspace, key) ?? empty;
    merge(union.registers, value);
    union.hasDense ||= isDense(value);
  }
  return union;
}

function pfcount(keyspace: Keyspace, [, ...keys]: readonly string[]): Reply {
  const value = keys.length === 1 ? valueAt(keyspace, keys[0]!) : undefined;
  if (value && value.charCodeAt(15) < 0x80) return Buffer.from(value.slice(8, 16), 'latin1').readBigUInt64LE();
  return estimate(value && isDense(value) ? denseCountsOf(value) : countsOf(unionOf(keyspace, keys).registers));
}

function pfmerge(keyspace: Keyspace, [, ...keys]: readonly string[]): Reply {
  const { registers, hasDense } = unionOf(keyspace, keys);
  save(keyspace, keys[0]!, registers, hasDense);
  keyspace.notify('$', 'pfadd', keys[0]!);
  return ok;
}

export const hyperLogLogCommands: Family = { pfadd, pfcount, pfmerge };
