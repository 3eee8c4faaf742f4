/** Times the pings of a link. Only one ping at a time is timed, so that one stall gives one measurement. */
import { type Wait, Waits } from '../../shared/base/waits.js';
import type { Clock } from '../../shared/env/env.js';

/** A ping waits behind this node's own data. The time that those take at 20 Mbit/s counts as load, not as a fault. */
const minBytesPerMs = 2_500;

export class RoundTrips {
  readonly #clock: Clock;
  readonly #waits = new Waits();
  #unansweredPings = 0;
  /** The bytes that the connection had taken when the last timed ping was sent. */
  #sentBytes = 0;
  #timed: { readonly sentAt: number; readonly loadMs: number; pingsAhead: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get wait(): Wait {
    return this.#waits.summary(this.#timed && this.#clock.monotonic() - this.#timed.sentAt - this.#timed.loadMs);
  }

  onPing(sentBytes: number): void {
    const pingsAhead = this.#unansweredPings++;
    if (this.#timed) return;
    const loadMs = (sentBytes - this.#sentBytes) / minBytesPerMs;
    this.#timed = { sentAt: this.#clock.monotonic(), loadMs, pingsAhead };
    this.#sentBytes = sentBytes;
  }

  onPong(): void {
    this.#unansweredPings--;
    if (!this.#timed || this.#timed.pingsAhead-- > 0) return;
    this.#waits.add(this.#clock.monotonic() - this.#timed.sentAt, this.#timed.loadMs);
    this.#timed = undefined;
  }

  onLost(): void {
    this.#unansweredPings = 0;
    this.#sentBytes = 0;
    this.#timed = undefined;
  }
}
