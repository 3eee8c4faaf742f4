/**
 * Heads: four bytes of each key in an inner node, by which a search finds the child without going from entry to entry.
 *
 *     head of an entry, i32, so that vectors can compare it
 *      0 … 31   the bytes of the key behind its first `skipBytes` ones, the first one highest, zeros behind its end;
 *               bit 31 is inverted;  MIN_HEAD in the first entry, MAX_HEAD behind the last one
 *
 *     entries   ""   user:1204   user:1377   user:2056      skip 5, heads "1204", "1377", "2056"
 *
 * All keys in the node share their first `skipBytes` bytes, except for the index's sentinel first entry. So does any
 * key that sorts between them, so inserting between existing entries keeps the heads valid. If a new entry lacks the
 * prefix, or entries are copied from another node, the node is marked NO_HEADS and the next search recomputes the
 * heads.
 */
import { namedRecord } from '../table/table';
import { childAt, IndexNode, MAX_ENTRIES, N_HEADS, N_SKIP, N_SKIPPED, nameAt, NO_HEADS } from './node';
import { FAR_OFFSET, firstDifference, offsetOf, UNKNOWN } from './word';
import { addressOf } from '../memory/memory';

const MIN_HEAD: i32 = i32.MIN_VALUE;
const MAX_HEAD: i32 = i32.MAX_VALUE;

// @ts-ignore: decorator
@inline
export function headAt(node: IndexNode, i: u32): i32 {
  return load<i32>(addressOf(node) + (i << 2), N_HEADS);
}
// @ts-ignore: decorator
@inline
function setHeadAt(node: IndexNode, i: u32, head: i32): void {
  store<i32>(addressOf(node) + (i << 2), head, N_HEADS);
}

/** A key's head: its four bytes after the first `skipBytes` bytes. The key must have at least `skipBytes` bytes. */
// @ts-ignore: decorator
@inline
export function headOf(key: u32, length: u32, skipBytes: u32): i32 {
  // Load backwards to stay within the key, then shift out the earlier bytes.
  const end = min(length, skipBytes + 4);
  const bytes = (<u64>bswap<u32>(load<u32>(key + end - 4))) << (((skipBytes + 4 - end) << 3) as u64);
  return (<i32>bytes) ^ MIN_HEAD;
}

/**
 * Whether a key certainly starts with the node's skipped prefix, given that its first `equalBytes` bytes match. The
 * node stores only the last 16 bytes of that prefix.
 */
// @ts-ignore: decorator
@inline
export function hasNodePrefix(node: IndexNode, key: u32, length: u32, skipBytes: u32, equalBytes: u32): bool {
  if (length < skipBytes) return false;
  const equalMask = i8x16.bitmask(i8x16.eq(v128.load(key + skipBytes - 16), v128.load(addressOf(node), N_SKIPPED)));
  return equalBytes + <u32>clz(~(equalMask << 16)) >= skipBytes;
}

/** Computes the key heads of an inner index node. Returns the length of the common prefix that they skip. */
export function makeHeads(node: IndexNode): u32 {
  const n = <u32>node.count;
  const first: u32 = nameAt(node, 0) == 0 ? 1 : 0;
  // With only one key, the prefix would be that whole key and rarely match. Use the child's last key too.
  const lastKeyName = lastName(first + 1 == n ? childAt(node, first) : node);
  const skipBytes = first < n ? sharedBytes(nameAt(node, first), lastKeyName) : 0;
  if (skipBytes != 0) v128.store(addressOf(node), v128.load(namedRecord(lastKeyName).key + skipBytes - 16), N_SKIPPED);
  setHeadAt(node, 0, MIN_HEAD);
  for (let i: u32 = 1; i < n; i++) setHeadAt(node, i, namedHead(nameAt(node, i), skipBytes));
  for (let i = n; i < MAX_ENTRIES; i++) setHeadAt(node, i, MAX_HEAD);
  store<u32>(addressOf(node), skipBytes, N_SKIP);
  return skipBytes;
}

function lastName(node: IndexNode): u32 {
  return nameAt(node, <u32>node.count - 1);
}

function namedHead(name: u32, skipBytes: u32): i32 {
  const record = namedRecord(name);
  return headOf(record.key, record.keyLength, skipBytes);
}

/** Length of the common prefix of two keys. */
function sharedBytes(a: u32, b: u32): u32 {
  const recordA = namedRecord(a);
  const recordB = namedRecord(b);
  return min(firstDifference(recordA.key, recordA.keyLength, recordB.key, recordB.keyLength, 0), recordA.keyLength);
}

/** Computes the key head of a new or changed entry. The other entries' heads must be valid. */
export function updateHead(node: IndexNode, at: u32): void {
  const skipBytes = load<u32>(addressOf(node), N_SKIP);
  if (at == 0 || skipBytes == NO_HEADS) return;
  const name = nameAt(node, at);
  const isLast = at + 1 == node.count;
  const previousName = nameAt(node, at - 1);
  const neighbour = isLast ? previousName : nameAt(node, at + 1);
  if (neighbour == 0 || ((isLast || previousName == 0) && sharedBytes(name, neighbour) < skipBytes)) clearHeads(node);
  else setHeadAt(node, at, namedHead(name, skipBytes));
}

/**
 * Updates the head of an entry whose key changed. `word` describes the new key relative to the old one, and usually
 * determines the head, which saves two cache misses.
 */
export function advanceHead(node: IndexNode, at: u32, word: u64): void {
  const skipBytes = load<u32>(addressOf(node), N_SKIP);
  const offset = offsetOf(word);
  // Invalidate the heads: with no other key in the node, the new key may not share the skipped prefix.
  if (node.count == 1) return clearHeads(node);
  if (at == 0 || offset < skipBytes || offset == FAR_OFFSET) return updateHead(node, at);
  if (offset >= skipBytes + 4) return;
  let shift = (skipBytes + 3 - offset) << 3;
  let bytes = (((<u32>(headAt(node, at) ^ MIN_HEAD)) >> shift) & ~0xff) | ((<u32>(word >> 40)) & 0xff);
  for (let symbols = <u32>(word >> 8); shift != 0 && symbols >> 24 != 0; symbols <<= 8, shift -= 8) {
    if (symbols >> 24 == UNKNOWN) return updateHead(node, at);
    bytes = (bytes << 8) | ((symbols >> 24) - 1);
  }
  setHeadAt(node, at, (<i32>(bytes << shift)) ^ MIN_HEAD);
}

export function clearHeads(node: IndexNode): void {
  store<u32>(addressOf(node), NO_HEADS, N_SKIP);
}

/** Restores the sentinel heads at both ends of an index node after an entry was removed. */
export function trimHeads(node: IndexNode): void {
  if (node.count == 1) return clearHeads(node);
  setHeadAt(node, 0, MIN_HEAD);
  setHeadAt(node, <u32>node.count, MAX_HEAD);
}

/** The position of the last entry in an index node whose key head is at most `head`. */
// @ts-ignore: decorator
@inline
export function lastNotGreater(node: IndexNode, head: i32): u32 {
  // Three comparisons narrow the search to 16 entries.
  const quarter = u32(headAt(node, 15) <= head) + u32(headAt(node, 30) <= head) + u32(headAt(node, 45) <= head);
  const first = 15 * quarter;
  const at = addressOf(node) + (first << 2);
  const target = i32x4.splat(head);
  const greaterMask = laneBits(
    v128.gt<i32>(v128.load(at, N_HEADS + 4), target),
    v128.gt<i32>(v128.load(at, N_HEADS + 20), target),
    v128.gt<i32>(v128.load(at, N_HEADS + 36), target),
    v128.gt<i32>(v128.load(at, N_HEADS + 52), target),
  );
  return first + ctz(greaterMask | 0x10000);
}

/** Packs the sixteen lane results of four vector comparisons into a bitmask. */
// @ts-ignore: decorator
@inline
export function laneBits(a: v128, b: v128, c: v128, d: v128): u32 {
  return i8x16.bitmask(i8x16.narrow_i16x8_s(i16x8.narrow_i32x4_s(a, b), i16x8.narrow_i32x4_s(c, d)));
}
