/**
 * Keeps the rankings of large semaphores, so that a command need not read all holders. Any write or expiry can change a
 * queue, so a ranking follows the ring of changes, and the write buffer of the round that asks.
 *
 * Invariant: a ranking is only ever updated by reading a key again. First it gets the applied state, at the applied log
 * time, and then the keys that the round has written. Those are read again for the next caller, because the round may
 * never commit. So it has every place that the caller sees, and at most some that have just expired.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { ChangeType, type RingReader } from '../../../core/store/ring-reader.js';
import { DATABASE_PREFIX_BYTES, hasDatabaseMark } from '../../../shared/protocol/databases.js';
import { isLockKey, lockNameOf } from '../../../shared/protocol/lock-keys.js';
import { paidBy, takeDeferredCost } from '../../budget/deferred-cost.js';
import type { Rankings } from '../../commands/coordination/memory.js';
import { LockQueue, maxKeysRead } from '../../commands/coordination/queue.js';
import type { Ranking } from '../../commands/coordination/ranking.js';
import { type ExecutionContext, Keyspace } from '../../commands/keyspace.js';

interface Dependencies {
  readonly replica: ReplicaApi;
  contextAt(logTime: number, wallTime: number): ExecutionContext;
}

interface Kept {
  readonly database: number;
  readonly name: string;
  ranking: Ranking;
  /** Keys to read from the applied state. */
  readonly changed: Set<string>;
  /** Keys to read from the present caller's buffer, and those that were read from it. */
  readonly buffered: Set<string>;
  readonly tentative: Set<string>;
  usedAt: number;
}

const maxIdleMs = 60_000;
/** Each change shifts the places behind it. For more changes than this, it is quicker to read the queue again. */
const maxSingleChanges = 2_000;

export class KeptRankings implements Rankings<Keyspace> {
  readonly #executor: Dependencies;
  /** By the stored name of the lock. */
  readonly #kept = new Map<string, Kept>();
  /** Those with keys of the present caller. */
  readonly #written = new Set<Kept>();
  #ring: RingReader | undefined;
  #caller: Keyspace | undefined;
  /** How many of the caller's written keys are known. */
  #writtenCount = 0;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  find(keyspace: Keyspace, name: string): Ranking | undefined {
    if (!this.#kept.has(keyspace.storedKey(name)) || keyspace.isWiped) return undefined;
    if (keyspace !== this.#caller) this.#turnTo(keyspace);
    const kept = this.#kept.get(keyspace.storedKey(name));
    if (!kept) return undefined;
    for (const { writtenKeys } = keyspace; this.#writtenCount < writtenKeys.length; )
      this.#note(writtenKeys[this.#writtenCount++]!, 'buffered');
    this.#readChanged(kept);
    const queue = new LockQueue(keyspace, name);
    for (const key of kept.buffered) {
      kept.tentative.add(key);
      kept.ranking.set(key, queue.rankAt(key));
    }
    kept.buffered.clear();
    kept.usedAt = this.#executor.replica.now();
    return kept.ranking;
  }

  load(keyspace: Keyspace, name: string): Ranking {
    const { database } = keyspace;
    this.#turnTo(keyspace);
    this.#ring ??= this.#executor.replica.store.ringReader?.();
    // The twin has no ring.
    if (!this.#ring) return new LockQueue(keyspace, name).read()!;
    const ranking = this.#withAppliedQueue(database, name, (queue) => queue.read()!);
    const keys = { changed: new Set<string>(), buffered: new Set<string>(), tentative: new Set<string>() };
    this.#kept.set(keyspace.storedKey(name), { database, name, ranking, ...keys, usedAt: 0 });
    return this.find(keyspace, name)!;
  }

  /** To be called every second. Forgets the rankings that no longer pay. */
  tick(now: number): void {
    if (this.#executor.replica.store.loading) return;
    this.#turnTo(undefined);
    for (const [label, kept] of this.#kept) {
      this.#readChanged(kept);
      if (kept.ranking.ranks.length < maxKeysRead / 2 || now - kept.usedAt > maxIdleMs) this.#kept.delete(label);
    }
    if (this.#kept.size === 0) this.clear();
  }

  clear(): void {
    this.#kept.clear();
    this.#ring = undefined;
  }

  #turnTo(caller: Keyspace | undefined): void {
    this.#caller = caller;
    this.#writtenCount = 0;
    for (const { changed, buffered, tentative } of this.#written) {
      for (const key of tentative) changed.add(key);
      tentative.clear();
      buffered.clear();
    }
    this.#written.clear();
    const omitted = this.#ring?.read(~(1 << ChangeType.touch), (type, key) => {
      if (type === ChangeType.flush) this.#kept.clear();
      else this.#note(key, 'changed');
    });
    if (omitted) this.#kept.clear();
  }

  #note(storedKey: string, list: 'changed' | 'buffered'): void {
    if (!isLockKey(storedKey)) return;
    const end = storedKey.indexOf('\0', hasDatabaseMark(storedKey) ? DATABASE_PREFIX_BYTES : 0);
    const kept = this.#kept.get(storedKey.slice(0, end));
    const key = kept && storedKey.slice(end - kept.name.length);
    if (!key || lockNameOf(key) === undefined) return;
    kept[list].add(key);
    if (list === 'buffered') this.#written.add(kept);
  }

  #readChanged(kept: Kept): void {
    const { database, name, ranking, changed } = kept;
    if (changed.size === 0) return;
    this.#withAppliedQueue(database, name, (queue) => {
      if (changed.size > maxSingleChanges) kept.ranking = queue.read()!;
      else for (const key of changed) ranking.set(key, queue.rankAt(key));
    });
    changed.clear();
  }

  /** No request pays for this work, because it would fail again and again. Long work sends heartbeats. */
  #withAppliedQueue<T>(database: number, name: string, work: (queue: LockQueue) => T): T {
    const { store, workClock } = this.#executor.replica;
    const keyspace = new Keyspace(store, this.#executor.contextAt(store.logTime, 0));
    keyspace.select(database);
    const result = paidBy({ settle: () => workClock.monotonic() }, () => work(new LockQueue(keyspace, name)));
    takeDeferredCost();
    return result;
  }
}
