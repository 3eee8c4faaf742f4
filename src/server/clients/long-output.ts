/**
 * Long replies and messages, which are chunks of bytes. A socket gets the next piece when it has taken the last one, so
 * nothing is copied or encrypted ahead, and subscribers share the chunks of a message.
 *
 * The unsent chunks of all connections have one budget, apart from short replies (unsent.ts). While it is used up, no
 * thread begins a request, and streamed reads, reads with long replies and publishers of long messages wait. Then the
 * node soon closes slow subscribers (delay-limit.ts). A reply may be the only copy of what a write has removed, so its
 * client gets more time.
 */

import type { Timers } from '../../env/env.js';
import type { Executor } from '../../executor/executor.js';
import { longOutputBytes } from '../../replica/health/memory.js';
import type { Connection } from './connection.js';
import { DelayLimit } from './delay-limit.js';
import { type LongKind, PacedSocket } from './paced-socket.js';

/** While requests wait, a client may take nothing for so long; and they wait for so long for clients that do read. */
const maxIdleSeconds = 5;
const maxWaitSeconds = 15;
/** So many waiters go on in one loop iteration. All at once would overrun the budget, and hold up heartbeats. */
const admittedTogether = 4;

interface LongOutputEvents {
  /** The socket of a connection takes more. */
  drained(connection: Connection): void;
  /** Both have to destroy the socket. */
  tooSlow(connection: Connection): void;
  slowSubscriber(connection: Connection): void;
}

export class LongOutput {
  readonly #maxBytes: number;
  readonly #timers: Timers;
  readonly #events: LongOutputEvents;
  /** For each unsent chunk, the number of connections that still have to write it. */
  readonly #readers = new Map<Uint8Array, number>();
  #bytes = 0;
  /** Longest waiting first. */
  readonly #busy = new Set<Connection>();
  readonly #deferred = new Set<Connection>();
  readonly #waiting: (() => void)[] = [];
  #isAdmitting = false;
  #waitSeconds = 0;
  readonly #delayLimit: DelayLimit;

  constructor(executor: Executor, events: LongOutputEvents) {
    this.#maxBytes = longOutputBytes(executor.replica.options);
    this.#timers = executor.replica.env.timers;
    this.#events = events;
    this.#delayLimit = new DelayLimit(executor.replica, {
      isAwaited: () => this.#isAwaited,
      holders: () => this.#laggingSubscribers(),
      evict: events.slowSubscriber,
    });
  }

  /** Furthest behind first. None if replies alone fill the budget. */
  #laggingSubscribers(): readonly Connection[] {
    const busy = [...this.#busy];
    const replyBytes = busy.reduce((sum, { paced }) => sum + paced!.pendingBytes.reply, 0);
    if (replyBytes >= this.#maxBytes) return [];
    const lag = ({ paced }: Connection): number => paced!.pendingBytes.message;
    return busy.filter((one) => lag(one) > 0 && one.paced!.isBlocked).sort((a, b) => lag(b) - lag(a));
  }

  get isFull(): boolean {
    return this.#bytes >= this.#maxBytes;
  }

  get #isAwaited(): boolean {
    return this.#waiting.length > 0 && this.isFull;
  }

  /** Resolves in order, when the budget has space. Never at once, so a reply that has just been made counts. */
  space(): Promise<void> {
    this.#admitSoon();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #admitSoon(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    this.#timers.defer(() => {
      this.#isAdmitting = false;
      if (this.isFull) return this.#delayLimit.watch();
      for (const resolve of this.#waiting.splice(0, admittedTogether)) resolve();
      if (this.#waiting.length > 0) this.#admitSoon();
    });
  }

  write(connection: Connection, chunks: readonly Uint8Array[], kind: LongKind): void {
    connection.paced ??= new PacedSocket(connection.socket, this.#sent);
    connection.socket = connection.paced;
    for (const chunk of chunks) {
      const readers = this.#readers.get(chunk) ?? 0;
      if (readers === 0) this.#bytes += chunk.length;
      this.#readers.set(chunk, readers + 1);
      connection.paced.add(chunk, kind);
    }
    this.#busy.add(connection);
    this.#goOnSoon(connection);
  }

  readonly #sent = (chunk: Uint8Array): void => {
    const readers = this.#readers.get(chunk)! - 1;
    if (readers > 0) {
      this.#readers.set(chunk, readers);
      return;
    }
    this.#readers.delete(chunk);
    this.#bytes -= chunk.length;
    if (this.isFull) return;
    this.#waitSeconds = 0;
    if (this.#waiting.length > 0) this.#admitSoon();
  };

  /** Goes on with the output of a connection. Returns whether the socket has taken all of it. */
  pump(connection: Connection): boolean {
    const paced = connection.paced!;
    if (!paced.pump()) this.#goOnSoon(connection);
    if (paced.pendingBytes.message === 0) this.#delayLimit.credit(connection);
    if (!paced.isBusy) this.#busy.delete(connection);
    return !paced.isBusy && paced.queued === 0;
  }

  #goOnSoon(connection: Connection): void {
    if (this.#deferred.has(connection)) return;
    this.#deferred.add(connection);
    this.#timers.defer(() => {
      this.#deferred.delete(connection);
      if (this.#busy.has(connection)) this.#events.drained(connection);
    });
  }

  /** The connection has closed. */
  drop(connection: Connection): void {
    connection.paced?.clear();
    this.#busy.delete(connection);
  }

  /** To be called every second. */
  tick(): void {
    if (this.#isAwaited) this.#waitSeconds++;
    for (const { paced } of this.#busy) paced!.idleSeconds++;
    const closeIf = (isSlow: (paced: PacedSocket) => boolean): void => {
      for (const connection of this.#busy)
        if (this.#isAwaited && connection.paced!.isBusy && isSlow(connection.paced!)) this.#events.tooSlow(connection);
    };
    closeIf(({ idleSeconds }) => idleSeconds > maxIdleSeconds);
    closeIf(() => this.#waitSeconds > maxWaitSeconds);
  }
}
