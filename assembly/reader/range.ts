/**
 * Walks through the key index on another thread, leaf by leaf.
 *
 * Nodes change in place, under a sequence lock (assembly/order/node.ts). So the records of a leaf are copied to the
 * reader slot, and are valid only if the lock has not changed since the search began. Between two leaves the index may
 * change: the walk resumes from a key, and all keys visible at the reader's revision stay in the index until the next
 * epoch.
 */
import { ORDER_STATE } from '../layout';
import { childAt, IndexNode, MAX_ENTRIES, N_CHILDREN, nameAt, Order, NODES_LOCK } from '../order/node';
import { REC_KEY, RecordHeader } from '../table/record';
import { READER_RECORDS, ReaderSlot } from './slot';
import { isInMemory, findByName, loadTables, unchanged } from './find';
import { addressOf, none } from '../memory/memory';

/** `nextRecords` returns this when the epoch has ended. */
export const INTERRUPTED: u32 = 0xffffffff;
/** Result of a search that raced with a change of the index or table, and must be retried. */
const TORN: u32 = 0xffffffff;
const NODE_BYTES: u32 = N_CHILDREN + 4 * MAX_ENTRIES;

/**
 * Stores the newest records of the next few keys after `key` (or from it, if `isIncluded`) in the reader slot, in
 * order. Returns their number; 0 at the end.
 */
export function nextRecords(reader: ReaderSlot, key: u32, keyLen: u32, isIncluded: bool): u32 {
  while (unchanged(reader)) {
    const lock = atomic.load<u32>(NODES_LOCK);
    if ((lock & 1) != 0 || !loadTables(reader)) continue;
    const n = collectRecords(reader, key, keyLen, isIncluded);
    // `unchanged` is also a memory barrier, so the earlier loads complete before the lock is checked again.
    if (n != TORN && unchanged(reader) && atomic.load<u32>(NODES_LOCK) == lock) return n;
  }
  return INTERRUPTED;
}

function collectRecords(reader: ReaderSlot, key: u32, keyLen: u32, isIncluded: bool): u32 {
  let node = changetype<IndexNode>(atomic.load<u32>(ORDER_STATE, offsetof<Order>('root')));
  // The subtree to continue in if the leaf has no further keys, and that subtree's level.
  let next: IndexNode = none<IndexNode>();
  let nextLevel: u32 = 0;
  if (!isInMemory(addressOf(node), NODE_BYTES)) return TORN;
  for (let level = <u32>node.level; level != 0; level--) {
    const at = lastNotAfter(reader, node, key, keyLen);
    if (at == TORN) return TORN;
    if (at + 1 < node.count) {
      next = childAt(node, at + 1);
      nextLevel = level - 1;
    }
    node = childAt(node, at);
    if (!isInMemory(addressOf(node), NODE_BYTES)) return TORN;
  }
  const at = lastNotAfter(reader, node, key, keyLen);
  if (at == TORN) return TORN;
  const n = collectLeaf(reader, node, at + (isIncluded && isEqual(reader, nameAt(node, at), key, keyLen) ? 0 : 1));
  if (n != 0 || !next) return n;
  for (; nextLevel != 0 && isInMemory(addressOf(next), NODE_BYTES); nextLevel--) next = childAt(next, 0);
  return isInMemory(addressOf(next), NODE_BYTES) ? collectLeaf(reader, next, 0) : TORN;
}

/** Copies a leaf's record addresses, from entry `first` on, into the reader slot. Skips the sentinel (name 0). */
function collectLeaf(reader: ReaderSlot, leaf: IndexNode, first: u32): u32 {
  const end = min(<u32>leaf.count, MAX_ENTRIES);
  let n: u32 = 0;
  for (let at = first; at < end; at++) {
    const name = nameAt(leaf, at);
    if (name == 0) continue;
    const record = findByName(reader, name);
    if (!record) return TORN;
    store<u32>(addressOf(reader) + (n++ << 2), addressOf(record), READER_RECORDS);
  }
  return n;
}

function isEqual(reader: ReaderSlot, name: u32, key: u32, keyLen: u32): bool {
  const record = name == 0 ? none<RecordHeader>() : findByName(reader, name);
  return !!record && isInMemory(addressOf(record), REC_KEY) && compare(record, key, keyLen) == 0;
}

/** Binary-searches an index node for the last entry that is at most the key. The first entry always qualifies. */
function lastNotAfter(reader: ReaderSlot, node: IndexNode, key: u32, keyLen: u32): u32 {
  let low: u32 = 0;
  let high = min(<u32>node.count, MAX_ENTRIES);
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    const record = findByName(reader, nameAt(node, middle));
    if (!record || !isInMemory(addressOf(record), REC_KEY)) return TORN;
    if (compare(record, key, keyLen) <= 0) low = middle;
    else high = middle;
  }
  return low;
}

/** Compares the key of a record with another key, byte by byte. */
export function compare(record: RecordHeader, key: u32, keyLen: u32): i32 {
  const length = record.keyLength;
  const recordKey = record.key;
  const n = min(length, keyLen);
  if (!isInMemory(addressOf(record), REC_KEY + n)) return 0;
  for (let i: u32 = 0; i < n; i++) {
    const difference = <i32>load<u8>(recordKey + i) - <i32>load<u8>(key + i);
    if (difference != 0) return difference;
  }
  return length < keyLen ? -1 : length > keyLen ? 1 : 0;
}
