/**
 * Runs a long request on its worker thread, as a state machine over `Step`. It escalates so that contention cannot make
 * it fail:
 *
 * 1. Its first attempt is optimistic, and commits in one task with all of its checks. An attempt that only reads ends
 *    here, and an endless script blocks no writer.
 * 2. After a conflict, or once it has written many keys, it reserves what it has declared and read, and runs again.
 * 3. An attempt under a reservation, or with a large read set or many bytes, reserves its own footprint. Its thread
 *    checks its reads on a later state, the leader's watch covers all that came after that state, and the effects
 *    are committed as a chain.
 * 4. If keys that it reads expire meanwhile, it reads at the time of its commit. If it reads other keys each time, it
 *    reserves all keys.
 *
 * Invariant: only a conflict leads to another commit, so a request takes effect at most once. Only the attempt that
 * took effect has its messages in the result.
 */

import type { Thresholds } from '../../../core/config/options.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import { assert } from '../../../shared/base/assert.js';
import type { ExecutionContext } from '../../commands/keyspace.js';
import type { Limits } from '../../commands/limits.js';
import { mediumBytes } from '../../commands/replies/chunks.js';
import { Failure, type Reply, sizeOf } from '../../commands/replies/reply.js';
import type { Trace } from '../activity/trace.js';
import type { Forwarder } from '../forwarder.js';
import type { InternalErrors } from '../internal-errors.js';
import type { ClusterCursors } from '../listing/cluster-cursors.js';
import type { Reading } from '../reading.js';
import { type LongRequest, noWrites, partsOf, type Rechecked, type Result, watchConflictReply } from '../request.js';
import type { Server } from '../server.js';
import type { Attempt, Completion, ReadScope } from './attempt.js';
import { splitReplies } from './bulk.js';
import { anyButLocks, type Footprint } from './footprint.js';
import { ReservationHolder } from './holder.js';
import { attemptOnThread, callPinned } from './pinned-calls.js';
import type { Reservations } from './reservations.js';
import { contentionFailure } from './run-failure.js';
import { outOfMemory, type Worker } from './worker-pool.js';

export interface JobHost {
  readonly cursors: ClusterCursors;
  readonly forwarder: Forwarder;
  readonly internalErrors: InternalErrors;
  readonly limits: Limits;
  readonly reading: Reading;
  readonly replica: ReplicaApi;
  readonly reservations: Reservations;
  readonly server: Server;
  readonly thresholds: Omit<Thresholds, keyof Limits>;
}

type Step =
  /** `conflict`: the data that was read has changed, or the pinned state, reservation or leader was lost. */
  | { readonly state: 'running' | 'conflict' }
  /** `done` is the attempt to commit as a chain. Without it, the request runs again. */
  | { readonly state: 'reserving'; readonly done?: Completion }
  | { readonly state: 'checking' | 'committing'; readonly done: Completion }
  | { readonly state: 'uploading'; readonly done: Completion; readonly checked: Rechecked }
  | { readonly state: 'finished'; readonly result: Result | undefined };

const runningStep: Step = { state: 'running' };
const conflict: Step = { state: 'conflict' };
const finishedStep = (result: Result | undefined): Step => ({ state: 'finished', result });

const conflictsBeforeAllKeys = 5;
/**
 * The most conflicts that a request may have. Only leader changes, lost pinned states, or nodes that ignore
 * reservations cause this many.
 */
const maxConflicts = 20;
/** An attempt, its check and its upload take about this many times as long as the attempt alone. */
const leadTimeFactor = 1.3;

/** Reserves all keys except lock keys, so that locks can still be renewed. A lock that was read is added separately. */
const allKeysFootprint: Footprint = { seed: 0, hashes: new Float64Array(0), ranges: [['', '', anyButLocks]] };

const revokedFailure = new Failure(
  'NOPERM the permissions of this user changed while the request ran; nothing was done',
);

export class Job {
  readonly #executor: JobHost;
  readonly #trace: Trace;
  readonly #worker: Worker;
  readonly #mayReplyLong: boolean;
  /** All attempts share the random seed, so that they make the same server calls. */
  readonly #seed: number;
  /** The request, with the server call answers that its attempts have needed. */
  #request: LongRequest;
  /** The last attempt: its start on the monotonic clock, its duration, and the log time and index that it read at. */
  #lastAttempt = { since: 0, ms: 0, logTime: 0, index: 0 };
  /** What the last writing attempt has read. */
  #readScope: ReadScope | undefined;
  #holder: ReservationHolder | undefined;
  #conflicts = 0;

  constructor(executor: JobHost, request: LongRequest, trace: Trace, worker: Worker, mayReplyLong: boolean) {
    // A script may read much more than it returns, so only its finished reply can be measured.
    const stopsAtLongReply = !mayReplyLong && !partsOf(request.program).some((part) => 'source' in part);
    this.#executor = executor;
    this.#request = { ...request, stopsAtLongReply };
    this.#mayReplyLong = mayReplyLong;
    this.#trace = trace;
    this.#worker = worker;
    this.#seed = executor.replica.env.random.float();
  }

  /** Resolves with undefined, without any effect, if the reply is too long. Rejects with a Failure if refused. */
  async complete(): Promise<Result | undefined> {
    try {
      for (let step = runningStep; ; ) {
        if (step.state === 'finished') return step.result;
        if (step.state === 'running') step = await this.#run();
        else if (step.state === 'reserving') step = await this.#reserve(step.done);
        else if (step.state === 'checking') step = await this.#check(step.done);
        else if (step.state === 'uploading') step = await this.#upload(step.done, step.checked);
        else if (step.state === 'committing') step = await this.#commit(step.done);
        else step = await this.#prepareRetry();
      }
    } finally {
      this.#holder?.end();
    }
  }

  async #run(): Promise<Step> {
    const { reading, replica, server } = this.#executor;
    const { client } = this.#trace;
    const result = await reading.behindBarrier((now) =>
      this.#trace.timeRun(attemptOnThread(this.#executor, this.#worker, client, this.#beginAttempt(now))),
    );
    this.#lastAttempt.ms = replica.now() - this.#lastAttempt.since;
    // Fail if the permissions have changed, because an ACL change is acknowledged only once every node enforces it.
    if (replica.users.permissionsOf(client.identity) !== this.#request.permissions) throw revokedFailure;
    if (result.kind === 'lost') return conflict;
    const isReplyLong =
      result.kind === 'overrun' || (result.kind === 'done' && this.#sizeOf(result.reply) > mediumBytes);
    if (isReplyLong && !this.#mayReplyLong) return finishedStep(undefined);
    if (result.kind === 'overrun') throw outOfMemory;
    // An attempt that read at a future log time has a valid result only once that time is reached.
    if (result.kind === 'blocks' || result.kind === 'conflict') await this.#holder?.reachTime();
    if (result.kind === 'blocks') return finishedStep({ reply: null, messages: [], blocked: result.blocked });
    if (result.kind === 'conflict') return finishedStep({ reply: watchConflictReply, messages: [] });
    if (result.kind === 'asks') {
      const answers = await server.resolveServerCalls(result.serverCalls, this.#request.answers);
      this.#request = { ...this.#request, answers };
      return runningStep;
    }
    if (!this.#readScope?.hasFixedFootprint) this.#readScope = result.readScope;
    if (result.kind === 'large') return { state: 'reserving' };
    this.#trace.touched = result.touched;
    return { state: result.chain ? 'reserving' : 'committing', done: result };
  }

  /** The size of the reply that the client gets. An EXEC's joined text may hold both RESP2 and RESP3 encodings. */
  #sizeOf(reply: Reply): number {
    return this.#request.program.kind === 'exec' && typeof reply === 'string'
      ? splitReplies(reply).bytes
      : sizeOf(reply);
  }

  #beginAttempt(now: ExecutionContext): Attempt {
    const { replica, limits, thresholds } = this.#executor;
    const holder = this.#holder;
    const isReserved = holder !== undefined;
    const logTime = Math.max(now.logTime, isReserved && !holder.isLost ? holder.heldTime : 0);
    const aheadMs = logTime - now.logTime;
    this.#lastAttempt = { since: replica.now(), ms: 0, logTime, index: replica.store.applied };
    const reserving = { ...thresholds, isReserved, isAhead: aheadMs > 0 };
    const request = this.#request;
    const functions = Array.isArray(request.program) ? undefined : now.functions?.();
    return { request, functions, seed: this.#seed, logTime, wallTime: now.wallTime + aheadMs, limits, reserving };
  }

  async #reserve(done: Completion | undefined): Promise<Step> {
    const isFootprintReserved = await this.#reserveFootprint(this.#readScope!.footprint);
    if (!done) return runningStep;
    return isFootprintReserved ? { state: 'checking', done } : conflict;
  }

  /** Reserves a footprint. Returns false if the leader refuses it. */
  async #reserveFootprint(footprint: Footprint): Promise<boolean> {
    if (!this.#holder || this.#holder.isLost) {
      this.#holder?.end();
      this.#holder = new ReservationHolder(this.#executor, this.#trace);
      await this.#holder.take();
    }
    return this.#holder.add(footprint);
  }

  /** Validates the last attempt's reads against the current state. The leader watches for writes after that state. */
  async #check(done: Completion): Promise<Step> {
    const { store, applier, conditions } = this.#executor.replica;
    const { footprint, hasFixedFootprint } = this.#readScope!;
    const { index, logTime } = this.#lastAttempt;
    assert(this.#holder!.footprints.has(footprint), 'reservation: reads are checked before they are watched');
    if (hasFixedFootprint) {
      const untilTime = Math.min(done.readScope!.earliestDeadline, Number.MAX_SAFE_INTEGER);
      return { state: 'uploading', done, checked: { index, fromTime: logTime, untilTime } };
    }
    return this.#executor.reading.again(async (now): Promise<Step> => {
      // Wait until the entry is fully applied. Until then, the earliest deadline ignores keys that it has expired.
      if (applier.isBusy && footprint.ranges.length > 0) {
        await conditions.until(() => !applier.isBusy, 1_000);
        return { state: 'checking', done };
      }
      const fromTime = Math.max(now.logTime, logTime);
      const checked = { index: store.applied, fromTime, untilTime: Math.max(this.#earliestDeadline, fromTime + 1) };
      const { kind } = await callPinned(this.#executor, this.#worker, fromTime);
      return kind === 'done' ? { state: 'uploading', done, checked } : conflict;
    });
  }

  async #upload(done: Completion, checked: Rechecked): Promise<Step> {
    const [holder, { logTime }, { pieces, ...sums }] = [this.#holder!, this.#lastAttempt, done.chain!];
    assert(checked.fromTime >= logTime, 'reservation: an attempt would commit before the time at which it has read');
    const chain = { ...checked, reservation: holder.id, footprints: holder.footprints.size, pieces: pieces.length };
    if (!(await holder.upload(pieces, logTime))) return conflict;
    await holder.reachTime();
    return { state: 'committing', done: { ...done, commit: { ...noWrites, ...sums, chain } } };
  }

  async #commit({ reply, messages, flushes, commit }: Completion): Promise<Step> {
    const { client, call } = this.#trace;
    if (!commit && !call.sequenced) return finishedStep({ reply, messages });
    const task = { ...(commit ?? noWrites), sequenced: call.sequenced, messages, call, flushes };
    const answer = await this.#executor.forwarder.commit(task, reply, client);
    return answer === undefined
      ? conflict
      : finishedStep({ reply: answer, messages: answer === reply ? messages : [] });
  }

  /** Reserves keys, and perhaps the log time, so that the next attempt meets no conflict. */
  async #prepareRetry(): Promise<Step> {
    const { replica } = this.#executor;
    if (++this.#conflicts >= maxConflicts) throw contentionFailure;
    const hasPersistentConflicts = this.#conflicts >= conflictsBeforeAllKeys;
    const scope = this.#readScope;
    const footprint = hasPersistentConflicts && !scope?.hasFixedFootprint ? allKeysFootprint : scope?.footprint;
    if (!footprint || !(await this.#reserveFootprint(footprint)) || !scope || scope.hasFixedFootprint)
      return runningStep;
    const leadMs = Math.ceil(leadTimeFactor * this.#lastAttempt.ms) + 20;
    const commitTime = this.#lastAttempt.logTime + (replica.now() - this.#lastAttempt.since) + leadMs;
    if (this.#holder!.heldTime !== 0 || this.#earliestDeadline <= commitTime) await this.#holder!.holdTime(leadMs);
    return runningStep;
  }

  /** A log time before which no key that the last attempt has read or listed expires. */
  get #earliestDeadline(): number {
    const { footprint, earliestDeadline } = this.#readScope!;
    const listedDeadline = footprint.ranges.length > 0 ? this.#executor.replica.store.earliestDeadline : undefined;
    return Math.min(earliestDeadline, listedDeadline ?? Number.MAX_SAFE_INTEGER);
  }
}
