/** Measures how long the log's durable writes take, so that a leader with a slow disk can hand over its leadership. */
import type { Clock } from '../../env/env.js';
import type { WriteLatency } from '../types.js';

/** `now` reports at most this many of the latest writes, and none that ended before the window. */
const WRITES = 32;
const WINDOW_MS = 10_000;

export class WriteTimes {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #onWritten: (ms: number) => void;
  /** Ring buffers: the end time and the duration of the last writes, in milliseconds. */
  readonly #ended = new Float64Array(WRITES).fill(Number.NEGATIVE_INFINITY);
  readonly #took = new Float64Array(WRITES);
  #next = 0;
  /** Start time of the current write. */
  #began: number | undefined;

  constructor(clock: Pick<Clock, 'monotonic'>, onWritten: (ms: number) => void) {
    this.#onWritten = onWritten;
    this.#clock = clock;
  }

  begin(): void {
    this.#began = this.#clock.monotonic();
  }

  end(): void {
    const now = this.#clock.monotonic();
    this.#ended[this.#next] = now;
    this.#took[this.#next] = now - (this.#began ?? now);
    this.#onWritten(this.#took[this.#next]!);
    this.#next = (this.#next + 1) % WRITES;
    this.#began = undefined;
  }

  now(): WriteLatency {
    const now = this.#clock.monotonic();
    const recent = this.#took.filter((_, i) => this.#ended[i]! >= now - WINDOW_MS).sort();
    return {
      writes: recent.length,
      medianMs: recent[recent.length >> 1] ?? 0,
      slowestMs: recent.at(-1) ?? 0,
      inFlightMs: this.#began === undefined ? 0 : now - this.#began,
    };
  }
}
