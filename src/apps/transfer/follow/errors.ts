/** An error that ends `import --follow`. Other errors, such as a lost server, are retried: it may run for weeks. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CliError, printNotice } from '../../terminal/report.js';

export class FatalError extends CliError {}

/**
 * An error after which the copy can never become exact. It is recorded in the position, so that no later import
 * resumes. The message gives only the cause; the advice depends on the position, and is added later.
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
