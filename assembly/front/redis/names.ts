/**
 * The names and metadata of the RESP commands. They are in the text blob, behind the texts
 * of RESP replies (resp/texts.ts): u32 number of commands, u32 0, then a RedisCommand for each.
 *
 * A name has only letters and underscores, and at most 24 of them. Setting bit 5 of each byte of an argument turns
 * exactly the upper-case letters into lower case, and no other byte into a letter. It also changes underscores, so a
 * failed lookup is retried with the underscores restored. A hash table of 4,096 u16 at F_REDIS_NAMES maps names to
 * commands: each is an index into the table plus 1, or 0. At most a quarter is in use, so searches are short.
 *
 * The eighth byte may also be a hyphen, as in RESTORE-ASKING. Setting bit 5 would turn a CR into a hyphen, so a CR is
 * rejected first.
 */
import { MAX_RESP_COMMANDS } from '../command-stats';
import { FAIL_TEXTS } from '../front';
import { argCount } from '../input/arg-list';
import { F_REDIS_NAMES, OWN, TEXT_BASE } from '../../layout';
import { check } from '../../memory/memory';
import { Arg } from '../input/arg';
import { RedisCommand } from './command';
import { blob } from '../text';

const COMMAND_BYTES = <u32>offsetof<RedisCommand>();
const BUCKET_BITS: u32 = 12;
const MASK: u32 = (1 << BUCKET_BITS) - 1;
const LOWER: u64 = 0x2020202020202020;

function commandTable(): usize {
  return TEXT_BASE + blob.respTextsOffset + (blob.respTextCount << 3);
}

// ---- metadata

/** The command's index in the table. */
export function indexOf(command: RedisCommand): u32 {
  return <u32>(changetype<usize>(command) - commandTable() - 8) / COMMAND_BYTES;
}

export function commandAtIndex(slot: u32): RedisCommand {
  return changetype<RedisCommand>(commandTable() + 8 + slot * COMMAND_BYTES);
}

/** Whether the parsed arguments match this command's arity. */
// @ts-ignore: decorator
@inline
export function arityFits(command: RedisCommand): bool {
  const arity: i32 = command.arity;
  const count = <i32>argCount();
  return arity >= 0 ? count == arity : count >= -arity;
}

// ---- lookup

/** Packs up to the first 8 bytes of a text into a u64, lower-cased and zero-padded. */
// @ts-ignore: decorator
@inline
function lowerCase(p: usize, length: u32): u64 {
  if (length >= 8) return load<u64>(p) | LOWER;
  const mask = ((<u64>1) << ((<u64>length) << 3)) - 1;
  return (load<u64>(p) | LOWER) & mask;
}

/** Packs an argument into a lower-case little-endian u64. Returns 0 if it is empty or longer than 8 bytes. */
export function shortName(w: Arg): u64 {
  return w.length > 8 ? 0 : lowerCase(w.start, w.length);
}

// @ts-ignore: decorator
@inline
function homeBucket(low: u64, high: u64): u32 {
  return <u32>(((low ^ (high * 0xff51afd7ed558ccd)) * 0x9e3779b97f4a7c15) >> (64 - BUCKET_BITS));
}

/** Looks up a command by name, ignoring case. */
export function redisCommand(w: Arg): RedisCommand | null {
  const length = w.length;
  if (length == 0 || length > 24) return null;
  if (length >= 8 && load<u8>(w.start, 7) == ascii('\r')) return null;
  const low = lowerCase(w.start, length);
  const high = length > 8 ? lowerCase(w.start + 8, length - 8) : 0;
  const tail = length > 16 ? lowerCase(w.start + 16, length - 16) : 0;
  const command = find(low, high, tail);
  if (command != null) return command;
  return find(fixUnderscores(low, w.start), fixUnderscores(high, w.start + 8), fixUnderscores(tail, w.start + 16));
}

/** Restores the underscores of `text`, which lower-casing turned into 0x7f in `word`. */
function fixUnderscores(word: u64, text: usize): u64 {
  for (let bit: u64 = 0; bit < 64; bit += 8) {
    if (((word >> bit) & 0xff) == 0x7f && load<u8>(text + <usize>(bit >> 3)) == ascii('_')) word ^= (<u64>0x20) << bit;
  }
  return word;
}

// @ts-ignore: decorator
@inline
function find(low: u64, high: u64, tail: u64): RedisCommand | null {
  let slot = homeBucket(low, high);
  while (true) {
    const entry: u32 = load<u16>(OWN + F_REDIS_NAMES + (slot << 1));
    if (entry == 0) return null;
    const command = commandAtIndex(entry - 1);
    if (command.low == low && command.high == high && command.tail == tail) return command;
    slot = (slot + 1) & MASK;
  }
}

/** Builds the hash table of command names. The kernel's own commands are inserted first, for the shortest probes. */
export function redisNamesInit(): void {
  const count = load<u32>(commandTable());
  check(count <= MAX_RESP_COMMANDS, FAIL_TEXTS);
  memory.fill(OWN + F_REDIS_NAMES, 0, (MASK + 1) << 1);
  for (let i: u32 = 0; i < count; i++) {
    const command = commandAtIndex(i);
    let slot = homeBucket(command.low, command.high);
    while (load<u16>(OWN + F_REDIS_NAMES + (slot << 1)) != 0) slot = (slot + 1) & MASK;
    store<u16>(OWN + F_REDIS_NAMES + (slot << 1), i + 1);
  }
}
