/**
 * The words of the command that is being parsed: pairs of address and length, whatever protocol the command came in. A
 * splitter (line/split.ts) produces them once, and the command reads only them.
 *
 * A few words fit in the fixed state. For more, and for the texts, memory is allocated as for any client, so a
 * command whose words do not fit is refused with an error. `endWords` frees unusually large buffers.
 */
import { databases, dropStoredKeys, isMapped, PREFIX_BYTES } from '../stored-keys';
import { copyLoose, FAIL_WORDS, FEW_WORDS } from '../front';
import { heapFree, heapAllocate } from '../heap';
import { check, pad4 } from '../../memory/memory';
import { F_FEW_WORDS, F_WORDS, OWN } from '../../layout';
import { Word } from './word';

@unmanaged @at(F_WORDS)
export class Words {
  count: u32;
  /** Index of the command's first word: SEQ and its arguments may be before it. */
  first: u32;
  /** Address of the words. */
  table: u32;
  capacity: u32;
  /** Buffer for texts that are not in the input as they are (0: none), its size, and the address of the next text. */
  text: u32;
  textBytes: u32;
  textAt: u32;
}

const words = changetype<Words>(OWN);

/** The smallest buffer for texts, and the largest one that is kept for the next command. */
const FIRST_TEXT: u32 = 1024;
const KEPT_TEXT: u32 = 64 << 10;
/** Texts are written 16 bytes at a time. */
const SLACK: u32 = 32;

/** Word `i` of the command. */
export function word(i: u32): Word {
  return changetype<Word>(words.table + ((words.first + i) << 3));
}

export function wordCount(): u32 {
  return words.count - words.first;
}

/** Copies the word to `dst`, which needs 16 bytes of slack. Returns the address after it. */
export function putWord(dst: usize, w: Word): usize {
  copyLoose(dst, w.start, w.length);
  return dst + w.length;
}

/** Makes the words the client's keys again. Their bytes stay in the buffer until `dropStoredKeys`. */
export function unmapKeys(): void {
  if (databases.bytes == 0) return;
  for (let i: u32 = 1, n = wordCount(); i < n; i++) {
    const w = word(i);
    if (!isMapped(w)) continue;
    w.start += PREFIX_BYTES;
    w.length -= PREFIX_BYTES;
  }
  databases.bytes = 0;
}

/** Bytes that all words take in a request for the host (output.ts), which gets the client's keys. */
export function allWordsBytes(): u32 {
  unmapKeys();
  let bytes: u32 = 0;
  for (let i: u32 = 0, n = wordCount(); i < n; i++) bytes += 4 + pad4(word(i).length);
  return bytes;
}

/** The size in bytes of all keys of the command, each padded and with `head` bytes more. */
export function keysBytes(head: u32): u64 {
  let bytes: u64 = 0;
  for (let i: u32 = 1, n = wordCount(); i < n; i++) bytes += head + pad4(word(i).length);
  return bytes;
}

/** Writes all words at `at`, each with its length. Returns the address after them. */
export function putAllWords(at: usize): usize {
  for (let i: u32 = 0, n = wordCount(); i < n; i++) {
    store<u32>(at, word(i).length);
    memory.copy(at + 4, word(i).start, word(i).length);
    at += 4 + pad4(word(i).length);
  }
  return at;
}

/** Skips the first `n` words of the command. */
export function skipWords(n: u32): void {
  words.first += n;
}

// ---- for splitters

export function clearWords(): void {
  words.count = 0;
  words.first = 0;
  words.textAt = words.text;
}

/** Adds a word. False when memory is exhausted. */
export function addWord(start: usize, length: u32): bool {
  const n = words.count;
  if (n == words.capacity && !growTable()) return false;
  const w = changetype<Word>(words.table + (n << 3));
  w.start = start;
  w.length = length;
  words.count = n + 1;
  return true;
}

/** Doubles the capacity for words. Before the first command there is none. */
function growTable(): bool {
  const capacity = words.capacity;
  if (capacity == 0) {
    resetTable();
    return true;
  }
  const table = heapAllocate(capacity << 4);
  if (table == 0) return false;
  memory.copy(table, words.table, capacity << 3);
  if (capacity != FEW_WORDS) heapFree(words.table);
  words.table = table;
  words.capacity = capacity << 1;
  return true;
}

function resetTable(): void {
  words.table = <u32>(OWN + F_FEW_WORDS);
  words.capacity = FEW_WORDS;
}

/**
 * Returns the address for a text of at most `n` bytes; 0 when memory is exhausted. For the first text of a command, `n`
 * includes all that may follow.
 */
export function textSpace(n: u32): usize {
  const at = words.textAt;
  const text = words.text;
  if (at - text + n + SLACK <= words.textBytes) return at;
  check(at == text, FAIL_WORDS);
  dropText();
  const bytes = max(n + SLACK, FIRST_TEXT);
  const fresh = heapAllocate(bytes);
  if (fresh == 0) return 0;
  words.text = fresh;
  words.textBytes = bytes;
  words.textAt = fresh;
  return fresh;
}

/** Ends a text at `end`. */
export function textEnd(end: usize): void {
  words.textAt = <u32>end;
}

function dropText(): void {
  if (words.text != 0) heapFree(words.text);
  words.text = 0;
  words.textBytes = 0;
  words.textAt = 0;
}

/** Frees the memory that only a command with many words or long texts needs. */
export function endWords(): void {
  dropStoredKeys();
  if (words.capacity > FEW_WORDS || words.textBytes > KEPT_TEXT) trim();
}

function trim(): void {
  if (words.capacity > FEW_WORDS) {
    heapFree(words.table);
    resetTable();
  }
  if (words.textBytes > KEPT_TEXT) dropText();
}
