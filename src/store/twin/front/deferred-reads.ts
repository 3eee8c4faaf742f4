/**
 * Reads that were set aside (store.ts, "Replies are made as far as clients take them"). Each connection has its own
 * list of them. Connections that are not paused wait in a queue for their turns. A turn ends after a number of reply
 * bytes, or after one long reply.
 */
import type { Connection } from './connection.js';
import { type ItemArgs, ItemKind, ItemList } from './items.js';

/** Answered items are removed once there are more than this, and they make up half of the list. */
const MIN_DROPPED_ITEMS = 64;

export class Aside {
  /** Connections that have reads set aside. */
  readonly connections = new Set<Connection>();
  private turns: Connection[] = [];
  private at = 0;

  push(connection: Connection, kind: ItemKind, args: ItemArgs): void {
    if (connection.aside === undefined) {
      connection.aside = new ItemList();
      connection.deferredAt = 0;
      this.connections.add(connection);
      this.lineUp(connection);
    }
    connection.aside.push(connection, kind, args, 0);
  }

  /** Puts the connection at the end of the queue, unless it is paused, already queued, or has no reads set aside. */
  lineUp(connection: Connection): void {
    if (connection.inTurn || connection.paused || connection.aside === undefined) return;
    connection.inTurn = true;
    this.turns.push(connection);
  }

  /** Removes and returns the connection whose turn it is. */
  next(): Connection | undefined {
    while (this.at < this.turns.length) {
      const connection = this.turns[this.at++]!;
      connection.inTurn = false;
      if (connection.aside !== undefined && !connection.paused) return connection;
    }
    this.turns = [];
    this.at = 0;
    return undefined;
  }

  /** Records that the connection's first read was answered. */
  answered(connection: Connection): void {
    const { aside } = connection;
    if (aside === undefined) return;
    connection.deferredAt++;
    if (connection.deferredAt === aside.length) this.take(connection);
    else if (connection.deferredAt > MIN_DROPPED_ITEMS && 2 * connection.deferredAt > aside.length) {
      aside.dropFirst(connection.deferredAt);
      connection.deferredAt = 0;
    }
  }

  /** Removes and returns the connection's remaining reads. */
  take(connection: Connection): ItemList {
    const left = connection.aside ?? new ItemList();
    left.dropFirst(connection.deferredAt);
    connection.aside = undefined;
    connection.deferredAt = 0;
    this.connections.delete(connection);
    return left;
  }
}

/** The reply to an item that is given up. Constants keep their reply. */
export function lineOf(items: ItemList, at: number, failure: string): string {
  return items.kinds[at] === ItemKind.constant ? (items.args[at] as string) : failure;
}
