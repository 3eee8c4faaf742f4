/**
 * Tells the host which command an error answers, for INFO commandstats. Requests do not record their command. Usually
 * all pending requests are for the connection's last command (command-stats.ts). Otherwise the connection keeps the
 * list `commands` until it is idle, with one u16 per request. The first element also covers any earlier requests.
 */
import { conn, Connection, connIdle, connSlot, dropCommands } from '../conn';
import { argCount } from '../input/arg-list';
import { listAdvance, listBytes, listReserve } from '../lists';
import { NO_SLOT, replyBytes, replySlot } from '../output';
import { lastCommand, currentCommand, setLastCommand, countError } from '../command-stats';
import { respText } from './texts';
import { asList, LIST_HEADER, listEnd } from '../../apply/requests';

// @ts-ignore: decorator
@external("env", "failed")
declare function failed(command: u32, message: u32): void;

/** Records the command just parsed. Unless the connection is idle, it is now the newest unanswered request. */
// @ts-ignore: decorator
@inline
export function rememberCommand(c: Connection): void {
  if (c.commands != 0) addCurrentCommand(c);
  else if (currentCommand() != lastCommand(connSlot(c)) && c.unanswered > 1) {
    addCommand(c, lastCommand(connSlot(c)));
    addCurrentCommand(c);
  }
  setLastCommand(connSlot(c), currentCommand());
}

function addCurrentCommand(c: Connection): void {
  // An empty request gets no reply.
  if (argCount() != 0) addCommand(c, currentCommand());
}

/** Appends to the connection's command list. If memory runs out, errors are attributed to a later command. */
function addCommand(c: Connection, command: u32): void {
  const neededBytes = c.unanswered << 1;
  if (listBytes(c.commandsHolder) > 2 * neededBytes) {
    memory.copy(c.commands + LIST_HEADER, listEnd(c.commands) - neededBytes, neededBytes);
    asList(c.commands).end = LIST_HEADER + neededBytes;
  }
  const at = listReserve(c.commandsHolder, 2);
  if (at == 0) return dropCommands(c);
  store<u16>(at, command);
  listAdvance(c.commandsHolder, 2);
}

/** The command that the connection's next reply answers. */
function commandAwaitingReply(c: Connection): u32 {
  if (connIdle(c)) return currentCommand();
  if (c.commands == 0) return lastCommand(connSlot(c));
  return load<u16>(listEnd(c.commands) - min(c.unanswered << 1, listBytes(c.commandsHolder)));
}

/** Counts an error that is about to be written. If it is the whole reply, its command also counts as failed. */
export function countErrorReply(message: u32): u32 {
  const isFailure = load<u8>(respText(message)) == ascii('-') && replyBytes() == 0 && replySlot() != NO_SLOT;
  if (isFailure) failed(commandAwaitingReply(conn(replySlot())), message);
  return countError(message);
}
