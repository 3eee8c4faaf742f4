/**
 * The names of the RESP commands, and what the front has to know of each. They are in the text blob, behind the texts
 * of RESP replies (resp/texts.ts):
 *
 * ```
 *  0  u32  number of commands     4  u32  0
 *  8  commands, 24 bytes each:
 *        0  16 B  name in lower case, zeros after it
 *       16  i32   arity: words with the name; negative: at least so many
 *       20  u32   code (resp/messages.ts); 0: the host answers the command
 * ```
 *
 * A name has only letters and underscores, and at most 16 of them. Setting bit 5 of each byte of a word turns exactly
 * the upper-case letters into lower case, and no other byte into a letter. It changes an underscore too, so the few
 * names with one are found at the second attempt. A hash table with 256 addresses of commands at F_REDIS_NAMES maps
 * names to commands.
 */
import { FAIL_TEXTS, front } from '../front';
import { wordCount, wordLength, wordStart } from '../input/words';
import { F_REDIS_NAMES, OWN, TEXT_BASE } from '../../layout';
import { check } from '../../memory/memory';

const COMMAND_BYTES: u32 = 24;
const MASK: u32 = 255;
const LOWER: u64 = 0x2020202020202020;

function commands(): usize {
  return TEXT_BASE + load<u32>(TEXT_BASE, 24) + (load<u32>(TEXT_BASE, 28) << 3);
}

// ---- what is known of a command

// @ts-ignore: decorator
@inline
export function nameOf(command: usize): usize {
  return command;
}

export function nameLength(command: usize): u32 {
  const high = load<u64>(command, 8);
  return high != 0 ? 16 - (<u32>clz(high) >> 3) : 8 - (<u32>clz(load<u64>(command)) >> 3);
}

/** Its place in the table. */
export function placeOf(command: usize): u32 {
  return <u32>(command - commands() - 8) / COMMAND_BYTES;
}

// @ts-ignore: decorator
@inline
export function codeOf(command: usize): u32 {
  return load<u32>(command, 20);
}

/** The name of the current command, for errors that show it. */
export function currentName(): usize {
  return nameOf(front.command);
}

export function currentNameLength(): u32 {
  return nameLength(front.command);
}

/** Whether the command that is being parsed has as many words as this one takes. */
// @ts-ignore: decorator
@inline
export function arityFits(command: usize): bool {
  const arity = load<i32>(command, 16);
  const words = <i32>wordCount();
  return arity >= 0 ? words == arity : words >= -arity;
}

// ---- finding one

/** The first 8 bytes of a text of `length` bytes in lower case, zeros after it. */
// @ts-ignore: decorator
@inline
function lowerCase(p: usize, length: u32): u64 {
  if (length >= 8) return load<u64>(p) | LOWER;
  const mask = ((<u64>1) << ((<u64>length) << 3)) - 1;
  return (load<u64>(p) | LOWER) & mask;
}

/** A word of at most 8 bytes in lower case, as a little-endian number; 0: it is longer, or empty. */
export function shortWord(w: usize): u64 {
  return wordLength(w) > 8 ? 0 : lowerCase(wordStart(w), wordLength(w));
}

// @ts-ignore: decorator
@inline
function home(low: u64, high: u64): u32 {
  return <u32>((low ^ (high * 0xff51afd7ed558ccd)) * 0x9e3779b97f4a7c15 >> 56);
}

/** The command whose name this word is, or 0. */
export function redisCommand(w: usize): usize {
  const length = wordLength(w);
  if (length == 0 || length > 16) return 0;
  const low = lowerCase(wordStart(w), length);
  const high = length > 8 ? lowerCase(wordStart(w) + 8, length - 8) : 0;
  const command = find(low, high);
  return command != 0 ? command : find(underscores(low), underscores(high));
}

/** Makes underscores of the bytes that bit 5 has made of them. */
function underscores(word: u64): u64 {
  for (let bit: u64 = 0; bit < 64; bit += 8) {
    if (((word >> bit) & 0xff) == 0x7f) word ^= <u64>0x20 << bit;
  }
  return word;
}

// @ts-ignore: decorator
@inline
function find(low: u64, high: u64): usize {
  let place = home(low, high);
  while (true) {
    const command: usize = load<u32>(OWN + F_REDIS_NAMES + (place << 2));
    if (command == 0 || (load<u64>(command) == low && load<u64>(command, 8) == high)) return command;
    place = (place + 1) & MASK;
  }
}

/** Builds the hash table of names. */
export function redisNamesInit(): void {
  const count = load<u32>(commands());
  check(count < MASK, FAIL_TEXTS);
  memory.fill(OWN + F_REDIS_NAMES, 0, (MASK + 1) << 2);
  for (let i: u32 = 0; i < count; i++) {
    const command = commands() + 8 + i * COMMAND_BYTES;
    let place = home(load<u64>(command), load<u64>(command, 8));
    while (load<u32>(OWN + F_REDIS_NAMES + (place << 2)) != 0) place = (place + 1) & MASK;
    store<u32>(OWN + F_REDIS_NAMES + (place << 2), <u32>command);
  }
}
