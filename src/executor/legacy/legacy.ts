/**
 * Writes while the cluster's data version has no rounds, as during a rolling upgrade. Every request that writes runs
 * optimistically: first on the node's own thread, and on another one if it is too long. It commits with an entry that
 * members of data version 5 can apply (operations.ts). After a conflict it backs off, until the request time-out.
 *
 * Collections, and the sessions of the executor, need rounds. They are refused.
 */

import type { Failure } from '../../commands/replies/reply.js';
import { ROUND_VERSION } from '../../store/rounds.js';
import { CommandOutcome, defaultLimits, MAX_RECORD_BYTES } from '../../store/store.js';
import { failure, refusedFor, tooLarge, unknownFor, writeLost } from '../errors.js';
import type { Executor } from '../executor.js';
import { failed } from '../forwarder.js';
import { Admission, stopping } from '../long/admission.js';
import { type Attempt, attempt, type Completion, type RunResult } from '../long/attempt.js';
import type { Job } from '../long/job.js';
import type { TryOnce } from '../long/long-requests.js';
import { contended } from '../long/run-failure.js';
import { noProgress, type Progress, type Result, type Run } from '../request.js';
import { shortBudget } from '../run-request.js';
import type { WritePath } from '../write-path.js';
import { operationsOf } from './operations.js';

/** The oldest data version that can apply the entries of operations.ts. */
const minVersion = 5;
const minTries = 3;
const maxBackOffMs = 100;

export class LegacyWrites implements WritePath {
  readonly triesLocally = true;
  readonly format = 'entry';
  readonly #executor: Executor;
  /** Of the requests that run on the node's thread. */
  readonly #admission: Admission;
  #isStopped = false;

  constructor(executor: Executor) {
    const { env, peers, options } = executor.replica;
    this.#executor = executor;
    this.#admission = new Admission(env.timers, Number.POSITIVE_INFINITY, options.requestTimeoutMs);
    // Members of an earlier release ask the leader to run a script (0: it has not), and for a write lease (1: go on).
    peers.on('run', () => 0);
    peers.on('turn', () => 1);
  }

  get isInForce(): boolean {
    return this.#executor.replica.versions.active < ROUND_VERSION;
  }

  submit(run: Run): Progress {
    const first = { ...run, tasks: run.tasks.slice(0, 1) };
    return first.tasks[0]!.sequenced ? failed(first, failure('oldVersion')) : noProgress('overrun');
  }

  async submitCommit(): Promise<Failure> {
    return failure('oldVersion');
  }

  runInline(job: Job, keys: readonly string[], tryOnce: TryOnce): Promise<Result | 'overrun'> | 'overrun' {
    if (job.sequenced) throw failure('oldVersion');
    if (job.request.bulk !== undefined) return 'overrun';
    const { replica, cursors } = this.#executor;
    // The data version may have risen meanwhile, and only a thread can run under a reservation.
    const runner = (one: Attempt): RunResult =>
      one.reserving ? { kind: 'overrun' } : attempt(one, replica.store, { cursors }, shortBudget(replica.workClock));
    const once = () => tryOnce(runner);
    return this.#admission.run(keys, async () => {
      let result = await once();
      for (let conflicts = 1; result === undefined; conflicts++) result = await this.retry(job, conflicts, once);
      return result;
    });
  }

  /** Waits for a random time first, so that nodes do not meet again. */
  async retry<T>({ since }: Job, conflicts: number, once: () => Promise<T>): Promise<T> {
    const { replica } = this.#executor;
    const { env, options } = replica;
    if (conflicts >= minTries && replica.now() - since >= options.requestTimeoutMs) throw contended;
    const ms = env.random.float() * Math.min(2 ** conflicts, maxBackOffMs);
    await new Promise<void>((resolve) => env.timers.after(ms, resolve));
    return once();
  }

  async commit(job: Job, { reply, messages, writes }: Completion): Promise<Result | undefined> {
    if (!writes) return { reply, messages };
    const { replica } = this.#executor;
    if (replica.versions.active < minVersion) throw failure('oldVersion');
    const operations = operationsOf(
      writes,
      Math.max(replica.store.logTime, job.runTime + replica.now() - job.runSince),
    );
    if (operations.length > MAX_RECORD_BYTES - defaultLimits.maxEntry) throw tooLarge;
    const outcome = await this.#propose(operations);
    if (outcome === CommandOutcome.conflict) return undefined;
    if (outcome === CommandOutcome.outOfMemory) throw failure('outOfMemory');
    if (outcome === CommandOutcome.refused) throw tooLarge;
    return { reply, messages };
  }

  #propose(operations: Uint8Array): Promise<CommandOutcome> {
    const { replica } = this.#executor;
    if (this.#isStopped) throw stopping;
    if (replica.store.loading) return Promise.resolve(CommandOutcome.conflict);
    const entry = replica.store.sealOperations(operations);
    return new Promise((resolve, reject) => {
      replica.outbox.add(entry, replica.now(), {
        givenUp: (why, mayHaveLeft) => reject(mayHaveLeft ? unknownFor(why) : refusedFor(why)),
        // Without an outcome, the entry is part of a loaded snapshot.
        decided: (outcome) => (outcome === undefined ? reject(writeLost) : resolve(outcome)),
      });
      replica.wake();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#admission.stop();
  }
}
