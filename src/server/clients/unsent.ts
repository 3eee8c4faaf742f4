/**
 * The replies that clients have not read, and the one bound on them. The store produces no more replies for a paused
 * connection, so each has little in its socket. If the total is still too much, the node closes the connections that
 * have not read everything for the longest time. Subscribers get messages without asking, so deferred reads wait only
 * briefly for them (delay-limit.ts).
 */

import type { Timer } from '../../env/env.js';
import { typeOf } from '../../executor/client.js';
import { clientBytes } from '../../replica/health/memory.js';
import type { Replica } from '../../replica/replica.js';
import type { Connection } from './connection.js';
import { DelayLimit } from './delay-limit.js';

/** With more unsent output than this, the node parses no more input of a connection, until the output has drained. */
const cloggedBytes = 1_048_576;
/** What one slice of deferred reads can add: short replies, and the longest one. */
const sliceBytes = 36 * 1024 ** 2;
/** While deferred reads wait, the node closes the connection of a client that has taken nothing for this long. */
const goneMs = 10_000;
/** The node does not wait for a client that has taken nothing for this long. */
const idleMs = 1_000;
/** Pause before the node looks again whether clients have taken their replies. */
const recheckMs = 100;

export class Unsent {
  /** The unsent output of all clients. */
  bytes = 0;
  readonly maxBytes: number;
  /** With more than this, the node answers no deferred reads. */
  readonly #busyBytes: number;
  /** With more than this, the node pauses every connection that has unsent output. */
  readonly #pauseBytes: number;
  /** Connections with unsent output, longest waiting first. */
  readonly #withUnsent = new Set<Connection>();
  readonly #replica: Replica;
  readonly #close: (connection: Connection) => void;
  #recheck: Timer | undefined;
  readonly #delayLimit: DelayLimit;
  /** The last answer of `hasSpace` was no. */
  #holdsBack = false;

  /** Both callbacks have to destroy the connection, and to count 0 bytes for it. */
  constructor(replica: Replica, close: (connection: Connection) => void, slowSubscriber: typeof close) {
    this.#replica = replica;
    this.maxBytes = clientBytes(replica.options);
    this.#busyBytes = Math.min((this.maxBytes * 3) / 4, this.maxBytes - sliceBytes);
    this.#pauseBytes = (this.#busyBytes * 2) / 3;
    this.#close = close;
    this.#delayLimit = new DelayLimit(replica, {
      isAwaited: () => this.#holdsBack && replica.store.aside > 0 && this.bytes > this.#pauseBytes,
      holders: () => this.#laggingSubscribers(),
      evict: slowSubscriber,
    });
  }

  /** Furthest behind first. None if the other clients alone hold deferred reads back. */
  #laggingSubscribers(): readonly Connection[] {
    const subscribers = [...this.#withUnsent].filter(({ client }) => client && typeOf(client) === 'pubsub');
    const otherBytes = subscribers.reduce((rest, { waiting }) => rest - waiting, this.bytes);
    return otherBytes > this.#pauseBytes ? [] : subscribers.sort((a, b) => b.waiting - a.waiting);
  }

  /** Counts a connection's output after a write, and enforces the bound. Returns whether to pause the connection. */
  limit(connection: Connection): boolean {
    this.count(connection, connection.socket.queued);
    if (connection.waiting === 0) return false;
    if (this.bytes > this.maxBytes) this.#closeSlowest();
    return connection.waiting > cloggedBytes || this.bytes > this.#pauseBytes;
  }

  count(connection: Connection, bytes: number): void {
    if (bytes === connection.waiting) return;
    this.bytes += bytes - connection.waiting;
    connection.waiting = bytes;
    if (bytes > 0) {
      this.#withUnsent.add(connection);
      return;
    }
    this.#withUnsent.delete(connection);
    connection.takenMs = undefined;
    if (!connection.paced?.isBusy) this.#delayLimit.credit(connection);
  }

  /**
   * Whether the node may answer the store's deferred reads. Many clients can ask for long replies at the same
   * time. The next replies wait while clients take what is there, so no client that reads loses its connection.
   */
  hasSpace(now: number): boolean {
    this.#holdsBack = false;
    if (this.bytes <= this.#pauseBytes) return true;
    if (this.#countTaken(now) <= this.#pauseBytes) {
      for (const connection of this.#withUnsent) {
        if (this.bytes <= this.#busyBytes) return true;
        if (now - connection.takenMs! >= goneMs) this.#close(connection);
      }
      if (this.bytes <= this.#busyBytes) return true;
    }
    this.#holdsBack = true;
    this.#delayLimit.watch();
    this.#recheck ??= this.#replica.env.timers.after(recheckMs, () => {
      this.#recheck = undefined;
      this.#replica.wake();
    });
    return false;
  }

  /** Notes which clients have taken output since the last call. Returns the unsent bytes of those that did lately. */
  #countTaken(now: number): number {
    let bytes = 0;
    for (const connection of this.#withUnsent) {
      const { queued } = connection.socket;
      const took = queued < connection.waiting;
      this.count(connection, queued);
      if (queued === 0) continue;
      if (took || connection.takenMs === undefined) connection.takenMs = now;
      if (now - connection.takenMs < idleMs) bytes += queued;
    }
    return bytes;
  }

  /** Closes the connections that have had unsent output for the longest time, until the total is within the bound. */
  #closeSlowest(): void {
    for (const connection of this.#withUnsent) this.count(connection, connection.socket.queued);
    for (const connection of this.#withUnsent) {
      if (this.bytes <= this.maxBytes) return;
      this.#close(connection);
    }
  }

  stop(): void {
    this.#recheck?.cancel();
  }
}
