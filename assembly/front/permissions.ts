/**
 * Asks the host whether the user of a connection may execute a command (src/shared/protocol/permissions.ts). Only
 * connections with Flag.GUARDED ask. Unrestricted users skip permission checks.
 */
import { Cause, Connection, connSlot, Flag } from './conn';
import { Msg } from './messages';
import { replyWith, replyWithArg } from './place';
import { argAt, argCount } from './input/arg-list';
import { F_SCRATCH, OWN } from '../layout';
import { Arg } from './input/arg';

/** Asks the host to authorize a command. Returns 0 if allowed, or a `Refusal` (src/shared/protocol/permissions.ts). */
// @ts-ignore: decorator
@external("env", "authorize")
declare function authorize(slot: u32, command: u32, args: Arg, count: u32): u32;

/**
 * Tells the host that the last denial from `authorize` was sent to the client. This is a separate call because
 * `authorize` may run several times for one command.
 */
// @ts-ignore: decorator
@external("env", "denied")
declare function denied(slot: u32, isQueued: bool): void;

/** Pseudo command ID for authorizing the prefixes of CHANGES. */
const WATCHED_PREFIXES: u32 = 0;
const MAX_NAME_BYTES: u32 = 32;

const NOT_LOGGED_IN: u32 = 1;
const NOT_COMMAND: u32 = 2;
const NOT_KEY: u32 = 3;
const NOT_LISTING: u32 = 5;
const NOT_SUBCOMMAND: u32 = 6;

/**
 * Why the user may not run the current command; 0: allowed. `command` is its code, or for RESP its index plus
 * RESP_BASE.
 */
export function refusalOf(c: Connection, command: u32): u32 {
  return (c.flags & Flag.GUARDED) == 0 ? 0 : authorize(connSlot(c), command, argAt(0), argCount());
}

/**
 * Whether the user may watch the prefixes in the arguments after the first. If not, the caller must refuse the poll.
 */
export function mayReadAll(c: Connection, args: Arg, count: u32): bool {
  if ((c.flags & Flag.GUARDED) == 0 || authorize(connSlot(c), WATCHED_PREFIXES, args, count) == 0) return true;
  denied(connSlot(c), false);
  return false;
}

/** Replies with a permission error. Returns `Cause.NONE`, or the `Cause` for which the reply must wait. */
export function refuseFor(c: Connection, refusal: u32, name: usize, length: u32): u32 {
  const cause = replyWithRefusal(c, refusal, name, length);
  if (cause == Cause.NONE) denied(connSlot(c), (c.flags & Flag.MULTI) != 0);
  return cause;
}

function replyWithRefusal(c: Connection, refusal: u32, name: usize, length: u32): u32 {
  if (refusal == NOT_COMMAND) return replyWithArg(c, Msg.MAY_NOT_RUN, name, length);
  if (refusal == NOT_SUBCOMMAND) return replyWithArg(c, Msg.MAY_NOT_RUN, OWN + F_SCRATCH, writeSubcommandName());
  if (refusal == NOT_LOGGED_IN) return replyWith(c, Msg.NOT_LOGGED_IN);
  // MAY_NOT_LIST advises the line protocol's KEYS.
  if (refusal == NOT_LISTING) return replyWith(c, (c.flags & Flag.RESP) == 0 ? Msg.MAY_NOT_LIST : Msg.MAY_NOT_WATCH);
  return replyWith(c, refusal == NOT_KEY ? Msg.MAY_NOT_USE_KEY : Msg.MAY_NOT_USE_CHANNEL);
}

/** Writes `command|subcommand` in lower case to the scratch area, and returns its length. Both are known names. */
function writeSubcommandName(): u32 {
  const bar = argAt(0).length;
  const length = min(bar + 1 + argAt(1).length, MAX_NAME_BYTES);
  for (let i: u32 = 0; i < length; i++) {
    const byte: u32 = i == bar ? ascii('|') : load<u8>(i < bar ? argAt(0).start + i : argAt(1).start + i - bar - 1);
    store<u8>(OWN + F_SCRATCH + i, byte | 0x20);
  }
  return length;
}
