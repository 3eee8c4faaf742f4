/**
 * Keys that enter and leave the index. Those that enter wait in a batch, so that their cache misses overlap: all of
 * them go down one level, then all nodes where they have come to are touched, and so on. At the leaves they are added.
 *
 *     key that waits, 16 bytes at ORDER_STATE + OR_KEYS + 16 * i
 *      0  u32  its record
 *      4  u32  its name
 *      8  u32  the node to which it has come, at last the leaf where it belongs
 *     12  u32  offset at which it first differs from the first key there;  at last, if it leaves: its position
 *
 * The batch is empty whenever a revision is published, and before a key leaves. So a read at a published or pinned
 * revision misses no key.
 *
 * Keys that leave wait in a list of their own, and then go down as such a batch. No read sees them any more, so they
 * may wait beyond a publication.
 */
import { ORDER_STATE } from '../layout';
import { check, FAIL_ORDER } from '../memory/memory';
import { REC_NAME, recDeleted, recKey, recKeyLen, recSystem } from '../table/record';
import { slotName, slotOf } from '../table/table';
import { setWordAt } from './entry';
import { hasSkipped } from './heads';
import { addLeafEntry, dropLeafEntry } from './leaf';
import {
  childAt,
  countOf,
  get,
  levelOf,
  lockNodes,
  MAX_ENTRIES,
  N_APPENDED,
  N_BATCH,
  N_HEADS,
  N_KIND,
  N_SKIP,
  nameAt,
  NODE_OF_ORDER,
  OR_BATCH,
  OR_DIFFERS,
  OR_KEYS,
  OR_LEAVERS,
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
import { childByHeads, findChild, findIn, findKey, findLeaf, findName, SAME_WORD, UNDECIDED } from './search';
import { mayJoin, removeEntry, splitNode } from './tree';
import { EQUAL } from './word';

export const BATCH: u32 = 128;
const K_NAME: u32 = 4;
const K_NODE: u32 = 8;
const K_DIFFERS: u32 = 12;
const K_AT: u32 = 12;
const CACHE_LINE: u32 = 64;
const WAITING: u32 = ORDER_STATE + OR_KEYS;
const LEAVERS: u32 = ORDER_STATE + OR_LEAVERS;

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
  for (let entry = WAITING; entry < end; entry += 16) inline.always(addKey(entry));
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
    else if (level == 2) touchHeads(end);
  }
}

/** Finds the child in which each key belongs. */
function stepDown(end: u32): void {
  for (let entry = stepByHeads(WAITING, end); entry < end; entry = stepByHeads(entry + 16, end)) {
    const record = load<u32>(entry);
    const node = load<u32>(entry, K_NODE);
    const at = findChild(node, recKey(record), recKeyLen(record), load<u32>(entry, K_DIFFERS));
    store<u32>(entry, childAt(node, at), K_NODE);
    store<u32>(entry, get(OR_DIFFERS), K_DIFFERS);
  }
}

/**
 * Does that up to the first key for which heads are not enough, and returns its entry. The loop has no call, so that
 * its values stay in registers.
 */
function stepByHeads(first: u32, end: u32): u32 {
  for (let entry = first; entry < end; entry += 16) {
    const key = recKey(load<u32>(entry));
    const length = recKeyLen(load<u32>(entry));
    const node = load<u32>(entry, K_NODE);
    const differs = load<u32>(entry, K_DIFFERS);
    // No key has as many bytes as NO_HEADS.
    const skip = load<u32>(node, N_SKIP);
    if (differs == EQUAL) return entry;
    if (!hasSkipped(node, key, length, skip, differs)) return entry;
    const at = childByHeads(node, key, length, skip, differs, entry + K_DIFFERS);
    if (at == UNDECIDED) return entry;
    store<u32>(entry, childAt(node, at), K_NODE);
  }
  return end;
}

/**
 * Touches the leaves to which the keys have come. These loops are short and have no loop within, so that many cache
 * misses overlap.
 */
function touchLeaves(end: u32): void {
  let sum: u32 = 0;
  for (let entry = WAITING; entry < end; entry += 16) {
    const node = load<u32>(entry, K_NODE);
    sum += touchFourLines(node) + touchFourLines(node + 4 * CACHE_LINE);
  }
  set(OR_TOUCHED, sum);
}

// @ts-ignore: decorator
@inline
function touchFourLines(at: u32): u32 {
  return load<u32>(at) + load<u32>(at, CACHE_LINE) + load<u32>(at, 2 * CACHE_LINE) + load<u32>(at, 3 * CACHE_LINE);
}

/** Touches the heads of the nodes above the leaves. Higher nodes are few, and mostly in the cache. */
function touchHeads(end: u32): void {
  let sum: u32 = 0;
  for (let entry = WAITING; entry < end; entry += 16) {
    const node = load<u32>(entry, K_NODE);
    sum += touchFourLines(node + N_HEADS) + load<u32>(node, N_SKIP);
  }
  set(OR_TOUCHED, sum);
}

function addKey(entry: u32): void {
  const record = load<u32>(entry);
  const key = recKey(record);
  const length = recKeyLen(record);
  const leaf = load<u32>(entry, K_NODE);
  const wasSplit = <u32>load<u16>(leaf, N_BATCH) == get(OR_BATCH);
  if (wasSplit || countOf(leaf) == MAX_ENTRIES) {
    findKey(key, length);
    if (countOf(pathNode(0)) == MAX_ENTRIES) splitNode(0);
  } else setPath(0, leaf, findIn(leaf, key, length, load<u32>(entry, K_DIFFERS)));
  inline.always(addToLeaf(pathNode(0), pathAt(0) + 1, key, length, load<u32>(entry, K_NAME)));
}

function addToLeaf(leaf: u32, at: u32, key: u32, length: u32, name: u32): void {
  const differs = get(OR_DIFFERS);
  if (length == 0) return setNameAt(leaf, 0, name);
  check(differs != EQUAL, FAIL_ORDER);
  const isLast = at == countOf(leaf);
  const next = load<u64>(ORDER_STATE, OR_NEXT);
  addLeafEntry(leaf, at, key, length, differs, name);
  if (!isLast && next != SAME_WORD) setWordAt(leaf, at + 1, next);
  store<u32>(leaf, isLast ? load<u32>(leaf, N_APPENDED) + 1 : 0, N_APPENDED);
}

/** Removes the key of a record that is about to lose its slot. */
export function keyLeaves(record: u32, name: u32): void {
  addWaiting();
  lockNodes();
  removeKey(record, name);
  unlockNodes();
}

function removeKey(record: u32, name: u32): void {
  const length = recKeyLen(record);
  const leaf = findLeaf(recKey(record), length);
  setPath(0, leaf, findName(leaf, name));
  if (length == 0) setNameAt(leaf, 0, 0);
  else removeEntry(0);
}

/** Notes the newest record of a key that will leave. It must not move until then. True when the list is full. */
export function keyWillLeave(record: u32): bool {
  const n = leavingKeys();
  store<u32>(n << 2, record, LEAVERS);
  set(OR_LEAVING, n + 1);
  return n + 1 == BATCH;
}

/** Takes a record off that list, because its key is written again. */
export function keyStays(record: u32): void {
  let after = leavingKeys();
  while (after != 0 && leavingRecord(after - 1) != record) after--;
  check(after != 0, FAIL_ORDER);
  const last = leavingKeys() - 1;
  store<u32>((after - 1) << 2, leavingRecord(last), LEAVERS);
  set(OR_LEAVING, last);
}

export function leavingKeys(): u32 {
  return get(OR_LEAVING);
}

export function leavingRecord(i: u32): u32 {
  return load<u32>(i << 2, LEAVERS);
}

/** Removes the noted keys, which are about to lose their slots. Their records stay listed until the next is noted. */
export function removeLeaving(): void {
  addWaiting();
  let end = WAITING;
  for (let i: u32 = 0; i < leavingKeys(); i++) {
    const record = leavingRecord(i);
    if (recSystem(record)) continue;
    store<u32>(end, record);
    store<u32>(end, recDeleted(record) ? load<u32>(record, REC_NAME) : slotName(slotOf(record)), K_NAME);
    end += 16;
  }
  set(OR_LEAVING, 0);
  goDown(end);
  // A loop of its own, in which no search has to wait for the change before it.
  for (let entry = WAITING; entry < end; entry += 16) {
    store<u32>(entry, inline.always(findName(load<u32>(entry, K_NODE), load<u32>(entry, K_NAME))), K_AT);
  }
  lockNodes();
  for (let entry = WAITING; entry < end; entry += 16) {
    const name = load<u32>(entry, K_NAME);
    if (!removeWithin(load<u32>(entry, K_NODE), load<u32>(entry, K_AT), name)) removeKey(load<u32>(entry), name);
  }
  unlockNodes();
}

/** Removes a key from the leaf that `goDown` found. False, with nothing changed, if other nodes may be concerned. */
// @ts-ignore: decorator
@inline
function removeWithin(leaf: u32, wasAt: u32, name: u32): bool {
  // The leaf may have joined the one before it. Its block has no other use yet, because removing allocates nothing.
  if (load<u32>(leaf, N_KIND) != NODE_OF_ORDER || mayJoin(countOf(leaf) - 1)) return false;
  const at = wasAt < countOf(leaf) && nameAt(leaf, wasAt) == name ? wasAt : findName(leaf, name);
  return at != 0 && dropLeafEntry(leaf, at);
}
