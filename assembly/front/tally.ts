/**
 * Counts commands and errors for the node's metrics. The counts are f64, which the host reads in place
 * (src/store/tally.ts), by the numbers of the tables in src/protocol. So a new command or error is counted
 * automatically.
 *
 * ```
 * F_TALLY +    0  u32  the command that is being parsed
 *              8  f64  512 commands: 0 for input that names none, a code of the line protocol, or RESP_BASE + an index
 *           4104  f64  256 messages
 * F_LAST          u16  for each slot, the last command of its connection
 * ```
 */
import { F_LAST, F_TALLY, OWN } from '../layout';

export const TALLY_COMMANDS: usize = F_TALLY + 8;
export const TALLY_ERRORS: usize = TALLY_COMMANDS + 512 * 8;

/** In place of a command that is too large for the front. Only the host sees its name, and counts it. */
export const LARGE_COMMAND: u32 = 255;

/** Names the command that is being parsed. It may have to wait and be parsed again, so it does not count yet. */
// @ts-ignore: decorator
@inline
export function noteCommand(command: u32): void {
  store<u32>(OWN, command, F_TALLY);
}

// @ts-ignore: decorator
@inline
export function notedCommand(): u32 {
  return load<u32>(OWN, F_TALLY);
}

/** Counts the noted command, which is finished. */
// @ts-ignore: decorator
@inline
export function tallyNoted(): void {
  tallyCommand(notedCommand());
}

// @ts-ignore: decorator
@inline
export function tallyCommand(command: u32): void {
  const at = OWN + (command << 3);
  store<f64>(at, load<f64>(at, TALLY_COMMANDS) + 1, TALLY_COMMANDS);
}

// @ts-ignore: decorator
@inline
export function setLastCommand(slot: u32, command: u32): void {
  store<u16>(OWN + F_LAST + (slot << 1), command);
}

export function lastCommand(slot: u32): u32 {
  return load<u16>(OWN + F_LAST + (slot << 1));
}

/** Counts a command of a connection, which is finished. */
export function tallyRequest(slot: u32, command: u32): void {
  tallyCommand(command);
  setLastCommand(slot, command);
}

/** Counts a message that is written as a reply. The host knows which messages are errors. Returns the message. */
export function tallied(message: u32): u32 {
  const at = OWN + (message << 3);
  store<f64>(at, load<f64>(at, TALLY_ERRORS) + 1, TALLY_ERRORS);
  return message;
}
