/** One client's concurrent tries at one lock. They share their listings. */
import { onAbort } from '../core/abort.js';
import type { Core } from '../core/core.js';
import { perClient } from '../core/per-client.js';
import type { Listing } from './queue-listing.js';
import { OrderedRead, TrailingRead } from './shared-read.js';
import { WritePause } from './write-pause.js';

const triesOf = perClient(() => new Map<string, LocalTries>());

export class LocalTries {
  /** Whether a permit is free, before the write. */
  readonly check: OrderedRead<boolean>;
  /** The listing after a write. */
  readonly glance = new TrailingRead<Listing>();
  /** The listing after a key has moved. */
  readonly head = new TrailingRead<Listing>();
  readonly pause: WritePause;
  #count = 0;
  /** The number of unfinished steps in the current round. */
  #running = 0;
  /** The functions that start the steps of the next round. */
  readonly #waiting = new Set<() => void>();

  private constructor(core: Core) {
    this.check = new OrderedRead(core);
    this.pause = new WritePause(core);
  }

  static async run<R>(core: Core, queue: string, permits: number, call: (tries: LocalTries) => Promise<R>): Promise<R> {
    const [all, name] = [triesOf(core), `${permits} ${queue}`];
    const tries = all.get(name) ?? new LocalTries(core);
    all.set(name, tries);
    tries.#count++;
    try {
      return await call(tries);
    } finally {
      if (--tries.#count === 0) all.delete(name);
    }
  }

  /**
   * Runs `step` when the current round has ended, together with all steps that wait for that. So they share their
   * listings, where staggered steps would each add one to the client's backlog.
   */
  async inRound<R>(signal: AbortSignal, step: () => Promise<R>): Promise<R> {
    await this.#waitForRound(signal);
    try {
      return await step();
    } finally {
      if (--this.#running === 0) this.#startRound();
    }
  }

  #waitForRound(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const start = () => {
        stopListening();
        resolve();
      };
      const stopListening = onAbort(signal, () => {
        this.#waiting.delete(start);
        reject(signal.reason);
      });
      this.#waiting.add(start);
      // The other tries that one reply has woken belong to the same round.
      if (this.#running === 0) void Promise.resolve().then(() => this.#startRound());
    });
  }

  #startRound(): void {
    if (this.#running > 0) return;
    this.#running = this.#waiting.size;
    for (const start of this.#waiting) start();
    this.#waiting.clear();
  }
}
