/** Measures how long the log's durable writes take, so that a leader with a slow disk can hand over its leadership. */
import type { Clock } from '../../../shared/env/env.js';
import type { WriteLatency } from '../types.js';

/** The statistics cover at most MAX_SAMPLES writes, all from the last WINDOW_MS. */
const MAX_SAMPLES = 32;
const WINDOW_MS = 10_000;

export class WriteTimes {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #onWritten: (ms: number) => void;
  /** Ring buffers: the end time and the duration of the last writes, in milliseconds. */
  readonly #endTimes = new Float64Array(MAX_SAMPLES).fill(Number.NEGATIVE_INFINITY);
  readonly #durations = new Float64Array(MAX_SAMPLES);
  #nextSample = 0;
  /** Start time of the current write. */
  #startedAt: number | undefined;

  constructor(clock: Pick<Clock, 'monotonic'>, onWritten: (ms: number) => void) {
    this.#onWritten = onWritten;
    this.#clock = clock;
  }

  begin(): void {
    this.#startedAt = this.#clock.monotonic();
  }

  end(): void {
    const now = this.#clock.monotonic();
    this.#endTimes[this.#nextSample] = now;
    this.#durations[this.#nextSample] = now - (this.#startedAt ?? now);
    this.#onWritten(this.#durations[this.#nextSample]!);
    this.#nextSample = (this.#nextSample + 1) % MAX_SAMPLES;
    this.#startedAt = undefined;
  }

  now(): WriteLatency {
    const now = this.#clock.monotonic();
    const recentDurations = this.#durations.filter((_, i) => this.#endTimes[i]! >= now - WINDOW_MS).sort();
    return {
      writes: recentDurations.length,
      medianMs: recentDurations[recentDurations.length >> 1] ?? 0,
      slowestMs: recentDurations.at(-1) ?? 0,
      inFlightMs: this.#startedAt === undefined ? 0 : now - this.#startedAt,
    };
  }
}
