/**
 * `--keep`: deletes the objects that no moment in the retention period needs.
 *
 * Invariant: it deletes only objects of the cluster that is being followed. The history of another cluster may be the
 * only copy of lost data.
 */

import type { NodeLog } from '../../core/config/options.js';
import { dateText } from '../../shared/env/date-text.js';
import { pluralize } from '../transfer/streams.js';
import { inLogOrder, objectsIn, type StoredObject } from './names.js';
import type { Storage } from './storage.js';

const hourMs = 3_600_000;
const units = [
  ['day', 24 * hourMs],
  ['hour', hourMs],
  ['minute', 60_000],
] as const;

function periodText(ms: number): string {
  const [unit, unitMs] = units.find(([, size]) => ms % size === 0) ?? ['second', 1_000];
  return pluralize(ms / unitMs, unit);
}

export class Retention {
  readonly keepMs: number;
  readonly #storage: Storage;
  readonly #log: NodeLog;
  #nextPruneAtMs = 0;

  /** Logs the retention period. */
  constructor(storage: Storage, keepMs: number, log: NodeLog) {
    this.keepMs = keepMs;
    this.#storage = storage;
    this.#log = log;
    const text = `keeping the last ${periodText(keepMs)}; older backups of this cluster will be deleted`;
    log('info', text, { event: 'archive.retention' });
  }

  /**
   * Whether pruning is due. It is rate-limited, because it lists the whole history and a busy cluster takes a base
   * every few seconds.
   */
  get mayPrune(): boolean {
    return performance.now() >= this.#nextPruneAtMs;
  }

  async prune({ cluster, dateMs }: StoredObject, isStopped: () => boolean): Promise<void> {
    this.#nextPruneAtMs = performance.now() + Math.min(hourMs, this.keepMs);
    // Use the earlier of cluster time and local time, so that a fast clock cannot shorten the retention period.
    const sinceMs = Math.min(dateMs, Date.now()) - this.keepMs;
    let count = 0;
    for await (const { key } of obsoleteObjects(this.#storage, cluster, sinceMs)) {
      if (isStopped()) return;
      await this.#storage.delete(key);
      count++;
    }
    const text = `deleted ${pluralize(count, 'object')} that no moment since ${dateText(sinceMs)} needs`;
    if (count > 0) this.#log('info', text, { event: 'archive.pruned' });
  }
}

/**
 * Yields a cluster's objects that are older than its last base at or before `sinceMs`.
 * Bases come first, so that an interrupted deletion leaves no base whose segments are missing.
 */
async function* obsoleteObjects(storage: Storage, cluster: string, sinceMs: number): AsyncGenerator<StoredObject> {
  const bases: StoredObject[] = [];
  for await (const base of objectsIn(storage, `${cluster}/base-`)) bases.push(base);
  const oldestKeptBase = bases.sort(inLogOrder).findLast(({ dateMs }) => dateMs <= sinceMs);
  if (!oldestKeptBase) return;
  const isOlder = ({ last, dateMs }: StoredObject): boolean =>
    last <= oldestKeptBase.last && dateMs < oldestKeptBase.dateMs;
  yield* bases.filter(isOlder);
  for await (const segment of objectsIn(storage, `${cluster}/segment-`)) if (isOlder(segment)) yield segment;
}
