/**
 * Connections: a record of 128 bytes for each slot, from F_CONN on.
 *
 * ```
 *  0  u32  flags
 *  4  u16  cause for which its input waits
 *  6  u16  transactions that it has lost: see gates.ts
 *  8  u32  unanswered requests
 * 12  u32  window: most unanswered requests
 * 16  u32  longest reply since it was idle, bytes
 * 20  u32  transaction (0: none)
 * 24  u32  buffered input: address of the buffer (0: none)
 * 28  u32  buffered input: offset of the first byte that is not parsed
 * 32  u32  buffered input: offset of the end
 * 36  u32  buffered input: capacity of the buffer, bytes
 * 40  u32  next slot in its list, + 1
 * 44  u32  MULTI: list of the words of all queued commands (redis/hosted.ts; 0: none)
 * 48  u64  number of its session (0: none)
 * 56  f64  time since which its input waits, ms (0: it does not wait)
 * 64  u32  reads set aside: their list (0: none)
 * 68  u32  reads set aside: offset of the first unanswered one
 * 72  u32  next slot in the queue of connections with reads set aside, + 1
 * 76  u32  longest write since it was idle, bytes
 * 80  16 B  RESP: the request under way (resp/split.ts)
 * 96  u32   requests answered so far, modulo 2^32
 * 100  u32   RESP: shapes of replies, their list (redis/shapes.ts; 0: none)
 * 104  u32   RESP: offset of the first one that is left
 * 108  u32   MULTI: list of queued steps (redis/multi.ts; 0: none)
 * 112  u32   MULTI: list of the shapes of their replies (0: none)
 * 116  u32   MULTI: number of queued commands
 * 120  u32   WATCH: list of checks (0: none)
 * 124  u32   WATCH: their number
 * ```
 *
 * A connection is idle when it has no unanswered requests. Otherwise it is reading or writing (src/store/store.ts,
 * "Connections"). Input that cannot be parsed yet stays in the connection's buffer, together with the cause. When the
 * cause is gone, the connection joins the ready list, and the next `ingest` continues with its input. Connections that
 * wait for room in the open entry or in the gathering reads are in the waiting list; `seal` and `sealReads` make them
 * ready.
 *
 * The waiting time of input starts when it arrives, and starts again when an earlier command of the connection gets its
 * reply. So a long pipeline that makes progress does not time out. When the time is over, `ingest` refuses the commands
 * one by one (`connLate`) without beginning them.
 *
 * Invariants:
 *
 * - A connection is in at most one list.
 * - While there is a cause, the buffer is not empty, except when the error for a line that was too long or incomplete
 *   still waits for its turn.
 * - A slot is free for reuse only when none of its requests is unanswered, none of its input is staged, and the host is
 *   not sending any of its output.
 */
import { heapFree, heapAllocate } from './heap';
import {
  F_FREE,
  F_LIMBO,
  F_NOW,
  F_READY_FIRST,
  F_READY_LAST,
  F_REFUSED_SINCE,
  F_SLOTS,
  F_STAGED,
  F_WAITING_FIRST,
  F_WAITING_LAST,
  FAIL_CONNECTION,
} from './front';
import { F_CONN, OWN } from '../layout';
import { check } from '../memory/memory';
import { EVENT_CLOSE, EVENT_HOLD, EVENT_UNHOLD, emit, outputIdle } from './output';
import { Transaction } from './txn/structures';

export const SLOTS: u32 = 65535;
export const CONN_SHIFT: u32 = 7;
export const C_FLAGS: usize = 0;
export const C_CAUSE: usize = 4;
export const C_GATE: usize = 6;
export const C_UNANSWERED: usize = 8;
export const C_WINDOW: usize = 12;
export const C_LONGEST: usize = 16;
export const C_TXN: usize = 20;
export const C_HELD: usize = 24;
export const C_HELD_FROM: usize = 28;
export const C_HELD_END: usize = 32;
export const C_HELD_CAPACITY: usize = 36;
export const C_NEXT: usize = 40;
export const C_QUEUED_WORDS: usize = 44;
export const C_SESSION: usize = 48;
export const C_SINCE: usize = 56;
export const C_DEFERRED: usize = 64;
export const C_DEFERRED_AT: usize = 68;
export const C_TURN: usize = 72;
export const C_WROTE: usize = 76;
export const C_REQUEST: usize = 80;
export const C_ANSWERED: usize = 96;
export const C_SHAPES: usize = 100;
export const C_SHAPES_AT: usize = 104;
export const C_QUEUED: usize = 108;
export const C_QUEUED_SHAPES: usize = 112;
export const C_QUEUED_COUNT: usize = 116;
export const C_WATCHED: usize = 120;
export const C_WATCHED_COUNT: usize = 124;

export const IS_OPEN: u32 = 1;
/** The client has disconnected, so replies are discarded. */
export const IS_CLOSED: u32 = 2;
/** The unanswered requests are reads, gathering or in flight. */
export const IS_READING: u32 = 4;
/** The unanswered requests belong to the open entry or to sealed ones. */
export const IS_WRITING: u32 = 8;
/** The only unanswered request is a BEGIN, a listing or a SESSION. No line is parsed before its reply. */
export const IS_BARRIER: u32 = 16;
/** A control command waits for `release`. */
export const IS_CONTROL: u32 = 32;
export const IS_PAUSED: u32 = 64;
/** The client has sent FIN. */
export const IS_FINISHED: u32 = 128;
/** A line was too long, and its error message still waits for its turn. */
export const IS_OVERLONG: u32 = 256;
/** No more input is accepted: a line was too long or the last one incomplete, and its error message is in place. */
export const IS_OVER: u32 = 512;
export const IS_CLOSING: u32 = 1024;
/** The host has received `hold`, and no `unhold` since. */
export const IS_HELD: u32 = 2048;
/** The connection is in the ready list or the waiting list. */
export const IS_LISTED: u32 = 4096;
/** The transaction was rolled back because it was idle for too long. COMMIT or ROLLBACK clears this flag. */
export const IS_EXPIRED: u32 = 8192;
/** The transaction was rolled back because the node ran short of memory, not because it was idle. */
export const IS_BROKEN: u32 = 16384;
/** Input was lost because there was no memory for it. IS_OVERLONG is set too. */
export const IS_STARVED: u32 = 32768;
/** The connection has reads set aside (deferred.ts). */
export const IS_DEFERRED: u32 = 65536;
/** The connection is in the queue of those with reads set aside. */
export const IS_IN_TURN: u32 = 131072;
/** The connection speaks RESP, not the line protocol. */
export const IS_RESP: u32 = 262144;
/** The client has chosen RESP3 with HELLO. */
export const IS_RESP3: u32 = 524288;
/** Some unanswered request has a shape of its own for its reply. */
export const IS_SHAPED: u32 = 1048576;
/** Commands are queued, from MULTI on. */
export const IS_MULTI: u32 = 2097152;
/** The client has subscriptions, and RESP2: the host answers all its commands. */
export const IS_SUBSCRIBER: u32 = 8388608;
/** A command since MULTI was refused, so EXEC will carry out none. */
export const IS_ABORTED: u32 = 4194304;
/** The host answers a command that is queued since MULTI, and so EXEC. */
export const IS_HOSTED: u32 = 16777216;
/** The client is the node itself. */
export const IS_OWN: u32 = 33554432;
/** The host judges each command, because the user does not have all rights (permissions.ts). */
export const IS_GUARDED: u32 = 67108864;
/** The transaction was rolled back because the rights of the user have changed. IS_EXPIRED is set too. */
export const IS_REVOKED: u32 = 134217728;
/** The connection has sent WATCH, so its reads need `noticeArrivals` (redis/watch.ts). */
export const IS_WATCHING: u32 = 268435456;

/** Also the result of a function that has finished a command: the connection need not wait for anything. */
export const CAUSE_NONE: u32 = 0;
/** Wait until the connection has no unanswered requests. */
export const CAUSE_IDLE: u32 = 1;
/** Wait until the connection has fewer unanswered requests. */
export const CAUSE_WINDOW: u32 = 2;
export const CAUSE_PAUSE: u32 = 3;
export const CAUSE_CONTROL: u32 = 4;
/** Wait until the open entry is sealed. */
export const CAUSE_ENTRY: u32 = 5;
/** Wait until the gathering reads are sealed. */
export const CAUSE_READS: u32 = 6;
/** The line has waited for longer than a request may. `ingest` refuses it and continues with the next one. */
export const CAUSE_LATE: u32 = 8;
/** Wait until the gate of a contested key admits the connection (gates.ts). */
export const CAUSE_GATE: u32 = 9;
/** Wait until the next `ingest`: the host must first take output, or a buffer could not grow. */
export const CAUSE_AGAIN: u32 = 7;

const FIRST_WINDOW: u32 = 128;
const WINDOW_BYTES: u32 = 8 << 20;
const MIN_WINDOW: u32 = 16;
const LARGEST_WINDOW: u32 = 4096;
/** Lines are read 16 bytes at a time. */
const SLACK: u32 = 16;
const LARGEST_HELD: u32 = (64 << 20) - 64;

export function conn(slot: u32): usize {
  return OWN + F_CONN + (slot << CONN_SHIFT);
}

export function connSlot(c: usize): u32 {
  return <u32>(c - (OWN + F_CONN)) >> CONN_SHIFT;
}

export function connFlags(c: usize): u32 {
  return load<u32>(c, C_FLAGS);
}

export function connSet(c: usize, flags: u32): void {
  store<u32>(c, load<u32>(c, C_FLAGS) | flags, C_FLAGS);
}

export function connClear(c: usize, flags: u32): void {
  store<u32>(c, load<u32>(c, C_FLAGS) & ~flags, C_FLAGS);
}

export function connCause(c: usize): u32 {
  return load<u16>(c, C_CAUSE);
}

export function connUnanswered(c: usize): u32 {
  return load<u32>(c, C_UNANSWERED);
}

/** The transaction of a connection that is known to have one. */
export function openTxn(c: usize): Transaction {
  return changetype<Transaction>(load<Transaction | null>(c, C_TXN));
}

// @ts-ignore: decorator
@external("env", "owner")
declare function owner(slot: u32): f64;

/** The number that stands for the connection's user in the sessions that it owns; 0: its sessions have no owner. */
export function connOwner(c: usize): u64 {
  return <u64>owner(connSlot(c));
}

export function connSession(c: usize): u64 {
  return load<u64>(c, C_SESSION);
}

export function connSetSession(c: usize, number: u64): void {
  store<u64>(c, number, C_SESSION);
}

export function connClosed(c: usize): bool {
  return (load<u32>(c, C_FLAGS) & IS_CLOSED) != 0;
}

/** Arrival of the command that is being parsed, in ms. */
export function connSince(c: usize): f64 {
  const since = load<f64>(c, C_SINCE);
  return since == 0 ? load<f64>(OWN, F_NOW) : since;
}

/** Whether the command that is being parsed has waited for longer than a request may. */
export function connLate(c: usize): bool {
  const since = load<f64>(c, C_SINCE);
  return since != 0 && since <= load<f64>(OWN, F_REFUSED_SINCE);
}

/** Whether the connection has no unanswered requests. */
export function connIdle(c: usize): bool {
  return load<u32>(c, C_UNANSWERED) == 0;
}

/** Counts a request that joined the gathering reads (`mode` IS_READING) or an entry (IS_WRITING). */
export function connJoined(c: usize, mode: u32): void {
  store<u32>(c, load<u32>(c, C_FLAGS) | mode, C_FLAGS);
  store<u32>(c, load<u32>(c, C_UNANSWERED) + 1, C_UNANSWERED);
}

/** Size in bytes of the buffered input that is not parsed. */
export function heldBytes(c: usize): u32 {
  return load<u32>(c, C_HELD_END) - load<u32>(c, C_HELD_FROM);
}

/** Address of the first buffered byte that is not parsed. */
export function heldAt(c: usize): usize {
  return load<u32>(c, C_HELD) + load<u32>(c, C_HELD_FROM);
}

export function heldEnd(c: usize): usize {
  return load<u32>(c, C_HELD) + load<u32>(c, C_HELD_END);
}

/** Removes buffered input up to `at`, which has been parsed. Frees the buffer if it is empty then. */
export function heldTake(c: usize, at: usize): void {
  const start = <u32>at - load<u32>(c, C_HELD);
  store<u32>(c, start, C_HELD_FROM);
  if (start == load<u32>(c, C_HELD_END)) heldDrop(c);
}

export function heldDrop(c: usize): void {
  if (load<u32>(c, C_HELD) != 0) heapFree(load<u32>(c, C_HELD));
  store<u32>(c, 0, C_HELD);
  store<u32>(c, 0, C_HELD_FROM);
  store<u32>(c, 0, C_HELD_END);
  store<u32>(c, 0, C_HELD_CAPACITY);
}

/**
 * Appends input to the connection's buffer. False when memory is exhausted. If the buffer is full, parsed bytes are
 * removed if they are at least half of its contents; otherwise its size doubles. So each byte moves a bounded number of
 * times.
 */
export function heldAppend(c: usize, p: usize, n: u32): bool {
  if (n == 0) return true;
  const end = load<u32>(c, C_HELD_END);
  if (end + n > load<u32>(c, C_HELD_CAPACITY) && !heldSpace(c, n)) return false;
  memory.copy(load<u32>(c, C_HELD) + load<u32>(c, C_HELD_END), p, n);
  store<u32>(c, load<u32>(c, C_HELD_END) + n, C_HELD_END);
  return true;
}

function heldSpace(c: usize, n: u32): bool {
  const old = load<u32>(c, C_HELD);
  const start = load<u32>(c, C_HELD_FROM);
  const bytes = heldBytes(c);
  let buffer = old;
  if (bytes + n > load<u32>(c, C_HELD_CAPACITY) || start < bytes) {
    if (n > LARGEST_HELD - bytes) return false;
    const capacity = min(max((bytes + n) * 2, 256), LARGEST_HELD);
    buffer = heapAllocate(capacity + SLACK);
    if (buffer == 0) return false;
    store<u32>(c, capacity, C_HELD_CAPACITY);
  }
  memory.copy(buffer, old + start, bytes);
  if (buffer != old && old != 0) heapFree(old);
  store<u32>(c, buffer, C_HELD);
  store<u32>(c, 0, C_HELD_FROM);
  store<u32>(c, bytes, C_HELD_END);
  return true;
}

/**
 * Assigns a slot to a new connection, which speaks RESP or the line protocol. `isOwn`: its client is the node itself.
 * Returns the slot, or -1 when there is none.
 */
export function connOpen(speaksResp: u32, isOwn: u32): i32 {
  let slot: u32;
  const first = load<u32>(OWN, F_FREE);
  if (first != 0) {
    slot = first - 1;
    store<u32>(OWN, load<u32>(conn(slot), C_NEXT), F_FREE);
  } else {
    slot = load<u32>(OWN, F_SLOTS);
    if (slot == SLOTS) return -1;
    store<u32>(OWN, slot + 1, F_SLOTS);
  }
  const c = conn(slot);
  memory.fill(c, 0, 1 << CONN_SHIFT);
  store<u32>(c, IS_OPEN | (speaksResp != 0 ? IS_RESP : 0) | (isOwn != 0 ? IS_OWN : 0), C_FLAGS);
  store<u32>(c, FIRST_WINDOW, C_WINDOW);
  return slot;
}

/** Puts the slot of a closed connection on the list of slots to reuse, if no request and no list refers to it. */
export function connRetire(c: usize): void {
  if ((connFlags(c) & (IS_CLOSED | IS_LISTED | IS_IN_TURN)) != IS_CLOSED || !connIdle(c)) return;
  store<u32>(c, 0, C_FLAGS);
  store<u32>(c, load<u32>(OWN, F_LIMBO), C_NEXT);
  store<u32>(OWN, connSlot(c) + 1, F_LIMBO);
  connReuse();
}

/** Frees the slots of closed connections, unless the output or the staged input may still hold bytes of one. */
export function connReuse(): void {
  if (load<u32>(OWN, F_LIMBO) == 0 || load<u32>(OWN, F_STAGED) != 0 || !outputIdle()) return;
  let slot = load<u32>(OWN, F_LIMBO);
  while (slot != 0) {
    const c = conn(slot - 1);
    const next = load<u32>(c, C_NEXT);
    store<u32>(c, load<u32>(OWN, F_FREE), C_NEXT);
    store<u32>(OWN, slot, F_FREE);
    slot = next;
  }
  store<u32>(OWN, 0, F_LIMBO);
}

function append(first: usize, last: usize, c: usize): void {
  const slot = connSlot(c) + 1;
  connSet(c, IS_LISTED);
  store<u32>(c, 0, C_NEXT);
  if (load<u32>(first) == 0) store<u32>(first, slot);
  else store<u32>(conn(load<u32>(last) - 1), slot, C_NEXT);
  store<u32>(last, slot);
}

/** Adds the connection to the ready list, for the next `ingest`. */
export function connWake(c: usize): void {
  if ((connFlags(c) & IS_LISTED) == 0) append(OWN + F_READY_FIRST, OWN + F_READY_LAST, c);
}

/** Removes the first connection from the ready list and returns it; 0 when the list is empty. */
export function connNextReady(): usize {
  const first = load<u32>(OWN, F_READY_FIRST);
  if (first == 0) return 0;
  const c = conn(first - 1);
  store<u32>(OWN, load<u32>(c, C_NEXT), F_READY_FIRST);
  connClear(c, IS_LISTED);
  return c;
}

/** Makes all connections ready that wait for room. */
export function connWakeWaiting(): void {
  const first = load<u32>(OWN, F_WAITING_FIRST);
  if (first == 0) return;
  if (load<u32>(OWN, F_READY_FIRST) == 0) store<u32>(OWN, first, F_READY_FIRST);
  else store<u32>(conn(load<u32>(OWN, F_READY_LAST) - 1), first, C_NEXT);
  store<u32>(OWN, load<u32>(OWN, F_WAITING_LAST), F_READY_LAST);
  store<u32>(OWN, 0, F_WAITING_FIRST);
}

/** Records the cause for which the connection's input waits, and arranges for a later `ingest` to continue with it. */
export function connHold(c: usize, cause: u32): void {
  store<u16>(c, cause, C_CAUSE);
  if (cause == CAUSE_NONE) return;
  if (load<f64>(c, C_SINCE) == 0) store<f64>(c, load<f64>(OWN, F_NOW), C_SINCE);
  if (cause == CAUSE_AGAIN) connWake(c);
  else if (cause == CAUSE_ENTRY || cause == CAUSE_READS) append(OWN + F_WAITING_FIRST, OWN + F_WAITING_LAST, c);
}

/**
 * Tells the host to stop or to resume reading from the socket, if that has changed, and to close it when input and
 * replies are complete.
 */
export function connTell(c: usize): void {
  const held = connCause(c) != CAUSE_NONE;
  if (!held) store<f64>(c, 0, C_SINCE);
  const told = (connFlags(c) & IS_HELD) != 0;
  if (held && !told) {
    connSet(c, IS_HELD);
    emit(EVENT_HOLD, connSlot(c), 0);
  } else if (!held && told) {
    connClear(c, IS_HELD);
    emit(EVENT_UNHOLD, connSlot(c), 0);
  }
  connFinish(c);
}

/** Emits `close` when the connection accepts no more input and has no unanswered requests. */
function connFinish(c: usize): void {
  const flags = connFlags(c);
  if ((flags & (IS_FINISHED | IS_OVER)) == 0 || (flags & (IS_CLOSING | IS_CLOSED | IS_CONTROL)) != 0) return;
  if (!connIdle(c) || connCause(c) != CAUSE_NONE || ((flags & IS_OVER) == 0 && heldBytes(c) != 0)) return;
  connSet(c, IS_CLOSING | IS_OVER);
  emit(EVENT_CLOSE, connSlot(c), 0);
}

/**
 * Counts a request as answered by a reply of `bytes` bytes. `done`: it was carried out. When the connection becomes
 * idle, its window is set according to its longest reply since it was idle before.
 */
export function connReplied(c: usize, bytes: u32, done: bool): void {
  if (load<f64>(c, C_SINCE) != 0 && done) store<f64>(c, load<f64>(OWN, F_NOW), C_SINCE);
  if (bytes > load<u32>(c, C_LONGEST)) store<u32>(c, bytes, C_LONGEST);
  if (connUnanswered(c) == 1) {
    store<u32>(c, min(max(WINDOW_BYTES / max(load<u32>(c, C_LONGEST), 1), MIN_WINDOW), LARGEST_WINDOW), C_WINDOW);
    store<u32>(c, 0, C_LONGEST);
  }
  connAnswered(c);
}

/** Counts a request of the connection as answered. */
export function connAnswered(c: usize): void {
  const left = connUnanswered(c) - 1;
  check(left != <u32>-1, FAIL_CONNECTION);
  store<u32>(c, left, C_UNANSWERED);
  store<u32>(c, load<u32>(c, C_ANSWERED) + 1, C_ANSWERED);
  const cause = connCause(c);
  if (left == 0) {
    connClear(c, IS_READING | IS_WRITING | IS_BARRIER);
    store<u32>(c, 0, C_WROTE);
    if ((connFlags(c) & IS_CLOSED) != 0) return connRetire(c);
    if (cause == CAUSE_IDLE || cause == CAUSE_WINDOW) causeGone(c);
    else if (cause == CAUSE_NONE) connFinish(c);
  } else if (cause == CAUSE_WINDOW && left <= load<u32>(c, C_WINDOW)) causeGone(c);
}

/** Wakes a connection whose cause to wait is gone, unless it is also paused. */
function causeGone(c: usize): void {
  if ((connFlags(c) & IS_PAUSED) != 0) store<u16>(c, CAUSE_PAUSE, C_CAUSE);
  else connWake(c);
}

/** Whether the connection has more unanswered requests than its window allows. */
export function connOverWindow(c: usize): bool {
  return load<u32>(c, C_UNANSWERED) > load<u32>(c, C_WINDOW);
}

export function connRelease(slot: u32): void {
  const c = conn(slot);
  if ((connFlags(c) & (IS_CONTROL | IS_CLOSED)) != IS_CONTROL) return;
  connClear(c, IS_CONTROL);
  if (connCause(c) == CAUSE_CONTROL) causeGone(c);
  else if (connCause(c) == CAUSE_NONE) connFinish(c);
}
