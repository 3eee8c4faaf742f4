/**
 * Lets a client's staggered tries write together while they cause a backlog, so that they share their listings.
 *
 * The client cannot tell a backlog from a link that is becoming slower, where a pause only adds latency. So only tries
 * with `batchWrites` pause. Invariants:
 * - A pause lasts a tenth of the backlog, which is never longer than the latest check.
 * - A pause is deducted from the backlog, so pauses end once the checks stop getting slower.
 */
import { onAbort } from '../core/abort.js';
import type { Core } from '../core/core.js';

/** A backlog up to this long causes no pause. */
const toleratedMs = 1_000;
/** A backlog grows from check to check. An outage is a single step, of which only this much counts. */
const maxStepMs = 250;

export class WritePause {
  readonly #core: Pick<Core, 'after'>;
  #lastCheckMs = Number.POSITIVE_INFINITY;
  #backlogMs = 0;
  /** Resolves when the current pause ends. */
  #end: Promise<void> | undefined;

  constructor(core: Pick<Core, 'after'>) {
    this.#core = core;
  }

  /** Records how long a try's first check took. */
  recordCheck(checkMs: number): void {
    this.#backlogMs = Math.max(0, this.#backlogMs + Math.min(checkMs - this.#lastCheckMs, maxStepMs));
    this.#lastCheckMs = checkMs;
  }

  /** Runs a try's first write, at once unless there is a pause. Writes start in the order of the calls. */
  run<R>(signal: AbortSignal, write: () => Promise<R>): Promise<R> {
    if (this.#backlogMs > toleratedMs) this.#end ??= this.#pause();
    const end = this.#end;
    if (!end || signal.aborted) return write();
    return new Promise<void>((resolve, reject) => {
      const stopListening = onAbort(signal, () => reject(signal.reason));
      void end.then(resolve).then(stopListening);
    }).then(write);
  }

  #pause(): Promise<void> {
    const pauseMs = this.#backlogMs / 10;
    this.#backlogMs -= pauseMs;
    return new Promise((resolve) => {
      this.#core.after(pauseMs, () => {
        this.#end = undefined;
        resolve();
      });
    });
  }
}
