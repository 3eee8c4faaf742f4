/**
 * Runs a function as a transaction, again after a conflict or the loss of its node.
 *
 * Invariant: the function runs again only if the attempt before it is known not to have committed. A COMMIT whose reply
 * is lost is sent again under its sequence, and the cluster says whether it happened, or fences it.
 */
import { onAbort } from '../core/abort.js';
import type { Fence } from '../core/core.js';
import type { Engine } from '../core/engine.js';
import { cancelled, DistributedError, hasCode, withUnknownOutcome } from '../core/errors.js';
import type { Pipeline } from '../core/pipeline.js';
import type { SlotRequest, Slots } from '../core/slots.js';
import { parentTrace, type Trace, transactionTracer } from '../core/tracing.js';
import { argumentError, checkOptions, fenceOf } from '../db/arguments.js';
import { jsonCodecOf } from '../db/codecs.js';
import { Transaction, type TransactionOptions } from '../db/transaction.js';
import { Attempt, type AttemptOptions } from './attempt.js';
import { OutsideWrites } from './outside-writes.js';

type Body<R> = (tx: Transaction) => R | PromiseLike<R>;

/** The client's own functions are not checked for mistakes, so only their deadline ends the retries. */
type Author = 'application' | 'client';

/** Ordinary contention rarely causes this many conflicts, because the node queues a client after three. */
const conflictsBeforeRecording = 5;
/** One of these may be an accident, such as a cache fill or a paused process. The second ends the call. */
const maxOwnConflicts = 2;
const maxIdleRollbacks = 2;

const idleMessage =
  'the function of the transaction made no call for so long that the node rolled it back; ' +
  "do slow work before the transaction, or raise the nodes' --transaction-timeout";

/** Omits the node's "nothing was written", which does not hold for writes outside the transaction. */
const causeOf = ({ message }: DistributedError): string => message.replace(/; nothing was written$/, '');

export function transact<R>(
  engine: Engine,
  body: Body<R>,
  options: TransactionOptions | undefined,
  author: Author = 'application',
): Promise<R> {
  if (typeof body !== 'function') throw argumentError('the first argument of transaction', 'a function', body);
  checkOptions('transaction', options, 'fence');
  const { database } = engine;
  const trace = transactionTracer.isOn ? { operation: 'transaction', database, attempts: 0 } : undefined;
  const call = new TransactionCall(engine, body, author, options, trace);
  return transactionTracer.run(trace, () => call.start(options?.signal));
}

/** One call of `transaction`, with all its attempts. */
class TransactionCall<R> {
  readonly #engine: Engine;
  readonly #body: Body<R>;
  readonly #author: Author;
  readonly #fence: Fence | undefined;
  /** Aborts at the deadline, or with the caller's signal. */
  readonly #controller = new AbortController();
  readonly #options: AttemptOptions;
  readonly #slots: Slots;
  readonly #request: SlotRequest;
  #attempt: Attempt | undefined;
  /** The conflict that has ended the previous attempt. */
  #conflict: DistributedError | undefined;
  readonly #counts = { conflicts: 0, ownConflicts: 0, idleRollbacks: 0 };
  /** Describes the function's writes outside the transaction, once any have been recorded. */
  #outsideWritesText: string | undefined;

  constructor(engine: Engine, body: Body<R>, author: Author, options: TransactionOptions | undefined, trace?: Trace) {
    const { signal } = this.#controller;
    const { timeoutMs = engine.timeoutMs, signal: callerSignal } = options ?? {};
    this.#engine = engine;
    this.#body = body;
    this.#author = author;
    this.#slots = engine.slots[author];
    this.#fence = fenceOf(options);
    this.#options = { signal, timeoutMs: Number.POSITIVE_INFINITY, [parentTrace]: trace };
    const hasCallerSignal = callerSignal !== undefined && author === 'application';
    this.#request = { signal, calledAtMs: engine.now(), timeoutMs, hasCallerSignal, waitedMs: 0 };
  }

  async start(signal: AbortSignal | undefined): Promise<R> {
    if (signal?.aborted) throw cancelled(signal);
    const { signal: own, timeoutMs } = this.#request;
    const stopListening =
      signal && onAbort(signal, () => this.#abort(cancelled(signal), signal.reason?.name === 'TimeoutError'));
    const timer = Number.isFinite(timeoutMs)
      ? this.#engine.after(timeoutMs, () => this.#abort(this.#timeoutError(), true))
      : undefined;
    try {
      return await this.#engine.withPipeline(this.#slots, this.#request, (pipeline) => this.#runWithRetries(pipeline));
    } catch (error) {
      if (!own.aborted || !hasCode(error, 'cancelled') || error.cause !== own.reason) throw error;
      const reason = own.reason as DistributedError;
      // If the outcome is unknown, do not report an earlier attempt's conflict: it implies that nothing was written.
      throw error.definite ? reason : withUnknownOutcome(reason.code === 'conflict' ? this.#noAnswerError() : reason);
    } finally {
      timer?.cancel();
      stopListening?.();
    }
  }

  #abort(reason: DistributedError, isTimeout: boolean): void {
    if (isTimeout) this.#slots.timedOut(this.#request);
    this.#controller.abort(reason);
  }

  async #runWithRetries(pipeline: Pipeline): Promise<R> {
    const engine = this.#engine;
    const trace = this.#options[parentTrace];
    for (;;) {
      if (trace) trace.attempts++;
      const isSuspect = this.#counts.conflicts >= conflictsBeforeRecording;
      const outsideWrites = isSuspect ? new OutsideWrites() : undefined;
      const attempt = new Attempt(engine, pipeline, this.#options, outsideWrites);
      this.#attempt = attempt;
      const run = () => attempt.run(() => this.#body(new Transaction(attempt, jsonCodecOf(engine))));
      try {
        // A write can be blamed for a conflict only if it has followed the snapshot.
        if (!pipeline.isReady || outsideWrites) await attempt.begin;
        const result = await (outsideWrites ? engine.writeRecorders.follow(outsideWrites, run) : run());
        await attempt.commit(this.#fence);
        return result;
      } catch (error) {
        await attempt.rollBack();
        const { failure } = attempt;
        if (!hasCode(failure, 'conflict', 'aborted') || !failure.definite) throw error;
        this.#countFailure(failure, outsideWrites);
      }
    }
  }

  /** Throws if another run would fail in the same way. */
  #countFailure(failure: DistributedError, outsideWrites: OutsideWrites | undefined): void {
    const counts = this.#counts;
    this.#conflict = failure.code === 'conflict' ? failure : undefined;
    if (this.#author === 'client') return;
    if (this.#attempt!.wasIdle && ++counts.idleRollbacks === maxIdleRollbacks)
      throw new DistributedError('timeout', idleMessage);
    if (!this.#conflict) return;
    counts.conflicts++;
    if (!outsideWrites?.commands.size) return;
    this.#outsideWritesText =
      `the function writes outside its transaction (${[...outsideWrites.commands].join(', ')}), ` +
      'and each run has applied those writes again; make them through tx instead of db';
    const verdict = outsideWrites.haveCaused(failure);
    const message = `${causeOf(failure)}, ${verdict === 'yes' ? '' : 'perhaps '}because ${this.#outsideWritesText}`;
    if (verdict === 'maybe') this.#engine.warn(`a transaction keeps conflicting: ${message}`, 'outside write');
    if (verdict === 'yes' && ++counts.ownConflicts === maxOwnConflicts) throw new DistributedError('conflict', message);
  }

  #timeoutError(): DistributedError {
    if (this.#conflict)
      return this.#withRemedy('conflict', `${causeOf(this.#conflict)}, and no retry has committed before the deadline`);
    if (this.#attempt?.isInBody)
      return this.#withRemedy('timeout', 'the function of the transaction has not returned in time');
    return this.#noAnswerError();
  }

  #noAnswerError(): DistributedError {
    const { failureSummary } = this.#engine;
    const problem = Number.isFinite(this.#request.waitedMs) ? 'got no answer' : 'could not start';
    const detail = failureSummary === undefined ? '' : ` (${failureSummary})`;
    return this.#withRemedy('unreachable', `the transaction ${problem} before its deadline${detail}`);
  }

  /** Creates the error for a missed deadline, with the settings that would help. */
  #withRemedy(code: 'conflict' | 'timeout' | 'unreachable', problem: string): DistributedError {
    const { failureSummary } = this.#engine;
    const { waitedMs, timeoutMs } = this.#request;
    const remedy =
      waitedMs > timeoutMs / 10 && failureSummary === undefined
        ? `it waited ${Math.round(Math.min(waitedMs, timeoutMs))} of its ${timeoutMs} ms for other transactions: ` +
          `raise poolSize (now ${this.#slots.size}) or timeoutMs`
        : 'raise timeoutMs';
    const clauses = [problem, this.#counts.idleRollbacks > 0 ? idleMessage : remedy, this.#outsideWritesText];
    return new DistributedError(code, clauses.filter(Boolean).join('; '));
  }
}
