/**
 * The names of the commands and the texts of the messages. The host writes them at start as one blob
 * (src/core/store/text-blob.ts, made from src/shared/protocol/commands.ts), so that the kernel contains no text.
 *
 * ```
 *  0  u32  magic 0x31545844 ("DXT1")     4  u32  number of commands     8  u32  number of messages
 * 12  u32  offset of HELP's reply       16  u32  its length            20  u32  bytes of the blob
 * 24  u32  offset of the RESP texts    28  u32  their number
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
/** The class of commands that write (src/shared/protocol/commands.ts). */
const CLASS_WRITE: u32 = 1;
const NAMES_MASK: u32 = 63;


@unmanaged
export class BlobHeader {
  magic: u32;
  commandCount: u32;
  messageCount: u32;
  helpOffset: u32;
  helpLength: u32;
  bytes: u32;
  respTextsOffset: u32; // of the table in resp/texts.ts
  respTextCount: u32;
}
export const blob = changetype<BlobHeader>(TEXT_BASE);

/** An entry of a table of texts. */
@unmanaged
export class TextEntry {
  offset: u32;
  length: u32;
}

/** An entry of the hash table of names. */
@unmanaged
class NameEntry {
  name: u64;
  command: Command | null;
}

// @ts-ignore: decorator
@inline
function nameEntry(slot: u32): NameEntry {
  return changetype<NameEntry>(OWN + F_NAMES + (slot << 4));
}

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

  get name(): usize {
    return changetype<usize>(this);
  }
  get nameLength(): u32 {
    return 8 - ((<u32>clz(this.letters)) >> 3);
  }
  get writes(): bool {
    return this.kind == CLASS_WRITE;
  }
  get inTransaction(): bool {
    return (this.flags & 1) != 0;
  }
  get takesSequence(): bool {
    return (this.flags & 2) != 0;
  }
  get usage(): usize {
    return TEXT_BASE + this.usageOffset;
  }
  get help(): usize {
    return TEXT_BASE + this.helpOffset;
  }
}

/** The reply to HELP without a name. */
export function helpText(): usize {
  return TEXT_BASE + blob.helpOffset;
}

export function helpLength(): u32 {
  return blob.helpLength;
}

export function commandWithCode(code: u32): Command {
  return changetype<Command>(COMMANDS + (code - 1) * COMMAND_BYTES);
}

function messageEntry(id: u32): TextEntry {
  return changetype<TextEntry>(COMMANDS + blob.commandCount * COMMAND_BYTES + (id << 3));
}

export function messageText(id: u32): usize {
  return TEXT_BASE + messageEntry(id).offset;
}

export function messageLength(id: u32): u32 {
  return messageEntry(id).length;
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
    const entry = nameEntry(slot);
    const command = entry.command;
    if (command == null) return null;
    if (entry.name == name) return command;
    slot = (slot + 1) & NAMES_MASK;
  }
}

/** Checks the blob and builds the hash table of names. */
export function textsInit(): void {
  const commandCount = blob.commandCount;
  check(blob.magic == MAGIC, FAIL_TEXTS);
  check(commandCount < NAMES_MASK, FAIL_TEXTS);
  check(blob.bytes <= TEXT_SIZE, FAIL_TEXTS);
  memory.fill(OWN + F_NAMES, 0, (NAMES_MASK + 1) << 4);
  for (let i: u32 = 0; i < commandCount; i++) {
    const command = commandWithCode(i + 1);
    check(command.code == i + 1, FAIL_TEXTS);
    const name = command.letters;
    let slot = homeBucket(name);
    while (nameEntry(slot).command != null) slot = (slot + 1) & NAMES_MASK;
    nameEntry(slot).name = name;
    nameEntry(slot).command = command;
  }
}
