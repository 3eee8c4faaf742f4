/**
 * The names of the commands and the texts of the messages. The host writes them at start as one blob
 * (src/store/text-blob.ts, made from src/protocol/commands.ts), so that the kernel contains no text.
 *
 * ```
 *  0  u32  magic 0x31545844 ("DXT1")     4  u32  number of commands     8  u32  number of messages
 * 12  u32  offset of HELP's reply       16  u32  its length            20  u32  bytes of the blob     24  8 B zeros
 * 32  commands, in the order of their codes, which run from 1: a Command for each
 * after the commands: the messages, 8 bytes each: u32 offset, u32 length
 * after the messages: the texts, lines without their newline. \x01 stands for an argument, \x02 for a number.
 * ```
 *
 * A name has only letters, and at most 8 of them. Clearing bit 5 of each byte of an argument turns exactly the
 * lower-case letters into upper case, and no other byte into a letter. A hash table with 64 entries (u64 name, u32
 * command, u32 0) at F_NAMES maps names to commands.
 */
import { FAIL_TEXTS } from './front';
import { F_NAMES, OWN, TEXT_BASE, TEXT_SIZE } from '../layout';
import { check } from '../memory/memory';

const MAGIC: u32 = ascii('DXT1');
const COMMANDS: usize = TEXT_BASE + 32;
const COMMAND_BYTES = <u32>offsetof<Command>();
/** The class of commands that write (src/protocol/commands.ts). */
const CLASS_WRITE: u32 = 1;
const NAMES_MASK: u32 = 63;

/** A command of the line protocol. Offsets count from the start of the blob. */
@unmanaged
export class Command {
  /** The command name in upper case, zero-padded. */
  letters: u64;
  code: u32;
  kind: u32;
  minArguments: u16;
  /** Maximum argument count; 0xffff means unlimited. */
  maxArguments: u16;
  /** Bit flags. 1: the command is allowed in a transaction; 2: it may follow SEQ. */
  flags: u32;
  /** The error for a wrong number of arguments. */
  usageOffset: u32;
  usageLength: u32;
  /** The reply to `HELP name`. */
  helpOffset: u32;
  helpLength: u32;

  get name(): usize { return changetype<usize>(this); }
  get nameLength(): u32 { return 8 - (<u32>clz(this.letters) >> 3); }
  get writes(): bool { return this.kind == CLASS_WRITE; }
  get inTransaction(): bool { return (this.flags & 1) != 0; }
  get takesSequence(): bool { return (this.flags & 2) != 0; }
  get usage(): usize { return TEXT_BASE + this.usageOffset; }
  get help(): usize { return TEXT_BASE + this.helpOffset; }
}

/** The reply to HELP without a name. */
export function helpText(): usize {
  return TEXT_BASE + load<u32>(TEXT_BASE, 12);
}

export function helpLength(): u32 {
  return load<u32>(TEXT_BASE, 16);
}

function messageEntry(id: u32): usize {
  return COMMANDS + load<u32>(TEXT_BASE, 4) * COMMAND_BYTES + (id << 3);
}

export function messageText(id: u32): usize {
  return TEXT_BASE + load<u32>(messageEntry(id));
}

export function messageLength(id: u32): u32 {
  return load<u32>(messageEntry(id), 4);
}

function homeBucket(name: u64): u32 {
  return <u32>((name * 0x9e3779b97f4a7c15) >> 58);
}

/**
 * The command whose name is the argument of `length` bytes at `arg`. At least 8 bytes must be readable at `arg`.
 */
export function findCommand(arg: usize, length: u32): Command | null {
  if (length == 0 || length > 8) return null;
  const mask = length == 8 ? <u64>-1 : ((<u64>1) << ((<u64>length) << 3)) - 1;
  const name = load<u64>(arg) & mask & 0xdfdfdfdfdfdfdfdf;
  let slot = homeBucket(name);
  while (true) {
    const entry = OWN + F_NAMES + (slot << 4);
    const command = load<Command | null>(entry, 8);
    if (command == null) return null;
    if (load<u64>(entry) == name) return command;
    slot = (slot + 1) & NAMES_MASK;
  }
}

/** Checks the blob and builds the hash table of names. */
export function textsInit(): void {
  const commandCount = load<u32>(TEXT_BASE, 4);
  check(load<u32>(TEXT_BASE) == MAGIC, FAIL_TEXTS);
  check(commandCount < NAMES_MASK, FAIL_TEXTS);
  check(load<u32>(TEXT_BASE, 20) <= TEXT_SIZE, FAIL_TEXTS);
  memory.fill(OWN + F_NAMES, 0, (NAMES_MASK + 1) << 4);
  for (let i: u32 = 0; i < commandCount; i++) {
    const command = changetype<Command>(COMMANDS + i * COMMAND_BYTES);
    check(command.code == i + 1, FAIL_TEXTS);
    const name = command.letters;
    let slot = homeBucket(name);
    while (load<u32>(OWN + F_NAMES + (slot << 4), 8) != 0) slot = (slot + 1) & NAMES_MASK;
    store<u64>(OWN + F_NAMES + (slot << 4), name);
    store<Command>(OWN + F_NAMES + (slot << 4), command, 8);
  }
}
