/** The threads for long scripts, and the queue in front of them. */

import type { Env, Thread, ThreadEnd, Timer } from '../../../shared/env/env.js';
import type { Failure } from '../../commands/replies/reply.js';
import { threadsStopped } from '../errors.js';
import { Admission } from './admission.js';
import { endedFailure } from './run-failure.js';
import { type Input, type Output, scriptTask } from './task.js';

/** A thread that is idle for this long exits, to free its memory. */
const idleTimeoutMs = 10_000;

export const outOfMemory = endedFailure(
  'took too much memory; work on less data at a time, or give the node more memory',
);

export const replacedText = "this node's program files were replaced while it ran; restart the node";

function failureOf(result: ThreadEnd, maxMs: number): Failure {
  if (result.end === 'replaced') return endedFailure(`needs a new thread, but ${replacedText}`);
  if (result.end === 'error') return endedFailure(`failed on its thread (${result.message})`);
  return result.end === 'time' ? endedFailure(`took more than ${maxMs} ms, which --script-timeout sets`) : outOfMemory;
}

export interface Worker {
  /** The thread's reader slot in the store, or 0 until one is allocated. */
  slot: number;
  /** When the current call began, in ms of the monotonic clock. */
  busySince?: number | undefined;
  /** Runs one task on the thread. Rejects with a Failure. */
  call(input: Input): Promise<Output>;
}

interface PooledWorker extends Worker {
  readonly thread: Thread<Input, Output>;
  /** Rejects the current call. */
  fail?: ((failure: Failure) => void) | undefined;
  /** The abort signal of the work that holds the thread. */
  signal?: AbortSignal | undefined;
  idle?: Timer;
}

export class WorkerPool {
  readonly #clock: Env['clock'];
  readonly #timers: Env['timers'];
  readonly #admission: Admission;
  readonly #onEnd: ((end: ThreadEnd) => void) | undefined;
  readonly #workers: readonly PooledWorker[];
  /** The idle workers, as a stack, because the most recently used thread is the least likely to have exited. */
  readonly #freeWorkers: PooledWorker[];
  /** The number of times that a job started while another job was running. */
  #overlapCount = 0;
  #isStopped = false;

  constructor(
    { clock, timers, threads }: Pick<Env, 'clock' | 'timers' | 'threads'>,
    threadCount: number,
    maxMs: number,
    onEnd?: (end: ThreadEnd) => void,
    mayOverlap?: () => boolean,
  ) {
    this.#onEnd = onEnd;
    this.#clock = clock;
    this.#timers = timers;
    this.#admission = new Admission(threadCount, mayOverlap);
    this.#workers = Array.from({ length: threadCount }, () => {
      const pooledWorker: PooledWorker = {
        thread: threads.open(scriptTask),
        slot: 0,
        call: (input) => this.#call(pooledWorker, input, maxMs),
      };
      return pooledWorker;
    });
    this.#freeWorkers = [...this.#workers];
  }

  /** Whether work waits for a thread. */
  get hasWaiters(): boolean {
    return this.#admission.hasWaiters;
  }

  /**
   * Runs `work` with a worker thread, waiting as long as needed for a free one. Aborting `signal` with a Failure ends
   * the wait and fails the worker's calls.
   *
   * Work that runs out of memory while other work is running is retried alone, with the memory of all threads.
   */
  async use<T>(work: (worker: Worker) => Promise<T>, signal?: AbortSignal): Promise<T> {
    const overlaps = this.#overlapCount;
    try {
      return await this.#admission.run(() => this.#runOnFreeWorker(work, signal), signal);
    } catch (error) {
      if (error !== outOfMemory || this.#overlapCount === overlaps) throw error;
    }
    const runAlone = (): Promise<T> => {
      for (const { thread } of this.#freeWorkers.slice(0, -1)) thread.stop();
      return this.#runOnFreeWorker(work, signal);
    };
    return this.#admission.run(runAlone, signal, this.#workers.length);
  }

  async #runOnFreeWorker<T>(work: (worker: Worker) => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    if (this.#freeWorkers.length < this.#workers.length) this.#overlapCount++;
    const pooledWorker = this.#freeWorkers.pop()!;
    const abort = () => this.#endCall(pooledWorker, signal!.reason);
    pooledWorker.idle?.cancel();
    pooledWorker.signal = signal;
    signal?.addEventListener('abort', abort);
    try {
      return await work(pooledWorker);
    } finally {
      signal?.removeEventListener('abort', abort);
      this.#freeWorkers.push(pooledWorker);
      if (!this.#isStopped) pooledWorker.idle = this.#timers.after(idleTimeoutMs, () => pooledWorker.thread.stop());
    }
  }

  async #call(pooledWorker: PooledWorker, input: Input, maxMs: number): Promise<Output> {
    if (this.#isStopped) throw threadsStopped;
    pooledWorker.signal?.throwIfAborted();
    pooledWorker.busySince = this.#clock.monotonic();
    return new Promise((resolve, reject) => {
      pooledWorker.fail = reject;
      pooledWorker.thread.call(input, maxMs, (result) => {
        pooledWorker.fail = pooledWorker.busySince = undefined;
        if ('end' in result) this.#onEnd?.(result);
        if ('end' in result) reject(failureOf(result, maxMs));
        else resolve(result.output);
      });
    });
  }

  #endCall(pooledWorker: PooledWorker, failure: Failure): void {
    if (!pooledWorker.fail) return;
    pooledWorker.thread.stop();
    pooledWorker.fail(failure);
    pooledWorker.fail = pooledWorker.busySince = undefined;
  }

  stop(): void {
    this.#isStopped = true;
    this.#admission.stop();
    for (const pooledWorker of this.#workers) {
      this.#endCall(pooledWorker, threadsStopped);
      pooledWorker.idle?.cancel();
      pooledWorker.thread.stop();
    }
  }
}
