/**
 * Nodes of the key index: their layout, and their memory.
 *
 * Nodes are in the pages of records, so that compaction can move them and a load frees them all at once.
 */
import { allocator, allocRecord, classOf, free, GUARD_AFTER, GUARD_BEFORE } from '../memory/alloc';
import { ORDER_STATE } from '../layout';
import { addressOf, barrier, check, FAIL_MEMORY, FAIL_ORDER, none } from '../memory/memory';
import { anyReaders } from '../table/readers';
import { RecordHeader } from '../table/record';

/** The header of a node, in a block of its own: 512 bytes for a leaf, 1,276 for an inner node. */
@unmanaged
export class IndexNode {
  count: u16; // number of entries
  base: u16; // base of the offsets in its words (entry.ts)
  level: u16; // 0 in a leaf, 1 above it, …
  batch: u16; // leaf: number of the last batch (keys.ts) that split it
  appended: u32; // leaf: consecutive appends; unlinked node: next in the list to be freed, or 0
  kind: u32; // NODE_OF_ORDER, or UNLINKED_NODE when the index holds it no longer
}


@unmanaged
export class Order {
  root: IndexNode;
  leaves: u32; // leaves, including unlinked ones
  inner: u32; // inner nodes, including unlinked ones
  unlinked: u32; // first unlinked node that readers may still use, or 0
  differs: u32; // search result: offset where the key differs from its predecessor, or EQUAL
  keysRead: u32; // number of full keys that searches have had to read
  next: u64; // search result: partial-key word of the key's successor
}
export const order = changetype<Order>(ORDER_STATE);

export const OR_WORK: u32 = 160;

/** Working state of the key index, stored after the search path. */
@unmanaged
export class OrderWork {
  queuedInserts: u32; // number of keys queued for insertion (keys.ts)
  queuedRemovals: u32; // number of keys queued for removal
  batch: u32; // sequence number of the current batch, modulo 2^16
  prefetchSum: u32; // sum of the prefetched words; never read
  last: RecordHeader; // record of the last key that a walk examined, or 0 (walk.ts)
  lock: u32; // sequence lock of the nodes, if there are readers on other threads: odd while they change
}
export const orderWork = changetype<OrderWork>(ORDER_STATE + OR_WORK);
export const NODES_LOCK = ORDER_STATE + OR_WORK + <u32>offsetof<OrderWork>('lock');

/** Offsets of the arrays behind the header, with a u32 for each entry: words (entry.ts), names of keys (table.ts). */
export const N_WORDS: u32 = 16;
export const N_NAMES: u32 = 264;
/**
 * Offsets of an inner node's extra arrays: child addresses, the rest of each partial-key word, and key heads
 * (heads.ts).
 */
export const N_CHILDREN: u32 = 512;
export const N_MORE: u32 = 760;
export const N_HEADS: u32 = 1008;
/** Inner nodes only: length of the prefix that heads skip (or NO_HEADS), and the last 16 bytes of that prefix. */
export const N_SKIP: u32 = 1256;
export const N_SKIPPED: u32 = 1260;
export const MAX_ENTRIES: u32 = 62;
const LEAF_BYTES: u32 = 512;
const INNER_BYTES: u32 = 1276;

/**
 * Tags in `kind` that distinguish index nodes from records. At that offset a record's block holds a key length or
 * NODE_MARK (expiry.ts), which never equal these.
 */
export const NODE_OF_ORDER: u32 = 0xfffffffe;
export const UNLINKED_NODE: u32 = 0xfffffffd;
/** Marks an inner node whose key heads (heads.ts) have not been computed yet. */
export const NO_HEADS: u32 = 0xffffffff;

/** Offset of the path of the last search: for each level from the leaf on, u32 node, u32 position in it. */
export const OR_PATH: u32 = 32;
const OR_PATH_POSITION: u32 = OR_PATH + 4;
/** Offset of the batch: up to 128 keys (keys.ts). */
export const OR_KEYS: u32 = 192;
/** Offset of the scratch array of u64 words used while a node changes its base. */
export const OR_WORDS: u32 = 2240;
/** Offset of the removal queue: up to 128 record addresses. */
export const OR_LEAVERS: u32 = 2752;

/** Upper bound for the tree's height, far more than any data that fits in memory needs. */
const MAX_LEVELS: u32 = 16;

// @ts-ignore: decorator
@inline
export function storedWord(node: IndexNode, i: u32): u32 {
  return load<u32>(addressOf(node) + (i << 2), N_WORDS);
}

// @ts-ignore: decorator
@inline
export function nameAt(node: IndexNode, i: u32): u32 {
  return load<u32>(addressOf(node) + (i << 2), N_NAMES);
}
// @ts-ignore: decorator
@inline
export function setNameAt(node: IndexNode, i: u32, name: u32): void {
  store<u32>(addressOf(node) + (i << 2), name, N_NAMES);
}
// @ts-ignore: decorator
@inline
export function childAt(node: IndexNode, i: u32): IndexNode {
  return changetype<IndexNode>(load<u32>(addressOf(node) + (i << 2), N_CHILDREN));
}
// @ts-ignore: decorator
@inline
export function setChildAt(node: IndexNode, i: u32, child: IndexNode): void {
  store<u32>(addressOf(node) + (i << 2), addressOf(child), N_CHILDREN);
}

/** The index node that the last search visited at this level. `pathAt` gives the position within it. */
// @ts-ignore: decorator
@inline
export function pathNode(level: u32): IndexNode {
  return changetype<IndexNode>(load<u32>(ORDER_STATE + (level << 3), OR_PATH));
}
// @ts-ignore: decorator
@inline
export function pathAt(level: u32): u32 {
  return load<u32>(ORDER_STATE + (level << 3), OR_PATH_POSITION);
}
// @ts-ignore: decorator
@inline
export function setPath(level: u32, node: IndexNode, at: u32): void {
  store<u32>(ORDER_STATE + (level << 3), addressOf(node), OR_PATH);
  store<u32>(ORDER_STATE + (level << 3), at, OR_PATH_POSITION);
}

/** Takes the sequence lock, so that readers on other threads wait while nodes change. */
export function lockNodes(): void {
  if (!anyReaders()) return;
  atomic.add<u32>(NODES_LOCK, 1);
  barrier(NODES_LOCK);
}
export function unlockNodes(): void {
  if (anyReaders()) atomic.add<u32>(NODES_LOCK, 1);
}

// ---- memory

// @ts-ignore: decorator
@inline
function countNode(level: u32, delta: i32): void {
  if (level == 0) order.leaves += delta;
  else order.inner += delta;
}

/** Allocates an empty node; 0 when memory is exhausted. */
export function tryNode(level: u32): IndexNode {
  check(level < MAX_LEVELS, FAIL_ORDER);
  const node = changetype<IndexNode>(allocRecord(level == 0 ? LEAF_BYTES : INNER_BYTES));
  if (!node) return none<IndexNode>();
  node.count = 0;
  node.base = 0;
  node.level = <u16>level;
  node.batch = 0;
  node.appended = 0;
  node.kind = NODE_OF_ORDER;
  if (level != 0) store<u32>(addressOf(node), NO_HEADS, N_SKIP);
  countNode(level, 1);
  return node;
}

/** Allocates an empty node from reserved memory. */
export function newNode(level: u32): IndexNode {
  const node = tryNode(level);
  check(!!node, FAIL_MEMORY);
  return node;
}

/** Frees an unlinked index node. With reader threads, freeing is delayed until none can still be using the node. */
export function freeNode(node: IndexNode): void {
  if (!anyReaders()) return freeNow(node);
  node.kind = UNLINKED_NODE;
  node.appended = order.unlinked;
  order.unlinked = addressOf(node);
}

function freeNow(node: IndexNode): void {
  countNode(<u32>node.level, -1);
  // Mark the node as unlinked, because a removal batch may still refer to it (keys.ts).
  node.kind = UNLINKED_NODE;
  free(addressOf(node));
}

/** Frees the unlinked index nodes that were kept for concurrent readers. No reader may be active. */
export function freeUnlinkedNodes(): void {
  let node = changetype<IndexNode>(order.unlinked);
  order.unlinked = 0;
  while (node) {
    const next = node.appended;
    freeNow(node);
    node = changetype<IndexNode>(next);
  }
}

/** The number of records that occupy memory, including old versions and records that wait to be freed. */
export function usedRecords(): u32 {
  return allocator().records - order.leaves - order.inner;
}

/** The size class of the blocks of leaves, and of inner nodes. */
export function leafClass(): u32 {
  return classOf(CHECKS ? LEAF_BYTES + GUARD_BEFORE + GUARD_AFTER : LEAF_BYTES);
}
export function innerClass(): u32 {
  return classOf(CHECKS ? INNER_BYTES + GUARD_BEFORE + GUARD_AFTER : INNER_BYTES);
}
