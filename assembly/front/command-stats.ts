/**
 * Counts commands and errors for the node's metrics. The counts are f64, which the host reads in place
 * (src/core/store/command-stats.ts), indexed by the command and message numbers from src/shared/protocol. So a new
 * command or error is counted automatically.
 *
 * ```
 * F_COMMAND_STATS +    0  u32  the command that is being parsed
 *              8  f64  1,280 commands: 0 for an unknown one, a code of the line protocol, or RESP_BASE + an index
 *          10248  f64  256 messages
 * F_LAST          u16  for each slot, the last command of its connection
 * ```
 */
import { F_LAST, F_COMMAND_STATS, OWN } from '../layout';

/** The host identifies a RESP command by this number plus its index in the table. */
export const RESP_BASE: u32 = 256;
export const MAX_RESP_COMMANDS: u32 = 1024;

export const COMMAND_COUNTS: usize = F_COMMAND_STATS + 8;
export const ERROR_COUNTS: usize = COMMAND_COUNTS + (RESP_BASE + MAX_RESP_COMMANDS) * 8;

/** Placeholder ID for a command too large for the front. Only the host sees its name and counts it. */
export const LARGE_COMMAND: u32 = 255;

/** Records which command is being parsed. It is counted later, because it may have to wait and be parsed again. */
// @ts-ignore: decorator
@inline
export function setCurrentCommand(command: u32): void {
  store<u32>(OWN, command, F_COMMAND_STATS);
}

// @ts-ignore: decorator
@inline
export function currentCommand(): u32 {
  return load<u32>(OWN, F_COMMAND_STATS);
}

/** Counts the current command once it has finished. */
// @ts-ignore: decorator
@inline
export function countCurrentCommand(): void {
  countCommand(currentCommand());
}

// @ts-ignore: decorator
@inline
export function countCommand(command: u32): void {
  const at = OWN + (command << 3);
  store<f64>(at, load<f64>(at, COMMAND_COUNTS) + 1, COMMAND_COUNTS);
}

// @ts-ignore: decorator
@inline
export function setLastCommand(slot: u32, command: u32): void {
  store<u16>(OWN + F_LAST + (slot << 1), command);
}

export function lastCommand(slot: u32): u32 {
  return load<u16>(OWN + F_LAST + (slot << 1));
}

/** Counts a finished command and records it as the connection's last one. */
export function countRequest(slot: u32, command: u32): void {
  countCommand(command);
  setLastCommand(slot, command);
}

/** Counts a message that is written as a reply. The host knows which messages are errors. Returns the message. */
export function countError(message: u32): u32 {
  const at = OWN + (message << 3);
  store<f64>(at, load<f64>(at, ERROR_COUNTS) + 1, ERROR_COUNTS);
  return message;
}
