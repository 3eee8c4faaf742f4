/**
 * Finds the queues of BullMQ under a prefix. All keys of a queue begin with its base, `PREFIX:NAME:`, where PREFIX may
 * have colons, and the hash `meta` among them marks it.
 *
 * Invariant: the search jumps over the rest of a queue that a page ends in, so a queue costs at most one page, however
 * many jobs it has. Each call does bounded work, and goes on where the last one stopped.
 */
import type { Bytes } from './api.js';
import { type KeyPage, type Link, prefixEnd } from './link.js';
import { hasReplyCode } from './problem.js';

export const maxQueues = 200;
const maxBaseParts = 8;
/** Bounds of the page size, which grows while no queue is found. */
const minPageKeys = 16;
const maxPageKeys = 2_000;
/** The work budget per call, and the cost of one command. One listed key costs one unit. */
const workPerCall = 50_000;
const workPerCommand = 25;
/** The pause between two passes, per unit of work done. */
const pauseMsPerWork = 0.5;
/** Delay before retrying after a permission error. It is long, because the node logs each denial. */
const deniedPauseMs = 60_000;

export class QueueSearch {
  readonly bases = new Set<Bytes>();
  isComplete = false;
  /** The permission error, while the user may not list the prefix. */
  denial: unknown;
  readonly #prefix: Bytes;
  #from: Bytes;
  #work = 0;
  #notBeforeMs = 0;
  #pendingWalk: Promise<void> | undefined;

  constructor(prefix: Bytes) {
    this.#prefix = prefix;
    this.#from = prefix;
  }

  async advance(link: Link): Promise<void> {
    if (performance.now() < this.#notBeforeMs) return;
    try {
      this.#pendingWalk ??= this.#walk(link);
      await this.#pendingWalk;
      this.denial = undefined;
    } catch (error) {
      if (!hasReplyCode(error, 'denied')) throw error;
      this.denial = error;
      this.bases.clear();
      this.#endPass(deniedPauseMs);
    } finally {
      this.#pendingWalk = undefined;
    }
  }

  async #walk(link: Link): Promise<void> {
    const [end, maxWork] = [prefixEnd(this.#prefix), this.#work + workPerCall];
    for (let limit = minPageKeys; this.#work < maxWork; ) {
      const { keys, next } = await link.read<KeyPage>('RANGE', this.#from, end, 'LIMIT', limit);
      const parts = next?.split(':').slice(0, -1).slice(0, maxBaseParts) ?? [];
      const enclosingBases = parts.map((_, i) => `${parts.slice(0, i + 1).join(':')}:`).slice(1);
      const listedBases = keys.filter((key) => key.endsWith(':meta')).map((key) => key.slice(0, -'meta'.length));
      const candidates = [...listedBases, ...enclosingBases].filter(
        (base) => base.startsWith(this.#prefix) && !this.bases.has(base),
      );
      const areQueues = await Promise.all(candidates.map((base) => isQueue(link, base)));
      for (const [i, base] of candidates.entries())
        if (areQueues[i] && this.bases.size < maxQueues) this.bases.add(base);
      this.#work += keys.length + workPerCommand * (1 + candidates.length);
      const queue = enclosingBases.find((base) => this.bases.has(base));
      if (next === null || queue === this.#prefix || this.bases.size === maxQueues)
        return this.#endPass(this.#work * pauseMsPerWork);
      this.#from = queue ? prefixEnd(queue) : next;
      limit = queue ? minPageKeys : Math.min(maxPageKeys, 4 * limit);
    }
  }

  #endPass(pauseMs: number): void {
    this.isComplete = true;
    this.#from = this.#prefix;
    this.#work = 0;
    this.#notBeforeMs = performance.now() + pauseMs;
  }
}

/** The `meta` field that identifies a queue. BullMQ writes it when the queue is opened or gets its first job. */
export const markField = 'opts.maxLenEvents';

const isQueue = async (link: Link, base: Bytes): Promise<boolean> =>
  (await link.read('TYPE', `${base}meta`)) === 'hash' && (await link.read('HEXISTS', `${base}meta`, markField)) === 1;
