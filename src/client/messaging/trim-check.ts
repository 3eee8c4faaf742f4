/**
 * Warns of entries that were trimmed before a group had read them.
 *
 * A stream counts the entries that have left it, and a group those that it has read. Neither tells trimming from XDEL,
 * which is how an application cancels a job. Only the highest deleted id shows whether XDEL can be the cause.
 */
import type { Core, RequestOptions } from '../core/core.js';
import type { Answer } from '../core/reply.js';
import { scanStart } from './repeats.js';
import { isAfter } from './stream-ids.js';

export const trimAdvice = 'instead of maxLength, use the option delete of xack, and create all groups first';

/** If XDEL can be the cause, this many missing entries between two checks count as cancelled jobs. */
const maxCancellations = 10;

/** A reply of XINFO. */
export type Info = Record<string, Answer>;

/** What the check needs of a consumer. */
interface Consumer {
  readonly core: Core;
  readonly key: string;
  readonly group: string;
  groupInfo(options: RequestOptions): Promise<Info | undefined>;
  readOptional(args: readonly string[], options: RequestOptions): Promise<Answer | undefined>;
  warn(kind: string, text: string): void;
}

export class TrimCheck {
  readonly #consumer: Consumer;
  #atMs = Number.NEGATIVE_INFINITY;
  #knownLoss = 0;
  /** The group's position at the previous check, or a lower one. Undefined before the first check. */
  #lastId: string | undefined;

  constructor(consumer: Consumer) {
    this.#consumer = consumer;
  }

  /** For a group that was created anew. */
  reset(): void {
    this.#knownLoss = 0;
  }

  /** Checks at most once in `intervalMs`. */
  async run(intervalMs: number, options: RequestOptions): Promise<void> {
    const consumer = this.#consumer;
    // A timer may fire a little early.
    if (consumer.core.now() + 1 < this.#atMs) return;
    this.#atMs = consumer.core.now() + intervalMs;
    const previousId = this.#lastId;
    this.#lastId ??= scanStart;
    // The stream is read first. Both counts only grow, so progress between the reads cannot look like a loss.
    const stream = (await consumer.readOptional(['XINFO', 'STREAM', consumer.key], options)) as Info | undefined;
    const removed = stream ? Number(stream['entries-added']) - Number(stream.length) : 0;
    if (!stream || removed === 0) return;
    const group = await consumer.groupInfo(options);
    const [lastId, deletedId] = [
      String(group?.['last-delivered-id'] ?? scanStart),
      `${stream['max-deleted-entry-id']}`,
    ];
    this.#lastId = lastId;
    if (lastId === scanStart && (deletedId !== scanStart || (await this.#wasRewound(group, options)))) return;
    const loss = removed - (lastId === scanStart ? 0 : Number(group?.['entries-read'] ?? removed));
    const increase = loss - this.#knownLoss;
    if (increase <= 0) return;
    this.#knownLoss = loss;
    if (!isAfter(deletedId, previousId ?? scanStart)) this.#warn(`at least ${loss} entries were trimmed`);
    else if (previousId !== undefined && !isAfter(deletedId, lastId) && increase > maxCancellations)
      this.#warn(`at least ${increase} entries were trimmed or deleted`);
  }

  #warn(what: string): void {
    this.#consumer.warn('trimmed', `${what} before the group had read them; ${trimAdvice}`);
  }

  /** Whether a group that is at the stream's start has had entries before, as after XGROUP SETID. */
  async #wasRewound(group: Info | undefined, options: RequestOptions): Promise<boolean> {
    if (!group?.consumers) return false;
    const { core, key } = this.#consumer;
    const consumers = await core.read(['XINFO', 'CONSUMERS', key, this.#consumer.group], options).catch(() => []);
    return (consumers as Info[]).some(({ inactive }) => Number(inactive) >= 0);
  }
}
