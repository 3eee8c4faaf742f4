/**
 * A timer that notices when this process has been blocked, as by synchronous work or a debugger. A missed deadline is
 * then no fault of a node, and the reply may be waiting in a socket.
 *
 * A block that ends just after the deadline would hardly delay a single timer, so this one runs in steps.
 */
import type { Platform, Timer } from './platform.js';

const stepCount = 4;
const minStepMs = 10;
/** Shorter delays are usual for a timer. */
const minBlockedMs = 20;
/** The longest step. A deadline may be infinite. */
const maxStepMs = 3_600_000;

export class Deadline implements Timer {
  readonly #platform: Pick<Platform, 'now' | 'after'>;
  readonly #endMs: number;
  readonly #stepMs: number;
  readonly #onEnd: () => void;
  #timer!: Timer;
  #stepEndMs = 0;
  #keepsAlive = true;

  constructor(platform: Pick<Platform, 'now' | 'after'>, nowMs: number, endMs: number, onEnd: () => void) {
    this.#platform = platform;
    this.#endMs = endMs;
    this.#stepMs = Math.min(Math.max((endMs - nowMs) / stepCount, minStepMs), maxStepMs);
    this.#onEnd = onEnd;
    this.#startStep(nowMs);
  }

  /** For how long the process has been blocked until now, at least; 0 if it has not. */
  get blockedMs(): number {
    const lateMs = this.#platform.now() - this.#stepEndMs;
    return lateMs < minBlockedMs ? 0 : lateMs;
  }

  cancel(): void {
    this.#timer.cancel();
  }

  keepAlive(keeps: boolean): void {
    this.#keepsAlive = keeps;
    this.#timer.keepAlive?.(keeps);
  }

  #startStep(nowMs: number): void {
    this.#stepEndMs = Math.min(nowMs + this.#stepMs, this.#endMs);
    this.#timer = this.#platform.after(this.#stepEndMs - nowMs, () => {
      const endedAtMs = this.#platform.now();
      if (this.#stepEndMs === this.#endMs || endedAtMs >= this.#endMs) return this.#onEnd();
      this.#startStep(endedAtMs);
      this.keepAlive(this.#keepsAlive);
    });
  }
}

/** Describes a block that has taken most of a timeout. Returns undefined for a shorter one. */
export const describeBlock = (blockedMs: number, timeoutMs: number): string | undefined =>
  blockedMs > timeoutMs / 2
    ? `this process was blocked or paused for at least ${Math.round(blockedMs)} ms: ` +
      'move long synchronous work to another thread'
    : undefined;
