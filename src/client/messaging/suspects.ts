/**
 * Keeps the suspects of repeats.ts apart. A crash ends all jobs of a process, so an entry that may have caused one runs
 * beside no other such entry of the client. A last delivery runs beside no other suspect of its consumer, but holds
 * them up only for `claimAfterMs`, because it may hang.
 */
import type { Core } from '../core/core.js';
import type { Suspicion } from './repeats.js';

interface Hold {
  readonly iterator: object;
  readonly id: string;
  readonly sinceMs: number;
  readonly untilMs: number;
}

const crashHolds = new WeakMap<Core, Hold>();

/** One consumer's. */
export class SuspectSlot {
  readonly #core: Core;
  #hold: Hold | undefined;

  constructor(core: Core) {
    this.#core = core;
  }

  /** The running suspect that keeps one of this kind from starting. */
  blockerOf(suspicion: Suspicion): Hold | undefined {
    if (this.#hold && this.#core.now() < this.#hold.untilMs) return this.#hold;
    return suspicion === 'crash' ? crashHolds.get(this.#core) : undefined;
  }

  hold(iterator: object, id: string, suspicion: Suspicion, claimAfterMs: number): void {
    const sinceMs = this.#core.now();
    const untilMs = suspicion === 'crash' ? Number.POSITIVE_INFINITY : sinceMs + claimAfterMs;
    this.#hold = { iterator, id, sinceMs, untilMs };
    if (suspicion === 'crash') crashHolds.set(this.#core, this.#hold);
  }

  release(iterator: object): void {
    if (this.#hold?.iterator === iterator) this.#hold = undefined;
    if (crashHolds.get(this.#core)?.iterator === iterator) crashHolds.delete(this.#core);
  }
}
