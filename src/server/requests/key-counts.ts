/** The counts of INFO keyspace. The store knows only its totals, so the node walks the databases other than 0. */

import { DATABASE_COUNT, databaseOf, otherDatabases } from '../../protocol/databases.js';
import type { Node } from '../node.js';

export interface KeyCount {
  keys: number;
  expiringKeys: number;
}

/** So many keys are counted at once. More are counted in the background, for a later call. */
const sliceKeys = 2_000;
/** A count in the background takes at most this share of the node's time. */
const maxShare = 1 / 20;

const zeros = (): KeyCount[] => Array.from({ length: DATABASE_COUNT }, () => ({ keys: 0, expiringKeys: 0 }));

export class KeyCounts {
  readonly #node: Node;
  #counts = zeros();
  #isExact = true;
  #firstCount: Promise<void> | undefined;
  #nextAt = 0;
  /** The store's revision when the last count in the background began. */
  #revision = 0;

  constructor(node: Node) {
    this.#node = node;
  }

  /** By the numbers of the databases. */
  get all(): readonly KeyCount[] {
    const { store } = this.#node.replica;
    if (this.#node.executor.limits.databases !== 'on') return [store.stats()];
    return this.#counts;
  }

  /** Every second: keeps the counts fresh, once a client has asked for them. */
  look(): void {
    const { replica } = this.#node;
    const { store } = replica;
    if (this.#isExact || store.loading || replica.now() < this.#nextAt || store.stats().revision === this.#revision)
      return;
    void this.refresh();
  }

  /** To be called before `all`. Returns a promise while the first count in the background is under way. */
  refresh(): Promise<void> | undefined {
    const { replica, executor } = this.#node;
    if (executor.limits.databases !== 'on' || replica.store.loading) return undefined;
    const [counts, wasExact] = [zeros(), this.#isExact];
    const next = this.#countSlice(counts, otherDatabases);
    this.#isExact = next === undefined;
    if (next === undefined) this.#publish(counts);
    else if (wasExact || replica.now() >= this.#nextAt) {
      // Only a node that stops refuses its reads.
      const counting = this.#countRest(counts, next).catch(executor.internalErrors.ignoreFailure);
      if (wasExact) this.#firstCount = counting;
    }
    return this.#firstCount;
  }

  async #countRest(counts: KeyCount[], first: string): Promise<void> {
    const { replica, executor } = this.#node;
    const began = replica.now();
    [this.#nextAt, this.#revision] = [Number.POSITIVE_INFINITY, replica.store.stats().revision];
    for (let from: string | undefined = first; from !== undefined; )
      from = await executor.reading.again((): string | undefined => this.#countSlice(counts, from!));
    this.#publish(counts);
    this.#firstCount = undefined;
    this.#nextAt = began + (replica.now() - began) / maxShare;
  }

  /** Returns where the next slice begins. */
  #countSlice(counts: KeyCount[], from: string): string | undefined {
    const { store } = this.#node.replica;
    let next: string | undefined;
    const keys = store.keys(from, '', sliceKeys, store.logTime, (skippedTo) => {
      next = skippedTo;
      return true;
    });
    for (const key of keys) {
      const count = counts[databaseOf(key)] ?? counts[0]!;
      count.keys++;
      if (store.deadlineOf?.(key, store.logTime)) count.expiringKeys++;
    }
    return keys.length === sliceKeys ? `${keys.at(-1)}\0` : next;
  }

  /** Database 0 has the rest of the totals. */
  #publish([, ...others]: KeyCount[]): void {
    const totals = this.#node.replica.store.stats();
    const rest = (of: keyof KeyCount) => Math.max(totals[of] - others.reduce((sum, count) => sum + count[of], 0), 0);
    this.#counts = [{ keys: rest('keys'), expiringKeys: rest('expiringKeys') }, ...others];
  }
}
