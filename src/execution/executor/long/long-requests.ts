/**
 * Requests that are too long for a round. Such a request waits for a thread of the node that was asked
 * (worker-pool.ts), and runs there as a job (job.ts), on one state behind the read barrier.
 *
 * The size of a reply is unknown beforehand, and most are short. So while unread long replies fill their pool, a
 * request still runs. If its reply proves long, it stops before its commit, and runs again when there is space.
 *
 * Invariant: a request that waits for a thread has no reservation, and one that waits for `long_replies` has neither.
 * Otherwise requests would wait for each other, or for a slow reader that does not concern them.
 */

import { fitsAnotherThread, threadCount } from '../../../core/replica/health/memory.js';
import type { ThreadEnd } from '../../../shared/env/env.js';
import type { Message } from '../../commands/keyspace.js';
import { fromThreadReply } from '../../commands/replies/packed.js';
import { Failure } from '../../commands/replies/reply.js';
import type { Library } from '../../commands/scripts/library-records.js';
import { overrun } from '../../commands/scripts/run.js';
import type { Activity } from '../activity/activity.js';
import { Trace } from '../activity/trace.js';
import type { Client } from '../client.js';
import { type Call, type LongRequest, RepeatedReply, type Result } from '../request.js';
import type { ReplyPool } from '../server.js';
import { Admission } from './admission.js';
import type { JobHost } from './job.js';
import { Job } from './job.js';
import { LongScripts } from './long-scripts.js';
import { RunFailure } from './run-failure.js';
import { replacedText, type Worker, WorkerPool } from './worker-pool.js';

interface Dependencies extends JobHost {
  readonly activity: Activity;
  readonly dispatcher: { publish(messages: Iterable<Message>): Promise<void> };
}

export class LongRequests {
  /** The number of long requests that are running, or waiting for a thread or a reservation. */
  count = 0;
  readonly scripts: LongScripts;
  readonly #executor: Dependencies;
  readonly #pool: WorkerPool;
  /**
   * Queues the reruns of requests with long replies. Otherwise all would get a thread, only to wait for memory again.
   */
  readonly #longReplyAdmission: Admission;
  #hasLoggedReplacement = false;

  constructor(executor: Dependencies) {
    this.#executor = executor;
    const { env, options } = executor.replica;
    const mayOverlap = () => fitsAnotherThread(options, env.usage?.().residentBytes);
    const report = (end: ThreadEnd) => this.#report(end);
    this.#pool = new WorkerPool(env, threadCount(options), options.scriptTimeoutMs, report, mayOverlap);
    this.#longReplyAdmission = new Admission(threadCount(options));
    this.scripts = new LongScripts(executor.replica, this.#pool);
  }

  #report(result: ThreadEnd): void {
    if (result.end === 'error') this.#executor.internalErrors.report(result.message);
    if (result.end !== 'replaced' || this.#hasLoggedReplacement) return;
    this.#hasLoggedReplacement = true;
    this.#executor.replica.options.log('error', `long requests fail, because ${replacedText}`, {
      event: 'node.replaced',
    });
  }

  /** Runs a long request. A request of a retry session commits even if it only reads. May reject with a Failure. */
  async run(request: LongRequest, client: Client, call: Call): Promise<Result> {
    const { replica, activity, server } = this.#executor;
    const trace = new Trace(replica.env.clock, client, call);
    this.count++;
    activity.beginLong(trace);
    try {
      const { medium_replies: mediumReplyPool, long_replies: longReplyPool } = server.connections.memory.pools;
      const blockedMsAtStart = mediumReplyPool.blockedMs;
      const result = await this.scripts.use(request.program, client, async (worker) => {
        trace.hasThread = true;
        await mediumReplyPool.space(blockedMsAtStart);
        return this.#complete(request, trace, worker, longReplyPool.hasSpace() && !this.#longReplyAdmission.hasWaiters);
      });
      return result ?? (await this.#runWithLongReply(request, trace, longReplyPool));
    } catch (error) {
      throw error instanceof RunFailure ? error.forProgram(request.program) : error;
    } finally {
      this.count--;
      activity.endLong(trace);
    }
  }

  #runWithLongReply(request: LongRequest, trace: Trace, pool: ReplyPool): Promise<Result> {
    const blockedMsAtStart = pool.blockedMs;
    const tryOnWorker = async (worker: Worker) =>
      pool.hasSpace() ? this.#complete(request, trace, worker, true) : undefined;
    return this.#longReplyAdmission.run(async () => {
      for (;;) {
        await pool.space(blockedMsAtStart);
        const result = await this.scripts.use(request.program, trace.client, tryOnWorker);
        if (result) return result;
      }
    });
  }

  /**
   * Runs the request as a job, and publishes its messages. Resolves with undefined, without any effect, if the reply is
   * long and `mayReplyLong` is false.
   */
  async #complete(request: LongRequest, trace: Trace, worker: Worker, mayReplyLong: boolean) {
    const result = await new Job(this.#executor, request, trace, worker, mayReplyLong).complete();
    // The request keeps its thread while it publishes, which limits how many messages queue in the node.
    if (result && !(result.reply instanceof RepeatedReply)) await this.#executor.dispatcher.publish(result.messages);
    return result;
  }

  /** Compiles a long script on a thread. Resolves with the error, or undefined if it is valid. */
  async problemOf(source: string): Promise<Failure | undefined> {
    const output = await this.#pool.use((worker) => worker.call({ source }));
    const reply = output.kind === 'done' ? fromThreadReply(output.reply) : null;
    return reply instanceof Failure ? reply : undefined;
  }

  /** Compiles a long function library on a thread. Resolves with the library or the error. */
  async libraryOf(library: string): Promise<Library | Failure> {
    const output = await this.#pool.use((worker) => worker.call({ library }));
    const reply = output.kind === 'done' ? fromThreadReply(output.reply) : overrun;
    return reply instanceof Failure ? reply : (JSON.parse(reply as string) as Library);
  }

  stop(): void {
    this.#pool.stop();
    this.#longReplyAdmission.stop();
  }
}
