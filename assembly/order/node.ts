/**
 * Nodes of the index of keys: their layout, and their memory.
 *
 *     node, in a block of its own: 512 bytes for a leaf, 1,276 for an inner node
 *      0  u16  number of entries
 *      2  u16  base of the offsets in its words (entry.ts)
 *      4  u16  level: 0 in a leaf, 1 above it, …
 *      6  u16  leaf: number of the last batch (keys.ts) that split it
 *      8  u32  leaf: keys added at its end in a row;  unlinked node: the next one that waits to be freed, or 0
 *     12  u32  NODE_OF_ORDER, or UNLINKED_NODE when the index holds it no longer
 *     16       62 words, u32 each (entry.ts)
 *    264       62 names of keys (table.ts), u32
 *    512       inner node: 62 children, u32 addresses
 *    760       inner node: more of each word, u32
 *   1008       inner node: heads of the keys, i32 (heads.ts)
 *   1256  u32  inner node: bytes that the heads skip, or NO_HEADS
 *   1260       inner node: 16 bytes that end with the last of these
 *
 *     state, at ORDER_STATE
 *      0  u32  root
 *      4  u32  leaves, including unlinked ones
 *      8  u32  inner nodes, likewise
 *     12  u32  first unlinked node that readers may still use, or 0
 *     16  u32  result of a search: offset at which the key first differs from the one before it, or EQUAL
 *     20  u32  keys that searches have looked at so far
 *     24  u64  result of a search: word of the key after it
 *     32       path of the last search, 8 bytes for each level from the leaf on: 0 u32 node, 4 u32 position in it
 *    160  u32  keys in the batch that enter (keys.ts)
 *    164  u32  keys that wait to leave
 *    168  u32  number of the batch
 *    172  u32  sum of the words touched in advance; never read
 *    176  u32  record of the last key that a walk examined, or 0 (walk.ts)
 *    180  u32  sequence lock of the nodes, if there are readers on other threads: odd while they change
 *    192       the batch: up to 128 keys, 16 bytes each
 *   2240       62 words of a node that gets another base, u64 each
 *   2752       records of up to 128 keys that wait to leave, u32 each
 *
 * Nodes are in the pages of records, so that compaction can move them and a load frees them all at once.
 */
import { allocRecord, classOf, free, GUARD_AFTER, GUARD_BEFORE, usedMovable } from '../memory/alloc';
import { ORDER_STATE } from '../layout';
import { barrier, check, FAIL_MEMORY, FAIL_ORDER } from '../memory/memory';
import { anyReaders } from '../table/readers';

export const N_COUNT: u32 = 0;
export const N_BASE: u32 = 2;
export const N_LEVEL: u32 = 4;
export const N_BATCH: u32 = 6;
export const N_APPENDED: u32 = 8;
export const N_KIND: u32 = 12;
export const N_WORDS: u32 = 16;
export const N_NAMES: u32 = 264;
export const N_CHILDREN: u32 = 512;
export const N_MORE: u32 = 760;
export const N_HEADS: u32 = 1008;
export const N_SKIP: u32 = 1256;
export const N_SKIPPED: u32 = 1260;
export const MAX_ENTRIES: u32 = 62;
const LEAF_BYTES: u32 = 512;
const INNER_BYTES: u32 = 1276;

/**
 * A record without a node of the index of deadlines has its key's length at this offset, and a block with such a node
 * has NODE_MARK (expiry.ts). Neither is ever one of these.
 */
export const NODE_OF_ORDER: u32 = 0xfffffffe;
export const UNLINKED_NODE: u32 = 0xfffffffd;
/** The heads of an inner node have yet to be made. */
export const NO_HEADS: u32 = 0xffffffff;

export const OR_ROOT: u32 = 0;
export const OR_LEAVES: u32 = 4;
export const OR_INNER: u32 = 8;
export const OR_UNLINKED: u32 = 12;
export const OR_DIFFERS: u32 = 16;
export const OR_LOOKED: u32 = 20;
export const OR_NEXT: u32 = 24;
export const OR_PATH: u32 = 32;
export const OR_WAITING: u32 = 160;
export const OR_LEAVING: u32 = 164;
export const OR_BATCH: u32 = 168;
export const OR_TOUCHED: u32 = 172;
export const OR_LAST: u32 = 176;
export const OR_LOCK: u32 = 180;
export const OR_KEYS: u32 = 192;
export const OR_WORDS: u32 = 2240;
export const OR_LEAVERS: u32 = 2752;
/** Far more levels than the keys that fit into memory can fill. */
const MAX_LEVELS: u32 = 16;

// @ts-ignore: decorator
@inline
export function get(offset: u32): u32 {
  return load<u32>(ORDER_STATE + offset);
}
// @ts-ignore: decorator
@inline
export function set(offset: u32, value: u32): void {
  store<u32>(ORDER_STATE + offset, value);
}

// @ts-ignore: decorator
@inline
export function countOf(node: u32): u32 {
  return <u32>load<u16>(node, N_COUNT);
}
// @ts-ignore: decorator
@inline
export function setCount(node: u32, count: u32): void {
  store<u16>(node, <u16>count, N_COUNT);
}
// @ts-ignore: decorator
@inline
export function baseOf(node: u32): u32 {
  return <u32>load<u16>(node, N_BASE);
}
// @ts-ignore: decorator
@inline
export function setBase(node: u32, base: u32): void {
  store<u16>(node, <u16>base, N_BASE);
}
// @ts-ignore: decorator
@inline
export function levelOf(node: u32): u32 {
  return <u32>load<u16>(node, N_LEVEL);
}
// @ts-ignore: decorator
@inline
export function nameAt(node: u32, i: u32): u32 {
  return load<u32>(node + (i << 2), N_NAMES);
}
// @ts-ignore: decorator
@inline
export function setNameAt(node: u32, i: u32, name: u32): void {
  store<u32>(node + (i << 2), name, N_NAMES);
}
// @ts-ignore: decorator
@inline
export function childAt(node: u32, i: u32): u32 {
  return load<u32>(node + (i << 2), N_CHILDREN);
}
// @ts-ignore: decorator
@inline
export function setChildAt(node: u32, i: u32, child: u32): void {
  store<u32>(node + (i << 2), child, N_CHILDREN);
}

/** The node of the last search on this level, and the position in it. */
// @ts-ignore: decorator
@inline
export function pathNode(level: u32): u32 {
  return load<u32>(ORDER_STATE + (level << 3), OR_PATH);
}
// @ts-ignore: decorator
@inline
export function pathAt(level: u32): u32 {
  return load<u32>(ORDER_STATE + (level << 3), OR_PATH + 4);
}
// @ts-ignore: decorator
@inline
export function setPath(level: u32, node: u32, at: u32): void {
  store<u32>(ORDER_STATE + (level << 3), node, OR_PATH);
  store<u32>(ORDER_STATE + (level << 3), at, OR_PATH + 4);
}

/** Readers on other threads wait while nodes change. */
export function lockNodes(): void {
  if (!anyReaders()) return;
  atomic.add<u32>(ORDER_STATE, 1, OR_LOCK);
  barrier(ORDER_STATE + OR_LOCK);
}
export function unlockNodes(): void {
  if (anyReaders()) atomic.add<u32>(ORDER_STATE, 1, OR_LOCK);
}

// ---- memory

// @ts-ignore: decorator
@inline
function countNode(level: u32, by: i32): void {
  const offset = level == 0 ? OR_LEAVES : OR_INNER;
  set(offset, get(offset) + by);
}

/** An empty node; 0 when memory is exhausted. */
export function tryNode(level: u32): u32 {
  check(level < MAX_LEVELS, FAIL_ORDER);
  const node = allocRecord(level == 0 ? LEAF_BYTES : INNER_BYTES);
  if (node == 0) return 0;
  // With the base and the batch, which are 0.
  store<u32>(node, 0, N_COUNT);
  store<u32>(node, level, N_LEVEL);
  store<u32>(node, 0, N_APPENDED);
  store<u32>(node, NODE_OF_ORDER, N_KIND);
  if (level != 0) store<u32>(node, NO_HEADS, N_SKIP);
  countNode(level, 1);
  return node;
}

/** An empty node, for which memory is reserved. */
export function newNode(level: u32): u32 {
  const node = tryNode(level);
  check(node != 0, FAIL_MEMORY);
  return node;
}

/** Frees a node to which nothing points any more, at once or when no reader can still be using it. */
export function freeNode(node: u32): void {
  if (!anyReaders()) return freeNow(node);
  store<u32>(node, UNLINKED_NODE, N_KIND);
  store<u32>(node, get(OR_UNLINKED), N_APPENDED);
  set(OR_UNLINKED, node);
}

function freeNow(node: u32): void {
  countNode(levelOf(node), -1);
  // A batch may still know the node (keys.ts).
  store<u32>(node, UNLINKED_NODE, N_KIND);
  free(node);
}

/** Frees the nodes that waited for readers. No reader may be active. */
export function freeUnlinkedNodes(): void {
  let node = get(OR_UNLINKED);
  set(OR_UNLINKED, 0);
  while (node != 0) {
    const next = load<u32>(node, N_APPENDED);
    freeNow(node);
    node = next;
  }
}

/** The number of records that occupy memory, including old versions and records that wait to be freed. */
export function usedRecords(): u32 {
  return usedMovable() - get(OR_LEAVES) - get(OR_INNER);
}

/** The size class of the blocks of leaves, and of inner nodes. */
export function leafClass(): u32 {
  return classOf(CHECKS ? LEAF_BYTES + GUARD_BEFORE + GUARD_AFTER : LEAF_BYTES);
}
export function innerClass(): u32 {
  return classOf(CHECKS ? INNER_BYTES + GUARD_BEFORE + GUARD_AFTER : INNER_BYTES);
}
