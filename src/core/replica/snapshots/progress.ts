/** Logs the progress of slow steps, whose duration grows with the data. */

import type { Clock } from '../../../shared/env/env.js';
import type { NodeLog } from '../../config/options.js';

const logIntervalMs = 5_000;

const texts = {
  snapshot: 'loading the snapshot',
  log: 'checking the log',
  replay: 'replaying the log',
  backup: 'loading the backup',
  folder: 'writing the data directory',
} as const;

export class LoadProgress {
  readonly #clock: Clock;
  readonly #log: NodeLog | undefined;
  #nextLogAt: number;

  constructor(clock: Clock, log: NodeLog | undefined) {
    this.#clock = clock;
    this.#log = log;
    this.#nextLogAt = clock.monotonic() + logIntervalMs;
  }

  /**
   * Logs progress (`share`, from 0 to 1) if a few seconds have passed since the start or last line. Returns whether it
   * did.
   */
  report(step: keyof typeof texts, share: number): boolean {
    const now = this.#clock.monotonic();
    if (now < this.#nextLogAt) return false;
    this.#nextLogAt = now + logIntervalMs;
    const percent = Math.floor(100 * share);
    this.#log?.('info', `${texts[step]}: ${percent} %`, { event: 'node.loading', step, percent, unavailable: true });
    return true;
  }
}
