/**
 * The leader takes the values of an erasure (src/core/store/history.ts) out of the records of history, a slice in each
 * round, and then forgets the erasure. Readers treat the values as erased from its declaration on.
 *
 * Invariant: the cursor passes only records that have no such value in the applied state. So a round that is never
 * committed leaves none behind, and a new leader may begin again.
 */
import type { ReplicaApi } from '../../../core/replica/api.js';
import { erasedGoal } from '../../../core/replica/membership/history-goals.js';
import { ValueType } from '../../../core/store/collections.js';
import {
  be64At,
  type Declaration,
  type Erasure,
  escaped,
  formatVersion,
  isSameErasure,
  parseVersion,
  spaceOf,
  versionKey,
  withoutValue,
} from '../../../core/store/history.js';
import { endOf } from '../../../shared/base/prefix.js';
import { HistoryReader, keyOfVersion, type StoredRange } from '../../commands/history/reader.js';
import type { Deletions } from './deletions.js';

/** About five milliseconds of work. */
const recordsPerRound = 1_000;

function versionsOf({ id }: Declaration, { prefix, isOneKey, before }: Erasure): StoredRange {
  const from = spaceOf(id, 'k') + escaped(prefix);
  return isOneKey ? [versionKey(id, prefix, 0), versionKey(id, prefix, before + 1)] : [from, endOf(from)];
}

export class Eraser {
  readonly erasure: Erasure;
  readonly #replica: ReplicaApi;
  /** The histories are passed in the order of their ids, which is that of their keys. */
  #cursor = '';
  /** Whether the goal that forgets the erasure is waiting. */
  isFinishing = false;

  constructor(replica: ReplicaApi, erasure: Erasure) {
    this.#replica = replica;
    this.erasure = erasure;
  }

  /** Adds the next effects to those that trim. Returns whether the cursor has moved. */
  proceed(declared: readonly Declaration[], deletions: Deletions): boolean {
    const { store, env, guard } = this.#replica;
    const concerned = declared.filter(({ erasures }) => erasures?.some((one) => isSameErasure(one, this.erasure)));
    for (const declaration of concerned.sort((a, b) => a.id - b.id)) {
      const [from, to] = versionsOf(declaration, this.erasure);
      const start = from > this.#cursor ? from : this.#cursor;
      const records = start < to ? store.keys(start, to, recordsPerRound, 0) : [];
      if (records.length > 0) return this.#erase(declaration, records, deletions);
    }
    this.isFinishing = true;
    // A goal proposes an entry, which must not happen while a round is being built.
    env.timers.after(0, () => guard(() => this.#finish()));
    return false;
  }

  #finish(): void {
    const { store, changes, wake } = this.#replica;
    changes.add(erasedGoal(store, this.erasure), () => {
      this.isFinishing = false;
    });
    wake();
  }

  #erase(declaration: Declaration, records: readonly string[], deletions: Deletions): boolean {
    const { store } = this.#replica;
    const { floor } = new HistoryReader(store, declaration);
    const trimmed = new Set(deletions.effects.map((effect) => effect.kind === 'delete' && effect.key));
    const cursor = this.#cursor;
    let isClean = true;
    for (const record of records) {
      if (!deletions.mayRead) break;
      const revision = be64At(record, record.length - 8);
      // The changes up to the floor are deleted anyway.
      const stored = revision > floor && revision <= this.erasure.before ? store.read(record, 0)!.value : undefined;
      const version = stored === undefined ? undefined : parseVersion(stored);
      deletions.readBytes += stored?.length ?? 0;
      if (version?.before?.type === ValueType.string) {
        isClean = false;
        const shared = versionKey(declaration.id, keyOfVersion(record), revision, 'v');
        const replacement = { key: record, value: formatVersion(withoutValue(version)) };
        if (!trimmed.has(record) && !deletions.add(store.revisionOf(shared, 0) ? [shared] : [], replacement)) break;
      }
      if (isClean) this.#cursor = `${record}\0`;
    }
    return this.#cursor !== cursor;
  }
}
