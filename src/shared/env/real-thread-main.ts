/** The program of a worker thread (real-threads.ts): calls the task for each message, and watches its own heap. */
import { getHeapStatistics } from 'node:v8';
import { parentPort, workerData } from 'node:worker_threads';
import { MIB } from '../base/sizes.js';
import type { ThreadContext, ThreadResult, ThreadTask } from './env.js';
import { collectGarbage, residentBytes } from './memory.js';
import type { ThreadData } from './real-threads.js';

const { module, name, heapMb, stackMb, memoryBytes, id, largeOwner } = workerData as ThreadData;
Atomics.wait((workerData as { mayLoad: Int32Array }).mayLoad, 0, 0);
const run = ((await import(module)) as Record<string, ThreadTask<unknown, unknown>['run']>)[name]!;

/**
 * Bun only imitates V8's heap statistics: reading them takes milliseconds, they count external memory twice, and their
 * limit is merely a multiple of the memory used so far. `bun:jsc` reports the true heap size.
 */
const bunModule = 'bun:jsc';
const bunHeap = process.versions.bun ? ((await import(bunModule)) as { heapSize(): number }) : undefined;
const heapLimit = bunHeap ? Number.POSITIVE_INFINITY : getHeapStatistics().heap_size_limit;

/** The task's heap limit, reduced in a small process or by --max-old-space-size, which applies to all threads. */
const maxBytes = Math.min(heapMb * MIB, Math.max(memoryBytes / 4, 64 * MIB), heapLimit / 8);
/** The RSS limit. It leaves room for the main thread's copy of the result, and for growth between checks. */
const maxResidentBytes = memoryBytes - Math.max(memoryBytes / 16, 32 * MIB);
/** A task that uses at most this much heap, including garbage, is never blamed for a process that is out of memory. */
const minBytes = 8 * MIB;
/**
 * Only one task at a time may use more heap than this. A second such task is aborted, so that its caller can rerun it
 * alone.
 */
const shareBytes = memoryBytes / 16;
/**
 * A task that leaves more heap in use than this triggers a garbage collection. The threshold exceeds the young
 * generation's size, so short tasks stay below it.
 */
const largeBytes = 64 * MIB;
const maxWaitMs = 1_000;
const pollMs = 10;

const usedBytes = (): number => {
  if (bunHeap) return bunHeap.heapSize();
  const heap = getHeapStatistics();
  return heap.used_heap_size + heap.external_memory;
};

const idleBytes = usedBytes();
/** Estimated live bytes: the lowest heap use seen since the last collection. */
let liveBytes = idleBytes;

/**
 * Whether the task's live data exceeds its heap limit or the process's memory. Both checks tolerate some garbage, so
 * that a task just below a limit does not collect constantly.
 */
function isHeapFull(): boolean {
  const bytes = usedBytes();
  liveBytes = Math.min(liveBytes, bytes);
  if (bytes - idleBytes > shareBytes && ![0, id].includes(Atomics.compareExchange(largeOwner, 0, 0, id))) {
    collectGarbage();
    liveBytes = usedBytes();
    return liveBytes - idleBytes > shareBytes / 2;
  }
  const garbage = bytes - liveBytes;
  if (garbage < minBytes || (garbage < maxBytes / 2 && !isProcessFull())) return false;
  collectGarbage();
  liveBytes = usedBytes();
  return liveBytes > maxBytes || (liveBytes > idleBytes + minBytes && staysFull());
}

const isProcessFull = (): boolean => (residentBytes() ?? 0) > maxResidentBytes;

/** How long the running task may still wait for memory, in total. */
let waitMs = 0;
const sleepCell = new Int32Array(new SharedArrayBuffer(4));

/** Waits for the main thread to collect its garbage. Returns true if the process is still out of memory afterwards. */
function staysFull(): boolean {
  for (; isProcessFull(); waitMs -= pollMs) {
    if (waitMs <= 0) return true;
    Atomics.wait(sleepCell, 0, 0, pollMs);
  }
  return false;
}

const kept = {};

function runTask(input: unknown): void {
  let isFull = false;
  waitMs = maxWaitMs;
  const mayGoOn = (): boolean => {
    isFull ||= isHeapFull();
    return !isFull;
  };
  const transferredBuffers = new Set<ArrayBuffer>();
  const transfer: ThreadContext['transfer'] = (bytes) => {
    if (bytes.buffer instanceof ArrayBuffer && bytes.byteLength === bytes.buffer.byteLength)
      transferredBuffers.add(bytes.buffer);
    return bytes;
  };
  const output = run(input, { stackMb, mayGoOn, transfer, kept });
  parentPort!.postMessage((isFull ? { end: 'memory' } : { output }) satisfies ThreadResult<unknown>, [
    ...transferredBuffers,
  ]);
}

parentPort!.on('message', (input: unknown) => {
  runTask(input);
  // Collect now: the node needs memory for the result, and an idle thread would hold on to its garbage.
  const bytes = usedBytes() - idleBytes;
  if (bytes > largeBytes || (bytes > minBytes && (residentBytes() ?? 0) > maxResidentBytes / 2)) collectGarbage();
});
parentPort!.postMessage('started');
