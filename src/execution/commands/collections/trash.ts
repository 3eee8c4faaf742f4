/**
 * Frees the pages of collections that were deleted, replaced or have expired. The store has put their heads into a
 * queue (docs/internals/formats.md, "Collections"), and the leader empties it, one bounded step in each round. A
 * subtree that a trim has cut off is in the same queue, with a head of its own.
 *
 * Invariant: after each step, each queue record is a valid head for the remaining pages, so a new leader can resume.
 */

import { pageKey, trashEndKey, trashId, trashStartKey } from '../../../core/store/collections.js';
import type { Effect } from '../../../core/store/rounds.js';
import type { Store } from '../../../core/store/store.js';
import { assert } from '../../../shared/base/assert.js';
import { Contents } from './collection.js';
import { u32, u32At } from './entries.js';
import type { PageSpace } from './pages.js';

type Pages = Pick<Store, 'page'>;

function readQueueIndex(store: Pages, key: string): number {
  const value = store.page(key);
  return value === undefined ? 0 : u32At(value, 0);
}

export const hasTrash = (store: Pages): boolean =>
  readQueueIndex(store, trashStartKey) !== readQueueIndex(store, trashEndKey);

/** Yields the collection heads in the trash queue, oldest first. */
export function* trashHeads(store: Pages): Generator<string> {
  const end = readQueueIndex(store, trashEndKey);
  for (let at = readQueueIndex(store, trashStartKey); at !== end; at = (at + 1) % 2 ** 32)
    yield store.page(pageKey(trashId, at))!;
}

/** Deletes leaves until `maxPages` pages have changed. Returns the remaining head, or null if nothing is left. */
function shrink(space: PageSpace, head: string, maxPages: number): string | null {
  const contents = new Contents(space, head);
  const { pages, main, side } = contents;
  const hasPages = () => (pages.isCounted ? pages.bytes > 0 : main.size + side.size > 0);
  while (hasPages() && pages.changedCount < maxPages)
    (main.size > 0 ? main : side).deleteInLeaf(0, Number.POSITIVE_INFINITY);
  if (!hasPages()) pages.release();
  const remainingHead = contents.flush();
  return hasPages() ? remainingHead : null;
}

/**
 * Returns effects that free about `maxPages` pages of trash. A damaged collection is reported and skipped, because it
 * would otherwise crash each leader in turn.
 */
export function freeTrash(store: Pages, maxPages: number, report: (error: Error) => void): Effect[] {
  const effects: Effect[] = [];
  const space: PageSpace = {
    page: (key) => store.page(key),
    putPage: (key, value) => effects.push({ kind: 'page', key, value }),
    putTrash: () => assert(false, 'collection: the trash is trimmed'),
    // Never called: only a collection without pages needs a new random id.
    random: { float: () => 0 },
  };
  const [first, end] = [readQueueIndex(store, trashStartKey), readQueueIndex(store, trashEndKey)];
  let start = first;
  for (; start !== end && effects.length < maxPages; start = (start + 1) % 2 ** 32) {
    const key = pageKey(trashId, start);
    let remainingHead: string | null = null;
    try {
      remainingHead = shrink(space, store.page(key)!, maxPages - effects.length);
    } catch (error) {
      report(error as Error);
    }
    space.putPage(key, remainingHead);
    if (remainingHead !== null) break;
  }
  if (start !== first) space.putPage(trashStartKey, u32(start));
  return effects;
}
