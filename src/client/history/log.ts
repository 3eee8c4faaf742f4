/** Reads the changes under a prefix from all histories that have some of its keys. */
import { prefixEnd } from '../../shared/base/prefix.js';
import { hasCode } from '../core/errors.js';
import {
  changePage,
  declarations,
  historiesWithin,
  type KeyRange,
  keyRange,
  limitOf,
  type Moment,
  maxPageRows,
  type Read,
  resolveMoment,
  type StoredChange,
  versionPages,
} from './pages.js';

/** The keys of one history. All changes after `floor` can be read. */
export interface Part {
  readonly prefix: Buffer;
  readonly range: KeyRange;
  readonly floor: number;
  /** The revision of the moment. Undefined if the history begins later. */
  readonly since: number | undefined;
}

export interface Selection {
  readonly database: number;
  readonly prefix: Buffer;
  readonly isOneKey?: boolean | undefined;
}

/**
 * The history that has the whole prefix, if there is one, and those within the prefix. `denied` are the prefixes whose
 * keys the user may not all read. Rejects if no part is left.
 */
export async function partsOf(read: Read, { database, prefix, isOneKey }: Selection, moment: Moment | undefined) {
  const inner = isOneKey ? [] : historiesWithin(await declarations(read), database, prefix).map((one) => one.prefix);
  const parts: Part[] = [];
  const denied: Buffer[] = [];
  let failure: unknown;
  for (const from of [prefix, ...inner.filter((one) => !one.equals(prefix))]) {
    const range = isOneKey ? keyRange(from) : { from, to: prefixEnd(from) };
    try {
      const { floor } = (await versionPages(read, from, { before: 1, limit: 1 }).next()).value;
      // This fails now, and not in the middle of the output, if the user may not read the range.
      await changePage(read, range, { revision: floor, key: null }, limitOf(1)).catch(unlessCompacted);
      const resolved =
        moment === undefined ? undefined : await resolveMoment(read, from, moment).catch(unlessCompacted);
      parts.push({ prefix: from, range, floor, since: resolved?.revision });
    } catch (error) {
      if (!hasCode(error, 'denied', 'no-history')) throw error;
      if (error.code === 'denied' && inner.some((one) => one.equals(from))) denied.push(from);
      failure = error;
    }
  }
  if (parts.length === 0) throw failure;
  return { parts, denied };
}

const unlessCompacted = (error: unknown): undefined | Promise<never> =>
  hasCode(error, 'compacted') && error.message.includes('history begins') ? undefined : Promise.reject(error);

/** A place in the order of changes: after this key, or without a key after the whole revision. */
export interface Cursor {
  readonly revision: number;
  readonly key: Buffer | null;
}

const compare = (a: Cursor, b: Cursor): number =>
  a.revision - b.revision || (a.key && b.key ? a.key.compare(b.key) : Number(!a.key) - Number(!b.key));

/**
 * Yields the changes of all parts by revision and key, with the cursor from which the rest can be read. It always reads
 * the part that is furthest behind, and the parts share the size of one page.
 */
export async function* logPages(read: Read, parts: readonly Part[], start?: Cursor) {
  const limit = limitOf(Math.ceil(maxPageRows / parts.length));
  const readers = parts.map(({ range, floor, since }) => {
    const first: Cursor = { revision: since ?? floor, key: null };
    return { range, cursor: start && compare(start, first) > 0 ? start : first, isDone: false };
  });
  const pending: StoredChange[] = [];
  for (let behind = readers.sort((a, b) => compare(a.cursor, b.cursor))[0]!; !behind.isDone; ) {
    const { revision, key, changes } = await changePage(read, behind.range, behind.cursor, limit);
    behind.cursor = { revision, key };
    behind.isDone = key === null;
    pending.push(...changes);
    behind = readers.sort((a, b) => compare(a.cursor, b.cursor) || Number(a.isDone) - Number(b.isDone))[0]!;
    const { cursor, isDone } = behind;
    const ready = pending.splice(0, pending.sort(compare).findLastIndex((one) => compare(one, cursor) <= 0) + 1);
    // A key with two histories has each change in both.
    yield {
      changes: ready.filter((one, at) => at === 0 || compare(one, ready[at - 1]!) !== 0),
      next: isDone ? null : cursor,
    };
  }
}
