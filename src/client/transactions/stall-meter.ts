/** Measures for how long a transaction has waited without any reply, as during an outage or in a long queue. */
import type { Platform, Timer } from '../core/platform.js';

const samplesPerTimeout = 10;
const maxStepMs = 1_000;

export class StallMeter implements Timer {
  stalledMs = 0;
  readonly #clock: Pick<Platform, 'now' | 'after'>;
  readonly #stepMs: number;
  readonly #sample: () => number | undefined;
  #timer!: Timer;

  /** `sample` returns the number of replies so far, or undefined while the time must not count as a stall. */
  constructor(clock: Pick<Platform, 'now' | 'after'>, timeoutMs: number, sample: () => number | undefined) {
    this.#clock = clock;
    this.#stepMs = Math.min(timeoutMs / samplesPerTimeout, maxStepMs);
    this.#sample = sample;
    this.#startStep();
  }

  cancel(): void {
    this.#timer.cancel();
  }

  #startStep(): void {
    const startMs = this.#clock.now();
    const replyCount = this.#sample();
    this.#timer = this.#clock.after(this.#stepMs, () => {
      if (replyCount !== undefined && replyCount === this.#sample()) this.stalledMs += this.#clock.now() - startMs;
      this.#startStep();
    });
  }
}
