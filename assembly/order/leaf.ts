/**
 * Fast paths for adding and removing leaf entries, equivalent to entry.ts and tree.ts. They work on words in their
 * stored form, and move words and names in one loop, because each loop exit costs a branch misprediction.
 */
import { addEntry, dropEntry, isExact, storedOffset } from './entry';
import { IndexNode, MAX_ENTRIES, N_NAMES, N_WORDS, setNameAt } from './node';
import { symbolAt, UNKNOWN, wordOf } from './word';
import { addressOf, none } from '../memory/memory';

/** Largest leaf for the fast path, which moves four entries at a time and so writes past the last entry. */
const MAX_WITH_SLACK: u32 = MAX_ENTRIES - 5;

/** Adds a key at a position other than the first. It first differs from the key before it at offset `differs`. */
// @ts-ignore: decorator
@inline
export function addLeafEntry(leaf: IndexNode, at: u32, key: u32, length: u32, differs: u32, name: u32): void {
  const n = <u32>leaf.count;
  const offset = storedOffset(differs, <u32>leaf.base);
  if (n > MAX_WITH_SLACK || !isExact(offset))
    return addEntry(leaf, at, wordOf(key, length, differs), name, none<IndexNode>());
  const symbols = (symbolAt(key, length, differs + 1) << 8) | symbolAt(key, length, differs + 2);
  openGap(addressOf(leaf) + (at << 2), addressOf(leaf) + (n << 2));
  store<u32>(addressOf(leaf) + (at << 2), (offset << 24) | ((<u32>load<u8>(key + differs)) << 16) | symbols, N_WORDS);
  setNameAt(leaf, at, name);
  leaf.count = <u16>(n + 1);
}

// @ts-ignore: decorator
@inline
function openGap(entryAt: u32, end: u32): void {
  for (let from = entryAt + ((end - entryAt) & ~15); from >= entryAt; from -= 16) {
    v128.store(from, v128.load(from, N_WORDS), N_WORDS + 4);
    v128.store(from, v128.load(from, N_NAMES), N_NAMES + 4);
  }
}

/** Removes an entry other than the first. False, with nothing changed, if that would require reading keys. */
// @ts-ignore: decorator
@inline
export function dropLeafEntry(leaf: IndexNode, at: u32): bool {
  const n = <u32>leaf.count;
  const entryAt = addressOf(leaf) + (at << 2);
  const word = load<u32>(entryAt, N_WORDS);
  // The last entry serves as its own successor. The resulting word lands past the end, where it is harmless.
  const nextWord = load<u32>(addressOf(leaf) + (min(at + 1, n - 1) << 2), N_WORDS);
  if (!isExact(word >> 24) || !isExact(nextWord >> 24)) return false;
  if (n > MAX_WITH_SLACK) dropEntry(leaf, at);
  else closeGap(entryAt, addressOf(leaf) + (n << 2));
  store<u32>(entryAt, joinStoredWords(word, nextWord), N_WORDS);
  leaf.count = <u16>(n - 1);
  return true;
}

// @ts-ignore: decorator
@inline
function closeGap(entryAt: u32, end: u32): void {
  for (let to = entryAt; to < end; to += 16) {
    v128.store(to, v128.load(to, N_WORDS + 4), N_WORDS);
    v128.store(to, v128.load(to, N_NAMES + 4), N_NAMES);
  }
}

/** `joinWords` for two words of a leaf whose offsets are stored exactly. */
// @ts-ignore: decorator
@inline
function joinStoredWords(b: u32, c: u32): u32 {
  const sharedBytes = <i32>(b >> 24) - <i32>(c >> 24);
  // c shares its first `sharedBytes` bytes with b; the rest come from c.
  const ownSymbols = (min(((c >> 16) & 0xff) + 1, UNKNOWN) << 8) | ((c >> 8) & 0xff);
  const shift = (<u32>min(sharedBytes - 1, 2)) << 3;
  return select<u32>(c, (b & ~(0xffff >> shift)) | (ownSymbols >> shift), sharedBytes <= 0);
}
