/**
 * `backup follow`: writes the log feed of a cluster into an archive, as segments. It needs no store, and never reads
 * an object, so it needs no key that decrypts.
 *
 * ## Invariants
 *
 * - Each segment begins where the last stored one ends, unless no node has these entries any more. In that case a new
 *   run begins. Its feed is opened before its base is requested, so the base lies inside the run.
 * - An error before the first stored segment ends the program: it most likely comes from a wrong flag. After that, the
 *   program tries again for ever, unless only a restart can help.
 * - A stop stores every write that was acknowledged before it, or warns that it could not.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../../client/address.js';
import { CliError } from '../terminal/report.js';
import { type BaseOptions, Bases } from './bases.js';
import { listHistories } from './catalog.js';
import { Permanent } from './errors.js';
import { firstPart, type LogFeed, openFeed, type Position, resumeFeed } from './log-feed.js';
import { type FeedPart, putSegment } from './objects.js';
import type { Storage } from './storage.js';

/** An idle cluster gets an empty segment after this many intervals, to prove that nothing was written. */
const idleIntervals = 6;
const maxSegmentBytes = 16 * 1024 ** 2;
const pauseMs = 1_000;
/** Timeout of the final read. Supervisors wait at least 10 s before they kill a stopping process. */
const finalReadTimeoutMs = 5_000;
/** An error that repeats is logged this often. */
const logRepeatMs = 60_000;

export interface FollowOptions extends BaseOptions {
  /** Ends the work, after storing the writes up to that moment. */
  readonly signal: AbortSignal;
}

export class Follower {
  readonly #options: FollowOptions;
  #addresses: readonly Address[];
  /** The log position up to which segments are stored. */
  #position: Position | undefined;
  #bases: Bases | undefined;
  /** Feed parts that were received but not yet stored. */
  #parts: FeedPart[] = [];
  #pendingBytes = 0;
  /** When the last segment was stored, if any. */
  #storedAt: number | undefined;
  /** The date of the last stored feed mark, if it has not been reported to the node yet. */
  #unreportedDateMs: number | undefined;
  #warning = { text: '', at: 0 };

  constructor(options: FollowOptions) {
    this.#options = options;
    this.#addresses = options.addresses;
  }

  async run(): Promise<void> {
    const { signal } = this.#options;
    try {
      while (!signal.aborted) {
        await this.#read().catch((error: unknown) => (signal.aborted ? undefined : this.#logAndBackOff(error)));
        if (!signal.aborted) await this.#store();
      }
      await this.#finish();
    } finally {
      await this.#bases?.stop();
    }
  }

  /** Reads one feed until it fails. */
  async #read(): Promise<void> {
    const { signal, log } = this.#options;
    const feed = await this.#open();
    const { address, cluster, after } = feed;
    // Move this node to the end of the list, so that the other nodes are tried first if it fails.
    this.#addresses = [...this.#addresses.filter((other) => other !== address), address];
    signal.addEventListener('abort', feed.close);
    try {
      if (signal.aborted) return;
      const text = `following cluster ${cluster} at ${formatAddress(address)}, after entry ${after}`;
      log('info', text, { event: 'archive.following' });
      for await (const part of feed.parts) {
        this.#add(part);
        if (this.#isDue) await this.#store();
        if (signal.aborted) return;
        this.#bases!.check(part.mark.dateMs);
        this.#report(feed);
      }
    } finally {
      signal.removeEventListener('abort', feed.close);
      feed.close();
    }
  }

  /**
   * Stores the final writes from a new feed, because the current feed can lag by a second or more. The first mark of a
   * new feed follows every write that is acknowledged by now, whatever the clocks say.
   */
  async #finish(): Promise<void> {
    if (!this.#position) return;
    const { log } = this.#options;
    const from = { cluster: this.#position.cluster, after: this.#parts.at(-1)?.mark.index ?? this.#position.after };
    const timeout = sleep(
      finalReadTimeoutMs,
      new CliError(`no node has sent them within ${finalReadTimeoutMs / 1_000} s`),
      {
        ref: false,
      },
    );
    const last = await Promise.race([firstPart(this.#addresses, from).catch((error: Error) => error), timeout]);
    if (last instanceof Error)
      log('warn', `stopping without the writes after entry ${from.after}, if there are any: ${last.message}`, {
        event: 'archive.incomplete',
      });
    else this.#add(last);
    await this.#store();
    if (!this.#bases!.newest)
      log('warn', 'stopping before a base is stored, so the newest segments restore nothing until the next start', {
        event: 'archive.no-base',
      });
  }

  async #open(): Promise<LogFeed> {
    const { archive, log } = this.#options;
    const resumedFeed = this.#position && (await resumeFeed(this.#addresses, this.#position));
    if (resumedFeed) return resumedFeed;
    const feed = await openFeed(this.#addresses);
    const { cluster, after } = feed;
    await this.#bases?.stop();
    this.#unreportedDateMs = undefined;
    if (cluster === this.#position?.cluster) {
      const text = `no node has entry ${this.#position.after + 1} any more, so the archive has a gap until the next base`;
      log('warn', text, { event: 'archive.gap' });
      this.#position = { cluster, after };
      this.#bases = new Bases(this.#options, cluster);
      return feed;
    }
    feed.close();
    const runs = (await listHistories(archive.storage, cluster))[0]?.runs ?? [];
    await this.#warnOfOtherCluster(cluster, runs.length === 0);
    // Resume from the last run that has segments. A later run may be just a base that the segments have yet to reach.
    const run = runs.findLast(({ segmentCount }) => segmentCount > 0);
    this.#position = { cluster, after: run?.end.last ?? after };
    const continuedRuns = runs.filter((one) => one.after >= (run?.after ?? after));
    this.#bases = new Bases(this.#options, cluster, continuedRuns);
    return this.#open();
  }

  /** Warns if the cluster id has changed: all disks may have been lost, and an empty cluster started in its place. */
  async #warnOfOtherCluster(cluster: string, isNewToArchive: boolean): Promise<void> {
    const { archive, log } = this.#options;
    const earlierCluster =
      this.#position?.cluster ?? (isNewToArchive ? await latestCluster(archive.storage) : undefined);
    if (earlierCluster === undefined || earlierCluster === cluster) return;
    const text = `the cluster id has changed to ${cluster}; the earlier history, of cluster ${earlierCluster}, is kept`;
    const advice = 'backup list shows all histories, and backup restore --cluster selects one';
    log('warn', `${text}; ${advice}`, { event: 'archive.cluster-changed' });
  }

  #add({ entries, mark }: FeedPart): void {
    // A mark without new entries supersedes the previous mark.
    const previousPart = entries.length === 0 ? this.#parts.pop() : undefined;
    this.#parts.push({ entries: previousPart?.entries ?? entries, mark });
    for (const entry of entries) this.#pendingBytes += entry.length;
  }

  get #isDue(): boolean {
    if (this.#storedAt === undefined || this.#pendingBytes >= maxSegmentBytes) return true;
    // Add half a second, so that the interval is rounded to the nearest mark. Marks arrive once a second.
    const ageMs = performance.now() - this.#storedAt + 500;
    return ageMs >= this.#options.intervalMs * (this.#pendingBytes > 0 ? 1 : idleIntervals);
  }

  /** Stores the pending parts, with retries. Meanwhile the feed stays open, so its node retains the entries. */
  async #store(): Promise<void> {
    const { archive, signal } = this.#options;
    while (this.#parts.length > 0) {
      const { cluster, after } = this.#position!;
      const startedAtMs = performance.now();
      try {
        const segment = await putSegment(archive, cluster, after, this.#parts);
        this.#position = { cluster, after: segment.last };
        this.#bases!.count(segment);
        this.#parts = [];
        this.#pendingBytes = 0;
        this.#storedAt = startedAtMs;
        this.#unreportedDateMs = segment.dateMs;
      } catch (error) {
        if (signal.aborted) throw error;
        await this.#logAndBackOff(error);
      }
    }
  }

  /** Reports progress to the node, but only once a base exists: segments alone must not clear a backup alert. */
  #report(feed: LogFeed): void {
    if (this.#unreportedDateMs === undefined || !this.#bases!.newest) return;
    feed.report(this.#unreportedDateMs);
    this.#unreportedDateMs = undefined;
  }

  async #logAndBackOff(error: unknown): Promise<void> {
    if (!(error instanceof CliError) || error instanceof Permanent || this.#storedAt === undefined) throw error;
    const { log, signal } = this.#options;
    if (error.message !== this.#warning.text || performance.now() - this.#warning.at > logRepeatMs) {
      this.#warning = { text: error.message, at: performance.now() };
      log('warn', `${error.message}; trying again`, { event: 'archive.failed' });
    }
    await sleep(pauseMs, undefined, { signal }).catch(() => {});
  }
}

/** Returns the cluster whose history ends last. Ignores storage errors, as the result is only for a warning. */
async function latestCluster(storage: Storage): Promise<string | undefined> {
  try {
    return (await listHistories(storage)).at(-1)?.cluster;
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
  }
  return undefined;
}
