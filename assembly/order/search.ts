/**
 * Searching the key index.
 *
 * A search compares its key with the entries of a node from left to right, and knows at each step where the key first
 * differs from the last entry that was not greater. That offset and the next entry's partial-key word decide most
 * comparisons:
 *
 *     offset in the word     the next entry
 *     larger                 is less than the key: it equals the one before it up to that difference and beyond
 *     smaller                is greater than the key: it is greater than the one before it, which the key equals there
 *     the same               differs where the key does, and the word has its bytes there
 *
 * The search looks at an entry's key only if these bytes are not enough, starting at the first byte that may differ. So
 * a whole search compares about as many bytes as the key has, even among long keys that are almost identical.
 *
 * Inner nodes also store key heads (heads.ts), which usually find the child in a few instructions.
 */
import { ORDER_STATE } from '../layout';
import { addressOf, check, FAIL_ORDER } from '../memory/memory';
import { namedRecord } from '../table/table';
import { EXACT, exactWord, isExact, LOW, setWordAt, storedOffset } from './entry';
import { hasNodePrefix, headAt, headOf, laneBits, lastNotGreater, makeHeads } from './heads';
import * as nodes from './node';
import { EQUAL, firstDifference, laterWord, symbolAt, UNKNOWN, wordOf } from './word';

/** `compareFullKey` returns this if the key is less than the entry. */
const LESS: u32 = EQUAL - 1;
/** Value of `order.next` when the following entry's word is unchanged. A changed word is never 0. */
export const SAME_WORD: u64 = 0;
/** Result of `childByHeads` when the key heads (heads.ts) alone cannot determine the child. */
export const UNDECIDED: u32 = u32.MAX_VALUE;
const BETWEEN: i32 = -1;
const BEFORE_ALL: i32 = -2;

/**
 * Searches the whole index for a key, and records the path to the last entry that is not greater than it.
 * `order.differs` tells where the key first differs from that entry, and `order.next` is the following entry's word
 * relative to the key.
 */
export function findKey(key: u32, length: u32): void {
  const leaf = findLeaf(key, length);
  nodes.setPath(0, leaf, findIn(leaf, key, length, nodes.order.differs));
}

/**
 * Finds the leaf for a key and records the search path. Sets `order.differs` to the offset where the key differs from
 * the leaf's first key.
 */
export function findLeaf(key: u32, length: u32): nodes.IndexNode {
  let node = nodes.order.root;
  nodes.order.differs = length == 0 ? EQUAL : 0;
  for (let level = <u32>node.level; level != 0; level--) {
    const at = findChild(node, key, length, nodes.order.differs);
    nodes.setPath(level, node, at);
    node = nodes.childAt(node, at);
  }
  return node;
}

/** The position of a key in a leaf that must contain it. Compares only the unique 32-bit key names, not the keys. */
export function findName(leaf: nodes.IndexNode, name: u32): u32 {
  const target = i32x4.splat(name);
  const matchMask = sameNames(leaf, 0, target) | sameNames(leaf, 16, target) | sameNames(leaf, 32, target);
  const at = <u32>ctz(matchMask | sameNames(leaf, nodes.MAX_ENTRIES - 16, target));
  check(at < leaf.count, FAIL_ORDER);
  return at;
}

/** Compares 16 key names (32-bit ids, see table.ts) with `target`. Returns a bitmask of the matching positions. */
// @ts-ignore: decorator
@inline
function sameNames(leaf: nodes.IndexNode, first: u32, target: v128): u64 {
  const at = addressOf(leaf) + nodes.N_NAMES + (first << 2);
  const equalMask = laneBits(
    i32x4.eq(v128.load(at), target),
    i32x4.eq(v128.load(at, 16), target),
    i32x4.eq(v128.load(at, 32), target),
    i32x4.eq(v128.load(at, 48), target),
  );
  return (<u64>equalMask) << first;
}

/** Finds the child of an inner node for a key, usually from the heads alone. Leaves `order.next` undefined. */
export function findChild(node: nodes.IndexNode, key: u32, length: u32, differs: u32): u32 {
  if (differs == EQUAL) return searchResult(0, EQUAL, SAME_WORD);
  let skip = load<u32>(addressOf(node), nodes.N_SKIP);
  if (skip == nodes.NO_HEADS) skip = makeHeads(node);
  if (!hasNodePrefix(node, key, length, skip, differs)) {
    const at = nodes.nameAt(node, 0) == 0 ? comparePrefix(nodes.nameAt(node, 1), key, length, skip) : <i32>differs;
    if (at == BEFORE_ALL) return searchResult(0, differs, SAME_WORD);
    if (at != BETWEEN) return searchResult(<u32>node.count - 1, at, SAME_WORD);
  }
  const at = childByHeads(node, key, length, skip, differs, ORDER_STATE + <u32>offsetof<nodes.Order>('differs'));
  return at == UNDECIDED ? findIn(node, key, length, differs) : at;
}

/**
 * Finds the child position for a key that has the node's common prefix, or returns UNDECIDED. On success, stores at
 * `result` the offset where the key first differs from that child's entry.
 */
// @ts-ignore: decorator
@inline
export function childByHeads(node: nodes.IndexNode, key: u32, length: u32, skip: u32, differs: u32, result: u32): u32 {
  const target = headOf(key, length, skip);
  const at = lastNotGreater(node, target);
  const diff = <u32>(headAt(node, at) ^ target);
  const equalBytes = (<u32>clz(diff)) >> 3;
  if (diff == 0) return UNDECIDED;
  // If the last equal byte is 0, it may be padding after the end of a key, so the heads cannot decide.
  const bytes = 0x1_0000_0000 | (<u64>((<u32>target) ^ 0x80000000));
  if (((bytes >> (<u64>(32 - (equalBytes << 3)))) & 0xff) == 0) return UNDECIDED;
  store<u32>(result, select<u32>(differs, skip + equalBytes, at == 0));
  return at;
}

/**
 * Compares a key with a node's skipped prefix, read from the key `name`. Returns BETWEEN if the key has that prefix,
 * BEFORE_ALL if it is less, or else the offset at which it is greater.
 */
function comparePrefix(name: u32, key: u32, length: u32, skip: u32): i32 {
  const otherKey = namedRecord(name).key;
  const at = firstDifference(key, min(length, skip), otherKey, skip, 0);
  if (at == EQUAL) return BETWEEN;
  return at == length || load<u8>(key + at) < load<u8>(otherKey + at) ? BEFORE_ALL : at;
}

/**
 * The position of the last entry in an index node that is at most the key. The key must not be below the first entry,
 * and `differs` is the offset where it differs from that entry.
 */
export function findIn(node: nodes.IndexNode, key: u32, length: u32, differs: u32): u32 {
  const n = <u32>node.count;
  const base = <u32>node.base;
  let d = differs;
  if (d == EQUAL) return searchResult(0, d, SAME_WORD);
  let target = searchWord(key, d, base);
  for (let i = firstNotLess(node, 1, n, target); i < n; i = firstNotLess(node, i + 1, n, target)) {
    const word = nodes.storedWord(node, i);
    // The entry is greater than the key: it differs at an earlier offset, or has a greater byte at the same one.
    if (word >> 16 != target >> 16) return searchResult(i - 1, d, SAME_WORD);
    const offset = word >> 24;
    const hasExactOffset = isExact(offset);
    const symbol = hasExactOffset ? compareSymbols(node, i, key, length, d) : 0;
    if (symbol > 0) d += symbol;
    else if (symbol < 0) return searchResult(i - 1, d, laterWord(exactWord(node, i, d), -symbol));
    else {
      const equalBytes = hasExactOffset ? d : offset == LOW ? 0 : base + EXACT;
      const result = compareFullKey(node, i, key, length, equalBytes, hasExactOffset);
      if (result == LESS) return searchResult(i - 1, d, nodes.order.next);
      d = result;
      if (d == EQUAL) return searchResult(i, d, SAME_WORD);
    }
    target = searchWord(key, d, base);
  }
  return searchResult(n - 1, d, SAME_WORD);
}

// ---- comparing

// @ts-ignore: decorator
@inline
function searchResult(at: u32, differs: u32, next: u64): u32 {
  nodes.order.differs = differs;
  nodes.order.next = next;
  return at;
}

/**
 * Builds the upper half of a stored partial-key word (offset and byte) for a search key that differs at offset `at`.
 */
// @ts-ignore: decorator
@inline
function searchWord(key: u32, at: u32, base: u32): u32 {
  const offset = storedOffset(at, base);
  return (offset << 24) | (isExact(offset) ? (<u32>load<u8>(key + at)) << 16 : 0);
}

/** The first entry from position `from` on whose word is not less than `target`; `n` if there is none. */
// @ts-ignore: decorator
@inline
function firstNotLess(node: nodes.IndexNode, from: u32, n: u32, target: u32): u32 {
  const minWords = i32x4.splat(target);
  for (let i = from; i < n; i += 16) {
    // The last load may run past the words into the names array. Those results are ignored.
    const at = addressOf(node) + (i << 2);
    const matchMask = laneBits(
      v128.ge<u32>(v128.load(at, nodes.N_WORDS), minWords),
      v128.ge<u32>(v128.load(at, nodes.N_WORDS + 16), minWords),
      v128.ge<u32>(v128.load(at, nodes.N_WORDS + 32), minWords),
      v128.ge<u32>(v128.load(at, nodes.N_WORDS + 48), minWords),
    );
    if (matchMask != 0) return min(i + <u32>ctz(matchMask), n);
  }
  return n;
}

/**
 * Compares the key's bytes after offset `at` with the symbols stored for entry `i`, which matches the key through `at`.
 * Returns the position of the first differing symbol (negated if the key is less), or 0 if inconclusive.
 */
// @ts-ignore: decorator
@inline
function compareSymbols(node: nodes.IndexNode, i: u32, key: u32, length: u32, at: u32): i32 {
  let symbols = nodes.storedWord(node, i) << 16;
  for (let j: i32 = 1; j <= 5; j++) {
    if (j == 3) {
      if (node.level == 0) return 0;
      symbols = load<u32>(addressOf(node) + (i << 2), nodes.N_MORE);
    }
    const entrySymbol = symbols >> 24;
    const target = symbolAt(key, length, at + j);
    if (entrySymbol == UNKNOWN || (target | entrySymbol) == 0) return 0;
    if (target != entrySymbol) return target > entrySymbol ? j : -j;
    symbols <<= 8;
  }
  return 0;
}

/**
 * Compares `key` with the full key of entry `i`; their first `from` bytes are known to be equal. Returns EQUAL, LESS if
 * `key` is smaller, or else the offset of the first difference. After LESS, `order.next` is the entry's word relative
 * to `key`.
 *
 * If the entry's word is stored exactly, `from` is its offset. The word's unknown symbols are then filled in, so that
 * the next search need not read the key again.
 */
function compareFullKey(node: nodes.IndexNode, i: u32, key: u32, length: u32, from: u32, hasExactOffset: bool): u32 {
  nodes.order.keysRead++;
  const record = namedRecord(nodes.nameAt(node, i));
  const otherKey = record.key;
  const otherLength = record.keyLength;
  if (hasExactOffset) setWordAt(node, i, wordOf(otherKey, otherLength, from));
  const at = firstDifference(key, length, otherKey, otherLength, from);
  if (at == EQUAL || at == otherLength || (at < length && load<u8>(key + at) > load<u8>(otherKey + at))) return at;
  nodes.order.next = wordOf(otherKey, otherLength, at);
  return LESS;
}
