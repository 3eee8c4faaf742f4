/**
 * Follows the keys under a prefix: a snapshot at one revision, then every change. Watches and mirrors are
 * built on this.
 */

import { prefixEnd } from '../../shared/base/prefix.js';
import { MIB } from '../../shared/base/sizes.js';
import type { CallOptions, Core } from '../core/core.js';
import { hasCode, replyOf } from '../core/errors.js';
import { keyPageOf, type RangePage, rangePageOf } from '../core/reply-decoders.js';
import { prefixRange } from '../db/keys.js';
import { changePages, type StoredChange } from '../history/pages.js';
import { rangePages } from '../range.js';
import { type Change, Subscription } from './feed.js';
import type { Wait } from './wait.js';

export interface Update {
  /** If true, `changes` is a full snapshot that replaces all known keys. Otherwise it holds whole revisions. */
  readonly isState: boolean;
  readonly changes: readonly Change[];
  /** The revision up to which this update is complete. */
  readonly revision: number;
}

/** Lists a prefix page by page. Each page has its own revision. */
const pagesOf = (core: Core, prefix: string, options: CallOptions): AsyncGenerator<RangePage> =>
  rangePages((args) => core.read(args, options).then(rangePageOf), { ...prefixRange(prefix), flags: ['REVISIONS'] });

/** Whether the cluster has reached `revision`. The read is linearizable, so a lagging node answers correctly too. */
async function hasReached(core: Core, prefix: string, revision: number, options: CallOptions): Promise<boolean> {
  const page = await core.read(['RANGE', prefix, prefixEnd(Buffer.from(prefix)), 'LIMIT', '1'], options);
  return keyPageOf(page).revision >= revision;
}

/** Whether the change wrote a large string. Such a change does not include the value. */
export const isLargeString = ({ type, value }: Change): boolean => type === 'modify' && String(value) === 'string';

/** Applies changes to keys. */
export function apply(keys: Map<string, Change>, changes: readonly Change[]): void {
  for (const change of changes) {
    if (change.type === 'set' || isLargeString(change)) keys.set(change.key, change);
    else if (change.type === 'flush') keys.clear();
    else keys.delete(change.key);
  }
}

/** A state that is put together from pages of different revisions, and from all changes since the first page. */
class SnapshotBuilder {
  readonly keys = new Map<string, Change>();
  /** Keys for which the change feed overrides the pages, which may be older or newer. All keys after a flush. */
  #changedKeys: Set<string> | 'all' = new Set();

  addPage({ entries }: RangePage): void {
    for (const [bytes, value, revision] of entries) {
      const key = bytes.toString();
      if (this.#changedKeys === 'all' || this.#changedKeys.has(key)) continue;
      this.keys.set(key, { type: value ? 'set' : 'modify', key, value: Buffer.from(value ?? 'string'), revision });
    }
  }

  addChanges(changes: readonly Change[]): void {
    apply(this.keys, changes);
    for (const { type, key } of changes) {
      if (type === 'flush') this.#changedKeys = 'all';
      else if (this.#changedKeys !== 'all') this.#changedKeys.add(key);
    }
  }
}

/** A change of a history, as the ring reports it. A change of only the TTL gives none. */
function asRingChanges(stored: StoredChange): Change[] {
  const { value, previous, revision } = stored;
  const cause = String(stored.type);
  if (cause === 'touch') return [];
  const common = { key: stored.key.toString(), previous: Buffer.isBuffer(previous) ? previous : undefined, revision };
  if (value === null) return [{ ...common, type: cause === 'expire' ? cause : 'delete', value: undefined }];
  if (Buffer.isBuffer(value) && value.length <= MIB) return [{ ...common, type: 'set', value }];
  return [{ ...common, type: 'modify', value: Buffer.isBuffer(value) ? Buffer.from('string') : value[0] }];
}

/** A `catch` handler for a position that is no longer kept. */
function ignoreCompacted(error: unknown): undefined {
  if (!hasCode(error, 'compacted')) throw error;
}

interface FollowOptions {
  readonly after?: number | undefined;
  /** Asks the other nodes for changes that the ring of this one lacks. */
  readonly triesAllNodes?: boolean;
  /** Takes all changes from the prefix's history, which has their previous values. The ring only ends the waits. */
  readonly needsPrevious?: boolean;
}

/**
 * Yields a snapshot (unless `after` is given), then changes. Where the ring no longer has them, they come from the
 * prefix's history. If that lacks them too, it yields a new snapshot.
 */
export async function* follow(
  core: Core,
  prefix: string,
  wait: Wait,
  { after, triesAllNodes = false, needsPrevious = false }: FollowOptions = {},
): AsyncGenerator<Update> {
  let subscription: Subscription | undefined;
  const subscribe = (after: number, omitsValues = false): Subscription =>
    new Subscription(core, { prefixes: [prefix], after, signal: wait.signal, triesAllNodes, omitsValues });
  const historyAfter = (revision: number) =>
    changePages((args) => core.read(args, wait.options), prefixRange(prefix), revision, 'COMPLETE');

  /** Loads a snapshot. It consumes changes between pages, because a long listing may outlast the ring. */
  async function load(): Promise<Update> {
    const state = new SnapshotBuilder();
    let newestRevision = 0;
    for await (const page of pagesOf(core, prefix, wait.options)) {
      subscription ??= subscribe(page.revision);
      newestRevision = Math.max(newestRevision, page.revision);
      state.addPage(page);
      state.addChanges((await subscription.take(0)).changes);
    }
    for (;;) {
      const { changes, revision } = await subscription!.take(newestRevision);
      state.addChanges(changes);
      if (revision >= newestRevision) return { isState: true, changes: [...state.keys.values()], revision };
    }
  }

  /** Yields changes from the ring. Returns the revision after which the history has to take over. */
  async function* followRing(revision: number): AsyncGenerator<Update, number> {
    subscription ??= subscribe(revision, needsPrevious);
    for (;;) {
      const update = await subscription.take().catch(ignoreCompacted);
      if (!update) return subscription.cursor;
      // The last revision that was yielded would do too, but the history may have been trimmed beyond it meanwhile.
      if (needsPrevious) return update.changes[0]!.revision - 1;
      yield { isState: false, ...update };
    }
  }

  /** Yields changes from the history. Returns the present revision, or undefined if they do not lead there. */
  async function* followHistory(revision: number): AsyncGenerator<Update, number | undefined> {
    try {
      for await (const page of historyAfter(revision)) {
        revision = page.revision;
        yield { isState: false, changes: page.changes.flatMap(asRingChanges), revision };
      }
      return revision;
    } catch (error) {
      // A snapshot serves whatever the node's reason is: the user may, for example, lack the command.
      return replyOf(error) && !needsPrevious ? undefined : ignoreCompacted(error);
    }
  }

  // Without a history, fail now and not at the first change.
  if (needsPrevious) await historyAfter(0).next().catch(ignoreCompacted);
  // Ignore an `after` that the cluster has not reached: it is from another cluster, and waiting would skip changes.
  const canResume = after !== undefined && (await hasReached(core, prefix, after, wait.options));
  for (let from = canResume ? after : undefined; ; ) {
    try {
      if (from === undefined) {
        const state = await load().catch(ignoreCompacted);
        if (!state) continue;
        yield state;
        from = state.revision;
      }
      from = yield* followRing(from);
    } finally {
      subscription?.close();
      subscription = undefined;
    }
    from = yield* followHistory(from);
  }
}
