/**
 * Ordered lists of unanswered commands. The list of an entry holds its commands, and between them the reads and
 * constants that joined it. The list of a batch holds reads and constants.
 */
import type { Connection } from './connection.js';

export const ItemKind = {
  /** A command of an entry. `apply` produces its reply. */
  command: 0,
  /** A precomputed reply, stored in `args`. */
  constant: 1,
  get: 2,
  mget: 3,
  exists: 4,
  count: 5,
  begin: 6,
  keys: 7,
  ttl: 8,
  pttl: 9,
} as const;
export type ItemKind = (typeof ItemKind)[keyof typeof ItemKind];

/** The arguments of KEYS. */
export interface KeysQuery {
  readonly prefix: string;
  readonly limit: number;
}

/** A key or a reply, several keys, or a query, depending on the kind. */
export type ItemArgs = string | readonly string[] | KeysQuery | undefined;

export class ItemList {
  readonly connections: Connection[] = [];
  readonly kinds: ItemKind[] = [];
  readonly args: ItemArgs[] = [];
  /** The list has a read that depends on the current log time: TTL, PTTL or BEGIN. */
  showsTime = false;
  /** When the first item arrived, in ms. */
  since = Number.POSITIVE_INFINITY;

  get length(): number {
    return this.kinds.length;
  }

  /** Appends a request. `since` is its arrival time in ms. */
  push(connection: Connection, kind: ItemKind, args: ItemArgs, since: number): void {
    if (since < this.since) this.since = since;
    this.connections.push(connection);
    this.kinds.push(kind);
    this.args.push(args);
    if (kind === ItemKind.ttl || kind === ItemKind.pttl || kind === ItemKind.begin) this.showsTime = true;
  }

  dropFirst(count: number): void {
    this.connections.splice(0, count);
    this.kinds.splice(0, count);
    this.args.splice(0, count);
  }
}
