/**
 * Notices when a node does not answer any more, although its connection is open: it is frozen, or its machine has
 * vanished. Then it owes a reply, and sends nothing for a time-out.
 *
 * Every byte that the node sends restarts that time. So a request does not time out while earlier replies arrive. It
 * does not time out either because the application kept the event loop busy: the reply may have arrived meanwhile.
 *
 * A healthy node may take its whole `--request-timeout` for a reply. If the application has not chosen a time-out, the
 * client asks the silent node on a second connection how long that is. A node that is frozen does not answer there, and
 * one of an earlier version does not tell it.
 */
import { setImmediate } from 'node:timers';
import type { Address } from './address.js';
import { ask, type Connection, longestTimerMs } from './connection.js';

/** The time-out if the application has not chosen one, and the node does not need longer. */
const usualMs = 30_000;
/** Added to the request time-out of the node, for the way of its reply. */
const marginMs = 5_000;
const askMs = 5_000;
/** Number of checks during one time-out. A busy event loop delays one of them, not all. */
const checksPerTimeout = 10;
/** The silent check at which the client asks the node, so that the answer is there before the last one. */
const askingCheck = 8;

interface Watched {
  readonly connection: Connection;
  /** Whether the node owes a reply. */
  isWaiting(): boolean;
  /** How long the command that is next may block. The time-out follows that. */
  blockMs?(): number;
  giveUp(reason: string): void;
}

/** Calls `giveUp` after a time-out; `chosenMs` is the one of the application. Runs until the timer is cleared. */
export function watchSilence({ connection, isWaiting, blockMs, giveUp }: Watched, chosenMs?: number): NodeJS.Timeout {
  let limitMs = chosenMs ?? usualMs;
  const checkMs = Math.min(limitMs / checksPerTimeout, longestTimerMs);
  let heardMs = 0;
  let silentChecks = 0;
  const askNode = async (): Promise<void> => {
    const requestMs = await requestTimeoutOf(connection.address);
    limitMs = Math.max(usualMs, requestMs + marginMs);
  };
  const check = () => {
    const isSilent = isWaiting() && connection.heardMs === heardMs;
    heardMs = connection.heardMs;
    silentChecks = isSilent ? silentChecks + 1 : 0;
    if (chosenMs === undefined && silentChecks === askingCheck) void askNode();
    // The first check may have come right after the request, so it does not count.
    if ((silentChecks - 1) * checkMs >= limitMs + (blockMs?.() ?? 0)) giveUp(`no answer within ${limitMs} ms`);
  };
  // Check only after the event loop has delivered what has arrived.
  const timer = setInterval(() => setImmediate(check), checkMs);
  // Under jsdom a timer is a number, and there is no global setImmediate.
  timer.unref?.();
  return timer;
}

/** Asks a node for its request time-out, in milliseconds; 0 if it does not tell. */
async function requestTimeoutOf(address: Address): Promise<number> {
  const reply = await ask(address, 'STATUS\n', askMs, askMs).catch(() => '');
  return Number(/"requestTimeoutMs":(\d+)/.exec(reply)?.[1] ?? 0);
}
