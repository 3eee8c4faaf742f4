/**
 * Adds keys to the index and removes them. Insertions are batched so that their cache misses overlap: all keys descend
 * one level, the nodes they reach are prefetched, and so on down to the leaves.
 *
 * Queued insertions are flushed before a revision is published, and before a key is removed. So a read at a published
 * or pinned revision misses no key.
 *
 * Removals have their own queue and are batched in the same way. Those keys are already invisible to reads, so their
 * removal may be delayed past a publication.
 */
import { ORDER_STATE } from '../layout';
import { addressOf, check, FAIL_ORDER } from '../memory/memory';
import { asDeletion, asRecord, RecordHeader } from '../table/record';
import { slotName, slotOf } from '../table/table';
import { setWordAt } from './entry';
import { hasNodePrefix } from './heads';
import { addLeafEntry, dropLeafEntry } from './leaf';
import {
  childAt,
  IndexNode,
  lockNodes,
  MAX_ENTRIES,
  N_HEADS,
  N_SKIP,
  nameAt,
  NODE_OF_ORDER,
  OR_KEYS,
  OR_LEAVERS,
  order,
  Order,
  orderWork,
  pathAt,
  pathNode,
  setNameAt,
  setPath,
  tryNode,
  unlockNodes,
} from './node';
import { childByHeads, findChild, findIn, findKey, findLeaf, findName, SAME_WORD, UNDECIDED } from './search';
import { mayJoin, removeEntry, splitNode } from './tree';
import { EQUAL } from './word';

/** A key in the current batch of insertions or removals. */
@unmanaged
export class WaitingKey {
  record: RecordHeader;
  name: u32;
  node: IndexNode; // the node reached so far; finally the key's leaf
  differs: u32; // offset where the key differs from that node's first key; for a removal, later its leaf position
}

// @ts-ignore: decorator
@inline
function asWaiting(at: usize): WaitingKey {
  return changetype<WaitingKey>(at);
}

export const BATCH: u32 = 128;
const CACHE_LINE: u32 = 64;
const BATCH_KEYS: u32 = ORDER_STATE + OR_KEYS;
const REMOVAL_QUEUE: u32 = ORDER_STATE + OR_LEAVERS;

/** Creates an empty key index. Returns false if out of memory. The previous index's nodes must already be freed. */
export function resetOrder(): bool {
  memory.fill(ORDER_STATE, 0, offsetof<Order>('differs'));
  orderWork.queuedInserts = 0;
  orderWork.queuedRemovals = 0;
  const root = tryNode(0);
  if (!root) return false;
  root.count = 1;
  setNameAt(root, 0, 0);
  order.root = root;
  return true;
}

/** Queues a new table key for insertion. The record must stay in place until the next publication. */
export function keyEnters(record: RecordHeader, name: u32): void {
  const n = orderWork.queuedInserts;
  const entry = BATCH_KEYS + (n << 4);
  asWaiting(entry).record = record;
  asWaiting(entry).name = name;
  orderWork.queuedInserts = n + 1;
  if (n + 1 == BATCH) addWaiting();
}

/** Inserts the queued keys into the tree. */
export function addWaiting(): void {
  const end = BATCH_KEYS + (orderWork.queuedInserts << 4);
  if (end == BATCH_KEYS) return;
  descendBatch(end);
  lockNodes();
  for (let entry = BATCH_KEYS; entry < end; entry += 16) inline.always(addKey(entry));
  unlockNodes();
  orderWork.queuedInserts = 0;
}

/** Finds the leaves of all keys in the batch, and prefetches them. */
function descendBatch(end: u32): void {
  orderWork.batch = (orderWork.batch + 1) & 0xffff;
  const root = order.root;
  for (let entry = BATCH_KEYS; entry < end; entry += 16) {
    asWaiting(entry).node = root;
    asWaiting(entry).differs = asWaiting(entry).record.keyLength == 0 ? EQUAL : 0;
  }
  for (let level = <u32>root.level; level != 0; level--) {
    descendLevel(end);
    if (level == 1) touchLeaves(end);
    else if (level == 2) touchHeads(end);
  }
}

/** Moves every key in the batch down one tree level. */
function descendLevel(end: u32): void {
  for (let entry = stepByHeads(BATCH_KEYS, end); entry < end; entry = stepByHeads(entry + 16, end)) {
    const record = asWaiting(entry).record;
    const node = asWaiting(entry).node;
    const at = findChild(node, record.key, record.keyLength, asWaiting(entry).differs);
    asWaiting(entry).node = childAt(node, at);
    asWaiting(entry).differs = order.differs;
  }
}

/**
 * Moves keys down one level using only the four-byte key heads. Returns the first batch entry for which that is not
 * enough. The loop makes no calls, so its values stay in registers.
 */
function stepByHeads(first: u32, end: u32): u32 {
  for (let entry = first; entry < end; entry += 16) {
    const key = asWaiting(entry).record.key;
    const length = asWaiting(entry).record.keyLength;
    const node = asWaiting(entry).node;
    const diffOffset = asWaiting(entry).differs;
    // NO_HEADS exceeds any key length, so `hasNodePrefix` fails for it.
    const skipBytes = load<u32>(addressOf(node), N_SKIP);
    if (diffOffset == EQUAL) return entry;
    if (!hasNodePrefix(node, key, length, skipBytes, diffOffset)) return entry;
    const at = childByHeads(node, key, length, skipBytes, diffOffset, entry + <u32>offsetof<WaitingKey>('differs'));
    if (at == UNDECIDED) return entry;
    asWaiting(entry).node = childAt(node, at);
  }
  return end;
}

/** Prefetches the leaves that the keys have reached. The loop is short and flat, so cache misses overlap. */
function touchLeaves(end: u32): void {
  let prefetchSum: u32 = 0;
  for (let entry = BATCH_KEYS; entry < end; entry += 16) {
    const node = asWaiting(entry).node;
    prefetchSum += touchFourLines(addressOf(node)) + touchFourLines(addressOf(node) + 4 * CACHE_LINE);
  }
  orderWork.prefetchSum = prefetchSum;
}

// @ts-ignore: decorator
@inline
function touchFourLines(at: u32): u32 {
  return load<u32>(at) + load<u32>(at, CACHE_LINE) + load<u32>(at, 2 * CACHE_LINE) + load<u32>(at, 3 * CACHE_LINE);
}

/** Prefetches the key heads of the leaves' parents. Higher tree nodes are few, and usually cached. */
function touchHeads(end: u32): void {
  let prefetchSum: u32 = 0;
  for (let entry = BATCH_KEYS; entry < end; entry += 16) {
    const node = asWaiting(entry).node;
    prefetchSum += touchFourLines(addressOf(node) + N_HEADS) + load<u32>(addressOf(node), N_SKIP);
  }
  orderWork.prefetchSum = prefetchSum;
}

function addKey(entry: u32): void {
  const record = asWaiting(entry).record;
  const key = record.key;
  const length = record.keyLength;
  const leaf = asWaiting(entry).node;
  const wasSplit = <u32>leaf.batch == orderWork.batch;
  if (wasSplit || leaf.count == MAX_ENTRIES) {
    findKey(key, length);
    if (pathNode(0).count == MAX_ENTRIES) splitNode(0);
  } else setPath(0, leaf, findIn(leaf, key, length, asWaiting(entry).differs));
  const name = asWaiting(entry).name;
  inline.always(addToLeaf(pathNode(0), pathAt(0) + 1, key, length, name));
}

function addToLeaf(leaf: IndexNode, at: u32, key: u32, length: u32, name: u32): void {
  const diffOffset = order.differs;
  if (length == 0) return setNameAt(leaf, 0, name);
  check(diffOffset != EQUAL, FAIL_ORDER);
  const isLast = at == leaf.count;
  const nextWord = order.next;
  addLeafEntry(leaf, at, key, length, diffOffset, name);
  if (!isLast && nextWord != SAME_WORD) setWordAt(leaf, at + 1, nextWord);
  leaf.appended = isLast ? leaf.appended + 1 : 0;
}

/** Removes a record's key from the key index, just before the record leaves the hash table. */
export function keyLeaves(record: RecordHeader, name: u32): void {
  addWaiting();
  lockNodes();
  removeKey(record, name);
  unlockNodes();
}

function removeKey(record: RecordHeader, name: u32): void {
  const length = record.keyLength;
  const leaf = findLeaf(record.key, length);
  setPath(0, leaf, findName(leaf, name));
  if (length == 0) setNameAt(leaf, 0, 0);
  else removeEntry(0);
}

/** Queues a key's newest record for removal; it must not move until then. True when the queue is full. */
export function keyWillLeave(record: RecordHeader): bool {
  const n = leavingKeys();
  store<u32>(n << 2, addressOf(record), REMOVAL_QUEUE);
  orderWork.queuedRemovals = n + 1;
  return n + 1 == BATCH;
}

/** Cancels a queued removal, because the key is written again. */
export function keyStays(record: RecordHeader): void {
  let positionAfter = leavingKeys();
  while (positionAfter != 0 && leavingRecord(positionAfter - 1) != record) positionAfter--;
  check(positionAfter != 0, FAIL_ORDER);
  const last = leavingKeys() - 1;
  store<u32>((positionAfter - 1) << 2, addressOf(leavingRecord(last)), REMOVAL_QUEUE);
  orderWork.queuedRemovals = last;
}

export function leavingKeys(): u32 {
  return orderWork.queuedRemovals;
}

export function leavingRecord(i: u32): RecordHeader {
  return asRecord(load<u32>(i << 2, REMOVAL_QUEUE));
}

/** Removes the queued keys from the index. Their records stay readable in the queue until the next `keyWillLeave`. */
export function removeLeaving(): void {
  addWaiting();
  let end = BATCH_KEYS;
  for (let i: u32 = 0; i < leavingKeys(); i++) {
    const record = leavingRecord(i);
    if (!record.isUser) continue;
    asWaiting(end).record = record;
    asWaiting(end).name = record.isDeleted ? asDeletion(record).name : slotName(slotOf(record));
    end += 16;
  }
  orderWork.queuedRemovals = 0;
  descendBatch(end);
  // Search in a separate loop, so that no search waits for the previous removal.
  for (let entry = BATCH_KEYS; entry < end; entry += 16) {
    const leaf = asWaiting(entry).node;
    const name = asWaiting(entry).name;
    asWaiting(entry).differs = inline.always(findName(leaf, name));
  }
  lockNodes();
  for (let entry = BATCH_KEYS; entry < end; entry += 16) {
    const name = asWaiting(entry).name;
    if (!removeWithin(asWaiting(entry).node, asWaiting(entry).differs, name)) removeKey(asWaiting(entry).record, name);
  }
  unlockNodes();
}

/**
 * Fast path: removes a key from the leaf that `descendBatch` found. Returns false, changing nothing, if the removal may
 * affect other tree nodes.
 */
// @ts-ignore: decorator
@inline
function removeWithin(leaf: IndexNode, oldPosition: u32, name: u32): bool {
  // The leaf may have been merged and freed. Reading it is still safe, because removals allocate nothing.
  if (leaf.kind != NODE_OF_ORDER || mayJoin(<u32>leaf.count - 1)) return false;
  const at = oldPosition < <u32>leaf.count && nameAt(leaf, oldPosition) == name ? oldPosition : findName(leaf, name);
  return at != 0 && dropLeafEntry(leaf, at);
}
