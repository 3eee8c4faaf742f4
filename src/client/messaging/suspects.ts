/**
 * Keeps the suspects of repeats.ts apart.
 *
 * - A crash ends all jobs of a process, so an entry that may have caused one runs beside no other such entry of the
 *   client, and beside no other suspect of its consumer.
 * - A last delivery runs alone if its only earlier one may have crashed. Other last deliveries may have failed by
 *   overloading the process together, and a failed last delivery is a dead letter. So they too run one at a time,
 *   unless jobs have failed while running alone, which rules overload out.
 * - A last delivery holds up others only for `claimAfterMs`, because it may hang.
 */
import type { Core } from '../core/core.js';
import type { Suspicion } from './repeats.js';

interface Hold {
  readonly id: string;
  readonly suspicion: Suspicion;
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Whether another suspect has run beside it. */
  isShared: boolean;
}

/** Jobs that take this much longer than one alone are probably waiting for each other. */
const maxSlowdown = 2;
const jitterMs = 20;
/** A single job that always fails says nothing about the others. */
const loneFailuresToWiden = 3;

/** How many last deliveries may run at once, during one burst of them. */
class Window {
  size = 1;
  hasSucceeded = false;
  /** Whether the previous delivery of one of these jobs has failed alone. */
  followsLoneFailure = false;
  /** The last deliveries that have failed alone since the latest success. */
  #loneFailures = 0;
  #mayBeOverloaded = false;
  #aloneMs: number | undefined;

  record(ms: number, hasFailed: boolean, isShared: boolean): void {
    if (this.size === 1 || this.#aloneMs === undefined) this.#aloneMs = ms;
    this.hasSucceeded ||= !hasFailed;
    if (!hasFailed) this.#loneFailures = 0;
    else if (!isShared) this.#loneFailures++;
    else if (this.hasSucceeded) this.#mayBeOverloaded = true;
    const mayWiden = this.#loneFailures >= loneFailuresToWiden || (this.followsLoneFailure && !this.#mayBeOverloaded);
    const step = ms > maxSlowdown * this.#aloneMs + jitterMs ? -1 : 1;
    this.size = mayWiden ? Math.max(1, this.size + step) : 1;
  }
}

/** Tells whether a loop's body has run with no other one of its consumer. */
export class Overlaps {
  #running = 0;
  #starts = 0;

  /** Returns a function to call when the body has ended, which returns whether it ran alone. */
  start(core: Core): () => boolean {
    const sinceMs = core.now();
    const isFirst = this.#running++ === 0;
    const starts = ++this.#starts;
    return () => {
      this.#running--;
      // Later bodies have had no time to slow down one that ends at once.
      return isFirst && (this.#starts === starts || core.now() - sinceMs <= jitterMs);
    };
  }
}

const crashHolds = new WeakMap<Core, Hold>();

/** One consumer's. */
export class SuspectSlots {
  readonly #core: Core;
  /** By iterator, oldest first. */
  readonly #holds = new Map<object, Hold>();
  #window = new Window();
  /** When the present burst is over, unless another last delivery ends. */
  #burstEndMs = 0;

  constructor(core: Core) {
    this.#core = core;
  }

  /** A running suspect that keeps one of this kind from starting. */
  blockerOf(suspicion: Suspicion): Hold | undefined {
    const running = this.#running;
    const mayShare = suspicion === 'last retry' && running[0]?.suspicion === suspicion;
    if (running.length >= (mayShare ? this.#window.size : 1)) return running[0];
    return suspicion === 'crash' ? crashHolds.get(this.#core) : undefined;
  }

  get #running(): Hold[] {
    const nowMs = this.#core.now();
    return [...this.#holds.values()].filter(({ untilMs }) => nowMs < untilMs);
  }

  hold(iterator: object, id: string, suspicion: Suspicion, claimAfterMs: number, hasFailedAlone: boolean): void {
    const sinceMs = this.#core.now();
    if (this.#holds.size === 0 && sinceMs > this.#burstEndMs) this.#window = new Window();
    this.#window.followsLoneFailure ||= hasFailedAlone;
    const untilMs = suspicion === 'crash' ? Number.POSITIVE_INFINITY : sinceMs + claimAfterMs;
    const hold = { id, suspicion, sinceMs, untilMs, isShared: this.#holds.size > 0 };
    const [oldest] = this.#holds.values();
    if (oldest) oldest.isShared = true;
    this.#holds.set(iterator, hold);
    if (suspicion === 'crash') crashHolds.set(this.#core, hold);
  }

  /** Call it when an iterator's body has ended. */
  async onHandled(iterator: object, iterators: number, isUnfinished: () => Promise<boolean>): Promise<void> {
    const hold = this.#holds.get(iterator);
    if (hold?.suspicion !== 'last retry') return;
    const window = this.#window;
    const ms = this.#core.now() - hold.sinceMs;
    this.#burstEndMs = hold.untilMs + ms;
    // The outcome can cost a request. A window doubles in each round, so here all iterators have failed together.
    if (!window.hasSucceeded && (iterators === 1 || window.size >= 2 * iterators)) return;
    window.record(ms, await isUnfinished(), hold.isShared);
    window.size = Math.min(window.size, 2 * iterators);
  }

  release(iterator: object): void {
    const hold = this.#holds.get(iterator);
    if (this.#holds.delete(iterator) && crashHolds.get(this.#core) === hold) crashHolds.delete(this.#core);
  }
}
