/**
 * The cursors of SCAN. A cursor is a random number that stands for the last key of a page. The node that made it keeps
 * it, and other nodes ask for it. If no reachable node has a cursor, the scan begins again: the client gets keys twice,
 * but misses none.
 *
 * Invariant: a cursor resolves only within its *scope*, the set of keys that its user may read. In any other scope it
 * is unknown, so it tells nothing about keys there.
 */

import type { Random } from '../../env/env.js';

export type CursorList = readonly (readonly [scope: string, cursor: string, key: string])[];

const maxBytes = 32 * 1024 ** 2;
/** What a cursor counts beside its key. */
const cursorBytes = 1_024;

interface Scope {
  /** The oldest first. */
  readonly keys: Map<string, string>;
  bytes: number;
}

/** The newest cursors. The largest scope gives way, so one user's scans cannot evict the cursors of the others. */
export class Cursors {
  readonly #scopes = new Map<string, Scope>();
  #bytes = 0;

  get(scope: string, cursor: string): string | undefined {
    return this.#scopes.get(scope)?.keys.get(cursor);
  }

  get all(): CursorList {
    return [...this.#scopes].flatMap(([scope, { keys }]) => [...keys].map((entry) => [scope, ...entry] as const));
  }

  /** Takes over cursors from another thread. */
  addAll(cursors: CursorList): void {
    for (const entry of cursors) this.#set(...entry);
  }

  /** A cursor for the keys after this one. Clients take it as a number, which must be exact in JavaScript. */
  add(scope: string, key: string, random: Pick<Random, 'float'>): string {
    const cursor = String(1 + Math.floor(random.float() * 2 ** 52));
    this.#set(scope, cursor, key);
    return cursor;
  }

  #set(name: string, cursor: string, key: string): void {
    // Each run of a script draws the same cursors.
    this.#delete(name, cursor);
    const scope = this.#scopes.get(name) ?? { keys: new Map(), bytes: 0 };
    this.#scopes.set(name, scope);
    scope.keys.set(cursor, key);
    scope.bytes += cursorBytes + key.length;
    this.#bytes += cursorBytes + key.length;
    while (this.#bytes > maxBytes) {
      const [largest, { keys }] = [...this.#scopes].reduce((a, b) => (b[1].bytes > a[1].bytes ? b : a));
      this.#delete(largest, keys.keys().next().value!);
    }
  }

  #delete(name: string, cursor: string): void {
    const scope = this.#scopes.get(name);
    const key = scope?.keys.get(cursor);
    if (!scope || key === undefined) return;
    scope.keys.delete(cursor);
    scope.bytes -= cursorBytes + key.length;
    this.#bytes -= cursorBytes + key.length;
    if (scope.keys.size === 0) this.#scopes.delete(name);
  }
}
