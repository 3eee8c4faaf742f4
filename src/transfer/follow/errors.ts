/** A following import runs for weeks, so it waits for a server that it cannot reach. Only a Stop ends it. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CliError, tell } from '../../terminal/report.js';

export class Stop extends CliError {}

/** The copy can never become exact. The position records that, so that no later run goes on with it. */
export class Unrecoverable extends Stop {}

export const copyAgain = 'copy again with --follow --replace';

const [pauseMs, repeatMs] = [200, 10_000];
let toldMs = Number.NEGATIVE_INFINITY;

/** Reports a setback, and waits before the next attempt. Throws any other error. */
export async function pauseAfter(error: unknown): Promise<void> {
  if (error instanceof Stop || !(error instanceof CliError)) throw error;
  if (performance.now() > toldMs + repeatMs) {
    tell(`${error.message}; trying again`);
    toldMs = performance.now();
  }
  await sleep(pauseMs);
}
