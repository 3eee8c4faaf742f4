/**
 * One attempt at a transaction. Its first reads travel with the BEGIN, and its last writes with the COMMIT.
 *
 * Invariants:
 * - Until BEGIN has succeeded, no write is sent and no reply is delivered, because a node that refuses the BEGIN runs
 *   the next commands outside any transaction.
 * - No write is dropped silently. One that comes after the function has returned fails the attempt or, if the COMMIT
 *   has already left, causes a warning.
 * - Every call's promise settles, however the attempt ends.
 */
import { messages } from '../../protocol/commands.js';
import { redisLineCommands } from '../../protocol/line-commands.js';
import { onAbort } from '../core/abort.js';
import { traceOfCall } from '../core/call.js';
import type { CallOptions, Fence, RequestOptions } from '../core/core.js';
import type { Engine } from '../core/engine.js';
import { cancelled, DistributedError, hasCode, replyOf } from '../core/errors.js';
import { ObservedPromise } from '../core/observed-promise.js';
import type { Pipeline } from '../core/pipeline.js';
import type { Answer } from '../core/reply.js';
import { callTracer, parentTrace, traceSending } from '../core/tracing.js';
import { lockLost } from '../db/atomic.js';
import type { Target } from '../db/keys.js';
import type { Word } from '../line-codec.js';
import { finalArgs, finalReply, fixedReply, type HeldWrite, HeldWrites } from './held-writes.js';
import type { OutsideWrites } from './outside-writes.js';

export type AttemptOptions = RequestOptions & { readonly signal: AbortSignal };

/** After this time without a request, every awaited write is sent, or the node would count the attempt as idle. */
const maxSilenceMs = 100;
/**
 * Reads are served for this many round trips after the function has returned, so that a write behind them is noticed.
 * They are no mistake by themselves: the loser of a `Promise.any` may make them.
 */
const maxLateRoundTrips = 16;

/**
 * What a 0.7 leader replies to collection commands in a COMMIT, and a 0.8 leader to final writes. The session stores
 * it as the COMMIT's outcome, so every retry gets it too.
 */
const refusalOfOldLeader = 'ERR failed Unknown Redis command called from script';
/** How long to send no final writes after that refusal. */
const oldLeaderMs = 10_000;

/** Whether a command failed because the node runs release 0.7, which refuses Redis commands in a transaction. */
const isRefusedByOldNode = ([name]: readonly Word[], error: unknown): boolean =>
  replyOf(error)?.code === 'in-transaction' &&
  redisLineCommands.get(String(name).toLowerCase())?.inTransaction === true;

const upgradeError = (node: string): DistributedError =>
  new DistributedError(
    'unsupported',
    `${node} runs an older release, whose transactions cover only strings; nothing was written: ` +
      'finish the upgrade of all members',
  );

const ignore = (): void => {};
const awaitsReply = ({ call }: HeldWrite): boolean => call !== undefined;

export class Attempt implements Target {
  /** The first command error. It prevents the commit, even if the transaction's function catches it. */
  failure: unknown;
  readonly isTransaction = true;
  /** The BEGIN, until it has succeeded. */
  begin: Promise<unknown> | undefined;
  readonly #engine: Engine;
  readonly #pipeline: Pipeline;
  readonly #options: AttemptOptions;
  readonly #outsideWrites: OutsideWrites | undefined;
  readonly #held = new HeldWrites();
  readonly #pending = new Set<Promise<unknown>>();
  /** Reports the writes of a nested transaction to the enclosing ones. */
  readonly #onCommitted: (() => void)[] = [];
  #state: 'running' | 'returned' | 'committing' | 'committed' | 'ended' = 'running';
  #hasWritten = false;
  #lateRoundTrips = 0;
  #sentAtMs: number;
  #idleBeforeCommitMs = 0;

  /** Sends the BEGIN. Unless the pipeline `isReady`, the caller must await `begin` before it calls `run`. */
  constructor(engine: Engine, pipeline: Pipeline, options: AttemptOptions, outsideWrites: OutsideWrites | undefined) {
    this.#engine = engine;
    this.#pipeline = pipeline;
    this.#options = options;
    this.#outsideWrites = outsideWrites;
    this.#sentAtMs = engine.now();
    this.begin = pipeline.call(pipeline.isReady ? 'bound' : 'begin', ['BEGIN'], options).then(
      () => {
        this.begin = undefined;
        this.#sentAtMs = engine.now();
      },
      (error: unknown) => {
        // The node may still execute the BEGIN, or the reads behind it, so drop the connection.
        pipeline.reset();
        throw error;
      },
    );
    this.#track(this.begin, false);
  }

  /** Whether the transaction's function is running and has no request in flight. */
  get isInBody(): boolean {
    return this.#state === 'running' && this.#pending.size === 0;
  }

  /** Whether the node has rolled the attempt back as idle. The reply to a COMMIT does not give that reason. */
  get wasIdle(): boolean {
    const line = replyOf(this.failure)?.line;
    if (line === messages.fenced) return this.#idleBeforeCommitMs >= this.#pipeline.node!.transactionIdleMs;
    return line === messages.transactionExpired;
  }

  read(args: readonly Word[], options?: CallOptions): Promise<Answer> {
    const isLate = this.#state === 'returned' && this.#lateRoundTrips <= maxLateRoundTrips;
    if (this.#state !== 'running' && !isLate) return Promise.reject(this.#lateCallError(args));
    this.#sendHeld(this.#held.take());
    return this.#send(args, options, isLate);
  }

  write(args: readonly Word[], options?: CallOptions): Promise<Answer> {
    if (this.#state !== 'running') return this.#refuseWrite(args);
    this.#hasWritten = true;
    const call = this.#hold(args, options) ?? this.read(args, options);
    for (const recorder of this.#engine.writeRecorders.current)
      if (recorder !== this.#outsideWrites) this.#onCommitted.push(() => recorder.addWrite(args, call));
    return call;
  }

  expose<R>(call: Promise<Answer>, result: Promise<R>): Promise<R> {
    const write = this.#held.last;
    if (write?.call === call) return ObservedPromise.of(write, result);
    result.catch(ignore);
    return result;
  }

  /** Runs the transaction's function, then waits for the calls that it did not await. */
  run<R>(body: () => R | PromiseLike<R>): Promise<R> {
    const { signal } = this.#options;
    const run = async (): Promise<R> => {
      if (signal.aborted) throw cancelled(signal);
      const result = await body();
      if (this.#state === 'running') this.#state = 'returned';
      await this.#drain();
      return result;
    };
    return new Promise((resolve, reject) => {
      const stopListening = onAbort(signal, () => reject(cancelled(signal)));
      run().then(resolve, reject).then(stopListening);
    });
  }

  async commit(fence: Fence | undefined): Promise<void> {
    if (this.failure) throw this.failure;
    this.#state = 'committing';
    if (this.#hasWritten || fence) {
      const writes = this.#held.take();
      const replies = this.#sendCommit(fence, writes);
      for (const [at, write] of writes.entries()) {
        write.resolve?.(replies.then((answer) => finalReply(answer, at)));
        if (callTracer.isOn) this.#traceFinalWrite(write, replies);
      }
      await replies;
    } else {
      // A read-only transaction has seen a consistent snapshot and needs no COMMIT.
      await this.#sendRollback();
    }
    this.#state = 'committed';
    for (const report of this.#onCommitted) report();
  }

  async rollBack(): Promise<void> {
    const state = this.#state;
    this.#state = 'ended';
    // Let held writes succeed as sent ones do. A rejection would be unhandled in code that the function left running.
    this.#sendHeld(this.#held.takeThrough(awaitsReply));
    if (state === 'committing') this.#pipeline.reset();
    else if (state !== 'ended' && this.#pipeline.isConnected) await this.#sendRollback();
  }

  /** Returns undefined if the write must be sent now. */
  #hold(args: readonly Word[], options: CallOptions | undefined): Promise<Answer> | undefined {
    const nowMs = this.#engine.now();
    const isSupported = this.#pipeline.node?.takesFinalWrites && nowMs >= this.#engine.oldLeaderUntilMs;
    const hasOwnDeadline = options?.signal !== undefined || options?.timeoutMs !== undefined;
    const write = isSupported && !hasOwnDeadline && this.#held.add(args);
    if (!write) return undefined;
    const reply = fixedReply(write);
    if (reply && nowMs - this.#sentAtMs < maxSilenceMs) return Promise.resolve(reply);
    // If the function has not returned by the end of this tick, it may be waiting for the reply.
    this.#engine.defer(() => {
      if (this.#state === 'running') this.#sendHeld(this.#held.takeThrough(awaitsReply));
    });
    write.call = new Promise((resolve) => {
      write.resolve = resolve;
    });
    return write.call;
  }

  #sendHeld(writes: readonly HeldWrite[]): void {
    for (const { args, resolve } of writes) {
      const call = this.#send(args, undefined, false);
      resolve?.(call);
    }
  }

  #send(args: readonly Word[], options: CallOptions | undefined, mayFail: boolean): Promise<Answer> {
    this.#sentAtMs = this.#engine.now();
    this.#outsideWrites?.addRead(args);
    const own = options && { ...options, [parentTrace]: this.#options[parentTrace] };
    const call = this.#pipeline
      .call('bound', args, own ?? this.#options, this.#hasWritten ? this.begin : undefined)
      .then(
        (answer) => this.begin?.then(() => answer) ?? answer,
        (error: unknown) => {
          if (this.begin && !hasCode(error, 'cancelled', 'unreachable'))
            return this.begin.then(() => Promise.reject(error));
          throw isRefusedByOldNode(args, error) ? upgradeError("the client's node") : error;
        },
      );
    this.#track(call, mayFail);
    return call;
  }

  #track(call: Promise<unknown>, mayFail: boolean): void {
    const pending: Promise<unknown> = call.then(
      () => this.#pending.delete(pending),
      (error: unknown) => {
        if (!mayFail || hasCode(error, 'aborted')) this.failure ??= error;
        this.#pending.delete(pending);
      },
    );
    this.#pending.add(pending);
  }

  /** Waits until every reply that has a subscriber has arrived, and the subscribers have run. */
  async #drain(): Promise<void> {
    for (;;) {
      // Wait for the end of the tick, because `await` subscribes and resumes in later microtasks.
      await new Promise<void>((resolve) => this.#engine.defer(resolve));
      this.#sendHeld(this.#held.takeThrough(({ hasSubscriber }) => hasSubscriber));
      if (this.#pending.size === 0) return;
      this.#lateRoundTrips++;
      await Promise.all(this.#pending);
    }
  }

  #refuseWrite(args: readonly Word[]): Promise<never> {
    const error = this.#lateCallError(args);
    if (this.#state === 'returned') this.failure ??= error;
    else if (this.#state !== 'ended') this.#engine.warn(`a write was dropped, because ${error.message}`, 'late write');
    return Promise.reject(error);
  }

  #lateCallError([name]: readonly Word[]): DistributedError {
    return new DistributedError(
      'closed',
      this.#state === 'ended'
        ? 'this transaction has ended; await its calls within it'
        : `an await is missing: ${name} was called after the transaction's function had returned; ` +
            'instead of forEach(async …), use for … of or await Promise.all(…)',
    );
  }

  async #sendCommit(fence: Fence | undefined, writes: readonly HeldWrite[]): Promise<Answer> {
    this.#idleBeforeCommitMs = this.#engine.now() - this.#sentAtMs;
    const args = ['COMMIT', ...(fence ? ['IFVALUE', fence.key, fence.value] : []), ...finalArgs(writes)];
    const answer = await this.#pipeline.call('commit', args, this.#options).catch((error: unknown) => {
      this.failure = replyOf(error)?.line === refusalOfOldLeader ? this.#oldLeaderError(writes) : error;
      if (hasCode(this.failure, 'conflict', 'aborted')) this.#state = 'ended';
      throw this.failure;
    });
    if (answer !== null) return answer;
    this.#state = 'ended';
    throw lockLost();
  }

  #oldLeaderError(writes: readonly HeldWrite[]): DistributedError {
    if (writes.length === 0) return upgradeError('the leader');
    this.#engine.oldLeaderUntilMs = this.#engine.now() + oldLeaderMs;
    return new DistributedError('aborted', 'the leader runs an older release, so the transaction runs again');
  }

  /** Closes the connection if the rollback cannot be confirmed. */
  #sendRollback(): Promise<unknown> {
    return this.#pipeline.call('bound', ['ROLLBACK'], this.#options).catch(() => this.#pipeline.reset());
  }

  /** A final write has the duration and the outcome of its COMMIT. */
  #traceFinalWrite({ args }: HeldWrite, replies: Promise<Answer>): void {
    const trace = traceOfCall(args, this.#engine.database, this.#options)!;
    if (this.#pipeline.address) traceSending(trace, this.#pipeline.address);
    callTracer.run(trace, () => replies).catch(ignore);
  }
}
