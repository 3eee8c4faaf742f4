/**
 * Times out the requests of a cache when the cluster answers none of them. Per-request deadlines would fail a whole
 * burst that a healthy cluster is working through.
 *
 * Idle time is counted in short timer steps, each capped at its planned length. Otherwise a blocked event loop would
 * cause a timeout, because timers run before waiting replies are read.
 */
import type { CallOptions, Core } from '../core/core.js';
import { DistributedError, hasCode, replyOf, withUnknownOutcome } from '../core/errors.js';
import type { Timer } from '../core/platform.js';

/** Hard limit for a request, as a multiple of the timeout. Without it, an overload would queue without bound. */
const maxTimeouts = 10;
const minSteps = 5;
const maxStepMs = 100;

export class IdleTimeout {
  readonly #core: Core;
  readonly #limitMs: number;
  #controller = new AbortController();
  #inFlight = 0;
  #timer: Timer | undefined;
  #leftMs = 0;
  #countedAt = 0;

  constructor(core: Core, limitMs: number) {
    this.#core = core;
    this.#limitMs = limitMs;
  }

  async run<R>(request: (options: CallOptions) => Promise<R>): Promise<R> {
    if (this.#inFlight++ === 0) {
      this.#reset();
      this.#step();
    }
    try {
      const result = await request({ signal: this.#controller.signal, timeoutMs: maxTimeouts * this.#limitMs });
      this.#reset();
      return result;
    } catch (error) {
      if (replyOf(error)) this.#reset();
      throw hasCode(error, 'cancelled') ? this.#timeoutError(error) : error;
    } finally {
      if (--this.#inFlight === 0) this.#timer?.cancel();
    }
  }

  #reset(): void {
    this.#leftMs = this.#limitMs;
    this.#countedAt = this.#core.now();
  }

  #step(): void {
    const stepMs = Math.min(this.#limitMs / minSteps, maxStepMs, this.#leftMs);
    this.#timer = this.#core.after(stepMs, () => {
      const now = this.#core.now();
      this.#leftMs -= Math.min(now - this.#countedAt, stepMs);
      this.#countedAt = now;
      // Timers may fire a little early.
      if (this.#leftMs < 0.5) {
        this.#controller.abort();
        this.#controller = new AbortController();
        this.#reset();
      }
      this.#step();
    });
  }

  #timeoutError({ definite }: DistributedError): DistributedError {
    const reason = this.#core.failureSummary ?? 'the node is silent, or reaches no majority';
    const error = new DistributedError('unreachable', `no answer for ${this.#limitMs} ms (${reason})`);
    return definite ? error : withUnknownOutcome(error);
  }
}
