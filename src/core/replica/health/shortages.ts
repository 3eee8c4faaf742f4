/**
 * Tells the operator when the data comes near the memory limit or reaches it, when the disks of a majority are full,
 * and when there is space again. It also warns of kept histories whose sizes would leave too little for keys.
 *
 * A large write is refused while some space is left, so the figures alone do not show that clients get errors. The node
 * therefore also looks at its counts of such replies.
 */

import { formatBytes, MIB } from '../../../shared/base/sizes.js';
import { Alarm } from '../../../shared/env/alarm.js';
import { clientKey, databaseOf } from '../../../shared/protocol/databases.js';
import {
  diskRemedy,
  type Holders,
  type KeptHistory,
  keptSizesText,
  type MemoryLevel,
  memoryLevelOf,
  memoryText,
} from '../../../shared/protocol/shortage.js';
import { declarationsIn, maxBytesOf } from '../../store/history.js';
import { nearerLimit } from '../../store/resident.js';
import type { Application } from '../application.js';
import type { ReplicaCore } from '../host.js';
import type { Meters } from '../metrics/meters.js';
import type { ClusterSpace } from './free-space.js';

interface Dependencies extends Pick<ReplicaCore, 'env' | 'store' | 'log' | 'options'> {
  readonly application: Pick<Application, 'caches' | 'evictingHelps' | 'firmSizes'>;
  readonly freeSpace: Pick<ClusterSpace, 'accepted' | 'isCutOff'>;
  readonly meters: Pick<Meters, 'errors'>;
}

/** A shortage lasts this long after a rejected write, unless space is freed (for memory, `freedShare` of the limit). */
const refusalWindowMs = 60_000;
const freedShare = 0.01;
/** With this much free space any entry fits, so an error has another cause, such as the node's buffers. */
const ampleFreeBytes = 32 * MIB;
const levels: readonly MemoryLevel[] = ['ok', 'near', 'full'];

/** Tracks the count of one kind of write error, to detect recent rejections. */
export class Refusals {
  #count = 0;
  #freeBytes = Number.POSITIVE_INFINITY;
  #lastRefusal: { readonly atMs: number; readonly freeBytes: number } | undefined;

  /** Whether a write was rejected recently, and free space has not grown by more than `slackBytes` since. */
  areOngoing(count: number, freeBytes: number, slackBytes: number, now: number): boolean {
    // Space may have been freed between the refusal and this call.
    if (count > this.#count) this.#lastRefusal = { atMs: now, freeBytes: Math.min(freeBytes, this.#freeBytes) };
    this.#count = count;
    this.#freeBytes = freeBytes;
    if (!this.#lastRefusal || now - this.#lastRefusal.atMs >= refusalWindowMs) return false;
    return freeBytes < ampleFreeBytes && freeBytes <= this.#lastRefusal.freeBytes + slackBytes;
  }
}

function nameOf(prefix: string): string {
  const text = Buffer.from(clientKey(prefix), 'latin1').toString();
  return (
    (text === '' ? 'all keys' : JSON.stringify(text)) + (databaseOf(prefix) ? ` in database ${databaseOf(prefix)}` : '')
  );
}

export class Shortages {
  readonly #replica: Dependencies;
  readonly #memory = { refusals: new Refusals(), alarm: new Alarm() };
  readonly #disks = { refusals: new Refusals(), alarm: new Alarm() };
  /** Measuring the caches takes milliseconds, so the result lasts until the next tick. */
  #cacheBytes: number | undefined;
  #keptSizesWarning: string | undefined;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /**
   * Returns the current shortages. `disk.full` refers to this node's own disk. `disk.majorityFull` means that the
   * cluster refuses writes for lack of disk space.
   */
  measure(): { memory: MemoryLevel; disk: { full: boolean; majorityFull: boolean } } {
    const { env, store, meters, log, freeSpace } = this.#replica;
    const now = env.clock.monotonic();
    const errors = store.commandStats?.().errors;
    const count = (kind: string): number => (errors?.[kind] ?? 0) + (meters.errors.get(kind) ?? 0);
    const { bytes, limitBytes } = nearerLimit(this.#replica.application.firmSizes);
    const { entryBytes } = freeSpace.accepted;
    const freeMemoryBytes = limitBytes - bytes;
    const lacksMemory = this.#memory.refusals.areOngoing(
      count('out-of-memory'),
      freeMemoryBytes,
      freedShare * limitBytes,
      now,
    );
    const lacksDisk = this.#disks.refusals.areOngoing(count('disk-full'), entryBytes, 0, now) && !freeSpace.isCutOff;
    // Ignore rejections while half the limit is free: one oversized write does not indicate a shortage.
    const isFull = lacksMemory && limitBytes > 0 && freeMemoryBytes < limitBytes / 2;
    return {
      memory: this.#replica.application.evictingHelps ? 'ok' : isFull ? 'full' : memoryLevelOf(bytes, limitBytes),
      disk: {
        full: log.freeSpace.entryBytes <= (lacksDisk ? entryBytes : 0),
        majorityFull: entryBytes === 0 || lacksDisk,
      },
    };
  }

  /** The kept histories, with their sizes under this memory limit, by default the present one. */
  keptHistories(limitBytes?: number): (KeptHistory & { readonly prefix: string })[] {
    const { store } = this.#replica;
    return (store.loading ? [] : declarationsIn(store).list)
      .filter(({ isKept }) => isKept)
      .map((one) => ({
        prefix: one.prefix,
        name: nameOf(one.prefix),
        bytes: store.historyBytes(one.id),
        maxBytes: one.maxBytes || maxBytesOf(one, limitBytes ?? store.stats().limitBytes),
      }));
  }

  keptSizesWarning(limitBytes = this.#replica.store.stats().limitBytes): string | undefined {
    const histories = this.keptHistories(limitBytes);
    return keptSizesText(
      histories.reduce((sum, { maxBytes }) => sum + maxBytes, 0),
      limitBytes,
      histories,
    );
  }

  get holders(): Holders {
    const { store, application } = this.#replica;
    this.#cacheBytes ??= application.caches.measured().reduce((sum, { bytes = 0 }) => sum + bytes, 0);
    const holders = { kept: 0, windows: 0, caches: this.#cacheBytes };
    for (const { id, isKept } of store.loading ? [] : declarationsIn(store).list)
      holders[isKept ? 'kept' : 'windows'] += store.historyBytes(id);
    return holders;
  }

  /** To be called every second. */
  tick(now: number): void {
    this.#cacheBytes = undefined;
    const warning = this.keptSizesWarning();
    if (warning && warning !== this.#keptSizesWarning)
      this.#replica.options.log('warn', warning, { event: 'history.oversized' });
    this.#keptSizesWarning = warning;
    const { memory, disk } = this.measure();
    if (this.#memory.alarm.shouldLog(levels.indexOf(memory), now)) this.#logMemory(memory);
    if (this.#disks.alarm.shouldLog(Number(disk.majorityFull), now)) this.#logDisks(disk.majorityFull);
  }

  #logMemory(level: MemoryLevel): void {
    const { log } = this.#replica.options;
    const { logicalBytes, limitBytes, residentBytes, residentLimitBytes } = this.#replica.store.stats();
    const fields = { logicalBytes, limitBytes };
    if (level === 'ok') {
      const description = `${formatBytes(logicalBytes)} of ${formatBytes(limitBytes)}`;
      const why = this.#replica.application.evictingHelps
        ? 'caches can make space for other data'
        : this.#replica.application.firmSizes.logicalBytes < logicalBytes
          ? 'the data outside windows is well below the memory limit'
          : 'the data is well below the memory limit';
      log('info', `${why} again: ${description}`, { event: 'memory.freed', ...fields });
      return;
    }
    const sizes = {
      logical: logicalBytes,
      limit: limitBytes,
      resident: residentBytes,
      residentLimit: residentLimitBytes,
      holders: this.holders,
    };
    const text = memoryText(level, sizes, this.keptHistories());
    if (level === 'near') log('warn', text, { event: 'memory.near-limit', ...fields });
    else log('warn', text, { event: 'memory.full', unavailable: true, ...fields });
  }

  #logDisks(full: boolean): void {
    const description = full
      ? `of a majority are full, and writes that do not fit are refused; ${diskRemedy}`
      : 'have free space again: writes are accepted';
    const event = { event: 'disk.majority-changed', full, unavailable: full || undefined } as const;
    this.#replica.options.log(full ? 'warn' : 'info', `the disks ${description}`, event);
  }
}
