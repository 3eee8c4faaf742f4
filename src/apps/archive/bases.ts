/** Takes periodic base backups for `backup follow`, and prunes the objects that they replace. */
import type { Address } from '../../client/address.js';
import type { NodeLog } from '../../core/config/options.js';
import { download } from '../transfer/download.js';
import { pluralize } from '../transfer/streams.js';
import type { Run } from './catalog.js';
import type { StoredObject } from './names.js';
import { type Archive, putBase } from './objects.js';
import type { Retention } from './retention.js';

const dayMs = 86_400_000;
/** Segments below this total size replay quickly, so they never trigger a new base. */
const minSegmentBytes = 16 * 1024 ** 2;
const retryMs = 10_000;
/** How often to check that the newest base still exists, in segment intervals. */
const baseCheckIntervals = 6;

export interface BaseOptions {
  readonly archive: Archive;
  readonly addresses: readonly Address[];
  /** The time between two segments. */
  readonly intervalMs: number;
  /** If undefined, nothing is deleted. */
  readonly retention?: Retention | undefined;
  readonly log: NodeLog;
}

/**
 * Takes the base backups of one archive run (see catalog.ts). The log feed continues meanwhile, so a long upload loses
 * no entry.
 */
export class Bases {
  newest: StoredObject | undefined;
  readonly #options: BaseOptions;
  readonly #cluster: string;
  /** Total size of the segments since the newest base. */
  #segmentBytes = 0;
  /** A base was stored since the last pruning. */
  #needsPruning = false;
  #currentTask: Promise<void> | undefined;
  #retryAtMs = 0;
  #baseCheckedAt = performance.now();
  #isStopped = false;
  #cancel: (() => void) | undefined;

  /** `runs` holds the archived run to continue and any later runs, which contain only bases. */
  constructor(options: BaseOptions, cluster: string, runs: readonly Run[] = []) {
    this.#options = options;
    this.#cluster = cluster;
    const run = runs.findLast(({ bases }) => bases.length > 0);
    this.newest = run?.bases.at(-1);
    this.#segmentBytes = run?.replayBytes ?? 0;
  }

  count(segment: StoredObject): void {
    this.#segmentBytes += segment.bytes;
  }

  /** Starts the work that is due at cluster time `dateMs`, unless work is already in progress. */
  check(dateMs: number): void {
    if (this.#currentTask || performance.now() < this.#retryAtMs) return;
    this.#currentTask = this.#startDueTask(dateMs)
      ?.catch((error: Error) => {
        this.#retryAtMs = performance.now() + retryMs;
        if (!this.#isStopped) this.#options.log('warn', error.message, { event: 'archive.base-failed' });
      })
      .finally(() => {
        this.#currentTask = this.#cancel = undefined;
      });
  }

  /** Cancels a base upload in progress, and waits until the storage has removed the partial object. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    if (!this.#cancel) return;
    this.#cancel();
    await this.#currentTask;
  }

  #startDueTask(dateMs: number): Promise<void> | undefined {
    const { retention, intervalMs } = this.#options;
    const { newest } = this;
    if (newest && this.#needsPruning && retention?.mayPrune) {
      this.#needsPruning = false;
      return retention.prune(newest, () => this.#isStopped);
    }
    if (!newest || this.#isDue(newest, dateMs)) return this.#takeBase();
    return performance.now() - this.#baseCheckedAt < baseCheckIntervals * intervalMs
      ? undefined
      : this.#checkBaseExists(newest);
  }

  #isDue(newest: StoredObject, dateMs: number): boolean {
    if (this.#segmentBytes > Math.max(newest.bytes, minSegmentBytes)) return true;
    return dateMs - newest.dateMs >= Math.min(dayMs, this.#options.retention?.keepMs ?? dayMs);
  }

  /** Checks that the base still exists. If the archive was wiped, new segments are useless without a new base. */
  async #checkBaseExists({ key }: StoredObject): Promise<void> {
    const { archive, log } = this.#options;
    this.#baseCheckedAt = performance.now();
    for await (const found of archive.storage.list(key)) if (found.key === key) return;
    this.newest = undefined;
    log('warn', `${archive.storage.name}/${key} is gone, so a new base is taken`, { event: 'archive.base-lost' });
  }

  async #takeBase(): Promise<void> {
    const { archive, addresses, log } = this.#options;
    const replacedBytes = this.#segmentBytes;
    const backup = await download(addresses);
    this.#cancel = backup.close;
    try {
      if (this.#isStopped) return;
      if (backup.header.cluster !== this.#cluster)
        throw new Error(`no base: the node that sent it belongs to another cluster, ${backup.header.cluster}`);
      this.newest = await putBase(archive, backup);
      await backup.confirm();
    } finally {
      backup.close();
    }
    this.#segmentBytes -= replacedBytes;
    this.#needsPruning = true;
    const { key } = this.newest;
    log('info', `stored a base of ${pluralize(backup.header.state.keys, 'key')}: ${key}`, { event: 'archive.base' });
  }
}
