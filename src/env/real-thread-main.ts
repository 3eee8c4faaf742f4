/** The program of a worker thread (real-threads.ts): calls the task for each message, and watches its own heap. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { parentPort, workerData } from 'node:worker_threads';
import type { ThreadResult, ThreadTask } from './env.js';
import type { ThreadData } from './real-threads.js';

const { module, name, heapMb, stackMb } = workerData as ThreadData;
const run = ((await import(module)) as Record<string, ThreadTask<unknown, unknown>['run']>)[name]!;

/** Less than the task asks for in a small container, and with a low --max-old-space-size, which binds all threads. */
const maxBytes = Math.min(
  heapMb * 1024 ** 2,
  (process.constrainedMemory() || Number.POSITIVE_INFINITY) / 16,
  getHeapStatistics().heap_size_limit / 8,
);

const usedBytes = (): number => {
  const heap = getHeapStatistics();
  return heap.used_heap_size + heap.external_memory;
};

/** Garbage does not count. The margin keeps a task that is just within the limit from collecting all the time. */
function isHeapFull(): boolean {
  if (usedBytes() < 1.5 * maxBytes) return false;
  setFlagsFromString('--expose-gc');
  runInNewContext('globalThis.gc?.()');
  return usedBytes() > maxBytes;
}

parentPort!.on('message', (input: unknown) => {
  let isFull = false;
  const mayGoOn = (): boolean => {
    isFull ||= isHeapFull();
    return !isFull;
  };
  const output = run(input, { stackMb, mayGoOn });
  parentPort!.postMessage((isFull ? { end: 'memory' } : { output }) satisfies ThreadResult<unknown>);
});
parentPort!.postMessage('started');
