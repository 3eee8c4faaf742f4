/**
 * Worker threads for the interface in env.ts. What runs on them is in real-thread-main.ts.
 *
 * Invariant: a thread gets input, which may share the kernel's memory, only if it has loaded this process's release.
 */
import { Worker } from 'node:worker_threads';
import { MIB } from '../base/sizes.js';
import type { Thread, ThreadEnd, ThreadResult, Threads, ThreadTask } from './env.js';
import { watchInstallation } from './installation.js';
import { memoryOfProcess } from './memory.js';

/** Threads load their modules in turn, because Node.js opens dozens of files at once for that (descriptors.ts). */
let loading: Promise<unknown> = Promise.resolve();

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
  readonly #isReplaced = watchInstallation();
  #worker: Worker | undefined;
  /** The call that waits for the worker to start. */
  #firstCall: { readonly input: Input; readonly maxMs: number } | undefined;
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
      if (this.#worker) this.#send(this.#worker, input, maxMs);
      else if (this.#isReplaced()) this.#timer = setTimeout(() => this.#finish({ end: 'replaced' }), 0);
      else {
        this.#worker = this.#start();
        this.#firstCall = { input, maxMs };
        this.#setTimeLimit(maxStartMs + maxMs);
      }
    } catch (error) {
      this.#timer = setTimeout(() => this.#finish(endOf(error)), 0);
    }
  }

  #send(worker: Worker, input: Input, maxMs: number): void {
    this.#previousWorkersEnded.then(() => worker.postMessage(input)).catch((error) => this.#fail(worker, error));
    this.#setTimeLimit(maxMs);
  }

  /** Checks the files again, because they may have changed while the worker loaded them. */
  async #onStarted(worker: Worker): Promise<void> {
    const { input, maxMs } = this.#firstCall!;
    this.#firstCall = undefined;
    if (this.#isReplaced()) this.#finish({ end: 'replaced' });
    else this.#send(worker, input, maxMs);
  }

  #setTimeLimit(ms: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#finish({ end: 'time' }), ms);
  }

  #start(): Worker {
    const { heapMb, stackMb, memoryBytes } = this.#data;
    const maxYoungGenerationSizeMb = Math.min(maxYoungMb, Math.ceil((youngShare * memoryBytes) / 1024 ** 2));
    const mayLoad = new Int32Array(new SharedArrayBuffer(4));
    const worker = new Worker(new URL('./real-thread-main.js', import.meta.url), {
      workerData: { ...this.#data, mayLoad },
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
      if (message === 'started') this.#onStarted(worker).catch((error) => this.#fail(worker, error));
      else this.#finish(message);
    });
    worker.on('error', (error) => this.#fail(worker, error));
    const hasLoaded = new Promise((resolve) => worker.once('message', resolve).once('exit', resolve));
    loading = loading.then(() => {
      Atomics.store(mayLoad, 0, 1);
      Atomics.notify(mayLoad, 0);
      return hasLoaded;
    });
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
    this.#worker = this.#onResult = this.#firstCall = undefined;
  }
}

function endOf(error: unknown): ThreadEnd {
  const isFull = (error as NodeJS.ErrnoException).code === 'ERR_WORKER_OUT_OF_MEMORY';
  return isFull ? { end: 'memory' } : { end: 'error', message: String(error) };
}

export function realThreads(memoryBytes?: number): Threads {
  const largeOwner = new Int32Array(new SharedArrayBuffer(4));
  let id = 0;
  // Note the files now, because recovering a long log delays the first thread.
  watchInstallation();
  return {
    open: (task) => new RealThread(task, { memoryBytes: memoryBytes ?? memoryOfProcess(), id: ++id, largeOwner }),
  };
}
