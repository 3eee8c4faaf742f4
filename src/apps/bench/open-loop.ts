/**
 * Requests at a fixed rate, whether or not the servers keep up with it.
 *
 * A closed loop hides waiting: while a server stalls, its clients send nothing, and one slow reply stands for the
 * hundred that would have been slow. Here each request has a time when it is due. It goes to a connection that is free.
 * If none is, the request waits, and its latency counts from when it was due.
 */
import { Worker } from 'node:worker_threads';

/** A connection that can send one request. */
export interface Sender {
  /** Sends the next request. Its latency counts from `dueAtMs`, in milliseconds. */
  sendDue(dueAtMs: number): void;
}

export class OpenLoop {
  readonly #interval: number;
  readonly #start: number;
  readonly #end: number;
  readonly #idleSenders = new Set<Sender>();
  #sentCount = 0;

  /** Requests are due from `start` until before `end`, in milliseconds of the caller's clock. */
  constructor(ratePerSecond: number, start: number, end: number) {
    this.#interval = 1000 / ratePerSecond;
    this.#start = start;
    this.#end = end;
  }

  /** When the next request is due; Infinity after the last one. */
  get nextDue(): number {
    const dueAtMs = this.#start + this.#sentCount * this.#interval;
    return dueAtMs < this.#end ? dueAtMs : Number.POSITIVE_INFINITY;
  }

  /** Marks a connection as idle, and sends any request that is due. */
  free(sender: Sender, now: number): void {
    this.#idleSenders.add(sender);
    this.wake(now);
  }

  /** Sends due requests on idle connections, starting with the one that has been idle longest. */
  wake(now: number): void {
    for (const sender of this.#idleSenders) {
      const dueAtMs = this.nextDue;
      if (dueAtMs > now) return;
      this.#sentCount++;
      this.#idleSenders.delete(sender);
      sender.sendDue(dueAtMs);
    }
  }

  /** Skips the next request if it is due, and returns its scheduled time. */
  skipNext(now: number): number | undefined {
    const dueAtMs = this.nextDue;
    if (dueAtMs > now) return undefined;
    this.#sentCount++;
    return dueAtMs;
  }
}

/**
 * Source code of the pacing thread, which wakes within about 0.1 ms. Node.js timers can be 1 ms late, which is as long
 * as a request takes. Setting `cell` stops the thread.
 */
const pacerSource = `
const { parentPort, workerData: { cell, start, interval } } = require('node:worker_threads');
const now = () => Number(process.hrtime.bigint()) / 1e6;
for (let tick = 0; ; tick++) {
  const left = start + tick * interval - now();
  if (left > 0 && Atomics.wait(cell, 0, 0, left) === 'not-equal') break;
  if (Atomics.load(cell, 0) !== 0) break;
  parentPort.postMessage(0);
}`;

const SHORTEST_TICK_MS = 0.25;

/** Calls `wake` at the request rate, from a pacing thread. Returns a function that stops the thread. */
export function pace(ratePerSecond: number, start: number, wake: () => void): () => void {
  const stopFlag = new Int32Array(new SharedArrayBuffer(4));
  // Each thread has its own origin for performance.now(), so pass the start as hrtime.
  const systemStart = start - performance.now() + Number(process.hrtime.bigint()) / 1e6;
  const interval = Math.max(SHORTEST_TICK_MS, 1000 / ratePerSecond);
  const worker = new Worker(pacerSource, { eval: true, workerData: { cell: stopFlag, start: systemStart, interval } });
  worker.on('message', wake);
  return () => {
    Atomics.store(stopFlag, 0, 1);
    Atomics.notify(stopFlag, 0);
  };
}
