/**
 * The key index: all user keys in the table, in the order of their bytes.
 *
 * It is a B+tree. A leaf has up to 62 entries, and each entry has 8 bytes: the name of a key (table.ts) and a word
 * (word.ts), which tells what distinguishes the key from the one before it. So the memory for a key does not depend on
 * its length. Names stay the same when a record is replaced, moved or deleted, and words depend on keys alone. So the
 * index changes only when a key enters or leaves the table.
 *
 *     root               [ "" ............ m ]
 *                           |              |
 *     inner nodes   [ ""  c ... k ]   [ m  p ... x ]
 *                      |  |               |
 *     leaves     [ "" a b ] [ c d .. ]  [ m n o ]
 *
 * - The first entry of a node has the same key as the entry above that points to the node. Its word is meaningless,
 *   because a search has compared that key already. A search goes down to the last entry that is not greater.
 * - The first entry of all stands for the empty key, which is less than any other. Its name is 0 unless the empty key
 *   exists as a user key.
 * - A word in an inner node relates two adjacent entries of that node, ignoring the keys between them on lower levels.
 *
 * A key that a transaction or a snapshot still sees stays in the table after its deletion, and so in the index. A
 * listing gets the key order from the index, and the visible record versions from the table.
 *
 * Nodes change in place, so removing a key never needs memory. Adding one may need a new node on each level.
 * `nodePages` is the bound for which apply/space.ts reserves memory.
 *
 * Caveat: nodes change in place, and a search leaves its path in ORDER_STATE. So no front may search while the state
 * half applies an entry. They run on one thread, and a search ends within one call.
 */
import { check, FAIL_ORDER } from '../memory/memory';
import { namedRecord } from '../table/table';
import { addEntry, chooseBase, copyEntries, dropEntry, setWordAt, wordAt, wordFromFirst } from './entry';
import {
  childAt,
  freeNode,
  IndexNode,
  lockNodes,
  MAX_ENTRIES,
  nameAt,
  newNode,
  order,
  orderWork,
  pathAt,
  pathNode,
  setChildAt,
  setNameAt,
  setPath,
  tryNode,
  unlockNodes,
} from './node';
import { advanceHead, clearHeads } from './heads';
import { findKey } from './search';
import { joinWords, offsetOf, splitWords, wordOf } from './word';

/**
 * After this many consecutive appends, a leaf splits at its end instead of its middle, since more appends are likely.
 */
const APPEND_STREAK: u32 = 16;
/** Neighbouring tree nodes are merged if they have at most this many entries together. */
const MERGE_LIMIT: u32 = 48;
/** Minimum number of index nodes per memory page, in both the debug and release builds. */
const LEAVES_IN_PAGE: u32 = 113;
const INNER_IN_PAGE: u32 = 46;

// ---- adding

/** Splits the full node on the path at this level, and sets the path to the half where the search ended. */
export function splitNode(level: u32): void {
  const node = pathNode(level);
  if (node == order.root) growRoot(level);
  else if (<u32>pathNode(level + 1).count == MAX_ENTRIES) splitNode(level + 1);
  const at = pathAt(level);
  const splitsAtEnd = at == MAX_ENTRIES - 1 && node.appended >= APPEND_STREAK;
  const splitAt = splitsAtEnd ? at : MAX_ENTRIES / 2;
  // Recompute the word from the key, because inner nodes store more of it than leaves.
  const record = namedRecord(nameAt(node, splitAt));
  const word = wordOf(record.key, record.keyLength, offsetOf(wordFromFirst(node, splitAt)));
  const right = newNode(level);
  copyEntries(right, node, splitAt);
  node.count = <u16>splitAt;
  if (level != 0) clearHeads(node);
  chooseBase(node);
  chooseBase(right);
  node.appended = 0;
  markSplit(node);
  insertChild(level + 1, word, right);
  if (at >= splitAt) {
    setPath(level, right, at - splitAt);
    setPath(level + 1, pathNode(level + 1), pathAt(level + 1) + 1);
  }
}

/** Marks a leaf as split during the current batch (keys.ts). */
function markSplit(leaf: IndexNode): void {
  leaf.batch = <u16>orderWork.batch;
}

/** Puts a new root above the old one, which is at this level. */
function growRoot(level: u32): void {
  const root = newNode(level + 1);
  root.count = 1;
  setNameAt(root, 0, 0);
  setChildAt(root, 0, order.root);
  order.root = root;
  setPath(level + 1, root, 0);
}

/** Inserts a child after the one on the search path. `word` relates the first keys of these two children. */
function insertChild(level: u32, word: u64, child: IndexNode): void {
  const node = pathNode(level);
  const at = pathAt(level) + 1;
  const n = <u32>node.count;
  const name = nameAt(child, 0);
  if (at < n) setWordAt(node, at, splitWords(word, wordAt(node, at), name, nameAt(node, at)));
  addEntry(node, at, word, name, child);
}

// ---- removing a key

/** Removes the search path's entry at this level. Its child, if any, must already be freed. */
export function removeEntry(level: u32): void {
  const node = pathNode(level);
  const at = pathAt(level);
  const n = <u32>node.count;
  if (n == 1) {
    freeNode(node);
    return removeEntry(level + 1);
  }
  if (at == 0) replaceKey(level + 1, wordAt(node, 1), nameAt(node, 1));
  else if (at + 1 < n) setWordAt(node, at + 1, joinWords(wordAt(node, at), wordAt(node, at + 1)));
  dropEntry(node, at);
  mergeIfSparse(level);
}

/** Replaces the key of the path's entry at this level with its successor `name`. `word` is relative to the old key. */
function replaceKey(level: u32, word: u64, name: u32): void {
  const node = pathNode(level);
  const at = pathAt(level);
  if (at + 1 < node.count) {
    setWordAt(node, at + 1, splitWords(word, wordAt(node, at + 1), name, nameAt(node, at + 1)));
  }
  if (at != 0) setWordAt(node, at, joinWords(wordAt(node, at), word));
  setNameAt(node, at, name);
  advanceHead(node, at, word);
  if (at == 0) replaceKey(level + 1, word, name);
}

/** Whether a leaf with `n` entries should try to merge with a neighbour. Most removals skip that check. */
export function mayJoin(n: u32): bool {
  return (n & 7) == 0 && n <= MERGE_LIMIT / 2;
}

/** Merges the search path's tree node at this level with a neighbour, if both have few entries. */
function mergeIfSparse(level: u32): void {
  const node = pathNode(level);
  const n = <u32>node.count;
  if (node == order.root) {
    if (n == 1 && level != 0) {
      order.root = childAt(node, 0);
      freeNode(node);
    }
    return;
  }
  if (level == 0 && !mayJoin(n)) return;
  const parent = pathNode(level + 1);
  const at = pathAt(level + 1);
  if (at + 1 < <u32>parent.count && n + <u32>childAt(parent, at + 1).count <= MERGE_LIMIT) mergeWithNext(level, at);
  else if (at > 0 && n + <u32>childAt(parent, at - 1).count <= MERGE_LIMIT) mergeWithNext(level, at - 1);
}

/** Merges child `at + 1` of the path's parent node into child `at`. */
function mergeWithNext(level: u32, at: u32): void {
  const parent = pathNode(level + 1);
  const left = childAt(parent, at);
  const right = childAt(parent, at + 1);
  const n = <u32>left.count;
  let word = wordAt(parent, at + 1);
  if (n > 1) word = splitWords(wordFromFirst(left, n - 1), word, nameAt(left, n - 1), nameAt(right, 0));
  copyEntries(left, right, 0);
  setWordAt(left, n, word);
  left.appended = 0;
  freeNode(right);
  setPath(level + 1, parent, at + 1);
  removeEntry(level + 1);
}

// ---- memory

/** Upper bound for the pages that new index nodes need, for `addedKeys` keys plus the queued insertions (keys.ts). */
export function nodePages(addedKeys: u32): u32 {
  const keys = addedKeys + orderWork.queuedInserts;
  if (keys == 0) return 0;
  // Each existing leaf may split twice almost immediately. Every further split needs several more keys.
  const leaves = min(keys, 2 * order.leaves + (keys >> 3) + 1);
  const innerNodes = min(leaves, order.inner + (leaves >> 4) + 1) + 2;
  return leaves / LEAVES_IN_PAGE + innerNodes / INNER_IN_PAGE + 2;
}

/**
 * Copies a node to another block, and makes the index point to the copy (compact.ts). False when memory is exhausted.
 */
export function moveNode(node: IndexNode): bool {
  const level = <u32>node.level;
  const name = nameAt(node, 0);
  if (name == 0) findKey(0, 0);
  else findKey(namedRecord(name).key, namedRecord(name).keyLength);
  check(pathNode(level) == node, FAIL_ORDER);
  const clone = tryNode(level);
  if (!clone) return false;
  copyEntries(clone, node, 0);
  clone.appended = node.appended;
  lockNodes();
  if (node == order.root) order.root = clone;
  else setChildAt(pathNode(level + 1), pathAt(level + 1), clone);
  unlockNodes();
  freeNode(node);
  return true;
}
