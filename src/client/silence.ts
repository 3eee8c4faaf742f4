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

/** The time-out for a node with this time-out of requests: `leastMs`, or more if the node needs it. */
export const limitFor = (requestMs: number, leastMs: number): number => Math.max(leastMs, requestMs + marginMs);

interface Watched {
  readonly connection: Pick<Connection, 'address' | 'heardMs'>;
  /** The longest pause between two checks. The time-out ends at most two such pauses late. */
  readonly maxCheckMs?: number;
  /** Whether the node owes a reply. */
  isWaiting(): boolean;
  /** How long the command that is next may block. The time-out follows that. */
  blockMs?(): number;
  giveUp(limitMs: number): void;
}

/** Calls `giveUp` after a time-out; `chosenMs` is the one of the application. Runs until the timer is cleared. */
export function watchSilence(watched: Watched, chosenMs?: number): NodeJS.Timeout {
  const { connection, maxCheckMs = longestTimerMs, isWaiting, blockMs, giveUp } = watched;
  let limitMs = chosenMs ?? usualMs;
  const checkMs = Math.min(limitMs / checksPerTimeout, maxCheckMs);
  let heardMs = 0;
  let silentChecks = 0;
  const askNode = async (): Promise<void> => {
    limitMs = limitFor(await requestTimeoutOf(connection.address), usualMs);
  };
  const check = () => {
    const isSilent = isWaiting() && connection.heardMs === heardMs;
    heardMs = connection.heardMs;
    silentChecks = isSilent ? silentChecks + 1 : 0;
    if (chosenMs === undefined && silentChecks === askingCheck) void askNode();
    // The first check may have come right after the request, so it does not count.
    if (isSilent && (silentChecks - 1) * checkMs >= limitMs + (blockMs?.() ?? 0)) giveUp(limitMs);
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
