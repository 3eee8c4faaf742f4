/**
 * Notices when a node does not answer any more, although its connection is open: it is frozen, or its machine has
 * vanished. Then it owes a reply, and sends nothing for a timeout.
 *
 * Every byte that the node sends restarts that time. So a request does not time out while earlier replies arrive. It
 * does not time out either because the application kept the event loop busy: the reply may have arrived meanwhile.
 *
 * A healthy node may take its whole `--request-timeout` for a reply, and longer while it runs a long script or holds
 * writes back for one. If the application has not chosen a timeout, the client sends STATUS on a second connection to
 * learn of both delays. A frozen node does not answer.
 */

import { setImmediate } from 'node:timers';
import { parseStatus, type Status } from '../shared/protocol/status.js';
import type { Address } from './address.js';
import { Connection, longestTimerMs } from './connection.js';

const defaultTimeoutMs = 30_000;
/** Added to the node's request timeout to allow for network delay. */
const marginMs = 5_000;
const probeTimeoutMs = 5_000;
/** Number of checks per timeout. Time is counted in checks, so a blocked event loop cannot cause a timeout. */
const checksPerTimeout = 10;
/** The fraction of the timeout after which the client probes the node, early enough to get the answer in time. */
const probeFraction = 0.8;

/** The reply timeout for a node with the request timeout `requestMs`. It is at least `leastMs`. */
export const replyTimeoutFor = (requestMs: number, leastMs: number): number => Math.max(leastMs, requestMs + marginMs);

interface WatchedConnection {
  readonly connection: Pick<Connection, 'address' | 'heardMs'>;
  /** The minimum reply timeout, used if the application has not set one. */
  readonly leastMs?: number;
  /** The longest pause between two checks. The timeout ends at most two such pauses late. */
  readonly maxCheckMs?: number;
  /** Whether the node owes a reply. */
  isWaiting(): boolean;
  /** How long the next command may block. The timeout starts after that. */
  blockMs?(): number;
  giveUp(limitMs: number): void;
}

/** Calls `giveUp` on a reply timeout. `configuredMs` is the application's setting. Runs until the timer is cleared. */
export function watchReplyTimeout(watchedConnection: WatchedConnection, configuredMs?: number): NodeJS.Timeout {
  const {
    connection,
    leastMs = defaultTimeoutMs,
    maxCheckMs = longestTimerMs,
    isWaiting,
    blockMs,
    giveUp,
  } = watchedConnection;
  let limitMs = configuredMs ?? leastMs;
  const checkMs = Math.min(limitMs / checksPerTimeout, maxCheckMs);
  let heardMs = 0;
  let unansweredChecks = 0;
  const askNode = async (): Promise<void> => {
    const status = await statusOf(connection.address, probeTimeoutMs).catch((): Status => ({}));
    limitMs = replyTimeoutFor(status.requestTimeoutMs ?? 0, leastMs);
    if (status.longRequests || typeof status.reservedMs === 'number') unansweredChecks = 0;
  };
  const check = () => {
    const isUnresponsive = isWaiting() && connection.heardMs === heardMs;
    heardMs = connection.heardMs;
    unansweredChecks = isUnresponsive ? unansweredChecks + 1 : 0;
    if (!isUnresponsive) return;
    const blockedMs = blockMs?.() ?? 0;
    const probeAtCheck = Math.ceil((probeFraction * limitMs + blockedMs) / checkMs);
    if (configuredMs === undefined && unansweredChecks === probeAtCheck) void askNode();
    // The first check may have come right after the request, so it does not count.
    if ((unansweredChecks - 1) * checkMs >= limitMs + blockedMs) giveUp(limitMs);
  };
  // Defer each check until the event loop has read any replies that have arrived.
  const timer = setInterval(() => setImmediate(check), checkMs);
  // `unref` is missing under jsdom, where a timer is a number. (jsdom also lacks a global setImmediate.)
  timer.unref?.();
  return timer;
}

/** Asks a node for its status, on a new connection. */
export async function statusOf(address: Address, timeoutMs: number): Promise<Status> {
  const connection = await Connection.open(address, timeoutMs);
  try {
    return parseStatus((await connection.exchange(Buffer.from('STATUS\n'), timeoutMs))[0]!);
  } finally {
    connection.close();
  }
}
