/**
 * Keys that enter and leave the index. Those that enter wait in a batch, so that their cache misses overlap: all of
 * them go down one level, then all nodes where they have come to are touched, and so on. At the leaves they are added.
 *
 *     key that waits, 16 bytes at ORDER_STATE + OR_KEYS + 16 * i
 *      0  u32  its record
 *      4  u32  its name
 *      8  u32  the node to which it has come, at last the leaf where it belongs
 *     12  u32  offset at which it first differs from the first key there
 *
 * The batch is empty whenever a revision is published, and before a key leaves. So a read at a published or pinned
 * revision misses no key.
 */
import { ORDER_STATE } from '../layout';
import { check, FAIL_ORDER } from '../memory/memory';
import { recKey, recKeyLen } from '../table/record';
import { addEntry, setWordAt } from './entry';
import {
  childAt,
  countOf,
  get,
  levelOf,
  lockNodes,
  MOST_ENTRIES,
  N_APPENDED,
  N_BATCH,
  N_HEADS,
  N_KIND,
  N_NAMES,
  N_SKIP,
  NODE_OF_ORDER,
  OR_BATCH,
  OR_DIFFERS,
  OR_KEYS,
  OR_LEAVING,
  OR_NEXT,
  OR_ROOT,
  OR_TOUCHED,
  OR_UNLINKED,
  OR_WAITING,
  pathAt,
  pathNode,
  set,
  setCount,
  setNameAt,
  setPath,
  tryNode,
  unlockNodes,
} from './node';
import { findChild, findIn, findKey, findLeaf, findName, SAME_WORD } from './search';
import { mayJoin, removeEntry, splitNode } from './tree';
import { EQUAL, wordOf } from './word';

export const BATCH: u32 = 128;
const K_NAME: u32 = 4;
const K_NODE: u32 = 8;
const K_DIFFERS: u32 = 12;
const CACHE_LINE: u32 = 64;
const WAITING: u32 = ORDER_STATE + OR_KEYS;

/**
 * Creates the index without keys. False when memory is exhausted. The nodes of an earlier one must be freed already.
 */
export function resetOrder(): bool {
  for (let offset = OR_ROOT; offset <= OR_UNLINKED; offset += 4) set(offset, 0);
  set(OR_WAITING, 0);
  set(OR_LEAVING, 0);
  const root = tryNode(0);
  if (root == 0) return false;
  setCount(root, 1);
  setNameAt(root, 0, 0);
  set(OR_ROOT, root);
  return true;
}

/**
 * Adds the key of a record that has just got a slot, and a name with it. The record must stay until the next
 * publication.
 */
export function keyEnters(record: u32, name: u32): void {
  const n = get(OR_WAITING);
  const entry = WAITING + (n << 4);
  store<u32>(entry, record);
  store<u32>(entry, name, K_NAME);
  set(OR_WAITING, n + 1);
  if (n + 1 == BATCH) addWaiting();
}

/** Adds the keys of the batch to the tree. */
export function addWaiting(): void {
  const end = WAITING + (get(OR_WAITING) << 4);
  if (end == WAITING) return;
  goDown(end);
  lockNodes();
  for (let entry = WAITING; entry < end; entry += 16) addKey(entry);
  unlockNodes();
  set(OR_WAITING, 0);
}

/** Finds the leaves of all keys in the batch, and touches them. */
function goDown(end: u32): void {
  set(OR_BATCH, (get(OR_BATCH) + 1) & 0xffff);
  const root = get(OR_ROOT);
  for (let entry = WAITING; entry < end; entry += 16) {
    store<u32>(entry, root, K_NODE);
    store<u32>(entry, recKeyLen(load<u32>(entry)) == 0 ? EQUAL : 0, K_DIFFERS);
  }
  for (let level = levelOf(root); level != 0; level--) {
    stepDown(end);
    if (level == 1) touchLeaves(end);
    else touchHeads(end);
  }
}

/** Finds the child in which each key belongs. */
function stepDown(end: u32): void {
  for (let entry = WAITING; entry < end; entry += 16) {
    const record = load<u32>(entry);
    const node = load<u32>(entry, K_NODE);
    const at = inline.always(findChild(node, recKey(record), recKeyLen(record), load<u32>(entry, K_DIFFERS)));
    store<u32>(entry, childAt(node, at), K_NODE);
    store<u32>(entry, get(OR_DIFFERS), K_DIFFERS);
  }
}

/**
 * Touches the leaves to which the keys have come, without the last third of their words and names: few leaves are that
 * full. These loops are short and have no loop within, so that many cache misses overlap.
 */
function touchLeaves(end: u32): void {
  let sum: u32 = 0;
  for (let entry = WAITING; entry < end; entry += 16) {
    const node = load<u32>(entry, K_NODE);
    sum += load<u32>(node) + load<u32>(node, CACHE_LINE) + load<u32>(node, 2 * CACHE_LINE);
    sum += load<u32>(node, N_NAMES) + load<u32>(node, N_NAMES + CACHE_LINE) + load<u32>(node, N_NAMES + 2 * CACHE_LINE);
  }
  set(OR_TOUCHED, sum);
}

/** Touches the heads of the inner nodes to which the keys have come. */
function touchHeads(end: u32): void {
  let sum: u32 = 0;
  for (let entry = WAITING; entry < end; entry += 16) {
    const node = load<u32>(entry, K_NODE);
    sum += load<u32>(node, N_HEADS) + load<u32>(node, N_HEADS + CACHE_LINE) + load<u32>(node, N_HEADS + 2 * CACHE_LINE);
    sum += load<u32>(node, N_HEADS + 3 * CACHE_LINE) + load<u32>(node, N_SKIP);
  }
  set(OR_TOUCHED, sum);
}

/**
 * Whether a leaf that `goDown` found is still there, and still begins with the same key and ends before the same one.
 */
// @ts-ignore: decorator
@inline
function isSame(leaf: u32): bool {
  return load<u32>(leaf, N_KIND) == NODE_OF_ORDER && <u32>load<u16>(leaf, N_BATCH) != get(OR_BATCH);
}

function addKey(entry: u32): void {
  const record = load<u32>(entry);
  const key = recKey(record);
  const length = recKeyLen(record);
  const leaf = load<u32>(entry, K_NODE);
  if (!isSame(leaf) || countOf(leaf) == MOST_ENTRIES) {
    findKey(key, length);
    if (countOf(pathNode(0)) == MOST_ENTRIES) splitNode(0);
  } else setPath(0, leaf, findIn(leaf, key, length, load<u32>(entry, K_DIFFERS)));
  addToLeaf(pathNode(0), pathAt(0) + 1, key, length, load<u32>(entry, K_NAME));
}

function addToLeaf(leaf: u32, at: u32, key: u32, length: u32, name: u32): void {
  const differs = get(OR_DIFFERS);
  if (length == 0) return setNameAt(leaf, 0, name);
  check(differs != EQUAL, FAIL_ORDER);
  const isLast = at == countOf(leaf);
  const next = load<u64>(ORDER_STATE, OR_NEXT);
  addEntry(leaf, at, wordOf(key, length, differs), name, 0);
  if (!isLast && next != SAME_WORD) setWordAt(leaf, at + 1, next);
  store<u32>(leaf, isLast ? load<u32>(leaf, N_APPENDED) + 1 : 0, N_APPENDED);
}

/** Removes the key of a record that is about to lose its slot. */
export function keyLeaves(record: u32, name: u32): void {
  addWaiting();
  const length = recKeyLen(record);
  const leaf = findLeaf(recKey(record), length);
  setPath(0, leaf, findName(leaf, name));
  lockNodes();
  if (length == 0) setNameAt(leaf, 0, 0);
  else removeEntry(0);
  unlockNodes();
}

/**
 * Notes a key that will leave soon: the batch serves for these too, so that their cache misses overlap. No key may
 * enter before they have left. True when the batch is full.
 */
export function keyWillLeave(record: u32): bool {
  addWaiting();
  const n = get(OR_LEAVING);
  store<u32>(WAITING + (n << 4), record);
  set(OR_LEAVING, n + 1);
  return n + 1 == BATCH;
}

/** Touches the leaves of the noted keys, which must leave now. Returns their number. */
export function touchLeaving(): u32 {
  const n = get(OR_LEAVING);
  set(OR_LEAVING, 0);
  if (n != 0) goDown(WAITING + (n << 4));
  return n;
}

export function leavingRecord(i: u32): u32 {
  return load<u32>(WAITING + (i << 4));
}

/** Removes a noted key that is about to lose its slot. */
export function notedKeyLeaves(i: u32, name: u32): void {
  const entry = WAITING + (i << 4);
  const record = load<u32>(entry);
  const leaf = load<u32>(entry, K_NODE);
  if (!isSame(leaf)) return keyLeaves(record, name);
  setPath(0, leaf, findName(leaf, name));
  if (pathAt(0) == 0 || mayJoin(countOf(leaf) - 1)) return keyLeaves(record, name);
  lockNodes();
  removeEntry(0);
  unlockNodes();
}
