/** A fatal error. A following import runs for weeks, so it retries after other errors, such as a lost server. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CliError, printNotice } from '../../terminal/report.js';

export class FatalError extends CliError {}

/**
 * The copy can never become exact. The position records that, so that no later run goes on with it. The message has
 * the cause alone, because the ways to continue depend on the position.
 */
export class Unrecoverable extends FatalError {}

export const keepCopyAdvice = '--finish --without-source keeps the copy as it is';
export const saveCopyAdvice = 'distributed export saves the keys that have arrived';
export const copyAgainAdvice = '--follow --replace deletes all keys of the cluster, and copies again';
export const redisGoneAdvice = `if Redis is gone for good, ${keepCopyAdvice}`;

const [pauseMs, repeatMs] = [200, 10_000];
let lastReportMs = Number.NEGATIVE_INFINITY;

/** Reports a transient error and waits before the next attempt. Rethrows any other error. */
export async function pauseAfter(error: unknown, advice?: string): Promise<void> {
  if (error instanceof FatalError || !(error instanceof CliError)) throw error;
  if (performance.now() > lastReportMs + repeatMs) {
    printNotice(`${error.message}; trying again${advice ? `; ${advice}` : ''}`);
    lastReportMs = performance.now();
  }
  await sleep(pauseMs);
}
