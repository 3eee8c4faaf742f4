/**
 * When the leader runs rounds. A round needs the state after the last entry of the log, so the leader runs one only
 * when it has applied its whole log. While a batch waits for that, plain entries wait too, and then follow the round:
 *
 *     … applied │ round, plain entries … applied │ round, plain entries …
 *
 * So neither kind starves, and without batches no entry waits. Freeing deleted collections also triggers a round, and
 * so do expired fields and leases, old history, and eviction, which may hold a plain entry back (caches/evictor.ts).
 * After an outage, everything waits for the rounds that extend leases (leases.ts).
 *
 * Invariants: the batches and entries of an origin keep their order. They are appended only in the term in which they
 * arrived; their origins send them again in the next one (outbox.ts).
 */

import type { Proposal } from '../../core/raft/types.js';
import { assert } from '../../shared/base/assert.js';
import { hasTrash } from '../commands/collections/trash.js';
import type { ExecutionContext } from '../commands/keyspace.js';
import { headOf, isBatch, originOf, readBatch } from './batch.js';
import type { Caches } from './caches/caches.js';
import type { InternalErrors } from './internal-errors.js';
import { internalFailure } from './internal-errors.js';
import { LeaseExtension } from './leases/extension.js';
import { minPrecheckBytes, Precheck } from './precheck.js';
import type { RoundHost } from './round.js';
import { type Fallback, Round } from './round.js';
import { Slice } from './slice.js';

interface Dependencies extends RoundHost {
  readonly caches: Caches;
  readonly internalErrors: InternalErrors;
  contextAt(logTime: number, wallTime: number): ExecutionContext;
}

export class RoundScheduler {
  readonly #executor: Dependencies;
  /** The waiting batches and plain entries, in order of arrival. */
  #waitingEntries: Proposal[] = [];
  #term = 0;
  /** A batch is among the entries that arrive before the next `proceed`. */
  #expectsBatch = false;
  /** The applied index at which the store was last asked for trash, and whether that trash waits for a round. */
  #trashCheckedIndex = 0;
  #isTrashDue = false;
  #precheck: Precheck | undefined;
  #extension: LeaseExtension | undefined;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  get isWaiting(): boolean {
    return this.#waitingEntries.length > 0;
  }

  /** Whether `proceed` has something to do. */
  get canProceed(): boolean {
    if (this.#isOutagePending) return this.#canExtendLeases;
    return this.isWaiting ? this.#hasLostTerm || this.#isLogApplied : this.#needsCleanupRound && this.#isLogApplied;
  }

  get #isOutagePending(): boolean {
    return this.#executor.replica.consensus.pendingOutageMs > 0;
  }

  /** With full disks there is nothing to wait for: the leases expire, and reads go on. */
  get #canExtendLeases(): boolean {
    const { raft, freeSpace } = this.#executor.replica;
    return raft!.acceptsProposals && (this.#isLogApplied || freeSpace.refuses !== undefined);
  }

  /** Runs a round that extends leases, or counts the outage if none are left. */
  #extendLeases(): void {
    const { consensus, passingTime, freeSpace, raft } = this.#executor.replica;
    const { term } = raft!;
    const outageMs = consensus.pendingOutageMs;
    if (this.#extension?.term !== term || this.#extension.outageMs !== outageMs)
      this.#extension = new LeaseExtension(term, outageMs, consensus.logTime.inheritedMs);
    const extension = this.#extension;
    if (!freeSpace.refuses)
      consensus.proposeRound((logTime, wallTime) => {
        const round = new Round(this.#executor, this.#executor.contextAt(logTime, wallTime));
        round.extendLeases(extension);
        return round.finish();
      });
    if (!extension.isDone && !freeSpace.refuses) return;
    this.#extension = undefined;
    passingTime.countOutage();
    this.#executor.leaseKeeper.resume();
  }

  get #needsCleanupRound(): boolean {
    return this.#hasTrash || this.#executor.evictor.needsRound || this.#isRemovalDue;
  }

  get #isRemovalDue(): boolean {
    const { fieldExpiry, historyKeeper, leaseKeeper } = this.#executor;
    return fieldExpiry.isDue || historyKeeper.isDue || leaseKeeper.isDue;
  }

  /** Whether trash waits to be freed. A round is tried only once per applied index, in case it cannot be appended. */
  get #hasTrash(): boolean {
    const { raft, store, snapshots, freeSpace } = this.#executor.replica;
    if (raft?.role !== 'leader' || snapshots.loading) return false;
    if (freeSpace.accepted.deletionBytes === 0) return false;
    if (this.#trashCheckedIndex !== store.applied) this.#isTrashDue = hasTrash(store);
    this.#trashCheckedIndex = store.applied;
    return this.#isTrashDue;
  }

  get #hasLostTerm(): boolean {
    const { raft } = this.#executor.replica;
    return raft?.role !== 'leader' || raft.term !== this.#term;
  }

  get #isLogApplied(): boolean {
    const { raft, store, snapshots, applier, versions } = this.#executor.replica;
    // Also wait for the applier, because a reservation sees an entry's writes only after the applier finishes it.
    return !snapshots.loading && !applier.isBusy && store.applied === raft!.lastIndex && versions.allowsWrites;
  }

  /** Holds back plain entries that arrive together with a batch, which would otherwise wait for them to commit. */
  expectBatch(): void {
    this.#expectsBatch = true;
  }

  /** Whether an entry must be queued with `add`. Otherwise the caller proposes it directly. */
  wants(record: Uint8Array): boolean {
    const { evictor, caches } = this.#executor;
    if (this.#expectsBatch || this.isWaiting || isBatch(record) || this.#isOutagePending) return true;
    if (this.#executor.replica.stalls.holdsEntries) return true;
    return this.#hasTrash || evictor.isActive || caches.arePending || this.#isRemovalDue;
  }

  /** Queues a batch or a plain entry of the current term. The record's header may be overwritten later. */
  add(entry: Proposal): void {
    if (this.#hasLostTerm) this.#waitingEntries = [];
    this.#term = this.#executor.replica.raft!.term;
    this.#waitingEntries.push(entry);
  }

  /** Appends a round if one is needed and the log is applied. Then appends the waiting plain entries. */
  proceed(): void {
    this.#expectsBatch = false;
    const { evictor, caches } = this.#executor;
    if (this.#isOutagePending && this.#canExtendLeases) this.#extendLeases();
    if (this.#isOutagePending || this.#executor.replica.stalls.holdsEntries) return;
    if (!this.isWaiting && !this.#needsCleanupRound) return;
    if (this.#hasLostTerm) [this.#waitingEntries, this.#precheck] = [[], undefined];
    // Wait until the cache declarations are replayed, or a write could hit the memory limit without any eviction.
    if (this.isWaiting && caches.arePending && !this.#isLogApplied) return;
    if (evictor.isActive)
      evictor.expect(
        this.#waitingEntries.filter(({ record }) => !isBatch(record)),
        this.#isLogApplied,
      );
    if (this.#needsCleanupRound || this.#waitingEntries.some(({ record }) => isBatch(record))) {
      if (!this.#isLogApplied || this.#advancePrecheck()) return;
      this.#runRound();
    }
    this.#takeInOrder((entry) => {
      if (isBatch(entry.record) || !evictor.admits(entry)) return false;
      assert(!this.#hasLostTerm, 'round: an entry has waited beyond its term');
      this.#executor.replica.consensus.propose(entry);
      return true;
    });
  }

  /** Advances the precheck of the first large batch, unless it is a duplicate. Returns false when done. */
  #advancePrecheck(): boolean {
    const { scripts, internalErrors } = this.#executor;
    const { store, workClock } = this.#executor.replica;
    const largeBatch = this.#waitingEntries.find(({ record }) => record.length >= minPrecheckBytes && isBatch(record));
    if (!largeBatch) return false;
    const { origin, sequence } = headOf(largeBatch.record);
    if (sequence <= store.sequenceOf(origin)) return false;
    if (this.#precheck?.record !== largeBatch.record) {
      const runs = readBatch(largeBatch.record, (digest) => scripts.kept.source(digest), internalErrors.report);
      this.#precheck = new Precheck(store, largeBatch.record, runs);
    }
    return this.#precheck.advance(new Slice(workClock));
  }

  #runRound(): void {
    const { consensus } = this.#executor.replica;
    assert(this.#executor.replica.raft?.role === 'leader', 'round: a node that does not lead runs a round');
    assert(this.#isLogApplied, 'round: the leader has not applied its whole log');
    const precheck = this.#precheck;
    this.#precheck = undefined;
    consensus.proposeRound((logTime, wallTime) => {
      const entries = this.#buildRound(this.#executor.contextAt(logTime, wallTime), precheck);
      assert(this.#isLogApplied, 'round: the log has grown while the tasks ran');
      return entries;
    });
  }

  /**
   * Builds a round's entries. After an internal error it starts over and rejects the task that was running. After a
   * second error it rejects all tasks. A third error cannot come from a request, so it stops the node.
   */
  #buildRound(context: ExecutionContext, precheck: Precheck | undefined, fallback?: Fallback): readonly Proposal[] {
    const round = new Round(this.#executor, context, fallback);
    if (this.#hasTrash) round.freeTrash(this.#reportDamage);
    this.#isTrashDue = false;
    if (this.#executor.evictor.isActive) round.evict();
    round.expireFields();
    round.trimHistory();
    const entriesBeforeRound = this.#waitingEntries;
    try {
      this.#takeInOrder(({ record }) => {
        if (!isBatch(record) || !round.takesBatch) return false;
        round.add(record, record === precheck?.record ? precheck : undefined);
        return true;
      });
      round.endLeases();
      return round.finish();
    } catch (error) {
      if (fallback?.task === 'all') throw error;
      this.#executor.internalErrors.report(error);
      this.#waitingEntries = entriesBeforeRound;
      const task = fallback ? 'all' : round.tasks;
      return this.#buildRound(context, precheck, { failure: internalFailure(error), task });
    }
  }

  readonly #reportDamage = ({ message }: Error): void => {
    const { meters, options } = this.#executor.replica;
    meters.internalErrors++;
    options.log('warn', `the memory of a deleted collection cannot be freed: ${message}`, {
      event: 'collection.damaged',
    });
  };

  /** Passes each waiting entry to `take`. Once `take` declines an entry, later entries of that origin are skipped. */
  #takeInOrder(take: (entry: Proposal) => boolean): void {
    const blockedOrigins = new Set<string>();
    this.#waitingEntries = this.#waitingEntries.filter((entry) => {
      const origin = originOf(entry.record);
      if (!blockedOrigins.has(origin) && take(entry)) return false;
      blockedOrigins.add(origin);
      return true;
    });
  }
}
