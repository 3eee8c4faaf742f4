/**
 * Connections: a record for each slot, from F_CONN on.
 *
 * A connection is idle when it has no unanswered requests. Otherwise it is reading or writing (src/core/store/store.ts,
 * "Connections"). Input that cannot be parsed yet stays in the connection's buffer, and `cause` records what it is
 * waiting for. When that wait ends, the connection joins the ready list, and the next `ingest` continues with its
 * input. Connections that wait for free space in the open entry or in the gathering reads are in the waiting list;
 * `seal` and `sealReads` make them ready.
 *
 * The waiting time of input starts when it arrives, and starts again when an earlier command of the connection gets its
 * reply. So a long pipeline that makes progress does not time out. After the timeout, `ingest` refuses the commands
 * one by one (`connTimedOut`) without beginning them.
 *
 * Invariants:
 *
 * - A connection is in at most one list.
 * - While `cause` is not NONE, the buffer is not empty, except when the error for a line that was too long or
 *   incomplete still waits for earlier replies.
 * - A slot is free for reuse only when none of its requests is unanswered, none of its input is staged, and the host is
 *   not sending any of its output.
 */
import { grownCapacity, heapFree, heapAllocate } from './heap';
import { FAIL_CONNECTION, front } from './front';
import { F_CONN, F_WATCHERS, OWN } from '../layout';
import { check } from '../memory/memory';
import { EVENT_CLOSE, EVENT_HOLD, EVENT_UNHOLD, emit, outputIdle } from './output';
import { setLastCommand } from './command-stats';
import { Transaction } from './txn/structures';
import { PartialRequest } from './resp/request';

const SLOTS: u32 = 65535;
/**
 * Log2 of the size of a Connection (128 bytes). `flags` must come first, where src/core/store/wasm-front.ts reads it.
 */
export const CONN_SHIFT: u32 = 7;

/** Per-connection state. List fields hold buffer addresses (lists.ts); links hold a slot + 1. In both, 0 means none. */
@unmanaged
export class Connection {
  flags: u32;
  /** Why the connection's input is blocked: a `Cause`. */
  cause: u8;
  /** The selected database (databases.ts). */
  database: u8;
  /** State of the connection's recent transaction conflicts (txn/gates.ts). */
  gate: u16;
  /** Number of unanswered requests, and the limit on that number. */
  unanswered: u32;
  window: u16;
  /** RESP: the one-shot modes of the next and of the previous command (resp/one-shots.ts). */
  nextModes: u8;
  lastModes: u8;
  /** Size of the longest reply since the connection was last idle. */
  longestReply: u32;
  txn: Transaction | null;
  /** Buffered input: the buffer (0: none), and the offsets of the bytes that are not parsed. */
  held: u32;
  heldFrom: u32;
  heldEnd: u32;
  heldCapacity: u32;
  /** Links to the next connection in the ready, waiting or free list, and in the deferred-read queue. */
  next: u16;
  nextDeferred: u16;
  /** MULTI: list of the arguments of all queued commands (redis/hosted.ts). */
  queuedArgs: u32;
  /** The connection's session number, or 0 if it has no session. */
  session: u64;
  /** When the buffered input began to wait, in ms; 0: it is not waiting. */
  waitingSince: f64;
  /** The list of deferred reads, and the offset of the first unanswered read. */
  deferred: u32;
  deferredAt: u32;
  /** RESP: the command of each unanswered request, for failure statistics (resp/failures.ts). */
  commands: u32;
  /** Size of the longest write since the connection was last idle. */
  longestWrite: u32;
  /** Inline storage for `request` with RESP, and for `failure` with the line protocol. */
  requestStorage: v128;
  /** Requests answered so far, modulo 2^32. */
  answered: u32;
  /** RESP: the list of reply transforms (redis/transforms.ts), and the offset of the first unused transform. */
  transforms: u32;
  transformsAt: u32;
  /** MULTI (redis/multi.ts): the list of queued steps, the list of their reply transforms, and the command count. */
  queued: u32;
  queuedTransforms: u32;
  queuedCount: u32;
  /** WATCH: the list of revision checks for the watched keys, and their count. */
  watched: u32;
  watchedCount: u32;

  get request(): PartialRequest {
    return changetype<PartialRequest>(changetype<usize>(this) + offsetof<Connection>('requestStorage'));
  }

  /** Line protocol: the first error of the transaction (txn/failure.ts), or 0. */
  get failure(): u32 {
    return load<u32>(changetype<usize>(this), offsetof<Connection>('requestStorage'));
  }
  set failure(block: u32) {
    store<u32>(changetype<usize>(this), block, offsetof<Connection>('requestStorage'));
  }

  // The addresses of the lists' fields, for lists.ts.
  get queuedHolder(): usize {
    return changetype<usize>(this) + offsetof<Connection>('queued');
  }
  get queuedTransformsHolder(): usize {
    return changetype<usize>(this) + offsetof<Connection>('queuedTransforms');
  }
  get queuedArgsHolder(): usize {
    return changetype<usize>(this) + offsetof<Connection>('queuedArgs');
  }
  get watchedHolder(): usize {
    return changetype<usize>(this) + offsetof<Connection>('watched');
  }
  get transformsHolder(): usize {
    return changetype<usize>(this) + offsetof<Connection>('transforms');
  }
  get commandsHolder(): usize {
    return changetype<usize>(this) + offsetof<Connection>('commands');
  }
  get deferredHolder(): usize {
    return changetype<usize>(this) + offsetof<Connection>('deferred');
  }
}

/** The bits of `Connection.flags`. */
export namespace Flag {
  export const OPEN: u32 = 1;
  /** The client has disconnected, so replies are discarded. */
  export const CLOSED: u32 = 2;
  /** The unanswered requests are reads, in a read batch that is being gathered or is in flight. */
  export const READING: u32 = 4;
  /** The unanswered requests belong to the open entry or to sealed ones. */
  export const WRITING: u32 = 8;
  /** The only unanswered request is a BEGIN, a listing or a SESSION. No line is parsed before its reply. */
  export const BARRIER: u32 = 16;
  /** The host is handling a command. Input is blocked until `connRelease`. */
  export const CONTROL: u32 = 32;
  export const PAUSED: u32 = 64;
  /** The client has sent FIN. */
  export const FINISHED: u32 = 128;
  /** A line was too long, and its error message still waits for earlier replies. */
  export const OVERLONG: u32 = 256;
  /** No more input is accepted, because a line was too long or truncated. The error reply has already been queued. */
  export const INPUT_ENDED: u32 = 512;
  export const CLOSING: u32 = 1024;
  /** The host has been told to stop reading the socket (EVENT_HOLD), and not yet told to resume. */
  export const HELD: u32 = 2048;
  /** The connection is in the ready list or the waiting list. */
  export const LISTED: u32 = 4096;
  /** The transaction was rolled back because it was idle for too long. COMMIT or ROLLBACK clears this flag. */
  export const EXPIRED: u32 = 8192;
  /** The transaction was rolled back because the node ran short of memory, not because it was idle. */
  export const BROKEN: u32 = 16384;
  /** Input was lost because there was no memory for it. OVERLONG is set too. */
  export const STARVED: u32 = 32768;
  /** The connection has deferred reads (deferred.ts). */
  export const DEFERRED: u32 = 65536;
  /** The connection is queued to have its deferred reads served. */
  export const IN_READ_QUEUE: u32 = 131072;
  /** The connection uses RESP, not the line protocol. */
  export const RESP: u32 = 262144;
  /** The client has chosen RESP3 with HELLO. */
  export const RESP3: u32 = 524288;
  /** At least one unanswered request has a reply transform (redis/transforms.ts). */
  export const HAS_TRANSFORMS: u32 = 1048576;
  /** The connection is inside MULTI, so its commands are queued. */
  export const MULTI: u32 = 2097152;
  /** The client is a RESP2 subscriber, so the host answers all its commands. */
  export const SUBSCRIBER: u32 = 8388608;
  /** A command was rejected inside MULTI, so EXEC will abort. */
  export const ABORTED: u32 = 4194304;
  /** A command queued since MULTI needs the host, so the host runs the whole EXEC. */
  export const HOSTED: u32 = 16777216;
  /** The start of the MULTI queue has been sent to the host (resp/large.ts). HOSTED is set too. */
  export const SPILLED: u32 = 33554432;
  /** The host authorizes each command, because the user is restricted (permissions.ts). */
  export const GUARDED: u32 = 67108864;
  /** The transaction was rolled back because the permissions of the user have changed. EXPIRED is set too. */
  export const REVOKED: u32 = 134217728;
  /** The last BEGIN has not succeeded, and no COMMIT or ROLLBACK has followed. EXPIRED is set too. */
  export const NOT_BEGUN: u32 = 268435456;
  /** The host is executing a run of the connection's commands (redis/runs.ts). CONTROL is set too. */
  export const IN_RUN: u32 = 536870912;
  /** The client has sent REPLIES RAW (line/json.ts). */
  export const RAW: u32 = 1073741824;
  /** The client has sent CLIENT TRACKING ON, so the host runs its writes, and learns of its reads. */
  export const TRACKING: u32 = 2147483648;
}

/** Why the input of a connection waits. */
export namespace Cause {
  /** No reason to wait. Command handlers also return this when the command is finished. */
  export const NONE: u32 = 0;
  /** Wait until the connection has no unanswered requests. */
  export const IDLE: u32 = 1;
  /** Wait until the connection has fewer unanswered requests. */
  export const WINDOW: u32 = 2;
  export const PAUSE: u32 = 3;
  export const CONTROL: u32 = 4;
  /** Wait until the open entry is sealed. */
  export const ENTRY: u32 = 5;
  /** Wait until the gathering reads are sealed. */
  export const READS: u32 = 6;
  /** The command has exceeded the request timeout. `ingest` refuses it and continues with the next command. */
  export const LATE: u32 = 8;
  /** Wait until the gate of a contested key admits the connection (gates.ts). */
  export const GATE: u32 = 9;
  /** Wait until no keys are reserved, or until there is memory for the reply (reserved.ts). */
  export const RESERVED: u32 = 10;
  /** Wait until the next `ingest`: the host must first take output, or finish work that holds memory. */
  export const AGAIN: u32 = 7;
  /** A buffer could not grow. Never stored: `waitOrRefuse` (admission.ts) turns it into another `Cause` or an error. */
  export const NO_MEMORY: u32 = 11;
  /** Wait until the connection's large transaction may grow (txn/pressure.ts). */
  export const BUDGET: u32 = 12;
}

const FIRST_WINDOW: u32 = 128;
const WINDOW_BYTES: u32 = 8 << 20;
const MIN_WINDOW: u32 = 16;
const LARGEST_WINDOW: u32 = 4096;
/** Spare bytes at the end of an input buffer, because the parser reads 16 bytes at a time. */
const SLACK: u32 = 16;
const MAX_HELD_BYTES: u32 = (64 << 20) - 64;

export function conn(slot: u32): Connection {
  return changetype<Connection>(OWN + F_CONN + (slot << CONN_SHIFT));
}

export function connSlot(c: Connection): u32 {
  return (<u32>(changetype<usize>(c) - (OWN + F_CONN))) >> CONN_SHIFT;
}

/** The transaction of a connection that is known to have one. */
export function openTxn(c: Connection): Transaction {
  return changetype<Transaction>(c.txn);
}

// @ts-ignore: decorator
@external("env", "owner")
declare function owner(slot: u32): f64;

/** The owner ID that the connection's user has in session records; 0: its sessions have no owner. */
export function connOwner(c: Connection): u64 {
  return <u64>owner(connSlot(c));
}

export function connClosed(c: Connection): bool {
  return (c.flags & Flag.CLOSED) != 0;
}

/** Arrival time of the command that is being parsed, in ms. */
export function connSince(c: Connection): f64 {
  const waitingSince = c.waitingSince;
  return waitingSince == 0 ? front.now : waitingSince;
}

/** Whether the command that is being parsed has exceeded the request timeout. */
export function connTimedOut(c: Connection): bool {
  const waitingSince = c.waitingSince;
  return waitingSince != 0 && waitingSince <= front.refusedSince;
}

/** Whether the connection has no unanswered requests. */
export function connIdle(c: Connection): bool {
  return c.unanswered == 0;
}

/** Counts a request that joined the gathering reads (`mode` Flag.READING) or an entry (Flag.WRITING). */
export function connJoined(c: Connection, mode: u32): void {
  c.flags |= mode;
  c.unanswered++;
}

/** Size in bytes of the buffered input that is not parsed. */
export function heldBytes(c: Connection): u32 {
  return c.heldEnd - c.heldFrom;
}

/** Address of the first buffered byte that is not parsed. */
export function heldAt(c: Connection): usize {
  return c.held + c.heldFrom;
}

export function heldEnd(c: Connection): usize {
  return c.held + c.heldEnd;
}

/** Removes buffered input up to `at`, which has been parsed. Frees the buffer if it is empty then. */
export function heldConsume(c: Connection, at: usize): void {
  const start = <u32>at - c.held;
  c.heldFrom = start;
  if (start == c.heldEnd) heldDrop(c);
}

export function heldDrop(c: Connection): void {
  if (c.held != 0) heapFree(c.held);
  c.held = 0;
  c.heldFrom = 0;
  c.heldEnd = 0;
  c.heldCapacity = 0;
}

/**
 * Appends input to the connection's buffer. False when memory is exhausted. If the buffer is full, parsed bytes are
 * removed if they are at least half of its contents; otherwise its size doubles. So each byte moves a bounded number of
 * times.
 */
export function heldAppend(c: Connection, p: usize, n: u32): bool {
  if (n == 0) return true;
  const end = c.heldEnd;
  if (end + n > c.heldCapacity && !growHeld(c, n)) return false;
  memory.copy(c.held + c.heldEnd, p, n);
  c.heldEnd += n;
  return true;
}

function growHeld(c: Connection, n: u32): bool {
  const oldBuffer = c.held;
  const start = c.heldFrom;
  const bytes = heldBytes(c);
  let buffer = oldBuffer;
  if (bytes + n > c.heldCapacity || start < bytes) {
    if (n > MAX_HELD_BYTES - bytes) return false;
    const capacity = min(max(grownCapacity(bytes + n), 256), MAX_HELD_BYTES);
    buffer = heapAllocate(capacity + SLACK);
    if (buffer == 0) return false;
    c.heldCapacity = capacity;
  }
  memory.copy(buffer, oldBuffer + start, bytes);
  if (buffer != oldBuffer && oldBuffer != 0) heapFree(oldBuffer);
  c.held = buffer;
  c.heldFrom = 0;
  c.heldEnd = bytes;
  return true;
}

/** Allocates a slot for a new RESP or line protocol connection. Returns the slot, or -1 if all slots are in use. */
export function connOpen(isResp: u32): i32 {
  let slot: u32;
  const first = front.freeSlots;
  if (first != 0) {
    slot = first - 1;
    front.freeSlots = conn(slot).next;
  } else {
    slot = front.slots;
    if (slot == SLOTS) return -1;
    front.slots = slot + 1;
  }
  const c = conn(slot);
  memory.fill(changetype<usize>(c), 0, 1 << CONN_SHIFT);
  c.flags = Flag.OPEN | (isResp != 0 ? Flag.RESP : 0);
  c.window = <u16>FIRST_WINDOW;
  store<u32>(OWN + F_WATCHERS + (slot << 2), 0);
  setLastCommand(slot, 0);
  return slot;
}

/** Puts the slot of a closed connection on the list of slots to reuse, if no request and no list refers to it. */
export function connRetire(c: Connection): void {
  if ((c.flags & (Flag.CLOSED | Flag.LISTED | Flag.IN_READ_QUEUE)) != Flag.CLOSED || !connIdle(c)) return;
  c.flags = 0;
  c.next = <u16>front.retiredSlots;
  front.retiredSlots = connSlot(c) + 1;
  connReuse();
}

/** Frees the slots of closed connections, unless pending output or staged input may still refer to them. */
export function connReuse(): void {
  if (front.retiredSlots == 0 || front.stagedBytes != 0 || !outputIdle()) return;
  let slot = front.retiredSlots;
  while (slot != 0) {
    const c = conn(slot - 1);
    const next = c.next;
    c.next = <u16>front.freeSlots;
    front.freeSlots = slot;
    slot = next;
  }
  front.retiredSlots = 0;
}

/** Appends the connection to the list from `first` to `last`. Returns the connection's link (slot + 1). */
export function connAppend(first: u32, last: u32, c: Connection): u32 {
  const link = connSlot(c) + 1;
  c.flags |= Flag.LISTED;
  c.next = 0;
  if (first != 0) conn(last - 1).next = <u16>link;
  return link;
}

/** Adds the connection to the ready list, for the next `ingest`. */
export function connWake(c: Connection): void {
  if ((c.flags & Flag.LISTED) != 0) return;
  front.readyLast = connAppend(front.readyFirst, front.readyLast, c);
  if (front.readyFirst == 0) front.readyFirst = front.readyLast;
}

/** Removes the first connection from the ready list and returns it; null when the list is empty. */
export function connNextReady(): Connection | null {
  const first = front.readyFirst;
  if (first == 0) return null;
  const c = conn(first - 1);
  front.readyFirst = c.next;
  c.flags &= ~Flag.LISTED;
  return c;
}

/** Moves all connections from the waiting list to the ready list. */
export function connWakeWaiting(): void {
  const first = front.waitingFirst;
  if (first == 0) return;
  if (front.readyFirst == 0) front.readyFirst = first;
  else conn(front.readyLast - 1).next = <u16>first;
  front.readyLast = front.waitingLast;
  front.waitingFirst = 0;
}

/** Records the reason why the connection's input waits, and arranges for a later `ingest` to continue with it. */
export function connHold(c: Connection, cause: u32): void {
  c.cause = <u8>cause;
  if (cause == Cause.NONE) return;
  if (c.waitingSince == 0) c.waitingSince = front.now;
  if (cause == Cause.AGAIN) connWake(c);
  else if (cause == Cause.ENTRY || cause == Cause.READS || cause == Cause.RESERVED || cause == Cause.BUDGET) {
    front.waitingLast = connAppend(front.waitingFirst, front.waitingLast, c);
    if (front.waitingFirst == 0) front.waitingFirst = front.waitingLast;
  }
}

/**
 * Tells the host to stop or to resume reading from the socket, if that has changed, and to close it when input and
 * replies are complete.
 */
export function connNotify(c: Connection): void {
  const isHeld = c.cause != Cause.NONE;
  if (!isHeld) c.waitingSince = 0;
  const wasHoldReported = (c.flags & Flag.HELD) != 0;
  if (isHeld && !wasHoldReported) {
    c.flags |= Flag.HELD;
    emit(EVENT_HOLD, connSlot(c), 0);
  } else if (!isHeld && wasHoldReported) {
    c.flags &= ~Flag.HELD;
    emit(EVENT_UNHOLD, connSlot(c), 0);
  }
  connFinish(c);
}

/** Emits `close` when the connection accepts no more input and has no unanswered requests. */
function connFinish(c: Connection): void {
  const flags = c.flags;
  if ((flags & (Flag.FINISHED | Flag.INPUT_ENDED)) == 0 || (flags & (Flag.CLOSING | Flag.CLOSED | Flag.CONTROL)) != 0)
    return;
  if (!connIdle(c) || c.cause != Cause.NONE || ((flags & Flag.INPUT_ENDED) == 0 && heldBytes(c) != 0)) return;
  c.flags |= Flag.CLOSING | Flag.INPUT_ENDED;
  emit(EVENT_CLOSE, connSlot(c), 0);
}

/**
 * Counts a request as answered by a reply of `bytes` bytes. `done`: the request was executed. When the connection
 * becomes idle, its pipelining `window` is recomputed from `longestReply`.
 */
export function connReplied(c: Connection, bytes: u32, done: bool): void {
  if (c.waitingSince != 0 && done) c.waitingSince = front.now;
  if (bytes > c.longestReply) c.longestReply = bytes;
  if (c.unanswered == 1) {
    const window: u32 = min(max(WINDOW_BYTES / max(c.longestReply, 1), MIN_WINDOW), LARGEST_WINDOW);
    c.window = <u16>window;
    c.longestReply = 0;
  }
  connAnswered(c);
}

/** Counts a request of the connection as answered. */
export function connAnswered(c: Connection): void {
  const unansweredLeft = c.unanswered - 1;
  check(unansweredLeft != <u32>-1, FAIL_CONNECTION);
  c.unanswered = unansweredLeft;
  c.answered++;
  const cause = c.cause;
  if (unansweredLeft == 0) {
    c.flags &= ~(Flag.READING | Flag.WRITING | Flag.BARRIER);
    c.longestWrite = 0;
    dropCommands(c);
    if ((c.flags & Flag.CLOSED) != 0) return connRetire(c);
    if (cause == Cause.IDLE || cause == Cause.WINDOW) unblock(c);
    else if (cause == Cause.NONE) connFinish(c);
  } else if (cause == Cause.WINDOW && unansweredLeft <= c.window) unblock(c);
}

export function dropCommands(c: Connection): void {
  if (c.commands != 0) heapFree(c.commands);
  c.commands = 0;
}

/** Wakes a connection that no longer has to wait, unless it is also paused. */
function unblock(c: Connection): void {
  if ((c.flags & Flag.PAUSED) != 0) c.cause = <u8>Cause.PAUSE;
  else connWake(c);
}

/** Whether the connection has more unanswered requests than its window allows. */
export function connOverWindow(c: Connection): bool {
  return c.unanswered > c.window;
}

export function connRelease(slot: u32): void {
  const c = conn(slot);
  if ((c.flags & (Flag.CONTROL | Flag.CLOSED)) != Flag.CONTROL) return;
  if ((c.flags & Flag.IN_RUN) != 0 && c.waitingSince != 0) c.waitingSince = front.now;
  c.flags &= ~(Flag.CONTROL | Flag.IN_RUN);
  if (c.cause == Cause.CONTROL) unblock(c);
  else if (c.cause == Cause.NONE) connFinish(c);
}
