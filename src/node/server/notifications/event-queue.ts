/** Deliveries of events, in order and in slices, so that a large commit holds up no heartbeat. */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Count } from '../../../execution/executor/listing/matcher.js';
import { Fifo } from '../../../shared/base/fifo.js';

/** The work per slice (a few milliseconds), counted as one unit per message plus one per receiving subscriber. */
const workPerSlice = 2_000;

/** Each step of `deliveries` sends one message. */
type Job = { readonly deliveries: Iterator<Count>; readonly bytes: number } | { readonly reached: () => void };

export class EventQueue {
  /** The bytes that queued deliveries hold. */
  bytes = 0;
  readonly #replica: ReplicaApi;
  readonly #jobs = new Fifo<Job>();
  #isPaused = false;

  constructor(replica: ReplicaApi) {
    this.#replica = replica;
  }

  add(deliveries: Iterator<Count>, bytes: number): void {
    this.#jobs.push({ deliveries, bytes });
    this.bytes += bytes;
    this.#runJobs();
  }

  /** Calls `reached` after all deliveries queued so far, and before any that are queued later. */
  afterAll(reached: () => void): void {
    this.#jobs.push({ reached });
    this.#runJobs();
  }

  dropDeliveries(): void {
    for (const job of this.#jobs.takeAll()) if ('reached' in job) this.#jobs.push(job);
    this.bytes = 0;
  }

  #runJobs(): void {
    for (let work = 0; !this.#isPaused && this.#jobs.length > 0; ) {
      const count = this.#step(this.#jobs.first!);
      // Costly patterns are matched in slices of their own.
      if (count instanceof Promise) void count.then(this.#resume);
      else {
        work += 1 + count;
        if (work < workPerSlice) continue;
        this.#replica.env.timers.defer(this.#resume);
      }
      this.#isPaused = true;
    }
  }

  #step(job: Job): Count {
    if ('reached' in job) job.reached();
    else {
      const { done, value } = job.deliveries.next();
      if (!done) return value;
      this.bytes -= job.bytes;
    }
    this.#jobs.shift();
    return 0;
  }

  readonly #resume = (): void => {
    this.#isPaused = false;
    this.#replica.guardWith(() => this.#runJobs(), undefined);
  };
}
