/**
 * HyperLogLog. Format, hash and estimator are those of Redis, so counts are equal and values can move between both.
 *
 *     header   0  "HYLL"      4  u8  0: dense, 1: sparse      8  u64 LE  cached count; stale if its top bit is set
 *     dense    16,384 registers of 6 bits, the lowest bit first
 *     sparse   runs:  00nnnnnn  n + 1 zeros      01nnnnnn nnnnnnnn  n + 1 zeros      1vvvvvnn  n + 1 times v + 1
 *
 * PFCOUNT only reads: it uses a cached count, but stores none.
 */
import { addCost } from '../budget/deferred-cost.js';
import type { Family } from './arguments.js';
import { u24, u24At } from './collections/entries.js';
import { lengthOf, putString, sliceOf, spliceString } from './collections/large-strings.js';
import type { Keyspace } from './keyspace.js';
import { Failure, ok, type Reply } from './replies/reply.js';

const indexBits = 14;
const registerCount = 2 ** indexBits;
/** The number of hash bits left after the register index. A register counts the trailing zeros in these bits. */
const remainingHashBits = 64 - indexBits;
const headerBytes = 16;
const denseBytes = headerBytes + (registerCount * 6) / 8;
/** Redis' default for `hll-sparse-max-bytes`. */
const maxSparseBytes = 3_000;
const maxSparseValue = 32;
const emptySparse = `HYLL\x01${'\0'.repeat(11)}\x7f\xff`;

const isDense = (value: string): boolean => value[4] === '\0';

const isHyperLogLog = (value: string): boolean =>
  value.startsWith('HYLL') &&
  (isDense(value) ? value.length === denseBytes : value[4] === '\x01' && value.length >= headerBytes);

function valueAt(keyspace: Keyspace, key: string): string | undefined {
  const item = keyspace.string(key);
  if (!item) return undefined;
  // A run-length code takes at most two bytes, so this prefix is enough to detect that a longer value is invalid.
  const value = sliceOf(keyspace, item, 0, headerBytes + 2 * (registerCount + 1));
  if (!isHyperLogLog(value)) throw new Failure('WRONGTYPE Key is not a valid HyperLogLog string value.');
  return value;
}

/** The offset of the three-byte group (four registers) that holds register `index` in the dense form. */
const groupAt = (index: number): number => headerBytes + 3 * (index >> 2);

/** The non-zero registers of a sparse HyperLogLog, in order. Each is encoded as `64 * index + value`. */
type SparseRegisters = number[];

function decodeSparse(value: string): SparseRegisters {
  addCost(value.length >> 2);
  const nonZeroRegisters: SparseRegisters = [];
  let i = 0;
  for (let at = headerBytes; at < value.length && i <= registerCount; at++) {
    const byte = value.charCodeAt(at);
    if (byte < 0x40) i += byte + 1;
    else if (byte < 0x80) i += (((byte & 63) << 8) | value.charCodeAt(++at)) + 1;
    else for (const end = i + (byte & 3) + 1; i < end; i++) nonZeroRegisters.push(64 * i + (byte >> 2) - 31);
  }
  if (i !== registerCount) throw new Failure('INVALIDOBJ Corrupted HLL object detected');
  return nonZeroRegisters;
}

function toSparse(registers: Uint8Array): SparseRegisters {
  const nonZeroRegisters: SparseRegisters = [];
  for (let i = 0; i < registerCount; i++) if (registers[i] !== 0) nonZeroRegisters.push(64 * i + registers[i]!);
  return nonZeroRegisters;
}

/** Scratch buffer for the value being read or written; faster to index than a string. */
const bytes = Buffer.alloc(denseBytes);

const groupIn = (at: number): number => bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16);

/** Byte-wise maximum of two words of four registers each. Each byte's top bit absorbs the borrow. */
function bytewiseMax(a: number, b: number): number {
  const keepAMask = (((a | 0x80808080) - b) >>> 7) & 0x01010101;
  return b ^ ((a ^ b) & Math.imul(keepAMask, 63));
}

/** Views the registers as 32-bit words. Assumes a little-endian machine, as the kernel does. */
const asWords = ({ buffer }: Uint8Array): Int32Array => new Int32Array(buffer);

/** Merges a HyperLogLog into `registers`, keeping the maximum of each register. */
function merge(registers: Uint8Array, value: string): Uint8Array {
  addCost(registerCount >> 3);
  if (!isDense(value)) {
    for (const one of decodeSparse(value)) registers[one >> 6] = Math.max(registers[one >> 6]!, one & 63);
    return registers;
  }
  bytes.write(value, 'latin1');
  const registerWords = asWords(registers);
  for (let i = 0; i < registerWords.length; i++) {
    const group = groupIn(headerBytes + 3 * i);
    const fourRegisters =
      (group & 0x3f) | ((group << 2) & 0x3f00) | ((group << 4) & 0x3f0000) | ((group << 6) & 0x3f000000);
    registerWords[i] = bytewiseMax(registerWords[i]!, fourRegisters);
  }
  return registers;
}

/** Whether two strings are HyperLogLogs with the same registers. Their forms and cached counts may differ. */
export function sameCounters(one: string, other: string): boolean {
  if (!isHyperLogLog(one) || !isHyperLogLog(other)) return false;
  try {
    const [registers, otherRegisters] = [
      merge(new Uint8Array(registerCount), one),
      merge(new Uint8Array(registerCount), other),
    ];
    return registers.every((value, i) => value === otherRegisters[i]);
  } catch (error) {
    if (error instanceof Failure) return false;
    throw error;
  }
}

/**
 * Encodes the sparse form into the scratch buffer. Returns the end offset, or undefined if the registers do not fit.
 */
function writeSparse(nonZeroRegisters: SparseRegisters): number | undefined {
  addCost(nonZeroRegisters.length >> 1);
  let at = headerBytes;
  for (let i = 0, next = 0; at <= maxSparseBytes; ) {
    const one = i < nonZeroRegisters.length ? nonZeroRegisters[i]! : 64 * registerCount;
    const zeros = (one >> 6) - next;
    if (zeros > 64) bytes[at++] = 0x40 | ((zeros - 1) >> 8);
    if (zeros > 0) bytes[at++] = zeros - 1;
    if (i === nonZeroRegisters.length) return at <= maxSparseBytes ? at : undefined;
    if ((one & 63) > maxSparseValue) return undefined;
    let runLength = 1;
    while (
      runLength < 4 &&
      i + runLength < nonZeroRegisters.length &&
      nonZeroRegisters[i + runLength] === one + 64 * runLength
    )
      runLength++;
    bytes[at++] = (((one & 63) + 31) << 2) | (runLength - 1);
    i += runLength;
    next = (one >> 6) + runLength;
  }
  return undefined;
}

function writeDense(registers: Uint8Array): void {
  const registerWords = asWords(registers);
  for (let i = 0, at = headerBytes; i < registerWords.length; i++) {
    const fourRegisters = registerWords[i]!;
    const group =
      (fourRegisters & 0x3f) |
      ((fourRegisters >> 2) & 0xfc0) |
      ((fourRegisters >> 4) & 0x3f000) |
      ((fourRegisters >> 6) & 0xfc0000);
    bytes[at++] = group;
    bytes[at++] = group >> 8;
    bytes[at++] = group >> 16;
  }
}

/** Stores the scratch buffer under `key`: in sparse form up to `sparseEnd`, or else in dense form. */
function storeScratch(keyspace: Keyspace, key: string, sparseEnd: number | undefined): void {
  const oldItem = keyspace.get(key);
  bytes.write(oldItem ? sliceOf(keyspace, oldItem, 0, headerBytes) : emptySparse, 0, headerBytes, 'latin1');
  bytes[4] = sparseEnd === undefined ? 0 : 1;
  bytes[15]! |= 0x80;
  putString(keyspace, key, bytes.toString('latin1', 0, sparseEnd));
  keyspace.notify('$', 'pfadd', key);
}

function save(keyspace: Keyspace, key: string, registers: Uint8Array, staysDense: boolean): void {
  addCost(registerCount >> 3);
  const sparseEnd = staysDense ? undefined : writeSparse(toSparse(registers));
  if (sparseEnd === undefined) writeDense(registers);
  storeScratch(keyspace, key, sparseEnd);
}

// The hash: MurmurHash64A, with the seed of Redis

const murmurMultiply = (n: bigint): bigint => BigInt.asUintN(64, n * 0xc6a4a7935bd1e995n);
const murmurMix = (n: bigint): bigint => n ^ (n >> 47n);

function hashOf(text: string): bigint {
  addCost(20 + text.length);
  const bytes = Buffer.from(`${text}\0\0\0\0\0\0\0`, 'latin1');
  let hash = 0xadc83b19n ^ murmurMultiply(BigInt(text.length));
  for (let at = 0; at < text.length; at += 8) {
    const word = bytes.readBigUInt64LE(at);
    hash = murmurMultiply(hash ^ (at + 8 <= text.length ? murmurMultiply(murmurMix(murmurMultiply(word))) : word));
  }
  return murmurMix(murmurMultiply(murmurMix(hash)));
}

/** Hashes an element to a register index, and to the candidate value (`rank`) for that register. */
function registerFor(element: string) {
  const hash = hashOf(element);
  const index = Number(BigInt.asUintN(indexBits, hash));
  let rank = 1;
  for (let rest = Number(hash >> BigInt(indexBits)); rank <= remainingHashBits && rest % 2 === 0; rest /= 2) rank++;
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

/** Scratch histogram of register values for the current estimate. */
const valueHistogram = new Int32Array(64);

function countRegisters(registers: Uint8Array): bigint {
  valueHistogram.fill(0);
  for (let i = 0; i < registerCount; i++) valueHistogram[registers[i]!]!++;
  return estimate();
}

function countSparse(value: string): bigint {
  const nonZeroRegisters = decodeSparse(value);
  valueHistogram.fill(0);
  for (const one of nonZeroRegisters) valueHistogram[one & 63]!++;
  valueHistogram[0] = registerCount - nonZeroRegisters.length;
  return estimate();
}

/** Caches recent cardinalities. Redis caches them in the value, but that would make PFCOUNT a write here. */
const recentCounts: { readonly value: string; readonly count: bigint }[] = [];
const maxRecentCounts = 32;

function countDense(value: string): bigint {
  // Charge even on a cache hit: a script's step count must not depend on earlier requests.
  addCost(registerCount >> 4);
  const cachedEntry = recentCounts.find((one) => one.value === value);
  if (cachedEntry) return cachedEntry.count;
  bytes.write(value, 'latin1');
  valueHistogram.fill(0);
  for (let at = headerBytes; at < denseBytes; at += 3) {
    const fourRegisters = groupIn(at);
    valueHistogram[fourRegisters & 63]!++;
    valueHistogram[(fourRegisters >> 6) & 63]!++;
    valueHistogram[(fourRegisters >> 12) & 63]!++;
    valueHistogram[fourRegisters >> 18]!++;
  }
  const count = estimate();
  // Cache a copy, because the value may be a slice that keeps a whole request in memory.
  if (recentCounts.unshift({ value: bytes.toString('latin1'), count }) > maxRecentCounts) recentCounts.pop();
  return count;
}

function estimate(): bigint {
  let sum = registerCount * tau(1 - valueHistogram[remainingHashBits + 1]! / registerCount);
  for (let rank = remainingHashBits; rank >= 1; rank--) sum = (sum + valueHistogram[rank]!) / 2;
  sum += registerCount * sigma(valueHistogram[0]! / registerCount);
  // Clamp to a 64-bit reply. Only hand-crafted registers can exceed it.
  return BigInt(Math.min(Math.round(((0.5 / Math.LN2) * registerCount * registerCount) / sum), 2 ** 63 - 1024));
}

// Commands

/** Up to this many elements, editing the value in place is faster than decoding it. */
const maxInPlaceElements = 32;

function holdsDense(keyspace: Keyspace, key: string): boolean {
  const item = keyspace.string(key);
  return lengthOf(keyspace, item) === denseBytes && sliceOf(keyspace, item, 0, 5) === 'HYLL\0';
}

function addToDense(keyspace: Keyspace, key: string, elements: readonly string[]): Reply {
  const bytesAt = (at: number, length: number) => sliceOf(keyspace, keyspace.get(key), at, at + length);
  let hasChanged = false;
  for (const element of elements) {
    const { index, rank } = registerFor(element);
    const [at, shift] = [groupAt(index), 6 * (index & 3)];
    const group = u24At(bytesAt(at, 3), 0);
    const rankIncrease = rank - ((group >> shift) & 63);
    if (rankIncrease <= 0) continue;
    spliceString(keyspace, key, at, u24(group + (rankIncrease << shift)));
    hasChanged = true;
  }
  if (!hasChanged) return 0;
  const cachedCountTopByte = bytesAt(15, 1).charCodeAt(0);
  if (cachedCountTopByte < 0x80) spliceString(keyspace, key, 15, String.fromCharCode(cachedCountTopByte | 0x80));
  keyspace.notify('$', 'pfadd', key);
  return 1;
}

/** Adds elements to a sparse HyperLogLog. Returns undefined if it must be converted to the dense form. */
function addToSparse(keyspace: Keyspace, key: string, value: string, elements: readonly string[]): Reply | undefined {
  const nonZeroRegisters = decodeSparse(value);
  let hasChanged = false;
  for (const element of elements) {
    const { index, rank } = registerFor(element);
    addCost(nonZeroRegisters.length >> 4);
    let at = 0;
    while (at < nonZeroRegisters.length && nonZeroRegisters[at]! < 64 * index) at++;
    if (at === nonZeroRegisters.length || nonZeroRegisters[at]! >> 6 > index)
      nonZeroRegisters.splice(at, 0, 64 * index + rank);
    else if ((nonZeroRegisters[at]! & 63) < rank) nonZeroRegisters[at] = 64 * index + rank;
    else continue;
    hasChanged = true;
  }
  if (!hasChanged && keyspace.get(key)) return 0;
  const end = writeSparse(nonZeroRegisters);
  if (end === undefined) return undefined;
  storeScratch(keyspace, key, end);
  return 1;
}

function pfadd(keyspace: Keyspace, [, key, ...elements]: readonly string[]): Reply {
  if (elements.length <= maxInPlaceElements && holdsDense(keyspace, key!)) return addToDense(keyspace, key!, elements);
  const value = valueAt(keyspace, key!);
  const reply =
    elements.length <= maxInPlaceElements ? addToSparse(keyspace, key!, value ?? emptySparse, elements) : undefined;
  if (reply !== undefined) return reply;
  const registers = merge(new Uint8Array(registerCount), value ?? emptySparse);
  let hasChanged = value === undefined;
  for (const element of elements) {
    const { index, rank } = registerFor(element);
    hasChanged ||= rank > registers[index]!;
    registers[index] = Math.max(registers[index]!, rank);
  }
  if (!hasChanged) return 0;
  save(keyspace, key!, registers, isDense(value ?? emptySparse));
  return 1;
}

function unionOf(keyspace: Keyspace, keys: readonly string[]) {
  const union = { registers: new Uint8Array(registerCount), hasDense: false };
  for (const key of keys) {
    const value = valueAt(keyspace, key) ?? emptySparse;
    merge(union.registers, value);
    union.hasDense ||= isDense(value);
  }
  return union;
}

function pfcount(keyspace: Keyspace, [, ...keys]: readonly string[]): Reply {
  if (keys.length > 1) return countRegisters(unionOf(keyspace, keys).registers);
  const value = valueAt(keyspace, keys[0]!);
  if (value === undefined) return 0n;
  if (value.charCodeAt(15) < 0x80) return Buffer.from(value.slice(8, 16), 'latin1').readBigUInt64LE();
  return isDense(value) ? countDense(value) : countSparse(value);
}

function pfmerge(keyspace: Keyspace, [, ...keys]: readonly string[]): Reply {
  const { registers, hasDense } = unionOf(keyspace, keys);
  save(keyspace, keys[0]!, registers, hasDense);
  return ok;
}

export const hyperLogLogCommands: Family = { pfadd, pfcount, pfmerge };
