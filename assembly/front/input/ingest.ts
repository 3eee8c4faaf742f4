/**
 * Splits the input into lines, or into requests for RESP connections (resp/input.ts). The host copies the data that
 * clients have sent into one region, chunk after chunk, so that one call can process the input of a whole iteration of
 * the event loop:
 *
 * ```
 * F_STAGING: chunks, each   0  u32  slot    4  u32  bytes (FIN: 0xffffffff, no bytes follow)    8  the bytes, pad4
 * ```
 *
 * `ingest` parses a chunk in place. It copies only the rest into the connection's own buffer: an incomplete last line,
 * or a line that must wait and everything after it. When the rest of an incomplete line arrives, only that line is
 * completed in the buffer, and the remaining chunk is again parsed in place. The search for the newline covers only new
 * bytes, so the cost of a long line in many chunks is proportional to its length.
 *
 * The error for a line that is too long, or for an incomplete last line before FIN, is sent in order, like the reply to
 * any other line.
 */
import {
  Cause,
  conn,
  Connection,
  connHold,
  connTimedOut,
  connNextReady,
  connNotify,
  connRetire,
  connReuse,
  connSlot,
  Flag,
  heldAppend,
  heldAt,
  heldBytes,
  heldConsume,
  heldDrop,
  heldEnd,
  openTxn,
} from '../conn';
import { endWait, expireWaits } from '../changes/waits';
import { entryFull } from '../encode';
import { PAYLOAD_HEADER } from '../../apply/apply';
import { listBytes } from '../lists';
import { MAX_REQUESTS } from '../../apply/requests';
import { front } from '../front';
import { noteBegin } from '../txn/failure';
import { checkGates } from '../txn/gates';
import { admitGrowth, checkOverdraft, LARGE_BYTES, makeInputSpace } from '../txn/pressure';
import { pad4 } from '../../memory/memory';
import { F_STAGING, F_STAGING_SIZE, OWN } from '../../layout';
import { Cmd, Msg } from '../messages';
import { monitorCommand } from '../monitor';
import { outputBytes } from '../output';
import { runCommand } from '../commands';
import { setCurrentCommand, currentCommand, setLastCommand, countCurrentCommand } from '../command-stats';
import { replyWith } from '../place';
import { touchTxn } from '../txn/txn';
import { blockedCause, waitOrRefuse } from './admission';
import { endArgs, argCount } from './arg-list';
import { readChannel } from '../channel';
import { findNewline, splitLine } from '../line/split';
import { extendRun } from '../redis/runs';
import { parseRequests } from '../resp/input';
import { ownChannel } from '../../memory/fronts';

const FIN: u32 = 0xffffffff;
/**
 * The bytes that each waiting connection may add to the next entry after an entry has filled up. Clients that send
 * thousands of commands at once would otherwise fill it, and a client with one command would wait for many entries.
 */
const ENTRY_QUOTA: u32 = 8192;

/**
 * The address for the data of the next chunk; 0 when it does not fit, and `ingest` must process the staged chunks
 * first.
 */
export function reserveInput(bytes: u32): u32 {
  const stagedBytes = front.stagedBytes;
  if (bytes > F_STAGING_SIZE - 32 || stagedBytes + pad4(bytes) > F_STAGING_SIZE - 32) return 0;
  return <u32>(OWN + F_STAGING) + stagedBytes + 8;
}

/** The head of a staged chunk. */
@unmanaged
class Chunk {
  slot: u32;
  bytes: u32;
}

// @ts-ignore: decorator
@inline
function asChunk(at: usize): Chunk {
  return changetype<Chunk>(at);
}

/** Stages a chunk of `bytes` bytes, which the host has copied to the address from `reserveInput`. */
export function addInput(slot: u32, bytes: u32): void {
  const at: usize = OWN + F_STAGING + front.stagedBytes;
  asChunk(at).slot = slot;
  asChunk(at).bytes = bytes;
  front.stagedBytes += 8 + pad4(bytes);
}

/** Stages the end of a client's input (FIN). `reserveInput(0)` must not have returned 0. */
export function stagedFin(slot: u32): void {
  const at: usize = OWN + F_STAGING + front.stagedBytes;
  asChunk(at).slot = slot;
  asChunk(at).bytes = FIN;
  front.stagedBytes += 8;
}

/** The size of the largest input chunk that can be staged. */
export function maxStaging(): u32 {
  return F_STAGING_SIZE - 32;
}

/** Parses as much input as possible: first the ready connections' buffered input, then the staged chunks. */
export function ingest(now: f64): void {
  readChannel();
  front.now = now;
  front.ingestedBytes = 0;
  checkGates();
  checkOverdraft();
  expireWaits();
  const lastReadyLink = front.readyLast;
  for (let c = connNextReady(); c != null; c = connNextReady()) {
    resumeInput(c);
    if (c == conn(lastReadyLink - 1)) break;
  }
  const end: usize = OWN + F_STAGING + front.stagedBytes;
  for (let at: usize = OWN + F_STAGING; at < end;) {
    const bytes = asChunk(at).bytes;
    const from = at + 8;
    const c = conn(asChunk(at).slot);
    if (bytes == FIN) {
      finishInput(c);
      at = from;
    } else {
      processChunk(c, from, from + bytes);
      at = from + pad4(bytes);
    }
  }
  front.stagedBytes = 0;
  connReuse();
}

/** Continues with the input of a connection from the ready list. */
function resumeInput(c: Connection): void {
  if ((c.flags & Flag.CLOSED) != 0) return connRetire(c);
  const cause = c.cause;
  if (cause == Cause.RESERVED) {
    c.waitingSince = front.now;
    if (front.hasReservation != 0) return connHold(c, cause);
  }
  if (cause == Cause.BUDGET) {
    // The request timeout does not include this wait.
    c.waitingSince = front.now;
    if (!mayGrow(c)) return connHold(c, cause);
  }
  // If other connections have already used up the freed space, keep waiting without parsing the line again.
  if (!connTimedOut(c)) {
    if (cause == Cause.ENTRY && entryFull()) return connHold(c, Cause.ENTRY);
    if (cause == Cause.READS && listBytes(front.gatheringHolder) >= MAX_REQUESTS) return connHold(c, Cause.READS);
  }
  connHold(c, Cause.NONE);
  const limit = front.maxEntry;
  if (cause == Cause.ENTRY) front.entryLimit = min(limit, ownChannel().bytes + PAYLOAD_HEADER + ENTRY_QUOTA);
  parseHeld(c);
  front.entryLimit = limit;
  endParsing(c);
}

/** Whether the connection may take more memory for its transaction, if it has one. */
function mayGrow(c: Connection): bool {
  const txn = c.txn;
  if (txn == null) return true;
  touchTxn(txn);
  return admitGrowth(txn);
}

function finishInput(c: Connection): void {
  if ((c.flags & (Flag.OPEN | Flag.CLOSED)) != Flag.OPEN) return;
  c.flags |= Flag.FINISHED;
  endParsing(c);
}

/** Processes a chunk of a connection's input. */
function processChunk(c: Connection, p: usize, end: usize): void {
  const flags = c.flags;
  if ((flags & (Flag.OPEN | Flag.CLOSED)) != Flag.OPEN || (flags & (Flag.OVERLONG | Flag.INPUT_ENDED)) != 0) return;
  if (c.cause != Cause.NONE) return bufferInput(c, p, end);
  ownChannel().isAuthorCurrent = 0;
  if ((flags & Flag.RESP) != 0) return processRequests(c, p, end);
  if (heldBytes(c) != 0) {
    const newlineAt = findNewline(p, end);
    const lineEndAt = newlineAt == end ? end : newlineAt + 1;
    bufferInput(c, p, lineEndAt);
    p = lineEndAt;
    if (newlineAt == end) return checkPartialLine(c);
    parseHeld(c);
    if (c.cause != Cause.NONE) bufferInput(c, p, end);
    if (c.cause != Cause.NONE || (c.flags & Flag.OVERLONG) != 0) return endParsing(c);
  }
  p = parseRange(c, p, end);
  if ((c.flags & Flag.OVERLONG) == 0) bufferInput(c, p, end);
  if (c.cause == Cause.NONE) checkPartialLine(c);
  else endParsing(c);
}

/** Processes a chunk of a RESP connection's input. */
function processRequests(c: Connection, p: usize, end: usize): void {
  if (heldBytes(c) != 0) {
    bufferInput(c, p, end);
    parseHeld(c);
  } else {
    p = parseRequests(c, p, end);
    bufferInput(c, p, end);
  }
  endParsing(c);
}

/**
 * Copies input into the connection's buffer. If there is no memory for it, the input is lost, and the connection is
 * closed with an error.
 */
function bufferInput(c: Connection, p: usize, end: usize): void {
  if (heldBytes(c) + <u32>(end - p) >= LARGE_BYTES) makeInputSpace();
  if (heldAppend(c, p, <u32>(end - p))) return;
  c.flags |= Flag.OVERLONG | Flag.STARVED;
  heldDrop(c);
}

/** Checks a buffered partial line against the line length limit and the transaction memory budget. */
function checkPartialLine(c: Connection): void {
  // Allow one extra byte, which may be the CR of a CRLF.
  if (heldBytes(c) > front.maxLine + 1) {
    c.flags |= Flag.OVERLONG;
    heldDrop(c);
  } else if (heldBytes(c) >= LARGE_BYTES && !mayGrow(c)) connHold(c, Cause.BUDGET);
  endParsing(c);
}

/** Parses the complete lines or requests in the connection's buffer. */
function parseHeld(c: Connection): void {
  ownChannel().isAuthorCurrent = 0;
  if ((c.flags & Flag.RESP) != 0) return heldConsume(c, parseRequests(c, heldAt(c), heldEnd(c)));
  if (heldBytes(c) == 0) return;
  const at = parseRange(c, heldAt(c), heldEnd(c));
  if ((c.flags & Flag.OVERLONG) != 0) return heldDrop(c);
  heldConsume(c, at);
}

/**
 * Parses complete lines from `p` on, until one is too long or must wait. If a line must wait, stores the reason in
 * `c.cause`. It also stops after long immediate replies (reads in a transaction), so that other connections are served.
 * Returns the address at which it stopped.
 */
function parseRange(c: Connection, p: usize, end: usize): usize {
  const outputBytesBefore = outputBytes();
  while (p < end) {
    const newlineAt = findNewline(p, end);
    if (newlineAt == end) return p;
    let cause = inline.always(blockedCause(c, outputBytesBefore));
    if (cause == Cause.NONE) {
      const contentEnd = newlineAt > p && load<u8>(newlineAt - 1) == ascii('\r') ? newlineAt - 1 : newlineAt;
      if (contentEnd - p > front.maxLine) {
        c.flags |= Flag.OVERLONG;
        return p;
      }
      front.ingestedBytes += <u32>(contentEnd - p);
      cause = parseLine(c, p, contentEnd);
      if (cause != Cause.NONE) cause = waitOrRefuse(c, cause);
    }
    if (cause != Cause.NONE) {
      connHold(c, cause);
      return p;
    }
    if (currentCommand() == Cmd.BEGIN || (currentCommand() == 0 && startsWithBegin(p, newlineAt))) noteBegin(c);
    front.linesParsed++;
    countCurrentCommand();
    setLastCommand(connSlot(c), currentCommand());
    p = (c.flags & Flag.CONTROL) == 0 ? newlineAt + 1 : extendRun(c, newlineAt + 1, end);
  }
  return p;
}

/** Whether a line that is no command is a malformed BEGIN, such as `BEGIN;`. */
function startsWithBegin(p: usize, end: usize): bool {
  while (load<u8>(p) == ascii(' ') || load<u8>(p) == ascii('\t')) p++;
  return end - p >= 5 && (load<u64>(p) & 0xdfdfdfdfdf) == ascii('BEGIN');
}

/** Executes the command in the line from `p` to `end`. Returns `Cause.NONE`, or the `Cause` for which it must wait. */
// @ts-ignore: decorator
@inline
function parseLine(c: Connection, p: usize, end: usize): u32 {
  if (c.txn != null) touchTxn(openTxn(c));
  setCurrentCommand(0);
  let error = inline.always(splitLine(c, p, end));
  if (error == 0 && argCount() == 0) error = Msg.EMPTY_LINE;
  const cause = error == 0 ? inline.always(runCommand(c)) : replyWith(c, error);
  if (cause == Cause.NONE) monitorCommand(c);
  endArgs();
  return cause;
}

/**
 * Sends the error for a line that was too long or incomplete, once earlier replies are sent, and notifies the host of
 * the connection's state.
 */
function endParsing(c: Connection): void {
  const flags = c.flags;
  // Discard a partial request when the client closes its side.
  if ((flags & (Flag.RESP | Flag.FINISHED)) == (Flag.RESP | Flag.FINISHED) && c.cause == Cause.NONE) heldDrop(c);
  if (c.cause == Cause.NONE && (flags & Flag.INPUT_ENDED) == 0) {
    if ((flags & Flag.OVERLONG) != 0) endInput(c, (flags & Flag.STARVED) != 0 ? Msg.INPUT_LOST : Msg.LINE_TOO_LONG);
    else if ((flags & Flag.FINISHED) != 0 && heldBytes(c) != 0) endInput(c, Msg.CUT_LINE);
  }
  if (c.cause != Cause.NONE || (flags & (Flag.FINISHED | Flag.OVERLONG)) != 0) endWait(c);
  connNotify(c);
}

/** Replies to the last line of the connection with an error, in order, and accepts no more input. */
function endInput(c: Connection, message: u32): void {
  let cause = blockedCause(c, outputBytes());
  if (cause == Cause.NONE) cause = replyWith(c, message);
  if (cause != Cause.NONE) return connHold(c, cause);
  front.linesParsed++;
  heldDrop(c);
  c.flags |= Flag.INPUT_ENDED;
}
