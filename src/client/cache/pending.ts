/**
 * Tracks the cache keys that a client must still delete. When a `set`, `delete` or `clear` fails through an outage,
 * the cluster may keep a value that the application has outdated, and libraries such as Keyv hide the error. So the
 * client treats the affected keys as misses, and deletes them when the cluster answers again.
 *
 * Invariant: a key leaves the list only when a write that was called after the failed write has succeeded, or with a
 * warning. Each write gets an increasing ticket number, and the client's session makes writes take effect in ticket
 * order.
 */
import { onAbort } from '../core/abort.js';
import type { Core, RequestOptions } from '../core/core.js';
import { DistributedError, hasCode, withoutCluster } from '../core/errors.js';
import { deletePrefix } from '../db/prefixes.js';

/** The keys that a write changes. */
export interface Target {
  /** The prefix of the cache that is written. */
  readonly prefix: string;
  /** The full key, including the prefix. Undefined means all keys with the prefix. */
  readonly key: string | undefined;
}

/** The failed writes of one cache. */
interface FailedWrites {
  /** The ticket (sequence number) of the latest failed write for each `Target.key`. */
  readonly tickets: Map<string | undefined, number>;
  weight: number;
  hasWarned: boolean;
}

/** Limit on pending deletions across all caches: 10,000 keys, or fewer if the keys are long (see `weightOf`). */
const maxWeight = 10_000;
const weightOf = (key: string | undefined): number => (key === undefined ? 0 : 1 + (key.length >> 8));
/** Deletions per batch, which limits how long they delay the client's other requests. */
const batchSize = 250;
const retryMs = 1_000;
/** Timeout of the final deletion attempt during `close`. */
const lastAttemptMs = 2_000;
const closedReason = 'the client was closed first';

export class PendingDeletions {
  readonly #core: Core;
  /** Failed writes by cache prefix. No list is empty. */
  readonly #failedWritesByPrefix = new Map<string, FailedWrites>();
  /** For each key, a promise that resolves when its writes in flight have ended. */
  readonly #writes = new Map<string, Promise<unknown>>();
  #weight = 0;
  #lastTicket = 0;
  #isRetrying = false;

  constructor(core: Core) {
    this.#core = core;
    onAbort(core.signal, () => void this.#lastAttempt());
  }

  has(key: string): boolean {
    for (const [prefix, { tickets }] of this.#failedWritesByPrefix)
      if (tickets.has(key) || (tickets.has(undefined) && key.startsWith(prefix))) return true;
    return false;
  }

  statsOf(prefix: string): { pendingDeletes: number; pendingClears: number } {
    const tickets = this.#failedWritesByPrefix.get(prefix)?.tickets;
    const pendingClears = tickets?.has(undefined) ? 1 : 0;
    return { pendingDeletes: (tickets?.size ?? 0) - pendingClears, pendingClears };
  }

  /** Resolves when the writes of a key that are in flight now have ended, so that `has` knows their outcome. */
  afterWrites(key: string): Promise<unknown> | undefined {
    return this.#writes.get(key);
  }

  /** Runs a write, and remembers its target if it fails without being refused. */
  track<R>(target: Target, write: () => Promise<R>): Promise<R> {
    const { key } = target;
    const result = this.#run(target, write);
    if (key === undefined) return result;
    const writesEnded: Promise<unknown> = Promise.allSettled([this.#writes.get(key), result]).then(
      () => this.#writes.get(key) === writesEnded && this.#writes.delete(key),
    );
    this.#writes.set(key, writesEnded);
    return result;
  }

  async #run<R>(target: Target, write: () => Promise<R>): Promise<R> {
    const ticket = ++this.#lastTicket;
    try {
      const result = await write();
      this.#removeSuperseded(target, ticket);
      return result;
    } catch (error) {
      const isOutcomeUnknown = error instanceof DistributedError && !error.definite;
      if (isOutcomeUnknown || hasCode(error, 'unreachable', 'timeout')) this.#add(target, ticket);
      throw error;
    }
  }

  #add({ prefix, key }: Target, ticket: number): void {
    const list = this.#failedWritesByPrefix.get(prefix) ?? { tickets: new Map(), weight: 0, hasWarned: false };
    this.#failedWritesByPrefix.set(prefix, list);
    if (!list.tickets.has(key)) this.#addWeight(list, weightOf(key));
    list.tickets.set(key, Math.max(ticket, list.tickets.get(key) ?? 0));
    while (this.#weight > maxWeight) this.#replaceLongestByClear();
    if (this.#core.signal.aborted) this.#warn(prefix, closedReason);
    else if (!this.#isRetrying) void this.#retry();
  }

  #addWeight(list: FailedWrites, weight: number): void {
    list.weight += weight;
    this.#weight += weight;
  }

  #replaceLongestByClear(): void {
    const list = [...this.#failedWritesByPrefix.values()].reduce((longest, other) =>
      other.weight > longest.weight ? other : longest,
    );
    this.#addWeight(list, -list.weight);
    list.tickets.clear();
    list.tickets.set(undefined, this.#lastTicket);
  }

  /** Called after a successful write. Removes the earlier failed writes that it supersedes, in all caches. */
  #removeSuperseded(target: Target, ticket: number): void {
    for (const [prefix, { tickets }] of this.#failedWritesByPrefix) {
      if (target.key !== undefined) this.#remove({ prefix, key: target.key }, ticket);
      else if (prefix.startsWith(target.prefix))
        for (const key of tickets.keys()) this.#remove({ prefix, key }, ticket);
    }
  }

  #remove({ prefix, key }: Target, beforeTicket: number): void {
    const list = this.#failedWritesByPrefix.get(prefix);
    if (!list || (list.tickets.get(key) ?? beforeTicket) >= beforeTicket) return;
    list.tickets.delete(key);
    this.#addWeight(list, -weightOf(key));
    if (list.tickets.size === 0) this.#failedWritesByPrefix.delete(prefix);
  }

  async #retry(): Promise<void> {
    const core = this.#core;
    const options = { signal: core.signal, isBackground: true } as const;
    this.#isRetrying = true;
    while (this.#failedWritesByPrefix.size > 0 && !core.signal.aborted) {
      // Use a read to wait for the outage to end: a waiting write would block all later requests of the client.
      const [prefix] = this.#failedWritesByPrefix.keys();
      await core.read(['EXISTS', prefix!], { ...options, timeoutMs: Number.POSITIVE_INFINITY }).catch(withoutCluster);
      if (!(await this.#deleteAll(options)))
        await new Promise<void>((resolve) => core.after(retryMs, resolve).keepAlive?.(false));
    }
    this.#isRetrying = false;
  }

  async #lastAttempt(): Promise<void> {
    if (this.#failedWritesByPrefix.size === 0) return;
    const allowClose = this.#core.delayClose(() => {});
    await this.#deleteAll({ timeoutMs: lastAttemptMs, isUpkeep: true });
    for (const prefix of this.#failedWritesByPrefix.keys()) this.#warn(prefix, closedReason);
    allowClose();
  }

  /** Sends all pending deletions. Returns false if one failed and should be retried. */
  async #deleteAll(options: RequestOptions): Promise<boolean> {
    while (this.#failedWritesByPrefix.size > 0) {
      const results = await Promise.all(this.#nextBatch().map((target) => this.#delete(target, options)));
      if (results.includes(false)) return false;
    }
    return true;
  }

  #nextBatch(): Target[] {
    const batch: Target[] = [];
    for (const [prefix, { tickets }] of this.#failedWritesByPrefix)
      for (const key of tickets.has(undefined) ? [undefined] : tickets.keys())
        if (batch.push({ prefix, key }) === batchSize) return batch;
    return batch;
  }

  /** Sends one pending deletion. Each key has its own request, so a denied key does not prevent the others. */
  async #delete(target: Target, options: RequestOptions): Promise<boolean> {
    const { prefix, key } = target;
    const ticket = ++this.#lastTicket;
    try {
      await (key === undefined ? deletePrefix(this.#core, prefix, options) : this.#core.write(['DEL', key], options));
      this.#removeSuperseded(target, ticket);
    } catch (error) {
      if (!hasCode(error, 'denied', 'too-large', 'syntax', 'unsupported')) return withoutCluster(error) ?? false;
      this.#warn(prefix, error.message);
      this.#remove(target, ticket);
    }
    return true;
  }

  #warn(prefix: string, reason: string): void {
    const list = this.#failedWritesByPrefix.get(prefix);
    if (!list || list.hasWarned) return;
    list.hasWarned = true;
    const lossWarning = 'could not delete keys whose writes had failed, so old values may stay until their TTL ends';
    this.#core.warn(`the cache ${JSON.stringify(prefix)} ${lossWarning}: ${reason}`);
  }
}
