/** Takes the bases for `backup follow` when they are due, and deletes what they replace. */
import type { Address } from '../client/address.js';
import { dateText } from '../env/date-text.js';
import type { NodeLog } from '../replica/options.js';
import { download } from '../transfer/download.js';
import { counted } from '../transfer/streams.js';
import { listObjects, obsolete, type Stored } from './catalog.js';
import type { Position } from './log-feed.js';
import { type Archive, putBase } from './objects.js';

const dayMs = 86_400_000;
/** Less than this replays in a moment, however small the base is. */
const minSegmentBytes = 16 * 1024 ** 2;
const retryMs = 10_000;
/** The newest base is looked for after so many intervals. */
const lookIntervals = 6;

export interface BaseOptions {
  readonly archive: Archive;
  readonly addresses: readonly Address[];
  /** The time between two segments. */
  readonly intervalMs: number;
  /** Undefined: nothing is deleted. */
  readonly keepMs?: number | undefined;
  readonly log: NodeLog;
}

/** The bases of one run. They are taken while the feed goes on, so a long upload loses no entry. */
export class Bases {
  newest: Stored | undefined;
  readonly #options: BaseOptions;
  readonly #start: Position;
  /** Of the segments since the newest base. */
  #segmentBytes = 0;
  #taking: Promise<void> | undefined;
  #notBefore = 0;
  #lookedAt = performance.now();
  #isStopped = false;
  #cancel: (() => void) | undefined;

  /** `objects`: those that the cluster has in the archive already. */
  constructor(options: BaseOptions, start: Position, objects: readonly Stored[] = []) {
    this.#options = options;
    this.#start = start;
    this.newest = objects.findLast((object) => object.kind === 'base' && this.#isOfRun(object));
    for (const object of objects) if (object.last > (this.newest?.last ?? 0)) this.count(object);
  }

  count(segment: Stored): void {
    this.#segmentBytes += segment.bytes;
  }

  /** Begins a base if one is due at this date of the cluster, or if the newest one has vanished. */
  check(dateMs: number): void {
    if (this.#taking || performance.now() < this.#notBefore) return;
    const isDue = this.#isDue(dateMs);
    if (!isDue && performance.now() - this.#lookedAt < lookIntervals * this.#options.intervalMs) return;
    this.#taking = (isDue ? this.#take() : this.#lookFor(this.newest!))
      .catch((error: Error) => {
        this.#notBefore = performance.now() + retryMs;
        if (!this.#isStopped) this.#options.log('warn', error.message, { event: 'archive.base-failed' });
      })
      .finally(() => {
        this.#taking = this.#cancel = undefined;
      });
  }

  /** Abandons a base under way, and waits until the storage has removed its part. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    if (!this.#cancel) return;
    this.#cancel();
    await this.#taking;
  }

  #isOfRun({ cluster, last }: Stored): boolean {
    return cluster === this.#start.cluster && last >= this.#start.after;
  }

  #isDue(dateMs: number): boolean {
    const { newest } = this;
    if (!newest || this.#segmentBytes > Math.max(newest.bytes, minSegmentBytes)) return true;
    return dateMs - newest.dateMs >= Math.min(dayMs, this.#options.keepMs ?? dayMs);
  }

  /** If somebody empties the archive or replaces its disk, the new segments restore nothing without a new base. */
  async #lookFor({ key }: Stored): Promise<void> {
    const { archive, log } = this.#options;
    this.#lookedAt = performance.now();
    for await (const found of archive.storage.list(key)) if (found.key === key) return;
    this.newest = undefined;
    log('warn', `${archive.storage.name}/${key} is gone, so a new base is taken`, { event: 'archive.base-lost' });
  }

  async #take(): Promise<void> {
    const { archive, addresses, keepMs, log } = this.#options;
    const replacedBytes = this.#segmentBytes;
    const backup = await download(addresses);
    this.#cancel = backup.close;
    try {
      if (this.#isStopped) return;
      if (backup.header.cluster !== this.#start.cluster)
        throw new Error(`no base: the node that sent it belongs to another cluster, ${backup.header.cluster}`);
      this.newest = await putBase(archive, backup);
      await backup.confirm();
    } finally {
      backup.close();
    }
    this.#segmentBytes -= replacedBytes;
    const { key, dateMs } = this.newest;
    log('info', `stored a base of ${counted(backup.header.state.keys, 'key')}: ${key}`, { event: 'archive.base' });
    // One clock that runs ahead must not shorten the window.
    if (keepMs !== undefined) await this.#prune(Math.min(dateMs, Date.now()) - keepMs);
  }

  async #prune(sinceMs: number): Promise<void> {
    const { archive, log } = this.#options;
    const objects = obsolete(await listObjects(archive.storage, this.#start.cluster), sinceMs);
    for (const { key } of objects) {
      if (this.#isStopped) return;
      await archive.storage.delete(key);
    }
    const text = `deleted ${counted(objects.length, 'object')} that no moment since ${dateText(sinceMs)} needs`;
    if (objects.length > 0) log('info', text, { event: 'archive.pruned' });
  }
}
