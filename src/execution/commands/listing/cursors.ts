/**
 * The cursors of SCAN. A cursor is a random number that stands for the last key of a page. The node that made it keeps
 * it, and other nodes ask for it. If no reachable node has a cursor, the scan begins again: the client gets keys twice,
 * but misses none.
 *
 * A cursor is *open* until the scan that received it has used it, and *spent* after that. Only retries need spent
 * cursors, so they are evicted first. Scans that wait at the same key share a cursor. So a slow scan keeps its place
 * however many pages others read, or how often they ask for a first page.
 *
 * Invariant: a cursor resolves only within its *scope*, the set of keys that its user may read. In any other scope it
 * is unknown, so it tells nothing about keys there.
 */

import type { Random } from '../../../shared/env/env.js';

export type CursorList = readonly (readonly [scope: string, cursor: string, key: string, holders: number])[];

const maxBytes = 32 * 1024 ** 2;
/** The overhead charged per cursor, in addition to its key. */
const cursorOverheadBytes = 1_024;
/** The fraction of a scope's cached cursors reserved for spent ones, so that abandoned scans do not break retries. */
const minSpentShare = 0.25;
/** A cursor whose key is longer than this is not shared between scans: V8 hashes very long strings by length alone. */
const maxSharedKeyBytes = 4_096;

interface Position {
  readonly key: string;
  /** The number of scans that have received the cursor but not yet used it. */
  readonly holders: number;
  readonly isShareable?: boolean;
}

class Scope {
  /** Both maps are ordered least recently used first. */
  readonly open = new Map<string, Position>();
  readonly spent = new Map<string, Position>();
  readonly openByKey = new Map<string, string>();
  bytes = 0;

  find(cursor: string): Position | undefined {
    return this.open.get(cursor) ?? this.spent.get(cursor);
  }

  get victim(): string {
    const { open, spent } = this;
    return (spent.size > minSpentShare * (open.size + spent.size) ? spent : open).keys().next().value!;
  }
}

/** The cursor cache. It evicts from the largest scope, so that one user's scans cannot evict other users' cursors. */
export class Cursors {
  readonly #scopes = new Map<string, Scope>();
  #bytes = 0;

  /** Returns the key at which a cursor resumes, and marks the cursor as used by one scan. */
  get(scope: string, cursor: string): string | undefined {
    const position = this.#scopes.get(scope)?.find(cursor);
    if (position) this.#set(scope, cursor, { ...position, holders: Math.max(position.holders - 1, 0) });
    return position?.key;
  }

  get all(): CursorList {
    return [...this.#scopes].flatMap(([scope, { open, spent }]) =>
      [...spent, ...open].map(([cursor, { key, holders }]) => [scope, cursor, key, holders] as const),
    );
  }

  /** Imports cursors from a worker thread. Other scans cannot share them, as a script's rerun may change their keys. */
  addAll(cursors: CursorList): void {
    for (const [scope, cursor, key, holders] of cursors) this.#set(scope, cursor, { key, holders });
  }

  /** Returns a cursor that resumes after `key`. Clients parse it as a number, so it must be a safe integer. */
  add(name: string, key: string, random: Pick<Random, 'float'>): string {
    // Always draw a random number, so that a script's later random numbers do not depend on other scans.
    const randomCursor = String(1 + Math.floor(random.float() * 2 ** 52));
    const scope = this.#scopes.get(name);
    const cursor = scope?.openByKey.get(key) ?? randomCursor;
    const holders = (scope?.find(cursor)?.holders ?? 0) + 1;
    this.#set(name, cursor, { key, holders, isShareable: key.length <= maxSharedKeyBytes });
    return cursor;
  }

  #set(name: string, cursor: string, position: Position): void {
    const { key, holders, isShareable } = position;
    this.#delete(name, cursor);
    const scope = this.#scopes.get(name) ?? new Scope();
    this.#scopes.set(name, scope);
    (holders > 0 ? scope.open : scope.spent).set(cursor, position);
    if (holders > 0 && isShareable) scope.openByKey.set(key, cursor);
    scope.bytes += cursorOverheadBytes + key.length;
    this.#bytes += cursorOverheadBytes + key.length;
    while (this.#bytes > maxBytes) {
      const [largestScopeName, { victim }] = [...this.#scopes].reduce((a, b) => (b[1].bytes > a[1].bytes ? b : a));
      this.#delete(largestScopeName, victim);
    }
  }

  #delete(name: string, cursor: string): void {
    const scope = this.#scopes.get(name);
    const key = scope?.find(cursor)?.key;
    if (!scope || key === undefined) return;
    scope.open.delete(cursor);
    scope.spent.delete(cursor);
    if (scope.openByKey.get(key) === cursor) scope.openByKey.delete(key);
    scope.bytes -= cursorOverheadBytes + key.length;
    this.#bytes -= cursorOverheadBytes + key.length;
    if (scope.bytes === 0) this.#scopes.delete(name);
  }
}
