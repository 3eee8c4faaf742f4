/** Decides whether a failed request is repeated, and waits until then. */
import { setTimeout as sleep } from 'node:timers/promises';
import { whyClosed } from '../../../shared/env/reasons.js';
import type { StorageOptions } from '../types.js';
import { S3Error } from './replies.js';

/** Every transient failure gets at least this many attempts, which take about a second. */
const quickAttempts = 4;
/** How long transient failures are retried: S3 may be adding capacity (SlowDown), or a server may be restarting. */
export const RETRY_PERIOD_MS = 120_000;
const firstPauseMs = 200;
const maxPauseMs = 10_000;

/** The consecutive failures of one request. */
export interface Failures {
  count: number;
  sinceMs: number;
}

export const noFailures = (): Failures => ({ count: 0, sinceMs: 0 });

export class Retries {
  /** Whether the server has ever answered. Until then retries are brief, because the endpoint is probably wrong. */
  hasAnswered = false;
  readonly #host: string;
  readonly #options: StorageOptions;
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(url: string, options: StorageOptions) {
    this.#host = new URL(url).host;
    this.#options = options;
  }

  /** Waits before the next attempt, or throws if a retry cannot help. */
  async pause(error: Error, failures: Failures): Promise<void> {
    const { warn, stopping } = this.#options;
    if (failures.count++ === 0) failures.sinceMs = performance.now();
    const networkError = this.#asNetworkError(error);
    if (!networkError && !(error instanceof S3Error && error.isTransient)) throw error;
    // Jitter keeps the requests that were throttled together from returning together.
    const pauseMs = Math.min(firstPauseMs * 2 ** (failures.count - 1), maxPauseMs) * (0.75 + Math.random() / 2);
    if (failures.count < quickAttempts) return await sleep(pauseMs);
    const failure = networkError ?? error;
    if (!this.hasAnswered || stopping?.aborted || performance.now() - failures.sinceMs >= RETRY_PERIOD_MS)
      throw failure;
    if (performance.now() - this.#warnedAt >= RETRY_PERIOD_MS) {
      this.#warnedAt = performance.now();
      warn?.(`a request to S3 has failed: ${failure.message}; trying again for up to ${RETRY_PERIOD_MS / 1_000} s`);
    }
    await sleep(pauseMs, undefined, { signal: stopping }).catch(() => {});
  }

  #asNetworkError(error: Error): Error | undefined {
    if (error.name === 'TimeoutError') return new Error(`${this.#host}: no answer in time`);
    // `fetch` reports a network error as a TypeError with a `cause`.
    const cause = error instanceof TypeError ? (error.cause as Error | undefined) : undefined;
    return cause && new Error(`${this.#host}: ${whyClosed(cause)}`);
  }
}
