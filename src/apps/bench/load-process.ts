/** Runs the load generator in processes of its own, which begin together, and adds up what they measured. */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { type LoadOptions, type LoadResult, latencySummary } from './load.js';
import { Histogram } from './statistics.js';

export type ChildCommand = 'begin' | 'stop';
type Message = { readonly ready: true } | { readonly result: LoadResult } | { readonly error: string };

/**
 * Runs the load in `processes` processes, which share clients, rate and keys. Calls `onStart` when all of them are
 * ready. Rejects if one of them fails. `signal` ends a closed loop early, once its requests have their replies.
 */
export async function runLoadProcesses(
  options: LoadOptions,
  processes = 1,
  onStart: () => void = () => {},
  signal?: AbortSignal,
): Promise<LoadResult> {
  const count = Math.max(1, Math.min(processes, options.clients));
  const children = Array.from({ length: count }, (_, i) => new LoadProcess(shareOf(options, i, count)));
  const stop = (): void => {
    for (const child of children) child.stop();
  };
  signal?.addEventListener('abort', stop);
  try {
    await Promise.all(children.map((child) => child.ready));
    onStart();
    for (const child of children) child.begin();
    return sumOf(await Promise.all(children.map((child) => child.result)));
  } finally {
    signal?.removeEventListener('abort', stop);
    for (const child of children) child.end();
  }
}

/** Starts a load that goes on until the returned function is called. Resolves when all clients are connected. */
export async function startLoad(options: LoadOptions): Promise<() => void> {
  const child = new LoadProcess(options);
  await child.ready;
  child.begin();
  return () => child.end();
}

/** The share of the load for process `i` of `count`. Only the first preloads the keys. */
function shareOf(options: LoadOptions, i: number, count: number): LoadOptions {
  const clients = Math.floor((options.clients * (i + 1)) / count) - Math.floor((options.clients * i) / count);
  const rate = options.rate === undefined ? {} : { rate: (options.rate * clients) / options.clients };
  return { ...options, ...rate, clients, preload: options.preload && i === 0 };
}

class LoadProcess {
  readonly ready: Promise<void>;
  readonly result: Promise<LoadResult>;
  readonly #child = fork(fileURLToPath(new URL('./load-child.js', import.meta.url)), {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });

  constructor(options: LoadOptions) {
    const failed = new Promise<never>((_, reject) => {
      this.#child.on('message', (message: Message) => {
        if ('error' in message) reject(new Error(message.error));
      });
      this.#child.once('exit', (code, signal) => reject(new Error(`the load generator ended (${signal ?? code})`)));
    });
    const waitForMessage = (kind: string): Promise<Message> =>
      new Promise((resolve) => {
        this.#child.on('message', (message: Message) => {
          if (kind in message) resolve(message);
        });
      });
    this.ready = Promise.race([waitForMessage('ready').then(() => {}), failed]);
    this.result = Promise.race([
      waitForMessage('result').then((message) => (message as { result: LoadResult }).result),
      failed,
    ]);
    // Avoid an unhandled rejection: the caller sees a failure through `ready` first.
    this.result.catch(() => {});
    this.#child.send(options);
  }

  begin(): void {
    this.#sendCommand('begin');
  }

  stop(): void {
    this.#sendCommand('stop');
  }

  /** Sends a command to the child. Send errors are ignored, because `result` reports the child's exit. */
  #sendCommand(command: ChildCommand): void {
    this.#child.send(command, () => {});
  }

  end(): void {
    this.#child.kill('SIGKILL');
  }
}

/** Combines the results of all processes. `cpu` is that of the busiest one. */
export function sumOf(results: readonly LoadResult[]): LoadResult {
  const histogram = new Histogram();
  for (const { latencies, micros } of results) {
    const count = latencies.reduce((sum, [, n]) => sum + n, 0);
    histogram.merge(latencies, micros.mean * count, micros.max);
  }
  const total = (countOf: (result: LoadResult) => number) => results.reduce((sum, result) => sum + countOf(result), 0);
  return {
    operations: total((r) => r.operations),
    seconds: total((r) => r.seconds) / results.length,
    errors: total((r) => r.errors),
    firstErrors: [...new Set(results.flatMap((r) => r.firstErrors))].slice(0, 3),
    micros: latencySummary(histogram),
    latencies: histogram.buckets,
    cpu: Math.max(...results.map((r) => r.cpu)),
    sent: { sets: total((r) => r.sent.sets), gets: total((r) => r.sent.gets) },
  };
}
