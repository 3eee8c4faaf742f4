/** A fatal error. A following import runs for weeks, so it retries after other errors, such as a lost server. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CliError, tell } from '../../terminal/report.js';

export class Stop extends CliError {}

/**
 * The copy can never become exact. The position records that, so that no later run goes on with it. The message has
 * the cause alone, because the ways to continue depend on the position.
 */
export class Unrecoverable extends Stop {}

export const keepCopy = '--finish --without-source keeps the copy as it is';
export const saveCopy = 'distributed export saves the keys that have arrived';
export const copyAgain = '--follow --replace deletes all keys of the cluster, and copies again';
export const ifRedisIsGone = `if Redis is gone for good, ${keepCopy}`;

const [pauseMs, repeatMs] = [200, 10_000];
let toldMs = Number.NEGATIVE_INFINITY;

/** Reports a transient error and waits before the next attempt. Rethrows any other error. */
export async function pauseAfter(error: unknown, advice?: string): Promise<void> {
  if (error instanceof Stop || !(error instanceof CliError)) throw error;
  if (performance.now() > toldMs + repeatMs) {
    tell(`${error.message}; trying again${advice ? `; ${advice}` : ''}`);
    toldMs = performance.now();
  }
  await sleep(pauseMs);
}
