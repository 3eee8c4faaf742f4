/**
 * The words of the command that is being parsed: pairs of address and length, whatever protocol the command came in. A
 * splitter (line/split.ts) makes them once, and the command reads only them.
 *
 * ```
 * F_WORDS +  0  u32  number of words
 *         +  4  u32  the command's first word: SEQ and its arguments may be before it
 *         +  8  u32  address of the words            12  u32  how many there is room for
 *         + 16  u32  buffer for texts that are not in the input as they are (0: none)
 *         + 20  u32  its size in bytes               24  u32  address of the next text in it
 * word:      0  u32  address     4  u32  length
 * ```
 *
 * A few words have room in the fixed state. For more, and for the texts, memory is taken like for any client, so a
 * command whose words find no room is refused with an error. `endWords` gives back what is more than usual.
 */
import { copyLoose, F_FEW_WORDS, F_WORDS, FAIL_WORDS, FEW_WORDS } from '../front';
import { heapFree, heapAllocate } from '../heap';
import { check, pad4 } from '../../memory/memory';
import { OWN } from '../../layout';

const W_COUNT: usize = F_WORDS;
const W_FIRST: usize = F_WORDS + 4;
const W_TABLE: usize = F_WORDS + 8;
const W_CAPACITY: usize = F_WORDS + 12;
const W_TEXT: usize = F_WORDS + 16;
const W_TEXT_BYTES: usize = F_WORDS + 20;
const W_TEXT_AT: usize = F_WORDS + 24;

/** The smallest buffer for texts, and the largest one that is kept for the next command. */
const FIRST_TEXT: u32 = 1024;
const KEPT_TEXT: u32 = 64 << 10;
/** Texts are written 16 bytes at a time. */
const SLACK: u32 = 32;

/** The address of word `i` of the command. */
export function word(i: u32): usize {
  return load<u32>(OWN, W_TABLE) + ((load<u32>(OWN, W_FIRST) + i) << 3);
}

export function wordCount(): u32 {
  return load<u32>(OWN, W_COUNT) - load<u32>(OWN, W_FIRST);
}

export function wordStart(w: usize): usize {
  return load<u32>(w);
}

export function wordLength(w: usize): u32 {
  return load<u32>(w, 4);
}

/** Copies the word to `dst`, which needs 16 bytes of slack. Returns the address after it. */
export function putWord(dst: usize, w: usize): usize {
  copyLoose(dst, wordStart(w), wordLength(w));
  return dst + wordLength(w);
}

/** Bytes that all words take in a request for the host (output.ts). */
export function allWordsBytes(): u32 {
  let bytes: u32 = 0;
  for (let i: u32 = 0, n = wordCount(); i < n; i++) bytes += 4 + pad4(wordLength(word(i)));
  return bytes;
}

/** Writes all words at `at`, each with its length. Returns the address after them. */
export function putAllWords(at: usize): usize {
  for (let i: u32 = 0, n = wordCount(); i < n; i++) {
    store<u32>(at, wordLength(word(i)));
    memory.copy(at + 4, wordStart(word(i)), wordLength(word(i)));
    at += 4 + pad4(wordLength(word(i)));
  }
  return at;
}

/** Makes the command begin `n` words later. */
export function skipWords(n: u32): void {
  store<u32>(OWN, load<u32>(OWN, W_FIRST) + n, W_FIRST);
}

// ---- for splitters

export function clearWords(): void {
  store<u64>(OWN, 0, W_COUNT);
  store<u32>(OWN, load<u32>(OWN, W_TEXT), W_TEXT_AT);
}

/** Adds a word. False when memory is exhausted. */
export function addWord(start: usize, length: u32): bool {
  const n = load<u32>(OWN, W_COUNT);
  if (n == load<u32>(OWN, W_CAPACITY) && !growTable()) return false;
  const w: usize = load<u32>(OWN, W_TABLE) + (n << 3);
  store<u32>(w, <u32>start);
  store<u32>(w, length, 4);
  store<u32>(OWN, n + 1, W_COUNT);
  return true;
}

/** Doubles the room for words. Before the first command there is none. */
function growTable(): bool {
  const freeSpace = load<u32>(OWN, W_CAPACITY);
  if (freeSpace == 0) {
    resetTable();
    return true;
  }
  const table = heapAllocate(freeSpace << 4);
  if (table == 0) return false;
  memory.copy(table, load<u32>(OWN, W_TABLE), freeSpace << 3);
  if (freeSpace != FEW_WORDS) heapFree(load<u32>(OWN, W_TABLE));
  store<u32>(OWN, table, W_TABLE);
  store<u32>(OWN, freeSpace << 1, W_CAPACITY);
  return true;
}

function resetTable(): void {
  store<u32>(OWN, <u32>(OWN + F_FEW_WORDS), W_TABLE);
  store<u32>(OWN, FEW_WORDS, W_CAPACITY);
}

/**
 * Returns the address for a text of at most `n` bytes; 0 when memory is exhausted. For the first text of a command, `n`
 * includes all that may follow.
 */
export function textSpace(n: u32): usize {
  const at = load<u32>(OWN, W_TEXT_AT);
  const text = load<u32>(OWN, W_TEXT);
  if (at - text + n + SLACK <= load<u32>(OWN, W_TEXT_BYTES)) return at;
  check(at == text, FAIL_WORDS);
  dropText();
  const bytes = max(n + SLACK, FIRST_TEXT);
  const fresh = heapAllocate(bytes);
  if (fresh == 0) return 0;
  store<u32>(OWN, fresh, W_TEXT);
  store<u32>(OWN, bytes, W_TEXT_BYTES);
  store<u32>(OWN, fresh, W_TEXT_AT);
  return fresh;
}

/** Ends a text at `end`. */
export function textTook(end: usize): void {
  store<u32>(OWN, <u32>end, W_TEXT_AT);
}

function dropText(): void {
  if (load<u32>(OWN, W_TEXT) != 0) heapFree(load<u32>(OWN, W_TEXT));
  store<u32>(OWN, 0, W_TEXT);
  store<u32>(OWN, 0, W_TEXT_BYTES);
  store<u32>(OWN, 0, W_TEXT_AT);
}

/** Gives back the memory that only a command with many words or long texts needs. */
export function endWords(): void {
  if (load<u32>(OWN, W_CAPACITY) > FEW_WORDS || load<u32>(OWN, W_TEXT_BYTES) > KEPT_TEXT) trim();
}

function trim(): void {
  if (load<u32>(OWN, W_CAPACITY) > FEW_WORDS) {
    heapFree(load<u32>(OWN, W_TABLE));
    resetTable();
  }
  if (load<u32>(OWN, W_TEXT_BYTES) > KEPT_TEXT) dropText();
}
