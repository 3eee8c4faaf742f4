/** How the writes of a request reach the log: in the leader's rounds, or at an older data version by legacy/. */

import { lineReply } from '../commands/replies/line-reply.js';
import { type Reply, Status } from '../commands/replies/reply.js';
import type { Client } from './client.js';
import { failure } from './errors.js';
import type { Executor } from './executor.js';
import type { Attempt, Completion } from './long/attempt.js';
import type { Job } from './long/job.js';
import type { TryOnce } from './long/long-requests.js';
import { sleep } from './long/reservations.js';
import { type Commit, noWrites, type Progress, Repeated, type Result, type Run } from './request.js';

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
  commit(job: Job, done: Completion): Promise<Result | undefined>;
  /** Runs a job again after its latest conflict, or with 0 because it is large. Throws when it has had its tries. */
  retry<T>(job: Job, conflicts: number, once: () => Promise<T>): Promise<T>;
}

/** How soon a chain that the leader cannot append yet is sent again. */
const earlyMs = 5;

/** What all data versions with rounds share. They differ in what follows a conflict. */
export abstract class RoundWrites implements WritePath {
  readonly triesLocally = false;
  readonly format = 'round';
  protected readonly executor: Executor;

  constructor(executor: Executor) {
    this.executor = executor;
  }

  submit(run: Run): Promise<Progress> {
    return this.executor.forwarder.submit(run);
  }

  async submitCommit(commit: Omit<Commit, 'line'>, reply: Reply, client: Client): Promise<Reply | undefined> {
    const tasks = [{ ...commit, line: commit.sequenced ? lineReply(reply, client.isRaw) : '' }];
    const run = { identity: client.identity, encoding: undefined, tasks };
    let progress = await this.submit(run);
    for (; progress.stop === 'reserved'; progress = await this.submit(run))
      await (commit.chain ? sleep(this.executor.replica, earlyMs) : this.executor.reservations.ended());
    const [outcome] = progress.replies;
    if (typeof outcome === 'string') return new Repeated(outcome);
    if (outcome instanceof Status) return reply;
    // A commit that writes nothing comes back if the disks have no space even for that.
    return outcome === null ? undefined : (outcome ?? failure('diskFull'));
  }

  /** A request comes to the optimistic path only when it is too long for the node's thread. */
  runInline(): 'overrun' {
    return 'overrun';
  }

  async commit(job: Job, { reply, messages, commit }: Completion): Promise<Result | undefined> {
    const { client, sequenced } = job;
    if (!commit && !sequenced) return { reply, messages };
    job.enter('committing');
    const answer = await this.submitCommit({ ...(commit ?? noWrites), sequenced, messages }, reply, client);
    return answer === undefined ? undefined : { reply: answer, messages: answer === reply ? messages : [] };
  }

  abstract retry<T>(job: Job, conflicts: number, once: () => Promise<T>): Promise<T>;
}
