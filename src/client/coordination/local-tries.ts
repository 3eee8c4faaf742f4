/** One client's concurrent tries at one lock. They share their listings. */
import { onAbort } from '../core/abort.js';
import type { Core } from '../core/core.js';
import { perClient } from '../core/per-client.js';
import type { Listing } from './queue-listing.js';
import { OrderedRead, TrailingRead } from './shared-read.js';

/** Tries write in rounds while their backlog is longer than this. */
const maxBacklogMs = 1_000;
/** A backlog grows from check to check. An outage or a slower link is a single step, of which only this much counts. */
const maxStepMs = 250;

const triesOf = perClient(() => new Map<string, LocalTries>());

export class LocalTries {
  /** Whether a permit is free, before the write. */
  readonly check: OrderedRead<boolean>;
  /** The listing after a write. */
  readonly glance = new TrailingRead<Listing>();
  /** The listing after a key has moved. */
  readonly head = new TrailingRead<Listing>();
  #count = 0;
  #lastCheckMs = Number.POSITIVE_INFINITY;
  #backlogMs = 0;
  /** The number of tries that wait for a round to write for the first time. */
  #heldBack = 0;
  /** The number of unfinished steps in the current round. */
  #running = 0;
  /** The functions that start the steps of the next round. */
  readonly #waiting = new Set<() => void>();

  private constructor(core: Core) {
    this.check = new OrderedRead(core);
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

  /** Records how long a try's first check took. */
  recordCheck(checkMs: number): void {
    this.#backlogMs = Math.max(0, this.#backlogMs + Math.min(checkMs - this.#lastCheckMs, maxStepMs));
    this.#lastCheckMs = checkMs;
  }

  /** Runs a try's first write: in a round if there is a backlog, or if it would overtake another first write. */
  writeFirst<R>(signal: AbortSignal, write: () => Promise<R>): Promise<R> {
    if (this.#backlogMs <= maxBacklogMs && this.#heldBack === 0) return write();
    this.#heldBack++;
    const turn = this.#waitForRound(signal);
    const stopCounting = () => this.#heldBack--;
    turn.then(stopCounting, stopCounting);
    return this.#runStep(turn, write);
  }

  /**
   * Runs `step` when the current round has ended, together with all steps that wait for that. So they share their
   * listings, where staggered steps would each add one to the client's backlog.
   */
  inRound<R>(signal: AbortSignal, step: () => Promise<R>): Promise<R> {
    return this.#runStep(this.#waitForRound(signal), step);
  }

  async #runStep<R>(turn: Promise<void>, step: () => Promise<R>): Promise<R> {
    await turn;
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
      if (this.#running === 0) queueMicrotask(() => this.#startRound());
    });
  }

  #startRound(): void {
    if (this.#running > 0) return;
    this.#running = this.#waiting.size;
    for (const start of this.#waiting) start();
    this.#waiting.clear();
  }
}
