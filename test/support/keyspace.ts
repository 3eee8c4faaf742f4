/** A Keyspace without a store. */

import {
  type ExecutionContext,
  Keyspace,
  type Source,
  type StoredItem,
} from '../../src/execution/commands/keyspace.js';
import { maxLimits } from '../../src/execution/commands/limits.js';
import { Cursors } from '../../src/execution/commands/listing/cursors.js';
import { limitReply } from '../../src/execution/commands/replies/limit.js';
import type { Script } from '../../src/execution/commands/scripts/run.js';

export class MapSource implements Source {
  readonly records = new Map<string, StoredItem>();
  readonly pages = new Map<string, string>();
  reads = 0;
  listed = 0;

  /** Each key has the revision 1, and no deadline. */
  constructor(values: Readonly<Record<string, string>> = {}) {
    for (const [key, value] of Object.entries(values))
      this.records.set(key, { value, type: 0, revision: 1, deadline: 0 });
  }

  read(key: string, timeMs: number): StoredItem | undefined {
    this.reads++;
    return this.#isLive(key, timeMs) ? this.records.get(key) : undefined;
  }

  page(key: string): string | undefined {
    return this.pages.get(key);
  }

  keys(from: string, to: string, limit: number, timeMs: number): string[] {
    const isListed = (key: string) => key >= from && (to === '' || key < to) && this.#isLive(key, timeMs);
    const keys = [...this.records.keys()].filter(isListed).sort().slice(0, limit);
    this.listed += keys.length;
    return keys;
  }

  count(timeMs: number): number {
    return [...this.records.keys()].filter((key) => this.#isLive(key, timeMs)).length;
  }

  #isLive(key: string, timeMs: number): boolean {
    const deadline = this.records.get(key)?.deadline;
    return deadline !== undefined && (deadline === 0 || deadline > timeMs);
  }
}

/** The limits of a node and a cluster with little memory. */
export const smallLimits = { ...maxLimits, commitBytes: 16 * 1024 ** 2, replyBytes: 8 * 1024 ** 2 };

/** Log time is far from the wall clock, as in a cluster that has been stopped. */
export function context(given: Partial<ExecutionContext> = {}): ExecutionContext {
  const random = { float: Math.random };
  return { logTime: 1_000, wallTime: Date.now(), random, cursors: new Cursors(), limits: maxLimits, ...given };
}

export const keyspaceOver = (source: Source = new MapSource(), given: Partial<ExecutionContext> = {}): Keyspace =>
  new Keyspace(source, context(given));

export const scriptOf = (source: string, ...keys: string[]): Script => ({ source, keys, args: [], isReadOnly: false });

/** Gives commands that a test calls directly the limit of a reply on the line protocol. */
export const limitToShortReplies = (): void => limitReply(smallLimits, true);
