/**
 * Asks the host whether the user of a connection may execute a command (src/protocol/permissions.ts). Only
 * connections with Flag.GUARDED ask. Unrestricted users skip permission checks.
 */
import { Connection, connSlot, Flag } from './conn';
import { Cmd, Msg } from './messages';
import { replyWith, replyWithWord } from './place';
import { word, wordCount } from './input/words';
import { Word } from './input/word';

/** The host identifies a RESP command by this number plus its index in the table. */
export const RESP_BASE: u32 = 256;

/** The host returns one of the `Refusal`s of src/protocol/permissions.ts; 0: allowed. */
// @ts-ignore: decorator
@external("env", "judge")
declare function judge(slot: u32, command: u32, words: Word, count: u32): u32;

const NOT_LOGGED_IN: u32 = 1;
const NOT_COMMAND: u32 = 2;
const NOT_KEY: u32 = 3;
const NOT_LISTING: u32 = 5;

/**
 * Why the user may not run the current command; 0: allowed. `command` is its code, or for RESP its index plus
 * RESP_BASE.
 */
export function refusalOf(c: Connection, command: u32): u32 {
  return (c.flags & Flag.GUARDED) == 0 ? 0 : judge(connSlot(c), command, word(0), wordCount());
}

/**
 * Whether the user may read all keys that begin with one of the words after the first. Permission to read the prefixes
 * themselves implies that.
 */
export function mayReadAll(c: Connection, words: Word, count: u32): bool {
  return (c.flags & Flag.GUARDED) == 0 || judge(connSlot(c), Cmd.MGET, words, count) == 0;
}

/** Replies why the command is refused. Returns a cause, as the functions of commands.ts do. */
export function refuseFor(c: Connection, refusal: u32, name: usize, length: u32): u32 {
  if (refusal == NOT_COMMAND) return replyWithWord(c, Msg.MAY_NOT_RUN, name, length);
  if (refusal == NOT_LOGGED_IN) return replyWith(c, Msg.NOT_LOGGED_IN);
  if (refusal == NOT_LISTING) return replyWith(c, Msg.MAY_NOT_LIST);
  return replyWith(c, refusal == NOT_KEY ? Msg.MAY_NOT_USE_KEY : Msg.MAY_NOT_USE_CHANNEL);
}
