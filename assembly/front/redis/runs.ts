/**
 * Runs: commands that follow each other in a connection's input, and that the host gets together, as the requests of
 * one drain. So they share an entry of the log, or a round trip to the other nodes. The host releases the connection
 * after the last reply.
 *
 * A run begins with a command that an idle connection hands over. The commands after it join as long as they have the
 * same kind of run (command.ts), even those that the kernel could execute itself.
 *
 * Invariant: a command joins only if the front has no error for it. Any other command ends the run, unchanged, and is
 * parsed again after the release.
 */
import { Connection, connSlot, Flag } from '../conn';
import { front } from '../front';
import { monitorCommand } from '../monitor';
import { emitWords } from '../output';
import { RESP_BASE, refusalOf } from '../permissions';
import { notedCommand, tallyRequest } from '../tally';
import { endWords, word, wordCount } from '../input/words';
import { lineInRun } from '../line/redis';
import { findNewline, splitLine } from '../line/split';
import { LAST_MESSAGE, PartialRequest } from '../resp/request';
import { splitRequest } from '../resp/split';
import { arityFits, commandAtIndex, indexOf, redisCommand } from './names';

const MAX_COMMANDS: u32 = 256;
/** Bytes of input after the first command. */
const MAX_BYTES: u32 = 256 << 10;

/**
 * The host has just received the noted command. Sends the host the commands from `first` on that belong to the same
 * run. Returns the address of the next command.
 */
export function extendRun(c: Connection, first: usize, end: usize): usize {
  if (notedCommand() < RESP_BASE || (c.flags & (Flag.MULTI | Flag.SUBSCRIBER)) != 0) return first;
  const run: u32 = commandAtIndex(notedCommand() - RESP_BASE).run;
  if (run == 0) return first;
  c.flags |= Flag.IN_RUN;
  const stop = first + min(<u32>(end - first), MAX_BYTES);
  let p = first;
  for (let n: u32 = 1; n < MAX_COMMANDS && p < stop; n++) {
    const after = (c.flags & Flag.RESP) != 0 ? joinRequest(c, run, p, stop) : joinLine(c, run, p, stop);
    if (after != 0) monitorCommand(c);
    endWords();
    if (after == 0) break;
    front.parsed++;
    p = after;
  }
  front.ingested += <u32>(p - first);
  return p;
}

/** Hands over the request at `p` if it belongs to the run. Returns the address after it, or 0. */
function joinRequest(c: Connection, run: u32, p: usize, end: usize): usize {
  const r = c.request;
  const after = splitRequest(r, p, end);
  const isWhole = after > LAST_MESSAGE && r.skipped == 0 && wordCount() > 0;
  memory.fill(changetype<usize>(r), 0, offsetof<PartialRequest>());
  const command = isWhole ? redisCommand(word(0)) : null;
  if (command == null || command.run != run || !arityFits(command)) return 0;
  // Only the kernel's own reads detect that a watched key was created (watch.ts).
  if (command.code != 0 && (c.flags & Flag.WATCHING) != 0) return 0;
  if (refusalOf(c, RESP_BASE + indexOf(command)) != 0) return 0;
  emitWords(connSlot(c));
  tallyRequest(connSlot(c), RESP_BASE + indexOf(command));
  return after;
}

/** The same for a line. */
function joinLine(c: Connection, run: u32, p: usize, end: usize): usize {
  const newline = findNewline(p, end);
  if (newline == end) return 0;
  const stop = newline > p && load<u8>(newline - 1) == 13 ? newline - 1 : newline;
  if (stop - p > front.maxLine || splitLine(p, stop) != 0 || wordCount() == 0) return 0;
  return lineInRun(c, run) ? newline + 1 : 0;
}
