/**
 * The leader deletes expired hash fields at the start of its rounds, and begins a round when some expire.
 *
 * The store does not know the deadlines of fields, so the leader keeps a *schedule* of the hashes with the earliest
 * deadlines. It inspects each hash that its rounds have written, once they are applied. A *sweep* over all keys, in
 * slices, fills the schedule at the start of a term, and again when it has dropped hashes and is half empty.
 *
 * Invariant: a hash with deadlines is in the schedule, or waits for its inspection, or lies ahead of the sweep, or has
 * none before the schedule's horizon. The schedule may also have keys that plain entries have deleted.
 *
 * No value that a client sees depends on this file: commands delete the expired fields that they touch.
 */

import type { Proposal } from '../../../core/raft/types.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import { ValueType } from '../../../core/store/collections.js';
import { EffectReader, readRound } from '../../../core/store/rounds.js';
import { SKIPPED_KEYS } from '../../../core/store/store.js';
import { assert } from '../../../shared/base/assert.js';
import type { Timer } from '../../../shared/env/env.js';
import { clientKey, databaseOf } from '../../../shared/protocol/databases.js';
import { addCost, forgetCost, takeDeferredCost } from '../../budget/deferred-cost.js';
import { Contents, hasSideTree } from '../../commands/collections/collection.js';
import type { PageSpace } from '../../commands/collections/pages.js';
import { earliestDeadline } from '../../commands/fields/deadlines.js';
import { expireEarliest, openHash } from '../../commands/fields/hash.js';
import type { Changes, Keyspace } from '../../commands/keyspace.js';
import type { Limits } from '../../commands/limits.js';
import type { InternalErrors } from '../internal-errors.js';
import type { EncodedEffects } from '../long/commit.js';
import type { Reservations } from '../long/reservations.js';
import { Slice } from '../slice.js';
import { Schedule } from './schedule.js';

interface Dependencies {
  readonly internalErrors: InternalErrors;
  readonly limits: Limits;
  readonly replica: ReplicaApi;
  readonly reservations: Reservations;
  readonly rounds: { readonly canProceed: boolean };
}

const never = Number.POSITIVE_INFINITY;
/** The schedule's memory limit, enough for about 100,000 hashes. */
const maxScheduleBytes = 16 * 1024 ** 2;
/** The maximum number of pages per hash in which one round deletes expired fields. */
const maxPagesPerHash = 256;
/** Minimum time between expiry rounds, because plain entries must wait for each round. */
const minRoundGapMs = 10;
/** Retry delay for a hash that is reserved, or whose removal was not appended. */
const retryMs = 250;
/** Pause between the slices of a sweep, which leaves most of the thread's time to clients. */
const sweepPauseMs = 4;
const longestTimerMs = 3_600_000;
const keysPerSweepPage = 128;
const stepsPerKey = 150;

/** Keys to inspect once the entry at `index` is applied. */
interface PendingInspection {
  readonly index: number;
  readonly keys: string[];
  readonly effects: EffectReader[];
}

/** The leader's expiry state for one term. */
interface Leadership {
  readonly term: number;
  readonly schedule: Schedule;
  readonly written: PendingInspection[];
  /** The sweep resumes at key `from`, once entry `index` is applied and monotonic time `resumesAt` is reached. */
  sweep: { from: string; readonly index: number; resumesAt: number } | undefined;
  /** The log time of the last round that found expired fields. */
  removedAt: number;
}

export class FieldExpiry {
  readonly #executor: Dependencies;
  readonly #pages: PageSpace;
  #leadership: Leadership | undefined;
  #timer: { readonly handle: Timer; readonly at: number } | undefined;
  #isStopped = false;

  constructor(executor: Dependencies) {
    const { store, env } = executor.replica;
    const rejectWrite = () => assert(false, 'fields: an inspection writes');
    this.#executor = executor;
    this.#pages = { page: (key) => store.page(key), putPage: rejectWrite, putTrash: rejectWrite, random: env.random };
  }

  /** Returns this term's expiry state, or undefined if this node is not the leader. */
  #currentLeadership(): Leadership | undefined {
    const { raft, snapshots, options } = this.#executor.replica;
    if (raft?.role !== 'leader' || snapshots.loading || this.#isStopped) this.#leadership = undefined;
    else if (this.#leadership?.term !== raft.term) {
      const schedule = new Schedule(Math.min(maxScheduleBytes, (options.memoryBytes ?? never) / 64));
      const sweep = { from: '', index: raft.lastIndex, resumesAt: 0 };
      this.#leadership = { term: raft.term, schedule, written: [], sweep, removedAt: -minRoundGapMs };
    }
    return this.#leadership;
  }

  /** The time until the next field expiry round should begin. */
  #waitMs({ schedule: { firstTime }, removedAt, term }: Leadership): number {
    const { consensus, freeSpace } = this.#executor.replica;
    if (firstTime === never || freeSpace.accepted.deletionBytes === 0) return never;
    return firstTime <= removedAt ? 0 : Math.max(firstTime, removedAt + minRoundGapMs) - consensus.logTime.now(term);
  }

  get isDue(): boolean {
    const leadership = this.#currentLeadership();
    return leadership !== undefined && this.#waitMs(leadership) <= 0;
  }

  /** Whether this node leads, and has deleted the fields that had expired at `logTime`. */
  isSettledAt(logTime: number): boolean {
    const leadership = this.#currentLeadership();
    if (!leadership) return false;
    const { schedule, written, sweep, removedAt } = leadership;
    return (
      !sweep && written.length === 0 && Math.min(schedule.firstTime, schedule.horizon) > Math.max(logTime, removedAt)
    );
  }

  /** Whether any field may have a TTL. Drops deleted keys from the schedule, so that the cluster can become idle. */
  mayHaveDeadlines(): boolean {
    const leadership = this.#currentLeadership();
    if (!leadership) return false;
    const { schedule } = leadership;
    for (const slice = this.#newSlice(); schedule.firstKey !== undefined; schedule.delete(schedule.firstKey))
      if (slice.isOver || this.#earliestDeadlineOf(schedule.firstKey, slice) !== never) return true;
    return leadership.sweep !== undefined;
  }

  // In rounds

  /** Yields one slice of changes that delete expired fields. The caller keeps or undoes each before the next. */
  *removals(keyspace: Keyspace): Generator<Changes> {
    const leadership = this.#currentLeadership();
    const { logTime } = keyspace;
    if (!leadership || leadership.schedule.firstTime > logTime) return;
    const { schedule } = leadership;
    leadership.removedAt = logTime;
    for (const slice = this.#newSlice(); schedule.firstTime <= logTime && !slice.isOver; ) {
      const key = schedule.firstKey!;
      if (this.#inspect(leadership, key, slice) > logTime) continue;
      // A provisional retry time. The inspection after a successful removal replaces it.
      schedule.set(key, logTime + retryMs);
      if (this.#executor.reservations.keys?.hasKey(key)) continue;
      const changes = this.#remove(keyspace, key);
      slice.spend(takeDeferredCost());
      if (changes) yield changes;
      else schedule.delete(key);
    }
  }

  /** Deletes a hash's expired fields. Returns undefined for a damaged hash, so that it cannot crash every leader. */
  #remove(keyspace: Keyspace, key: string): Changes | undefined {
    const { deletionBytes } = this.#executor.replica.freeSpace.accepted;
    const hasDatabases = keyspace.limits.databases === 'on';
    keyspace.begin('all', undefined, hasDatabases ? databaseOf(key) : 0);
    try {
      const hash = openHash(keyspace, hasDatabases ? clientKey(key) : key);
      expireEarliest(keyspace, hash, Math.min(maxPagesPerHash, deletionBytes / 8_192));
      return keyspace.finish();
    } catch (error) {
      keyspace.undo();
      this.#executor.internalErrors.report(error);
      return undefined;
    }
  }

  /** Queues the hashes that a request wrote for inspection. A long request supplies `encoded` effects or `pieces`. */
  written(
    { headWithoutSide }: Keyspace,
    { effects }: Changes,
    encoded?: EncodedEffects,
    pieces?: readonly Proposal[],
  ): void {
    const leadership = this.#leadership;
    if (!leadership) return;
    const { schedule } = leadership;
    for (const { key, value, type } of effects)
      if (schedule.has(key) || (type === ValueType.hash && value !== headWithoutSide && hasSideTree(value!)))
        this.#inspectionAfter(0).keys.push(key);
    if (encoded) this.#inspectionAfter(0).effects.push(new EffectReader(encoded.effects));
    if (pieces)
      for (const { record } of pieces)
        this.#inspectionAfter(pieces.length).effects.push(new EffectReader(readRound(record)!.effects));
  }

  /** The list of keys to inspect once the next round and `pieces` further entries are applied. */
  #inspectionAfter(pieces: number): PendingInspection {
    const { written } = this.#leadership!;
    const index = this.#executor.replica.store.applied + 1 + pieces;
    if (written.at(-1)?.index !== index) written.push({ index, keys: [], effects: [] });
    return written.at(-1)!;
  }

  // Between rounds

  /** Inspects a slice of the hashes that applied rounds have written. Returns whether more of them wait. */
  applied(): boolean {
    const leadership = this.#currentLeadership();
    if (!leadership?.written.length) return false;
    const { written } = leadership;
    for (const slice = this.#newSlice(); written[0] && written[0].index <= this.#executor.replica.store.applied; ) {
      if (slice.isOver) return true;
      const { keys, effects } = written[0];
      const [effect] = effects;
      if (keys.length > 0) this.#inspect(leadership, keys.pop()!, slice);
      else if (!effect) written.shift();
      else if (!effect.next()) effects.shift();
      else if (effect.type === ValueType.hash) this.#inspect(leadership, effect.key, slice);
      slice.spend(20);
    }
    return false;
  }

  /** To be called at the end of each loop iteration. */
  tick(): void {
    const leadership = this.#currentLeadership();
    if (!leadership) return;
    const { replica, rounds } = this.#executor;
    if (this.applied()) replica.wake();
    this.#sweep(leadership);
    const waitMs = this.#waitMs(leadership);
    if (waitMs > 0) this.#wakeIn(waitMs);
    else if (rounds.canProceed) replica.wake();
  }

  #sweep(leadership: Leadership): void {
    const { replica } = this.#executor;
    const { schedule } = leadership;
    if (!leadership.sweep && schedule.horizon !== never && schedule.isHalfEmpty) {
      leadership.sweep = { from: '', index: 0, resumesAt: 0 };
      schedule.horizon = never;
    }
    const { sweep } = leadership;
    if (!sweep || replica.store.applied < sweep.index) return;
    // Pause the sweep while expiry is behind. A full schedule would drop expired hashes, forcing another sweep.
    if (!schedule.isHalfEmpty && schedule.firstTime <= leadership.removedAt) return;
    if (replica.now() >= sweep.resumesAt) {
      for (const slice = this.#newSlice(); leadership.sweep && !slice.isOver; ) {
        const resumeKey = this.#sweepPage(leadership, sweep.from, slice);
        if (resumeKey === undefined) leadership.sweep = undefined;
        else sweep.from = resumeKey;
      }
      sweep.resumesAt = replica.now() + sweepPauseMs;
    }
    if (leadership.sweep || schedule.horizon !== never) this.#wakeIn(sweepPauseMs);
  }

  /** Inspects the next `keysPerSweepPage` keys. Returns the key to resume at, or undefined at the end. */
  #sweepPage(leadership: Leadership, from: string, slice: Slice): string | undefined {
    const { store } = this.#executor.replica;
    let resumeKey: string | undefined;
    const keys = store.keys(from, '', keysPerSweepPage, store.logTime, (after) => {
      resumeKey = after;
      slice.spend(4 * SKIPPED_KEYS);
      return true;
    });
    for (const key of keys) this.#inspect(leadership, key, slice);
    return keys.length === keysPerSweepPage ? `${keys.at(-1)}\0` : resumeKey;
  }

  /** Updates a key's schedule entry, and returns its earliest field deadline. */
  #inspect({ schedule, removedAt }: Leadership, key: string, slice: Slice): number {
    const deadline = this.#earliestDeadlineOf(key, slice);
    if (deadline === never || deadline > Math.max(schedule.horizon, removedAt)) schedule.delete(key);
    // Schedule no earlier than the last removal, so that a hash with many expired fields cannot starve other hashes.
    else schedule.set(key, Math.max(deadline, removedAt));
    return deadline;
  }

  #earliestDeadlineOf(key: string, slice: Slice): number {
    const { store } = this.#executor.replica;
    addCost(stepsPerKey + key.length);
    try {
      const head = store.typeOf(key, store.logTime) === ValueType.hash && store.read(key, store.logTime)!.value;
      return head && hasSideTree(head) ? earliestDeadline(new Contents(this.#pages, head)) : never;
    } catch (error) {
      this.#executor.internalErrors.report(error);
      return never;
    } finally {
      slice.spend(takeDeferredCost());
    }
  }

  #newSlice(): Slice {
    forgetCost();
    return new Slice(this.#executor.replica.workClock);
  }

  /** Schedules a wake-up in `ms`, unless an earlier wake-up is pending. Each `tick` schedules the next. */
  #wakeIn(ms: number): void {
    if (ms === never) return;
    const { replica } = this.#executor;
    const at = replica.now() + ms;
    if (this.#timer && this.#timer.at <= at + 1) return;
    this.#timer?.handle.cancel();
    const handle = replica.env.timers.after(Math.min(ms, longestTimerMs), () => {
      this.#timer = undefined;
      replica.wake();
    });
    this.#timer = { handle, at };
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.handle.cancel();
  }
}
