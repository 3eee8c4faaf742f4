/** What a node's main thread remembers about locks. None of it is replicated. */
import { sha1 } from '../../../shared/env/sha1.js';
import type { Ranking } from './ranking.js';

export interface LockMemory<Keyspace> {
  readonly rankings: Rankings<Keyspace>;
  readonly releases: Releases;
}

/**
 * The rankings of whole queues that are too long to read for each command (src/execution/executor/waiting/rankings.ts).
 */
export interface Rankings<Keyspace> {
  /** The ranking as this keyspace sees the queue, if the node keeps one. */
  find(keyspace: Keyspace, name: string): Ranking | undefined;
  /** Begins to keep one. */
  load(keyspace: Keyspace, name: string): Ranking;
}

const releasesPerGeneration = 50_000;

const labelOf = (database: number, id: string, name: string): string =>
  `${database} ${id} ${name.length > 64 ? sha1(name) : name}`;

/**
 * The latest releases that this node has run as the leader. An ACQUIRE or a LEASE that its client has given up on may
 * wait in a stalled node, and arrive after the RELEASE. Nobody would release that lock again, and that lease would take
 * the key from its successor.
 */
export class Releases {
  #newer = new Set<string>();
  #older = new Set<string>();

  add(database: number, id: string, name: string): void {
    if (this.#newer.add(labelOf(database, id, name)).size < releasesPerGeneration) return;
    this.#older = this.#newer;
    this.#newer = new Set();
  }

  has(database: number, id: string, name: string): boolean {
    const label = labelOf(database, id, name);
    return this.#newer.has(label) || this.#older.has(label);
  }
}
