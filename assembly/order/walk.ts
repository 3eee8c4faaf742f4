/**
 * Walking through the key index, in either direction, some keys at a time.
 *
 * A walk resumes from a key, not from a place in a node, so anything may change between two steps. Keys that were
 * deleted stay in the index as long as a read at an older revision may need them, and keys newer than the read are
 * there too. So each step limits the keys examined rather than the keys found, and reports where it stopped, whether it
 * found anything or not.
 *
 *     list, at SCAN: u32 each, up to 8,192: first the names of the keys, then their records
 */
import { SCAN_BASE, SCAN_SIZE } from '../layout';
import { asRecord, RecordHeader } from '../table/record';
import { namedRecord, touchName } from '../table/table';
import { visibleAt } from '../table/version';
import { childAt, IndexNode, nameAt, order, orderWork, pathAt, pathNode, setPath } from './node';
import { findKey } from './search';
import { EQUAL } from './word';
import { addressOf, none } from '../memory/memory';

/** Start modes of a walk: ascending from or after the key, or descending from or before it. */
export const FROM: u32 = 0;
export const AFTER: u32 = 1;
const DOWN_FROM: u32 = 2;
export const BEFORE: u32 = 3;
/** Special key length that stands for a key greater than all keys. */
export const LAST_KEY: u32 = u32.MAX_VALUE;

/** Maximum number of keys that one call of `listKeys` can examine. */
const MAX_LISTED: u32 = SCAN_SIZE / 4;

/**
 * Examines up to `maxKeys` user keys in order, starting at `key`. Stores the records that are live at `revision` and
 * log time `time` at SCAN_BASE, and returns their count. `revision` must be pinned or published. Resume from
 * `lastExamined`.
 */
export function listKeys(key: u32, length: u32, start: u32, maxKeys: u32, revision: u64, time: u64): u32 {
  const isDescending = start >= DOWN_FROM;
  const keyLimit = min(maxKeys, MAX_LISTED);
  const n = isDescending ? listNamesDown(key, length, start, keyLimit) : listNamesUp(key, length, start, keyLimit);
  const end = SCAN_BASE + (n << 2);
  // Use separate short loops, so that the cache misses overlap.
  let prefetchSum: u32 = 0;
  for (let at = SCAN_BASE; at < end; at += 4) prefetchSum += touchName(load<u32>(at));
  for (let at = SCAN_BASE; at < end; at += 4) store<u32>(at, addressOf(namedRecord(load<u32>(at))));
  for (let at = SCAN_BASE; at < end; at += 4) prefetchSum += asRecord(load<u32>(at)).keyWord;
  orderWork.prefetchSum = prefetchSum;
  orderWork.last = n < keyLimit ? none<RecordHeader>() : asRecord(load<u32>(end - 4));
  let to = SCAN_BASE;
  for (let at = SCAN_BASE; at < end; at += 4) {
    const record = visibleAt(asRecord(load<u32>(at)), revision, time);
    store<u32>(to, addressOf(record));
    to += !record ? 0 : 4;
  }
  return (to - SCAN_BASE) >> 2;
}

/**
 * The newest record (possibly a deletion) of the last key that `listKeys` examined; 0 if it reached the end of the
 * index.
 */
export function lastExamined(): RecordHeader {
  return orderWork.last;
}

function listNamesUp(key: u32, length: u32, start: u32, maxKeys: u32): u32 {
  findKey(key, length);
  let leaf = pathNode(0);
  let at = start == FROM && order.differs == EQUAL ? pathAt(0) : pathAt(0) + 1;
  let n: u32 = 0;
  while (n < maxKeys) {
    if (at == leaf.count) {
      leaf = nextLeaf();
      if (!leaf) break;
      at = 0;
    }
    const name = nameAt(leaf, at);
    store<u32>(SCAN_BASE + (n << 2), name);
    n += name == 0 ? 0 : 1;
    at++;
  }
  return n;
}

function listNamesDown(key: u32, length: u32, start: u32, maxKeys: u32): u32 {
  if (length == LAST_KEY) findLast(<u32>order.root.level, order.root);
  else findKey(key, length);
  let leaf = pathNode(0);
  // One more than the position of the next entry.
  let at = start == BEFORE && length != LAST_KEY && order.differs == EQUAL ? pathAt(0) : pathAt(0) + 1;
  let n: u32 = 0;
  while (n < maxKeys) {
    if (at == 0) {
      leaf = previousLeaf();
      if (!leaf) break;
      at = <u32>leaf.count;
    }
    at--;
    const name = nameAt(leaf, at);
    store<u32>(SCAN_BASE + (n << 2), name);
    n += name == 0 ? 0 : 1;
  }
  return n;
}

/** Moves the path to the next leaf, and returns it, or 0 if none. */
function nextLeaf(): IndexNode {
  const top = <u32>order.root.level;
  let level: u32 = 1;
  while (level <= top && pathAt(level) + 1 == pathNode(level).count) level++;
  if (level > top) return none<IndexNode>();
  let at = pathAt(level) + 1;
  for (; level != 0; level--) {
    const node = pathNode(level);
    setPath(level, node, at);
    setPath(level - 1, childAt(node, at), 0);
    at = 0;
  }
  return pathNode(0);
}

/** Moves the path to the leaf before, and returns it, or 0 if none. */
function previousLeaf(): IndexNode {
  const top = <u32>order.root.level;
  let level: u32 = 1;
  while (level <= top && pathAt(level) == 0) level++;
  if (level > top) return none<IndexNode>();
  const node = pathNode(level);
  const at = pathAt(level) - 1;
  setPath(level, node, at);
  findLast(level - 1, childAt(node, at));
  return pathNode(0);
}

/** Sets the path from this node downwards to the last key under it. */
function findLast(level: u32, top: IndexNode): void {
  let node = top;
  for (let i = level; ; i--) {
    const last = <u32>node.count - 1;
    setPath(i, node, last);
    if (i == 0) return;
    node = childAt(node, last);
  }
}
