/**
 * Reads of the store by the node itself. They wait behind the read barrier, and then run in the node's loop, a slice
 * at a time and never while a snapshot is being loaded. They see the log time of the last applied entry, as the
 * kernel's reads do: so a key that one read has found expired never comes back.
 */

import type { Thresholds } from '../../core/config/options.js';
import type { ReplicaApi } from '../../core/replica/api.js';
import { type Allowed, type ExecutionContext, Keyspace } from '../commands/keyspace.js';
import type { Limits } from '../commands/limits.js';
import { budgetedBytes } from '../commands/replies/chunks.js';
import { encodeFor } from '../commands/replies/line-reply.js';
import { sizeOf } from '../commands/replies/reply.js';
import type { Hits } from './caches/hits.js';
import { acceptsStale, showsTime } from './calls.js';
import { refusedFor } from './errors.js';
import { type Call, noProgress, noteCost, type Progress, type Run } from './request.js';
import type { ReplyPool, Server } from './server.js';
import { runCall, Slice } from './slice.js';

interface Dependencies {
  readonly hits: Hits;
  readonly replica: ReplicaApi;
  readonly server: Server;
  readonly thresholds: Omit<Thresholds, keyof Limits>;
  contextAt(logTime: number, wallTime: number): ExecutionContext;
}

type Read<T> = (context: ExecutionContext, slice: Slice) => T;

interface Job {
  readonly read: Read<void>;
  readonly reject: (error: unknown) => void;
}

const isPool = (outcome: unknown): outcome is ReplyPool => outcome instanceof Object && 'blockedMs' in outcome;

export class Reading {
  readonly #executor: Dependencies;
  /** The reads that have passed the read barrier. */
  #readyJobs: Job[] = [];
  #isStopped = false;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  /** Reads once this node has applied all that was committed before. Rejects with a Failure. */
  behindBarrier<T>(read: Read<T>, showsTime = true): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#isStopped) throw refusedFor('stopping');
      this.#executor.replica.reads.add({
        since: this.#executor.replica.now(),
        showsTime,
        passed: () => this.#readyJobs.push({ read: (...args) => resolve(read(...args)), reject }),
        failed: (why) => reject(refusedFor(why)),
      });
    });
  }

  /** Queues another read for a request that has already passed the read barrier, or needs none. */
  again<T>(read: Read<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#isStopped) throw refusedFor('stopping');
      this.#readyJobs.push({ read: (...args) => resolve(read(...args)), reject });
      this.#executor.replica.wake();
    });
  }

  /** Runs a slice of the ready reads. Returns false if there were none. */
  proceed(): boolean {
    if (this.#readyJobs.length === 0) return false;
    const { store, consensus, workClock } = this.#executor.replica;
    const context = this.#executor.contextAt(store.logTime, consensus.logTime.wallAt(store.applied));
    const slice = new Slice(workClock, this.#executor.thresholds);
    let finishedCount = 0;
    for (; finishedCount < this.#readyJobs.length && !slice.isOver; finishedCount++) {
      const { read, reject } = this.#readyJobs[finishedCount]!;
      try {
        read(context, slice);
      } catch (error) {
        reject(error);
      }
      slice.count(0);
    }
    this.#readyJobs = this.#readyJobs.slice(finishedCount);
    return true;
  }

  /** Executes a run's calls up to the first write. If the reply pool is full, retries once the pool has space. */
  async run(run: Run, permissions: Allowed): Promise<Progress> {
    const read: Read<Progress | ReplyPool> = (executionContext, slice) =>
      this.#runCalls(run, permissions, executionContext, slice);
    const calls = run.tasks as readonly Call[];
    const isStale = calls.every(acceptsStale) && !this.#executor.replica.rejoining.refusesClients;
    const outcome = await (isStale ? this.again(read) : this.behindBarrier(read, calls.some(showsTime)));
    return isPool(outcome) ? this.retryUntilSpace(read, outcome) : outcome;
  }

  /** Runs a read that has passed the barrier. If it returns a full reply pool, it is retried once there is space. */
  async retryUntilSpace<T>(read: Read<T | ReplyPool>, fullPool?: ReplyPool): Promise<T> {
    let outcome = fullPool ?? (await this.again(read));
    while (isPool(outcome)) {
      const pool = outcome;
      for (const blockedMsAtStart = pool.blockedMs; outcome === pool; ) {
        await pool.space(blockedMsAtStart);
        outcome = await this.again((executionContext, slice) =>
          pool.hasSpace() ? read(executionContext, slice) : pool,
        );
      }
    }
    return outcome;
  }

  /** Runs the calls. Returns a reply pool instead if the first reply must wait for space in it. */
  #runCalls(
    { client, encoding, tasks }: Run,
    permissions: Allowed,
    executionContext: ExecutionContext,
    slice: Slice,
  ): Progress | ReplyPool {
    const { memory } = this.#executor.server.connections;
    const keyspace = new Keyspace(this.#executor.hits.source, executionContext);
    keyspace.allowsOptionalWrites = !this.#executor.replica.freeSpace.refuses;
    keyspace.baseRevision = () => this.#executor.replica.store.stats().revision;
    keyspace.nextRevision = () => keyspace.baseRevision!() + 1;
    const progress = noProgress();
    let totalBytes = 0;
    for (const call of tasks as readonly Call[]) {
      if (call.sequenced) return { ...progress, stop: 'writes' };
      const result = runCall(call, permissions, keyspace, slice, encoding);
      if ('stop' in result) return result.optional ? { ...progress, stop: 'writes' } : { ...progress, ...result };
      const { wipes, effects, events } = result.changes;
      if (wipes || effects.length > 0 || events !== '') return { ...progress, stop: 'writes' };
      const reply = encoding ? encodeFor(encoding, result.reply, result.changes.messages.length === 0) : result.reply;
      const bytes = typeof reply === 'string' ? reply.length : sizeOf(reply);
      // Count reply bytes against the slice, because long replies stay in memory until the slice ends.
      slice.count(bytes >> 2);
      totalBytes += bytes;
      const pool = totalBytes >= budgetedBytes && memory.poolOfReply(totalBytes);
      if (pool && !pool.hasSpace()) return progress.replies.length > 0 ? progress : pool;
      const undeclaredKeys = client?.isTracking && result.cost?.undeclaredKeys;
      if (undeclaredKeys) this.#executor.server.tracking.scriptHasRead(client, undeclaredKeys);
      noteCost(progress, result.cost);
      progress.replies.push(reply);
      for (const message of result.changes.messages) progress.messages.push(message);
      if (slice.isOver) break;
    }
    return progress;
  }

  stop(): void {
    this.#isStopped = true;
    for (const { reject } of this.#readyJobs.splice(0)) reject(refusedFor('stopping'));
  }
}
