/**
 * Keeps the suspects of repeats.ts apart.
 *
 * - A crash ends all jobs of a process, so an entry that may have caused one runs beside no other such entry of the
 *   client, and beside no other suspect of its consumer.
 * - A last delivery runs alone if its only earlier one may have crashed. Other last deliveries may have failed by
 *   overloading the process together, so they begin with one, and their number grows while they do as well as that one.
 *   If some succeed, a failure beside others does not count, and that delivery is repeated alone.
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

/** How many last deliveries may run at once, during one burst of them. */
class Window {
  size = 1;
  /** Until then, failures are no sign of overload, because the first job has failed alone. */
  hasSucceeded = false;
  #aloneMs: number | undefined;

  record(ms: number, hasFailed: boolean): void {
    if (this.size === 1 || this.#aloneMs === undefined) this.#aloneMs = ms;
    this.hasSucceeded ||= !hasFailed;
    const step = ms > maxSlowdown * this.#aloneMs + jitterMs ? -1 : 1;
    this.size = Math.max(1, hasFailed && this.hasSucceeded ? this.size >> 1 : this.size + step);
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

  hold(iterator: object, id: string, suspicion: Suspicion, claimAfterMs: number): void {
    const sinceMs = this.#core.now();
    if (this.#holds.size === 0 && sinceMs > this.#burstEndMs) this.#window = new Window();
    const untilMs = suspicion === 'crash' ? Number.POSITIVE_INFINITY : sinceMs + claimAfterMs;
    const hold = { id, suspicion, sinceMs, untilMs, isShared: this.#holds.size > 0 };
    const [oldest] = this.#holds.values();
    if (oldest) oldest.isShared = true;
    this.#holds.set(iterator, hold);
    if (suspicion === 'crash') crashHolds.set(this.#core, hold);
  }

  /** Call it when an iterator's body has ended. Resolves with whether the entry may have failed because of others. */
  async onHandled(iterator: object, iterators: number, isUnfinished: () => Promise<boolean>): Promise<boolean> {
    const hold = this.#holds.get(iterator);
    if (hold?.suspicion !== 'last retry') return false;
    const window = this.#window;
    const ms = this.#core.now() - hold.sinceMs;
    this.#burstEndMs = hold.untilMs + ms;
    // The outcome can cost a request. A window doubles in each round, so here all iterators have failed together.
    if (!window.hasSucceeded && (iterators === 1 || window.size >= 2 * iterators)) return false;
    const hasFailed = await isUnfinished();
    window.record(ms, hasFailed);
    window.size = Math.min(window.size, 2 * iterators);
    return hasFailed && hold.isShared && window.hasSucceeded;
  }

  release(iterator: object): void {
    const hold = this.#holds.get(iterator);
    if (this.#holds.delete(iterator) && crashHolds.get(this.#core) === hold) crashHolds.delete(this.#core);
  }
}
