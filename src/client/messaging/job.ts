/** What the handler of `work` gets for one delivery of an entry. */
import type { Engine } from '../core/engine.js';
import { DistributedError, hasCode } from '../core/errors.js';
import { argumentError } from '../db/arguments.js';
import type { Transaction, TransactionOptions } from '../db/transaction.js';
import { transact } from '../transactions/transact.js';
import type { Delivery } from './consume.js';
import { onSignalUse } from './signal-use.js';

type Body<R> = (tx: Transaction) => R | PromiseLike<R>;

/** One delivery of a stream's entry to a handler. A job can run again, so make its writes with `commit`. */
export interface Job<T, Fields = Record<string, T>> {
  readonly id: string;
  readonly fields: Fields;
  /** 1 for a new entry. */
  readonly deliveries: number;
  /** Aborts when the claim ends, at `jobTimeoutMs`, on `close({ abort: true })`, and when the client closes. */
  readonly signal: AbortSignal;
  /**
   * Runs a transaction that also acknowledges the entry, so its writes happen once. Rejects with the code `lock-lost`,
   * and writes nothing, if the entry is no longer pending.
   */
  commit<R>(body: Body<R>, options?: TransactionOptions): Promise<R>;
}

export interface JobSource {
  readonly core: Engine;
  /** The stream's key with the prefix of its space. */
  readonly key: string;
  readonly group: string;
  readonly ackOptions: { readonly delete: boolean };
  isStopping(): boolean;
}

export class JobRun<T> {
  readonly job: Job<T>;
  /** Set if the user may not acknowledge in a commit, so that no job can ever finish. */
  denial: DistributedError | undefined;
  /** Set if the handler or its commit has failed. */
  thrown: { readonly error: unknown } | undefined;
  /** Whether the job is unfinished because its worker or client has closed, which is no failure of the job. */
  wasInterrupted = false;
  readonly #source: JobSource;
  readonly #controller = new AbortController();
  #lastCommit: Promise<unknown> | undefined;
  #isCommitted = false;
  #hasEnded = false;
  #isSignalUsed = false;
  #isSignalWatched = false;
  #timeout: DistributedError | undefined;

  constructor(source: JobSource, { id, fields, deliveries }: Delivery<T>) {
    const useSignal = (): AbortSignal => {
      if (!this.#isSignalWatched) onSignalUse(this.#controller.signal, () => (this.#isSignalUsed = true));
      this.#isSignalWatched = true;
      return this.#controller.signal;
    };
    this.#source = source;
    this.job = {
      id,
      fields,
      deliveries,
      get signal() {
        return useSignal();
      },
      commit: (body, options) => this.#commit(body, options),
    };
  }

  /** Whether this run's own acknowledgement may have taken effect. */
  get isAcknowledging(): boolean {
    return this.#isCommitted || this.#hasEnded;
  }

  /** A handler may obey its signal by returning, and its job is then not done. */
  get mayHaveStoppedEarly(): boolean {
    return this.#isSignalUsed && this.#controller.signal.aborted;
  }

  /** Call this as soon as the job has ended unfinished, so that a later `close` cannot pass for the cause. */
  leaveUnfinished(thrown?: { readonly error: unknown }): 'unfinished' {
    const hasNoticed = this.#isSignalUsed || hasCode(thrown?.error, 'closed');
    this.wasInterrupted = hasNoticed && hasCode(this.#controller.signal.reason, 'closed');
    this.thrown ??= thrown;
    return 'unfinished';
  }

  abort(reason: unknown): void {
    this.#controller.abort(reason);
  }

  /** Gives up on the handler. A commit that has begun may still succeed, and then acknowledges the job. */
  timeOut(ms: number): DistributedError {
    const message = `job ${this.job.id} has not ended within ${ms} ms; raise jobTimeoutMs, unless its handler hangs`;
    this.#timeout = new DistributedError('timeout', message, { definite: !this.#isCommitted });
    this.abort(this.#timeout);
    return this.#timeout;
  }

  /** Call this when the handler has ended. Returns its last commit, which may still run or may have failed. */
  end(): Promise<unknown> | undefined {
    this.#hasEnded = true;
    return this.#lastCommit;
  }

  #commit<R>(body: Body<R>, options: TransactionOptions | undefined): Promise<R> {
    const [{ key, group, ackOptions }, { id }] = [this.#source, this.job];
    if (typeof body !== 'function') throw argumentError('the first argument of commit', 'a function', body);
    if (this.#timeout) throw this.#timeout;
    if (this.#hasEnded) throw new TypeError(`the handler of job ${id} has ended before its commit; add an await`);
    if (this.#isCommitted) throw new TypeError(`job ${id} has a commit already; put all its writes into one`);
    let isAcknowledged = false;
    const acknowledgeAndRun = async (tx: Transaction): Promise<R> => {
      isAcknowledged = (await tx.xack(key, group, [id], ackOptions)) > 0;
      if (isAcknowledged) return body(tx);
      const causes = 'another worker has finished it, or it or its consumer was deleted';
      throw new DistributedError('lock-lost', `job ${id} is no longer pending, so its commit wrote nothing: ${causes}`);
    };
    const commit = this.#transact(acknowledgeAndRun, options);
    this.#lastCommit = commit;
    this.#isCommitted = true;
    // The handler may try again. The worker reports the last failure, also if the handler does not await it.
    commit.catch((error: unknown) => {
      if (!isAcknowledged && hasCode(error, 'denied')) this.denial = error;
      this.#isCommitted = false;
    });
    return commit;
  }

  /** Without `timeoutMs`, it outlasts an outage, so that a job that has ended meanwhile does not run again. */
  #transact<R>(body: Body<R>, options: TransactionOptions | undefined): Promise<R> {
    const outlastsStalls =
      options?.timeoutMs === undefined ? () => !this.#timeout && !this.#source.isStopping() : undefined;
    return transact(this.#source.core, body, options, 'application', outlastsStalls);
  }
}
