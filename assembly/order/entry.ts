/**
 * Entries of a key index node: how their partial-key words (word.ts) are stored.
 *
 *     word of an entry, u32
 *      0 …  7   second symbol
 *      8 … 15   first symbol
 *     16 … 23   the first byte that differs
 *     24 … 31   254 less its offset, counted from the node's base;  HIGH (0): the offset is at least the base + 254,
 *               LOW (255): it is less than the base;  then the other bits are 0
 *
 *     more of it in an inner node, u32
 *      8 … 31   the other three symbols
 *
 * So an entry is less than a key exactly if its word is less than the word that the key would have in its place
 * (search.ts).
 *
 * The base is 0 unless the keys of a node share more than 253 leading bytes.
 */
import { ORDER_STATE } from '../layout';
import { namedRecord } from '../table/table';
import { IndexNode, N_CHILDREN, N_HEADS, N_MORE, N_NAMES, N_WORDS, nameAt, OR_WORDS, storedWord } from './node';
import { clearHeads, updateHead, trimHeads } from './heads';
import { FAR_OFFSET, firstDifference, joinWords, offsetOf, wordOf } from './word';
import { addressOf } from '../memory/memory';

export const LOW: u32 = 255;
const HIGH: u32 = 0;
/** Number of offsets, starting at the node's base, that can be stored exactly. */
export const EXACT: u32 = 254;

/** Encodes a key offset for storage in an index node with this `base`. */
// @ts-ignore: decorator
@inline
export function storedOffset(offset: u32, base: u32): u32 {
  return offset < base ? LOW : EXACT - min(offset - base, EXACT);
}

/** Whether a stored offset is neither LOW nor HIGH. */
// @ts-ignore: decorator
@inline
export function isExact(encodedOffset: u32): bool {
  return encodedOffset - 1 < EXACT;
}

/** Rebuilds the full partial-key word of entry `i`, whose offset is known to be `offset`. */
// @ts-ignore: decorator
@inline
export function exactWord(node: IndexNode, i: u32, offset: u32): u64 {
  const word = (<u64>(storedWord(node, i) & 0xffffff)) << 24;
  const extraSymbols: u64 = node.level == 0 ? 0xffffff : (<u64>load<u32>(addressOf(node) + (i << 2), N_MORE)) >> 8;
  return ((<u64>offset) << 48) | word | extraSymbols;
}

/** The partial-key word of entry `i` (not the first). Reads the keys if the offset is not stored exactly. */
export function wordAt(node: IndexNode, i: u32): u64 {
  const encodedOffset = storedWord(node, i) >> 24;
  if (isExact(encodedOffset)) return exactWord(node, i, <u32>node.base + EXACT - encodedOffset);
  return wordBetween(nameAt(node, i - 1), nameAt(node, i), encodedOffset == LOW ? 0 : <u32>node.base + EXACT);
}

export function setWordAt(node: IndexNode, i: u32, word: u64): void {
  const offset = storedOffset(offsetOf(word), <u32>node.base);
  const exact = isExact(offset);
  store<u32>(addressOf(node) + (i << 2), (offset << 24) | (exact ? (<u32>(word >> 24)) & 0xffffff : 0), N_WORDS);
  if (node.level != 0) store<u32>(addressOf(node) + (i << 2), (<u32>word) << 8, N_MORE);
}

/**
 * The partial-key word of key `name` relative to key `previousName`. Their first `from` bytes are known to be equal.
 */
function wordBetween(previousName: u32, name: u32, from: u32): u64 {
  const record = namedRecord(name);
  const key = record.key;
  const length = record.keyLength;
  // The index's very first entry has no name and stands for the empty key.
  if (previousName == 0) return wordOf(key, length, 0);
  const previous = namedRecord(previousName);
  return wordOf(key, length, firstDifference(previous.key, previous.keyLength, key, length, from));
}

/** The partial-key word of entry `at`, relative to the index node's first entry. */
export function wordFromFirst(node: IndexNode, at: u32): u64 {
  // Start at the last entry with the smallest offset: its word is the same relative to every earlier entry.
  let from: u32 = 1;
  let earliestOffset = HIGH + 1;
  for (let i: u32 = 1; i <= at; i++) {
    const encodedOffset = storedWord(node, i) >> 24;
    if (encodedOffset == LOW) break;
    from = select<u32>(i, from, encodedOffset >= earliestOffset);
    earliestOffset = max(earliestOffset, encodedOffset);
  }
  let word = wordAt(node, from);
  for (let i = from + 1; i <= at; i++) word = joinWords(word, wordAt(node, i));
  return word;
}

/** Inserts a value at position `at` in a list of `n` values, u32 each. */
// @ts-ignore: decorator
@inline
function insertInto(list: u32, at: u32, n: u32, value: u32): void {
  const insertAt = list + (at << 2);
  let i = list + (n << 2);
  if (i >= insertAt + 16) {
    const first = v128.load(insertAt);
    for (; i > insertAt + 16; i -= 16) v128.store(i - 12, v128.load(i - 16));
    v128.store(insertAt + 4, first);
  } else for (; i > insertAt; i -= 4) store<u32>(i, load<u32>(i - 4));
  store<u32>(insertAt, value);
}

/** Removes the value at position `at` from a list of `n` values, u32 each. */
// @ts-ignore: decorator
@inline
function removeFrom(list: u32, at: u32, n: u32): void {
  const end = list + (n << 2) - 4;
  let i = list + (at << 2);
  if (i + 16 <= end) {
    const last = v128.load(end - 12);
    for (; i + 16 < end; i += 16) v128.store(i, v128.load(i + 4));
    v128.store(end - 16, last);
  } else for (; i < end; i += 4) store<u32>(i, load<u32>(i + 4));
}

/** Adds an entry at a position other than the first, in a node with free space. `child` is for inner nodes. */
export function addEntry(node: IndexNode, at: u32, word: u64, name: u32, child: IndexNode): void {
  const n = <u32>node.count;
  insertInto(addressOf(node) + N_WORDS, at, n, 0);
  insertInto(addressOf(node) + N_NAMES, at, n, name);
  if (node.level != 0) {
    insertInto(addressOf(node) + N_CHILDREN, at, n, addressOf(child));
    insertInto(addressOf(node) + N_MORE, at, n, 0);
    insertInto(addressOf(node) + N_HEADS, at, n, 0);
  }
  node.count = <u16>(n + 1);
  if (node.level != 0) updateHead(node, at);
  setWordAt(node, at, word);
}

/** Removes an entry from an index node, without updating the partial-key words of later entries. */
export function dropEntry(node: IndexNode, at: u32): void {
  const n = <u32>node.count;
  removeFrom(addressOf(node) + N_WORDS, at, n);
  removeFrom(addressOf(node) + N_NAMES, at, n);
  if (node.level != 0) {
    removeFrom(addressOf(node) + N_CHILDREN, at, n);
    removeFrom(addressOf(node) + N_MORE, at, n);
    removeFrom(addressOf(node) + N_HEADS, at, n);
  }
  node.count = <u16>(n - 1);
  if (node.level != 0) trimHeads(node);
}

/** Appends the entries of index node `from`, starting at position `first`, to node `to` on the same level. */
export function copyEntries(to: IndexNode, from: IndexNode, first: u32): void {
  const at = <u32>to.count;
  const n = <u32>from.count - first;
  const bytes = n << 2;
  if (at == 0) to.base = from.base;
  memory.copy(addressOf(to) + (at << 2) + N_NAMES, addressOf(from) + (first << 2) + N_NAMES, bytes);
  memory.copy(addressOf(to) + (at << 2) + N_WORDS, addressOf(from) + (first << 2) + N_WORDS, bytes);
  if (to.level != 0) {
    memory.copy(addressOf(to) + (at << 2) + N_CHILDREN, addressOf(from) + (first << 2) + N_CHILDREN, bytes);
    memory.copy(addressOf(to) + (at << 2) + N_MORE, addressOf(from) + (first << 2) + N_MORE, bytes);
    clearHeads(to);
  }
  to.count = <u16>(at + n);
  if (to.base == from.base) return;
  for (let i: u32 = 1; i < n; i++) setWordAt(to, at + i, wordAt(from, first + i));
}

/** Recomputes an index node's `base` if some of its key offsets are outside the exactly storable range. */
export function chooseBase(node: IndexNode): void {
  const n = <u32>node.count;
  let exact = true;
  for (let i: u32 = 1; i < n; i++) {
    const encodedOffset = storedWord(node, i) >> 24;
    if (!isExact(encodedOffset)) exact = false;
  }
  if (exact) return;
  const words = ORDER_STATE + OR_WORDS;
  let largestOffset: u32 = 0;
  for (let i: u32 = 1; i < n; i++) {
    const word = wordAt(node, i);
    store<u64>(words + (i << 3), word);
    if (offsetOf(word) != FAR_OFFSET) largestOffset = max(largestOffset, offsetOf(word));
  }
  node.base = <u16>(largestOffset - min(largestOffset, EXACT - 1));
  for (let i: u32 = 1; i < n; i++) setWordAt(node, i, load<u64>(words + (i << 3)));
}
