/**
 * Requests that are too long for a round. Such a request runs on a thread of the node that was asked (worker-pool.ts),
 * on one state behind the read barrier, and changes nothing there. If it has only read, that is all. Otherwise it
 * commits if all that it has read is unchanged, or else runs again. The write path (write-path.ts) decides how.
 *
 * Invariant: only a conflict leads to another commit, so a request takes effect at most once. Its messages are returned
 * only by the run that took effect.
 */

import { arrived, pack } from '../../commands/replies/packed.js';
import { Failure, type Reply } from '../../commands/replies/reply.js';
import { keysOf } from '../../commands/table/lookup.js';
import { threadCount } from '../../replica/health/memory.js';
import type { Sequenced } from '../../store/store.js';
import type { WasmStore } from '../../store/wasm-store.js';
import type { Client } from '../client.js';
import type { Executor } from '../executor.js';
import { type LongRequest, noReplies, partsOf, type Result } from '../request.js';
import type { Attempt, Attempted } from './attempt.js';
import { ended, RunFailure } from './run-failure.js';
import type { Output } from './task.js';
import { maxRunMs, outOfMemory, type Worker, WorkerPool } from './worker-pool.js';

const revoked = new Failure('NOPERM the permissions of this user changed while the request ran; nothing was done');

/** A bulk request has a second more for so many arguments: a slow machine needs seconds to go through a million. */
const argsPerSecond = 25_000;
/** No run on a thread begins after so many times the limit of one run. */
const maxFullRuns = 4;

const runLimitMs = ({ bulk }: LongRequest): number => maxRunMs + 1_000 * Math.floor((bulk?.count ?? 0) / argsPerSecond);

export interface Job {
  /** With the answers that its runs have asked for. */
  request: LongRequest;
  readonly client: Client;
  readonly sequenced: Sequenced | undefined;
  /** The same for each run, so that each run makes the same server calls. */
  readonly seed: number;
  /** When it came here (a bulk request: got its thread), and when its last run began: ms of the monotonic clock. */
  since: number;
  runSince: number;
}

/** One run on the state that the store has now. Undefined: that state was lost meanwhile. */
type Runner = (one: Attempt) => Attempted | Promise<Attempted | undefined>;

/** Runs a job once, and commits. Undefined: a conflict. */
export type TryOnce = (runner: Runner) => Promise<Result | 'overrun' | undefined>;

export class Optimistic {
  readonly #executor: Executor;
  readonly #pool: WorkerPool;

  constructor(executor: Executor) {
    this.#executor = executor;
    this.#pool = new WorkerPool(executor.replica.env, threadCount(executor.replica.options));
  }

  /** A request with a sequence commits even if it only reads. May reject with a Failure. The caller publishes. */
  async run(request: LongRequest, client: Client, sequenced?: Sequenced): Promise<Result> {
    const { env } = this.#executor.replica;
    const since = this.#now();
    const job: Job = { request, client, sequenced, seed: env.random.float(), since, runSince: since };
    const keys = partsOf(request.program).flatMap((part) => ('source' in part ? part.keys : keysOf(part)));
    try {
      const inline = this.#executor.writePath.runInline(job, keys, (runner) => this.#try(job, runner));
      const result = inline === 'overrun' ? inline : await inline;
      if (result !== 'overrun') return result;
      return await this.#pool.use(keys, (worker) => this.#long(job, worker), request.bulk !== undefined);
    } catch (error) {
      throw error instanceof RunFailure ? error.of(request.program) : error;
    }
  }

  /** Why a long source is no script; undefined: it is one. */
  async problemOf(source: string): Promise<Failure | undefined> {
    const output = await this.#pool.use([], (worker) => worker.call({ source }));
    const reply = output.kind === 'done' ? arrived(output.reply) : null;
    return reply instanceof Failure ? reply : undefined;
  }

  /** Ends the long scripts that run now. False: there is none. */
  kill(): boolean {
    return this.#pool.end(ended('was ended by SCRIPT KILL'));
  }

  stop(): void {
    this.#pool.stop();
  }

  #now(): number {
    return this.#executor.replica.env.clock.monotonic();
  }

  async #long(job: Job, worker: Worker): Promise<Result> {
    await this.#executor.server.connections.spaceForLong();
    if (job.request.bulk) job.since = this.#now();
    const once = () => this.#try(job, (one) => this.#runOnThread(job, one, worker));
    for (let conflicts = 1, result = await once(); ; conflicts++) {
      if (result === 'overrun') throw outOfMemory;
      if (result !== undefined) return result;
      result = await this.#executor.writePath.retry(job, conflicts, once);
    }
  }

  /** Runs the request until it has all of its answers, and commits. Undefined: a conflict. */
  async #try(job: Job, runner: Runner): Promise<Result | 'overrun' | undefined> {
    for (;;) {
      const { writePath, logTime, running } = await this.#executor.reading.behindBarrier(({ logTime, wallTime }) => {
        job.runSince = this.#now();
        const { writePath, limits } = this.#executor;
        const { request, seed } = job;
        const one: Attempt = { request, seed, logTime, wallTime, limits, format: writePath.format };
        return { writePath, logTime, running: runner(one) };
      });
      const ran = await running;
      // As for a transaction: an ACL change completes once every node enforces it.
      if (this.#executor.replica.users.permissionsOf(job.client.identity) !== job.request.permissions) throw revoked;
      if (ran === undefined) return undefined;
      if (ran.kind === 'overrun') return 'overrun';
      if (ran.kind === 'blocks') return { reply: null, messages: [], blocked: ran.blocked };
      if (ran.kind === 'conflict') return { reply: noReplies, messages: [] };
      if (ran.kind === 'done') return writePath.commit(job, ran, logTime);
      const answers = await this.#executor.server.resolveServerCalls(ran.serverCalls, job.request.answers);
      job.request = { ...job.request, answers };
    }
  }

  async #runOnThread({ client, since }: Job, one: Attempt, worker: Worker): Promise<Attempted | undefined> {
    const limitMs = runLimitMs(one.request);
    const totalMs = maxFullRuns * limitMs;
    if (this.#now() - since >= totalMs) throw ended(`took more than ${totalMs} ms in all of its runs`);
    // Only the kernel hands requests to the executor.
    const store = this.#executor.replica.store as WasmStore;
    worker.slot ||= store.newReaderSlot();
    if (worker.slot === 0) throw outOfMemory;
    const { answers = new Map<string, Reply>(), ...request } = one.request;
    const count = store.count(one.logTime);
    const pin = store.pin(one.logTime);
    let output: Output;
    try {
      output = await worker.call(
        {
          attempt: { ...one, request },
          answers: Array.from(answers, ([serverCall, answer]) => [serverCall, pack(answer)]),
          state: pin.state,
          slot: worker.slot,
          count,
          encoding: { protocol: client.protocol, version: client.version, isRaw: client.isRaw },
        },
        limitMs,
      );
    } catch (error) {
      pin.release();
      throw error;
    }
    if (!pin.release()) return undefined;
    this.#executor.cursors.addAll(output.cursors);
    return output.kind === 'done' ? { ...output, reply: arrived(output.reply) } : output;
  }
}
