/**
 * Splits the input into lines, or into requests for RESP connections (resp/input.ts). The host copies the data that
 * clients have sent into one region, chunk after chunk, so that one call can process the input of a whole turn of the
 * event loop:
 *
 * ```
 * F_STAGING: chunks, each   0  u32  slot    4  u32  bytes (FIN: 0xffffffff, no bytes follow)    8  the bytes, pad4
 * ```
 *
 * `ingest` parses a chunk in place. It copies only the rest into the connection's own buffer: an incomplete last line,
 * or everything from a line on that must wait. When the rest of an incomplete line arrives, only that line is completed
 * in the buffer, and the remaining chunk is again parsed in place. The search for the newline covers only new bytes, so
 * the cost of a long line in many chunks is proportional to its length.
 *
 * The error for a line that is too long, or for an incomplete last line before FIN, is sent in order, like the reply to
 * any other line.
 */
import {
  C_TXN,
  CAUSE_ENTRY,
  CAUSE_LATE,
  CAUSE_NONE,
  CAUSE_READS,
  conn,
  connCause,
  connFlags,
  connHold,
  connLate,
  connNextReady,
  connRetire,
  connReuse,
  connSet,
  connTell,
  heldAppend,
  heldAt,
  heldBytes,
  heldDrop,
  heldEnd,
  heldTake,
  IS_CLOSED,
  IS_FINISHED,
  IS_OPEN,
  IS_OVER,
  IS_OVERLONG,
  IS_RESP,
  IS_STARVED,
  openTxn,
} from '../conn';
import { entryFull } from '../encode';
import { PAYLOAD_HEADER } from '../../apply/apply';
import { listBytes } from '../lists';
import { MAX_REQUESTS } from '../../apply/requests';
import {
  count,
  F_GATHERING,
  F_FULL,
  F_INGESTED,
  F_MAX_ENTRY,
  F_MAX_LINE,
  F_NOW,
  F_OPEN_BYTES,
  F_PARSED,
  F_READY_LAST,
  F_STAGED,
} from '../front';
import { lookAtGates } from '../txn/gates';
import { pad4 } from '../../memory/memory';
import { F_STAGING, F_STAGING_SIZE, OWN } from '../../layout';
import { MSG_CUT_LINE, MSG_EMPTY_LINE, MSG_INPUT_LOST, MSG_LINE_TOO_LONG } from '../messages';
import { outputBytes } from '../output';
import { runCommand } from '../commands';
import { constant } from '../place';
import { txnUsed } from '../txn/txn';
import { blockedCause, refuseLate } from './admission';
import { endWords, wordCount } from './words';
import { readChannel } from '../channel';
import { findNewline, splitLine } from '../line/split';
import { parseRequests } from '../resp/input';
import { Transaction } from '../txn/structures';

const FIN: u32 = 0xffffffff;
/**
 * After an entry was full, each connection that waits may put so many bytes into the next one. Clients that send
 * thousands of commands at once would otherwise fill it, and a client with one command would wait for many entries.
 */
const SHARE: u32 = 8192;

/**
 * The address for the data of the next chunk; 0 when it does not fit, and `ingest` must process the staged chunks
 * first.
 */
export function reserveInput(bytes: u32): u32 {
  const staged = load<u32>(OWN, F_STAGED);
  if (bytes > F_STAGING_SIZE - 32 || staged + pad4(bytes) > F_STAGING_SIZE - 32) return 0;
  return <u32>(OWN + F_STAGING) + staged + 8;
}

/** Stages a chunk of `bytes` bytes, which the host has copied to the address from `reserveInput`. */
export function addInput(slot: u32, bytes: u32): void {
  const at: usize = OWN + F_STAGING + load<u32>(OWN, F_STAGED);
  store<u32>(at, slot);
  store<u32>(at, bytes, 4);
  store<u32>(OWN, load<u32>(OWN, F_STAGED) + 8 + pad4(bytes), F_STAGED);
}

/** Stages the end of a client's input (FIN). `reserveInput(0)` must not have returned 0. */
export function stagedFin(slot: u32): void {
  const at: usize = OWN + F_STAGING + load<u32>(OWN, F_STAGED);
  store<u32>(at, slot);
  store<u32>(at, FIN, 4);
  store<u32>(OWN, load<u32>(OWN, F_STAGED) + 8, F_STAGED);
}

/** The largest chunk, in bytes. */
export function maxStaging(): u32 {
  return F_STAGING_SIZE - 32;
}

/** Parses all input that can be parsed: first that of the ready connections, then the staged chunks. */
export function ingest(now: f64): void {
  readChannel();
  store<f64>(OWN, now, F_NOW);
  store<u32>(OWN, 0, F_INGESTED);
  lookAtGates();
  const last = load<u32>(OWN, F_READY_LAST);
  let c = connNextReady();
  while (c != 0) {
    resumeInput(c);
    if (c == conn(last - 1)) break;
    c = connNextReady();
  }
  const end: usize = OWN + F_STAGING + load<u32>(OWN, F_STAGED);
  for (let at: usize = OWN + F_STAGING; at < end; ) {
    const bytes = load<u32>(at, 4);
    const from = at + 8;
    c = conn(load<u32>(at));
    if (bytes == FIN) {
      finishInput(c);
      at = from;
    } else {
      takeChunk(c, from, from + bytes);
      at = from + pad4(bytes);
    }
  }
  store<u32>(OWN, 0, F_STAGED);
  connReuse();
}

/** Continues with the input of a connection from the ready list. */
function resumeInput(c: usize): void {
  if ((connFlags(c) & IS_CLOSED) != 0) return connRetire(c);
  const cause = connCause(c);
  // Other connections have taken the room. Continue to wait, without parsing the line again.
  if (!connLate(c)) {
    if (cause == CAUSE_ENTRY && entryFull()) return connHold(c, CAUSE_ENTRY);
    if (cause == CAUSE_READS && listBytes(OWN + F_GATHERING) >= MAX_REQUESTS) return connHold(c, CAUSE_READS);
  }
  connHold(c, CAUSE_NONE);
  const limit = load<u32>(OWN, F_MAX_ENTRY);
  if (cause == CAUSE_ENTRY) store<u32>(OWN, min(limit, load<u32>(OWN, F_OPEN_BYTES) + PAYLOAD_HEADER + SHARE), F_FULL);
  parseHeld(c);
  store<u32>(OWN, limit, F_FULL);
  endTurn(c);
}

function finishInput(c: usize): void {
  if ((connFlags(c) & (IS_OPEN | IS_CLOSED)) != IS_OPEN) return;
  connSet(c, IS_FINISHED);
  endTurn(c);
}

/** Processes a chunk of a connection's input. */
function takeChunk(c: usize, p: usize, end: usize): void {
  const flags = connFlags(c);
  if ((flags & (IS_OPEN | IS_CLOSED)) != IS_OPEN || (flags & (IS_OVERLONG | IS_OVER)) != 0) return;
  if (connCause(c) != CAUSE_NONE) return bufferInput(c, p, end);
  if ((flags & IS_RESP) != 0) return takeRequests(c, p, end);
  if (heldBytes(c) != 0) {
    const newline = findNewline(p, end);
    const line = newline == end ? end : newline + 1;
    bufferInput(c, p, line);
    p = line;
    if (newline == end) return checkUnfinished(c);
    parseHeld(c);
    if (connCause(c) != CAUSE_NONE) bufferInput(c, p, end);
    if (connCause(c) != CAUSE_NONE || (connFlags(c) & IS_OVERLONG) != 0) return endTurn(c);
  }
  p = parseRange(c, p, end);
  if ((connFlags(c) & IS_OVERLONG) == 0) bufferInput(c, p, end);
  if (connCause(c) == CAUSE_NONE) checkUnfinished(c);
  else endTurn(c);
}

/** Processes a chunk of a RESP connection's input. */
function takeRequests(c: usize, p: usize, end: usize): void {
  if (heldBytes(c) != 0) {
    bufferInput(c, p, end);
    parseHeld(c);
  } else {
    p = parseRequests(c, p, end);
    bufferInput(c, p, end);
  }
  endTurn(c);
}

/**
 * Copies input into the connection's buffer. If there is no memory for it, the input is lost, and the connection ends
 * as after a line that is too long.
 */
function bufferInput(c: usize, p: usize, end: usize): void {
  if (heldAppend(c, p, <u32>(end - p))) return;
  connSet(c, IS_OVERLONG | IS_STARVED);
  heldDrop(c);
}

/** Handles buffered input without a newline, which may be too long for a line already. */
function checkUnfinished(c: usize): void {
  // The limit plus one: the last byte may be the \r of the line's end.
  if (heldBytes(c) > load<u32>(OWN, F_MAX_LINE) + 1) {
    connSet(c, IS_OVERLONG);
    heldDrop(c);
  }
  endTurn(c);
}

/** Parses the complete lines or requests in the connection's buffer. */
function parseHeld(c: usize): void {
  if ((connFlags(c) & IS_RESP) != 0) return heldTake(c, parseRequests(c, heldAt(c), heldEnd(c)));
  if (heldBytes(c) == 0) return;
  const at = parseRange(c, heldAt(c), heldEnd(c));
  if ((connFlags(c) & IS_OVERLONG) != 0) return heldDrop(c);
  heldTake(c, at);
}

/**
 * Parses complete lines from `p` on, until one is too long or must wait. In that case it records the cause. It also
 * stops after long immediate replies (reads in a transaction), so that other connections get their turn. Returns the
 * address at which it stopped.
 */
function parseRange(c: usize, p: usize, end: usize): usize {
  const before = outputBytes();
  while (p < end) {
    const newline = findNewline(p, end);
    if (newline == end) return p;
    let cause = inline.always(blockedCause(c, before));
    if (cause == CAUSE_NONE) {
      const stop = newline > p && load<u8>(newline - 1) == 13 ? newline - 1 : newline;
      if (stop - p > load<u32>(OWN, F_MAX_LINE)) {
        connSet(c, IS_OVERLONG);
        return p;
      }
      store<u32>(OWN, load<u32>(OWN, F_INGESTED) + <u32>(stop - p), F_INGESTED);
      cause = parseLine(c, p, stop);
      if (cause == CAUSE_LATE) cause = refuseLate(c);
    }
    if (cause != CAUSE_NONE) {
      connHold(c, cause);
      return p;
    }
    count(OWN + F_PARSED);
    p = newline + 1;
  }
  return p;
}

/** Carries out the command in the line from `p` to `end`. Returns the cause for which it must wait. */
// @ts-ignore: decorator
@inline
function parseLine(c: usize, p: usize, end: usize): u32 {
  if (load<Transaction | null>(c, C_TXN) != null) txnUsed(openTxn(c));
  let bad = inline.always(splitLine(p, end));
  if (bad == 0 && wordCount() == 0) bad = MSG_EMPTY_LINE;
  const cause = bad == 0 ? inline.always(runCommand(c)) : constant(c, bad);
  endWords();
  return cause;
}

/**
 * Sends the error for a line that was too long or incomplete, if it is its turn, and tells the host what has changed.
 */
function endTurn(c: usize): void {
  const flags = connFlags(c);
  // A client that ends in the middle of a request has not sent it.
  if ((flags & (IS_RESP | IS_FINISHED)) == (IS_RESP | IS_FINISHED) && connCause(c) == CAUSE_NONE) heldDrop(c);
  if (connCause(c) == CAUSE_NONE && (flags & IS_OVER) == 0) {
    if ((flags & IS_OVERLONG) != 0) endInput(c, (flags & IS_STARVED) != 0 ? MSG_INPUT_LOST : MSG_LINE_TOO_LONG);
    else if ((flags & IS_FINISHED) != 0 && heldBytes(c) != 0) endInput(c, MSG_CUT_LINE);
  }
  connTell(c);
}

/** Replies to the last line of the connection with an error, in order, and accepts no more input. */
function endInput(c: usize, message: u32): void {
  let cause = blockedCause(c, outputBytes());
  if (cause == CAUSE_NONE) cause = constant(c, message);
  if (cause != CAUSE_NONE) return connHold(c, cause);
  count(OWN + F_PARSED);
  heldDrop(c);
  connSet(c, IS_OVER);
}
