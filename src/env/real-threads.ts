/** Worker threads for the interface in env.ts. What runs on them is in real-thread-main.ts. */
import { Worker } from 'node:worker_threads';
import { MIB } from '../base/sizes.js';
import type { Thread, ThreadEnd, ThreadResult, Threads, ThreadTask } from './env.js';
import { memoryOfProcess } from './memory.js';

export interface ThreadData {
  readonly module: string;
  readonly name: string;
  readonly heapMb: number;
  readonly stackMb: number;
  /** Memory limit of the whole process. */
  readonly memoryBytes: number;
  /** Thread id, starting at 1. */
  readonly id: number;
  /** Shared cell with the id of the only thread that may exceed its memory share, or 0. */
  readonly largeOwner: Int32Array;
}

/**
 * V8's heap limit for a thread is this multiple of the limit that the thread enforces itself, because a large
 * allocation that exceeds V8's limit aborts the whole process.
 */
const heapLimitFactor = 16;
/** A thread's V8 young generation gets this fraction of the process's memory, up to V8's own maximum. */
const youngShare = 1 / 64;
const maxYoungMb = 48;
/** Time allowed for a thread to load its modules, which can take seconds. It is separate from the task's time limit. */
const maxStartMs = 20_000;

class RealThread<Input, Output> implements Thread<Input, Output> {
  readonly #data: ThreadData;
  #worker: Worker | undefined;
  /** Resolves when the workers before the present one have ended. Until then they may write to shared memory. */
  #previousWorkersEnded = Promise.resolve();
  #onResult: ((result: ThreadResult<Output>) => void) | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    { module, run, heapMb, stackMb }: ThreadTask<Input, Output>,
    shared: Pick<ThreadData, 'memoryBytes' | 'id' | 'largeOwner'>,
  ) {
    const defaultHeapMb = Math.max(Math.floor(shared.memoryBytes / 4 / MIB), 64);
    this.#data = { module, name: run.name, heapMb: heapMb ?? defaultHeapMb, stackMb, ...shared };
  }

  call(input: Input, maxMs: number, done: (result: ThreadResult<Output>) => void): void {
    this.#onResult = done;
    try {
      const startMs = this.#worker ? 0 : maxStartMs;
      this.#worker ??= this.#start(maxMs);
      const worker = this.#worker;
      this.#previousWorkersEnded.then(() => worker.postMessage(input)).catch((error) => this.#fail(worker, error));
      this.#setTimeLimit(startMs + maxMs);
    } catch (error) {
      this.#timer = setTimeout(() => this.#finish(endOf(error)), 0);
    }
  }

  #setTimeLimit(ms: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#finish({ end: 'time' }), ms);
  }

  /** Starts the worker. `maxMs` is the time limit of the first call. */
  #start(maxMs: number): Worker {
    const { heapMb, stackMb, memoryBytes } = this.#data;
    const maxYoungGenerationSizeMb = Math.min(maxYoungMb, Math.ceil((youngShare * memoryBytes) / 1024 ** 2));
    const worker = new Worker(new URL('./real-thread-main.js', import.meta.url), {
      workerData: this.#data,
      // The flags of a program that embeds a node, such as --import and --input-type, are not meant for this thread.
      execArgv: [],
      resourceLimits: {
        maxOldGenerationSizeMb: heapLimitFactor * heapMb,
        maxYoungGenerationSizeMb,
        stackSizeMb: stackMb,
      },
    });
    worker.on('message', (message: ThreadResult<Output> | 'started') => {
      if (worker !== this.#worker) return;
      if (message === 'started') this.#setTimeLimit(maxMs);
      else this.#finish(message);
    });
    worker.on('error', (error) => this.#fail(worker, error));
    return worker;
  }

  #fail(worker: Worker, error: unknown): void {
    if (worker === this.#worker) this.#finish(endOf(error));
  }

  #finish(result: ThreadResult<Output>): void {
    const done = this.#onResult;
    this.#onResult = undefined;
    clearTimeout(this.#timer);
    if ('end' in result) this.stop();
    else this.#releaseMemory();
    done?.(result);
  }

  #releaseMemory(): void {
    Atomics.compareExchange(this.#data.largeOwner, 0, this.#data.id, 0);
  }

  stop(): void {
    clearTimeout(this.#timer);
    if (this.#worker)
      this.#previousWorkersEnded = Promise.all([this.#previousWorkersEnded, this.#worker.terminate()]).then(() =>
        this.#releaseMemory(),
      );
    this.#releaseMemory();
    this.#worker = this.#onResult = undefined;
  }
}

function endOf(error: unknown): ThreadEnd {
  const isFull = (error as NodeJS.ErrnoException).code === 'ERR_WORKER_OUT_OF_MEMORY';
  return isFull ? { end: 'memory' } : { end: 'error', message: String(error) };
}

export function realThreads(memoryBytes?: number): Threads {
  const largeOwner = new Int32Array(new SharedArrayBuffer(4));
  let id = 0;
  return {
    open: (task) => new RealThread(task, { memoryBytes: memoryBytes ?? memoryOfProcess(), id: ++id, largeOwner }),
  };
}
