/**
 * Deferred reads (store.ts, "Replies are made as far as clients take them"). Each connection has its own
 * list of them. Connections that are not paused are served round-robin. A connection's turn ends after a fixed number
 * of reply bytes, or after one long reply.
 */
import type { Connection } from './connection.js';
import { type ItemArgs, ItemKind, ItemList } from './items.js';

/** Answered items are removed once there are more than this, and they make up half of the list. */
const MIN_DROPPED_ITEMS = 64;

export class DeferredReads {
  /** Connections that have deferred reads. */
  readonly connections = new Set<Connection>();
  private queue: Connection[] = [];
  private at = 0;

  push(connection: Connection, kind: ItemKind, args: ItemArgs): void {
    if (connection.deferred === undefined) {
      connection.deferred = new ItemList();
      connection.deferredAt = 0;
      this.connections.add(connection);
      this.enqueue(connection);
    }
    connection.deferred.push(connection, kind, args, 0);
  }

  /** Puts the connection at the end of the queue, unless it is paused, already queued, or has no deferred reads. */
  enqueue(connection: Connection): void {
    if (connection.inReadQueue || connection.paused || connection.deferred === undefined) return;
    connection.inReadQueue = true;
    this.queue.push(connection);
  }

  /** Removes and returns the connection that is served next. */
  next(): Connection | undefined {
    while (this.at < this.queue.length) {
      const connection = this.queue[this.at++]!;
      connection.inReadQueue = false;
      if (connection.deferred !== undefined && !connection.paused) return connection;
    }
    this.queue = [];
    this.at = 0;
    return undefined;
  }

  /** Records that the connection's first read was answered. */
  answered(connection: Connection): void {
    const { deferred } = connection;
    if (deferred === undefined) return;
    connection.deferredAt++;
    if (connection.deferredAt === deferred.length) this.take(connection);
    else if (connection.deferredAt > MIN_DROPPED_ITEMS && 2 * connection.deferredAt > deferred.length) {
      deferred.dropFirst(connection.deferredAt);
      connection.deferredAt = 0;
    }
  }

  /** Removes and returns the connection's remaining reads. */
  take(connection: Connection): ItemList {
    const remainingReads = connection.deferred ?? new ItemList();
    remainingReads.dropFirst(connection.deferredAt);
    connection.deferred = undefined;
    connection.deferredAt = 0;
    this.connections.delete(connection);
    return remainingReads;
  }
}

/** The reply to an abandoned request: `failure`, unless the request has a precomputed reply. */
export function lineOf(items: ItemList, at: number, failure: string): string {
  return items.kinds[at] === ItemKind.constant ? (items.args[at] as string) : failure;
}
