/**
 * Takes long input from a few connections at a time. The store keeps a request until it is complete and fits an entry,
 * and the system delivers megabytes of each connection in one loop iteration. So hundreds of clients that send large
 * values at once would fill the heap. Their bytes wait in the sockets instead.
 *
 * A connection is a *sender* from a long chunk until its request or its EXEC is answered. The node reads the oldest
 * senders, as far as their bytes fit a budget. Large input has its own, once the store has reported it (intake.ts).
 * Scripts that wait for a thread may hold the budget for minutes, so the node also reads one sender beyond it: the
 * oldest whose input begins with a *plain* command, which is neither a script nor MULTI.
 *
 * Invariants: short chunks make no connection wait. A sender keeps its place for long only while the executor has its
 * request, so a slow or blocked client cannot hold up the others.
 */

import type { Timer } from '../../env/env.js';
import { inputBytes } from '../../replica/health/memory.js';
import type { Replica } from '../../replica/replica.js';
import type { Connection } from './connection.js';

/** A full record of TLS. */
const longChunkBytes = 16_384;
/** After so many bytes in one loop iteration, each sender gets one chunk. */
const iterationBytes = 2 * 1024 ** 2;
/** What a sender counts at least, because more is likely to follow. */
const minSenderBytes = 256 * 1024;
/** A sender loses its place when it has been read for so long, or sends nothing although the store would take it. */
const maxPlaceMs = 5_000;
const maxIdleMs = 200;
const queued = Buffer.from('+QUEUED\r\n');
/** The name of a command, in either protocol. A wrong guess changes only the order of senders. */
const commandHead = /^(?:\*\d+\r\n\$\d+\r\n)?([a-z_]+)[ \r]/i;
const headBytes = 40;

interface Sender {
  bytes: number;
  waits: boolean;
  isSubmitted: boolean;
  admittedAt: number;
  heardAt: number;
}

export class Throttle {
  readonly #replica: Replica;
  readonly #changed: (connection: Connection) => void;
  /** Oldest first. */
  readonly #senders = new Map<Connection, Sender>();
  /** The connections whose last command, of those that began while the budget was used up, was plain. */
  readonly #plain = new WeakSet<Connection>();
  #iterationBytes = 0;
  /** The senders had used up the budget at the last `admit`. */
  #isFull = false;
  #timer: Timer | undefined;

  /** `changed`: `holds` has another answer for this connection. */
  constructor(replica: Replica, changed: (connection: Connection) => void) {
    this.#replica = replica;
    this.#changed = changed;
  }

  holds(connection: Connection): boolean {
    return this.#senders.get(connection)?.waits ?? false;
  }

  /** The store has got a chunk. */
  fed(connection: Connection, chunk: Uint8Array): void {
    if (this.#isFull && !this.#senders.has(connection)) this.#noteCommand(connection, chunk);
    const bytes = chunk.length;
    if (bytes < longChunkBytes) return;
    const now = this.#replica.now();
    const sender = this.#senders.get(connection) ?? {
      bytes: 0,
      waits: false,
      isSubmitted: false,
      admittedAt: now,
      heardAt: now,
    };
    const hasNoPlace = this.#isFull && sender.bytes === 0;
    this.#senders.set(connection, sender);
    sender.bytes += bytes;
    sender.heardAt = now;
    this.#iterationBytes += bytes;
    if (hasNoPlace || this.#iterationBytes >= iterationBytes) this.#setWaiting(connection, sender, true);
  }

  /** Short chunks count too, because some clients send the head of a command apart from its value. */
  #noteCommand(connection: Connection, chunk: Uint8Array): void {
    const name = commandHead.exec(String.fromCharCode(...chunk.subarray(0, headBytes)))?.[1];
    if (name === undefined) return;
    if (/^(eval|script|multi)/i.test(name)) this.#plain.delete(connection);
    else this.#plain.add(connection);
  }

  /** The executor has got the requests of a connection, and keeps their bytes until it answers. */
  submitted(connection: Connection): void {
    const sender = this.#senders.get(connection);
    if (sender) sender.isSubmitted = true;
  }

  /** The store has replied with these bytes. It still has the commands that it has only queued. */
  replied(connection: Connection, bytes: Uint8Array, start: number, end: number): void {
    if (this.#senders.size === 0 || !this.#senders.has(connection)) return;
    if (queued.compare(bytes, Math.max(start, end - queued.length), end) !== 0) this.release(connection);
  }

  /** The connection has a reply, or is no sender for another reason. */
  release(connection: Connection): void {
    const sender = this.#senders.size > 0 && this.#senders.get(connection);
    if (!sender) return;
    this.#senders.delete(connection);
    if (sender.waits) this.#changed(connection);
  }

  /** Chooses the senders of the next loop iteration. */
  admit(): void {
    this.#iterationBytes = 0;
    this.#isFull = false;
    if (this.#senders.size === 0) return;
    const { env, options, wake } = this.#replica;
    const now = this.#replica.now();
    let freeBytes = inputBytes(options);
    let passing: Connection | undefined;
    for (const [connection, sender] of this.#senders) {
      if (connection.ended || isInIntake(connection) || isOverdue(connection, sender, now)) {
        this.release(connection);
        continue;
      }
      if (sender.waits) sender.heardAt = now;
      if (freeBytes <= 0 && this.#plain.has(connection)) passing ??= connection;
      const waits = freeBytes <= 0 && connection !== passing;
      if (waits) sender.admittedAt = now;
      this.#setWaiting(connection, sender, waits);
      freeBytes -= sender.isSubmitted ? sender.bytes : Math.max(sender.bytes, minSenderBytes);
    }
    this.#isFull = freeBytes <= 0;
    if (!this.#isFull || this.#timer) return;
    this.#timer = env.timers.after(maxIdleMs, () => {
      this.#timer = undefined;
      wake();
    });
  }

  #setWaiting(connection: Connection, sender: Sender, waits: boolean): void {
    if (sender.waits === waits) return;
    sender.waits = waits;
    this.#changed(connection);
  }
}

/** A queue reaches the intake with megabytes. While it waits there it keeps its place, so that no more follow. */
const isInIntake = ({ largeRequest, largeQueue, awaitsMemory }: Connection): boolean =>
  largeRequest !== undefined || (largeQueue !== undefined && !awaitsMemory);

function isOverdue({ held, awaitsMemory, clogged, client }: Connection, sender: Sender, now: number): boolean {
  if (clogged) return true;
  if (sender.isSubmitted) return client!.isBlocked;
  const isIdle = !held && !awaitsMemory && now - sender.heardAt >= maxIdleMs;
  return !sender.waits && (isIdle || now - sender.admittedAt >= maxPlaceMs);
}
