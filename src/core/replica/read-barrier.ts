/**
 * Linearizable reads by ReadIndex (dissertation §6.4). Reads that arrive while one ReadIndex request is in flight share
 * the next.
 *
 * Invariants: one batch is in flight. The node seals a batch before it asks for the read index, so the index covers
 * every write that was acknowledged before any of the batch's reads arrived. The node evaluates the batch once it has
 * applied that index. At most one request for an index is open for a batch, and any answer with the batch's number came
 * after it was sealed.
 *
 * A batch holds the reads that the store has gathered, and those of the node itself (`Reader`).
 *
 * Some reads show log time (TTL, PTTL, BEGIN). A batch with such reads also waits until the applied state is recent
 * enough, by the leader's log time that came with the index (passing-time.ts).
 *
 * Reads must continue where writes cannot, on full or slow disks. So a batch neither waits long nor fails because no
 * recent entry comes. After `recentEntryTimeoutMs` it uses the old log time, and so do all later batches until the
 * node applies something new. A batch also does not wait if a recent entry would have to queue behind an unfinished
 * chain.
 */

import { assert } from '../../shared/base/assert.js';
import type { NodeId } from '../raft/types.js';
import type { GiveUpReason, Store } from '../store/store.js';
import type { Application } from './application.js';
import type { Applier } from './applier.js';
import type { Consensus } from './consensus.js';
import type { ReplicaCore } from './host.js';
import type { Rejoining } from './membership/rejoining.js';
import type { Meters } from './metrics/meters.js';
import { ReadPacing } from './read-pacing.js';
import { type PassingTime, recentEntryTimeoutMs } from './time/passing-time.js';

interface Dependencies extends Pick<ReplicaCore, 'env' | 'store' | 'options' | 'wake' | 'log'> {
  readonly application: Pick<Application, 'connections'>;
  readonly applier: Pick<Applier, 'canServeRead' | 'awaitsChain'>;
  readonly consensus: Pick<Consensus, 'raftForInput' | 'raft'>;
  readonly meters: Pick<Meters, 'read'>;
  readonly passingTime: Pick<PassingTime, 'requestRecentEntry' | 'maxAgeMs'>;
  readonly rejoining: Pick<Rejoining, 'refusesClients'>;
}

/** A read that runs outside the store. Once it has passed the barrier, it may use the current or any later state. */
export interface Reader {
  /** When the read arrived, in monotonic ms. */
  readonly since: number;
  readonly showsTime: boolean;
  passed(): void;
  failed(why: GiveUpReason): void;
}

interface Batch {
  readonly id: number;
  readonly since: number;
  readonly hasStoreReads: boolean;
  readonly readers: readonly Reader[];
  /** True if the batch's replies depend on log time, and the applied state's log time may be too old. */
  wantsTime: boolean;
  /** True if the batch has skipped the read index (`--read stale`). */
  isStale: boolean;
  requestedAt: number;
  open: boolean;
  index: number | undefined;
  /** The leader's log time when it answered. */
  leaderTime: number | undefined;
  /** True if the batch is waiting only for an entry with a recent log time, which this node has requested. */
  awaitsTime: boolean;
  /** When this node first requested a recent entry for the batch. */
  awaitsSince: number | undefined;
}

export class ReadBarrier {
  readonly #store: Store;
  readonly #replica: Dependencies;
  readonly #pacing: ReadPacing;
  #lastId: number;
  #batchInFlight: Batch | undefined;
  readonly #waitingReaders: Reader[] = [];
  /** While this index is the last applied one, reads use its stale log time instead of waiting for a new entry. */
  #staleTimeIndex: number | undefined;

  constructor(replica: Dependencies) {
    this.#store = replica.store;
    this.#replica = replica;
    this.#pacing = new ReadPacing(replica);
    this.#lastId = replica.options.firstRead ?? 0;
  }

  get idle(): boolean {
    return this.#batchInFlight === undefined && !this.canStart;
  }

  get canStart(): boolean {
    return this.#batchInFlight === undefined && this.#store.gatheredReads + this.#waitingReaders.length > 0;
  }

  /** Since when reads have waited for an index that this node has not applied. */
  get behindSince(): number | undefined {
    return this.#isBehind ? this.#batchInFlight?.since : undefined;
  }

  get #isBehind(): boolean {
    const index = this.#batchInFlight?.index;
    return index !== undefined && !this.#replica.applier.canServeRead(index);
  }

  /** Refuses reads whose index this node cannot apply until its disk has free space. */
  refuseBehind(): void {
    if (this.#isBehind) this.#fail('no-leader');
  }

  #fail(why: GiveUpReason): void {
    const readers = this.#batchInFlight?.readers ?? [];
    this.#store.failReads(why);
    this.#batchInFlight = undefined;
    for (const reader of readers) reader.failed(why);
  }

  /** Adds a read to the next batch. */
  add(reader: Reader): void {
    this.#waitingReaders.push(reader);
    this.#replica.wake();
  }

  /** Returns a unique id for a read index request. */
  newId(): number {
    return ++this.#lastId;
  }

  /** Seals the waiting reads as a batch, and asks for its index, if no batch is in flight. */
  start(now: number): void {
    if (!this.canStart) return;
    const { gatheredSince } = this.#store;
    const hasStoreReads = this.#store.sealReads();
    const readers = this.#waitingReaders.splice(0);
    if (!hasStoreReads && readers.length === 0) return;
    this.#batchInFlight = {
      id: this.newId(),
      since: Math.min(hasStoreReads ? gatheredSince : now, readers[0]?.since ?? now),
      hasStoreReads,
      readers,
      wantsTime: (hasStoreReads && this.#store.readsShowTime) || readers.some(({ showsTime }) => showsTime),
      isStale: false,
      requestedAt: now,
      open: true,
      index: undefined,
      leaderTime: undefined,
      awaitsTime: false,
      awaitsSince: undefined,
    };
    this.#requestReadIndex(this.#batchInFlight, now);
  }

  #requestReadIndex(batch: Batch, now: number): void {
    assert(batch === this.#batchInFlight, 'read barrier: a read index is requested for a batch that is not sealed');
    batch.requestedAt = now;
    batch.open = true;
    batch.index = undefined;
    batch.awaitsTime = false;
    const raft = this.#replica.consensus.raftForInput();
    batch.isStale = this.#allowsStaleRead(batch, raft?.leader ?? 0);
    if (batch.isStale) this.onReadIndex(batch.id, this.#store.applied, this.#store.logTime);
    else if (raft) raft.readIndex(batch.id);
    else this.onReadIndex(batch.id, -1, undefined);
  }

  /**
   * Whether a batch may skip the read index. With `--read stale`, the leader (if any) is asked only for the log time.
   * But a restarted node that has applied nothing yet needs a read index, or it would miss keys that are on its disk.
   */
  #allowsStaleRead({ wantsTime }: Batch, leader: NodeId): boolean {
    const { options, log, rejoining } = this.#replica;
    if (options.read !== 'stale' || (this.#store.applied === 0 && log.vote.starts > 1)) return false;
    return (!wantsTime || leader === 0) && !rejoining.refusesClients;
  }

  /** Receives Raft's read index, and the leader's log time. Without either, `repeat` asks again. */
  onReadIndex(id: number, index: number, leaderTime: number | undefined): void {
    const batch = this.#batchInFlight;
    if (batch?.id !== id || batch.index !== undefined) return;
    batch.open = false;
    if (index < 0 || leaderTime === undefined) return;
    batch.index = index;
    batch.leaderTime = leaderTime;
  }

  /**
   * Retries an unanswered request for a read index or a recent entry: after a pause, or at once with `force` (after a
   * leader change). With `force`, a batch that depends on log time requests a new index, because the new leader's log
   * time may be behind the old leader's.
   */
  repeat(now: number, force: boolean): void {
    const batch = this.#batchInFlight;
    if (batch === undefined || batch.open) return;
    if (!force && now - batch.requestedAt < this.#replica.options.heartbeatMs) return;
    if (batch.index === undefined || (force && batch.wantsTime)) this.#requestReadIndex(batch, now);
    else if (batch.awaitsTime) {
      batch.requestedAt = now;
      this.#replica.passingTime.requestRecentEntry();
    }
  }

  /**
   * Evaluates the batch if its index is applied, and answers the store's deferred reads. Returns true if work
   * is left for another loop iteration.
   */
  evaluate(now: number): boolean {
    assert(!this.#store.loading, 'read barrier: reads run on a partly loaded state');
    const batch = this.#batchInFlight;
    if (batch !== undefined && this.#isReady(batch, now)) {
      if (batch.hasStoreReads && !this.#store.evalReads(batch.isStale)) return true;
      assert(!batch.open && !this.#isBehind, 'read barrier: a batch passes before its read index is applied');
      this.#replica.meters.read(batch.since);
      this.#batchInFlight = undefined;
      for (const reader of batch.readers) reader.passed();
    }
    const { connections } = this.#replica.application;
    // Flush finished replies, especially to writes, before the next slice of listings and long replies.
    if (this.#store.deferredConnections > 0) {
      connections.flush();
      if (this.#pacing.pauses(now)) return false;
    }
    const hasMore = connections.hasSpace() && !this.#store.resumeReads();
    if (hasMore) this.#pacing.onFullSlice();
    return hasMore;
  }

  /** Whether the batch's index is applied, and the log time is recent enough for it. */
  #isReady(batch: Batch, now: number): boolean {
    const { applier, passingTime } = this.#replica;
    if (batch.index === undefined || !applier.canServeRead(batch.index)) return false;
    if (batch.wantsTime && !applier.awaitsChain && this.#store.logTime < batch.leaderTime! - passingTime.maxAgeMs) {
      if (!batch.awaitsTime) passingTime.requestRecentEntry();
      batch.awaitsTime = true;
      batch.awaitsSince ??= now;
      if (now - batch.awaitsSince >= recentEntryTimeoutMs) this.#staleTimeIndex = this.#store.applied;
      if (this.#staleTimeIndex !== this.#store.applied) return false;
    }
    batch.wantsTime = false;
    batch.awaitsTime = false;
    return true;
  }

  /** Fails reads that have waited since before `deadline`. */
  giveUp(deadline: number, hasLeader: boolean): void {
    const batch = this.#batchInFlight;
    if (batch === undefined || batch.since > deadline) return;
    if (batch.index !== undefined && this.#replica.applier.canServeRead(batch.index)) {
      // The index is applied, so do not fail the batch. Just stop waiting for a recent entry.
      if (batch.awaitsTime) this.#staleTimeIndex = this.#store.applied;
      return;
    }
    this.#replica.consensus.raft?.cancelRead(batch.id);
    this.#fail(hasLeader ? 'timeout' : 'no-leader');
  }

  /** Fails all reads, because the node is stopping. */
  stop(): void {
    this.#fail('stopping');
    if (this.#store.sealReads()) this.#store.failReads('stopping');
    for (const reader of this.#waitingReaders.splice(0)) reader.failed('stopping');
  }
}
