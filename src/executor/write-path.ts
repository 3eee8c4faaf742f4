/** How the writes of a request reach the log: in the leader's rounds, or at an older data version by legacy/. */

import { lineReply } from '../commands/replies/line-reply.js';
import { type Reply, Status } from '../commands/replies/reply.js';
import type { Client } from './client.js';
import { failure } from './errors.js';
import type { Executor } from './executor.js';
import type { Attempt, Done } from './optimistic/attempt.js';
import type { Job, TryOnce } from './optimistic/optimistic.js';
import { contended } from './optimistic/run-failure.js';
import { leaseMs } from './optimistic/write-lease.js';
import { type Commit, noWrites, type Progress, type Result, type Run } from './request.js';

export interface WritePath {
  /** Whether a run that may write is first tried on this node, which answers it if it only reads. */
  readonly triesLocally: boolean;
  /** Carries out the first tasks of a run. The stop `overrun` sends the first one to the optimistic path. */
  submit(run: Run): Promise<Progress> | Progress;
  /** Resolves with `reply`, the earlier reply of its session, or a Failure. Undefined: a check has failed. */
  submitCommit(commit: Omit<Commit, 'line'>, reply: Reply, client: Client): Promise<Reply | undefined>;

  // The optimistic path. An undefined result is a conflict.

  /** How an attempt encodes its writes. */
  readonly format: Attempt['format'];
  /** Runs a job without a thread, if this path does that. */
  runInline(job: Job, keys: readonly string[], tryOnce: TryOnce): Promise<Result | 'overrun'> | 'overrun';
  /** `logTime`: that of the attempt. */
  commit(job: Job, done: Done, logTime: number): Promise<Result | undefined>;
  /** Runs a job again after its latest conflict. Throws when it has had its tries. */
  retry<T>(job: Job, conflicts: number, once: () => Promise<T>): Promise<T>;
}

/** The line that a session has kept for a sequence. The request has had no effect this time. */
export class Repeated extends Status {}

/** Runs on a thread that may end in a conflict. Those that outlast a lease have fewer. */
const maxTries = 10;
const maxLongTries = 3;

export class RoundWrites implements WritePath {
  readonly triesLocally = false;
  readonly format = 'round';
  readonly #executor: Executor;

  constructor(executor: Executor) {
    this.#executor = executor;
  }

  submit(run: Run): Promise<Progress> {
    return this.#executor.forwarder.submit(run);
  }

  async submitCommit(commit: Omit<Commit, 'line'>, reply: Reply, client: Client): Promise<Reply | undefined> {
    const tasks = [{ ...commit, line: commit.sequenced ? lineReply(reply, client.isRaw) : '' }];
    const [outcome] = (await this.submit({ identity: client.identity, encoding: undefined, tasks })).replies;
    if (typeof outcome === 'string') return new Repeated(outcome);
    if (outcome instanceof Status) return reply;
    // A commit that writes nothing comes back if the disks have no space even for that.
    return outcome === null ? undefined : (outcome ?? failure('diskFull'));
  }

  /** A request comes to the optimistic path only when it is too long for the node's thread. */
  runInline(): 'overrun' {
    return 'overrun';
  }

  async commit({ client, sequenced }: Job, { reply, messages, commit }: Done): Promise<Result | undefined> {
    if (!commit && !sequenced) return { reply, messages };
    const answer = await this.submitCommit({ ...(commit ?? noWrites), sequenced, messages }, reply, client);
    return answer === undefined ? undefined : { reply: answer, messages: answer === reply ? messages : [] };
  }

  /** The last run has shown whether a lease is long enough for the job. */
  retry<T>({ runSince }: Job, conflicts: number, once: () => Promise<T>): Promise<T> {
    const { replica, lease } = this.#executor;
    const ms = replica.now() - runSince;
    if (conflicts >= (ms < leaseMs ? maxTries : maxLongTries)) throw contended;
    return ms > 2 * leaseMs ? once() : lease.during(once);
  }
}
