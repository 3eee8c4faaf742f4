/**
 * The connection limit, and the log messages about clients that the node turned away or cut off: how many there
 * were, why there is a limit, and how to raise it. The first message comes within about a second, and further ones at
 * most every ten minutes, however many clients there are.
 */
import type { NodeOptions } from '../../../core/config/options.js';
import { maxStallSeconds } from './backlog.js';

const logIntervalMs = 600_000;

const inMiB = (bytes: number): string => `${Math.ceil(bytes / 1_048_576)} MiB`;

/** Counts clients with the same problem. */
class EventCounter {
  #clientCount = 0;
  #reportedAt = Number.NEGATIVE_INFINITY;

  add(): void {
    this.#clientCount++;
  }

  /** The number of clients to report now; 0 for no message. */
  takeCountToLog(now: number): number {
    if (this.#clientCount === 0 || now - this.#reportedAt < logIntervalMs) return 0;
    const clients = this.#clientCount;
    this.#clientCount = 0;
    this.#reportedAt = now;
    return clients;
  }
}

export class ConnectionLimiter {
  /** Maximum number of clients connected at once. */
  readonly maxConnections: number;
  /** The number of clients rejected at the connection limit since the node started. */
  rejected = 0;
  readonly #options: Pick<NodeOptions, 'maxFiles' | 'memoryBytes' | 'log'>;
  readonly #rejectionCounter = new EventCounter();
  readonly #cutOffCounter = new EventCounter();
  readonly #subscriberCutOffCounter = new EventCounter();

  constructor(options: Pick<NodeOptions, 'maxConnections' | 'maxFiles' | 'memoryBytes' | 'log'>) {
    this.maxConnections = options.maxConnections;
    this.#options = options;
  }

  /** Counts a rejected client. */
  turnAway(): void {
    this.rejected++;
    this.#rejectionCounter.add();
  }

  /** Counts a stalled or slow client that was disconnected because others needed its memory. */
  cutOff(): void {
    this.#cutOffCounter.add();
  }

  /** Counts a subscriber that was disconnected for not reading its messages. */
  cutOffSubscriber(): void {
    this.#subscriberCutOffCounter.add();
  }

  /** Logs the closing of a deadlocked connection. No rate limit is needed, as each takes `maxStallSeconds` to occur. */
  logStalled(remote: string, backlogBytes: number, budgetBytes: number): void {
    this.#options.log(
      'warn',
      `closed the connection of ${remote}: the client has read no reply for ${maxStallSeconds} s, and its ` +
        `${inMiB(backlogBytes)} of waiting requests fill its share of the ${inMiB(budgetBytes)} for all clients; ` +
        'send shorter pipelines, or read while sending',
      { event: 'client.stalled', remote, backlogBytes },
    );
  }

  /** Logs that a slow subscriber was disconnected because other clients were waiting for its memory. */
  logSlowSubscriber(remote: string, unreadBytes: number): void {
    this.#options.log(
      'warn',
      `closed the subscriber ${remote}: other clients need the memory of its ` +
        `${inMiB(unreadBytes)} of unread messages; let it read faster, or publish less`,
      { event: 'client.slow-subscriber', remote, unreadBytes },
    );
  }

  /** Logs the pending warnings. To be called every second. */
  tick(now: number): void {
    const { maxFiles, log } = this.#options;
    const rejectedCount = this.#rejectionCounter.takeCountToLog(now);
    if (rejectedCount > 0) {
      const advice =
        maxFiles === undefined
          ? 'use the other nodes too'
          : `the system lets it open ${maxFiles} files, which a higher 'ulimit -n' changes (systemd: LimitNOFILE=)`;
      log('warn', `clients turned away: ${rejectedCount}; this node serves ${this.maxConnections} at once; ${advice}`, {
        event: 'client.turned-away',
        count: rejectedCount,
      });
    }
    const subscribers = this.#subscriberCutOffCounter.takeCountToLog(now);
    if (subscribers > 0)
      log(
        'warn',
        `subscribers closed: ${subscribers}; they did not read their messages; each may leave 32 MiB unread`,
        { event: 'client.subscribers-closed', count: subscribers },
      );
    const cutOffCount = this.#cutOffCounter.takeCountToLog(now);
    if (cutOffCount === 0) return;
    const cause = 'their clients did not read replies fast enough while other requests waited for that memory';
    log('warn', `connections closed: ${cutOffCount}; ${cause}`, {
      event: 'client.unread-replies',
      count: cutOffCount,
    });
  }
}
