/**
 * The leader ends etcd's leases (src/execution/commands/etcd/leases.ts) at the end of its rounds, each in one revision.
 * A thread deletes the keys of a lease that has too many for a round.
 *
 * Invariants:
 * - No lease ends within its TTL after the start of a term or the end of an outage, as in etcd. One record says so for
 *   all of them, and it is written before any lease is examined.
 * - A lease that falls due while the log stands still gets as much time again, in which its renewals can arrive.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { be64, HISTORY_KEY, refreshKey } from '../../../core/store/history.js';
import { Quarters } from '../../../core/store/reserve.js';
import type { Timer } from '../../../shared/env/env.js';
import { LOCAL_USER } from '../../../shared/protocol/local-admin.js';
import { forgetCost, takeDeferredCost } from '../../budget/deferred-cost.js';
import { bufferWrites } from '../../commands/etcd/evaluate.js';
import {
  allEnded,
  allLeases,
  dueAt,
  end,
  extend,
  findLease,
  leaseIn,
  maxRoundBytes,
  refreshedAt,
  type Write,
} from '../../commands/etcd/leases.js';
import { Past, Present } from '../../commands/etcd/view.js';
import type { StoredRange } from '../../commands/history/reader.js';
import type { Changes, Keyspace } from '../../commands/keyspace.js';
import type { Reply } from '../../commands/replies/reply.js';
import { type Client, newClient } from '../client.js';
import type { Call } from '../request.js';
import { Slice } from '../slice.js';

interface Dependencies {
  readonly dispatcher: { executeCall(client: Client, call: Call): Promise<Reply> };
  readonly replica: ReplicaApi;
}

const checkIntervalMs = 200;
/** Without leases. It is shorter than the shortest TTL. */
const idleIntervalMs = 1_000;
const leasesPerRound = 500;

export class LeaseKeeper {
  readonly #executor: Dependencies;
  /** Whether a prefix was ever declared. Otherwise there are no leases, and their keys may belong to users. */
  #isOn: boolean | undefined;
  #timer: Timer | undefined;
  #isStopped = false;
  #isDue = false;
  #isReleasing = false;
  /** The log time since which this node has served as the leader of a term. */
  #serving: { readonly term: number; readonly since: number } | undefined;
  /** The log time at which the log was last seen to move or to be applied, and its applied index then. */
  #progress = { logTime: 0, applied: 0 };
  /** The last stall: until the log time `until`, leases end this much later. */
  #delay = { ms: 0, until: 0 };

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  /** Whether a round should begin. */
  get isDue(): boolean {
    return this.#isDue && this.#leads;
  }

  get #leads(): boolean {
    const { raft, snapshots, store } = this.#executor.replica;
    if (raft?.role !== 'leader' || snapshots.loading || this.#isStopped) return false;
    this.#isOn ??= store.system(HISTORY_KEY) !== undefined;
    return this.#isOn;
  }

  get hasLeases(): boolean {
    return this.#leads && this.#first(allLeases) !== undefined;
  }

  #first([from, to]: StoredRange): string | undefined {
    return this.#executor.replica.store.keys(from, to, 1, 0)[0];
  }

  #servingSince(logTime: number): number {
    const { term } = this.#executor.replica.raft!;
    if (this.#serving?.term !== term) {
      this.#serving = { term, since: logTime };
      this.#progress = { logTime, applied: 0 };
      this.#delay = { ms: 0, until: 0 };
    }
    return this.#serving.since;
  }

  /** The latest deadline that counts at this log time. */
  #dueUntil(logTime: number): number {
    const { store, raft } = this.#executor.replica;
    const stalledMs = logTime - this.#progress.logTime;
    if (stalledMs > 2 * checkIntervalMs && logTime + stalledMs > this.#delay.until)
      this.#delay = { ms: 2 * stalledMs, until: logTime + stalledMs };
    const { applied } = store;
    if (applied !== this.#progress.applied || applied === raft!.lastIndex) this.#progress = { logTime, applied };
    return logTime < this.#delay.until ? Math.max(0, logTime - this.#delay.ms) : logTime;
  }

  /** Called when the declarations may have changed. */
  refresh(): void {
    this.#isOn = undefined;
  }

  /** Called when the leader has counted an outage. */
  resume(): void {
    this.#serving = undefined;
    this.#check();
  }

  /** To be called at the end of each loop iteration. */
  tick(): void {
    if (this.#timer || !this.#leads) return;
    const { env, guard } = this.#executor.replica;
    this.#timer = env.timers.after(this.#check() ? checkIntervalMs : idleIntervalMs, () => {
      this.#timer = undefined;
      guard(() => this.tick());
    });
  }

  /** Returns whether there are leases. */
  #check(): boolean {
    const { store, consensus, raft, freeSpace, wake } = this.#executor.replica;
    if (!this.#leads || consensus.pendingOutageMs > 0) return true;
    const logTime = consensus.logTime.now(raft!.term);
    const isStale = refreshedAt(new Past(store, [], 0, 0)) < this.#servingSince(logTime);
    const { hasLeases } = this;
    const due = dueAt(this.#dueUntil(logTime));
    forgetCost();
    this.#release();
    this.#isDue = hasLeases && freeSpace.accepted.deletionBytes > 0 && (isStale || this.#first(due) !== undefined);
    if (this.#isDue) wake();
    return hasLeases;
  }

  /** After a failure, the next check tries again. */
  #release(): void {
    const { dispatcher, replica } = this.#executor;
    const ended = this.#isReleasing || replica.store.kind === 'js' ? undefined : this.#first(allEnded);
    if (ended === undefined) return;
    this.#isReleasing = true;
    const client = newClient(0, replica.address, 0, 'line', { user: LOCAL_USER, isProved: true });
    void dispatcher
      .executeCall(client, { program: { kind: 'etcd', request: ['release', leaseIn(ended)] } })
      .then(() => {
        this.#isReleasing = false;
      });
  }

  /** Passes one slice of requests to `accept`, which returns false if it has undone one. */
  endLeases(keyspace: Keyspace, accept: (changes: Changes) => boolean): void {
    if (!this.isDue) return;
    const { store, workClock } = this.#executor.replica;
    const slice = new Slice(workClock);
    const request = (writesOf: (view: Past) => readonly Write[]): boolean => {
      keyspace.begin('all');
      keyspace.grant(Quarters.sessions);
      bufferWrites(keyspace, writesOf(new Present(keyspace)));
      slice.count(takeDeferredCost());
      return accept(keyspace.finish());
    };
    this.#isDue = false;
    const since = this.#servingSince(keyspace.logTime);
    if (!request((view) => (refreshedAt(view) < since ? [[refreshKey, be64(since)]] : []))) return;
    // The store in TypeScript has no threads.
    const maxBytes = store.kind === 'js' ? Number.POSITIVE_INFINITY : maxRoundBytes;
    const dueUntil = this.#dueUntil(keyspace.logTime);
    const dueKeys = store.keys(...dueAt(dueUntil), leasesPerRound, 0);
    let hasProgress = false;
    for (const key of dueKeys) {
      if (slice.isOver) break;
      const writesOf = (view: Past): Write[] => {
        const lease = findLease(view, leaseIn(key));
        if (!lease) return [];
        return lease.deadline > dueUntil ? extend(lease, lease.deadline) : end(view, lease, maxBytes).writes;
      };
      if (request(writesOf)) hasProgress = true;
    }
    this.#isDue = hasProgress && (slice.isOver || dueKeys.length === leasesPerRound);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }
}
