/** Applies entries to a store outside a node: those of a surviving data directory, or of an archive. */
import type { Entry } from '../../raft/types.js';
import type { Store } from '../../store/store.js';
import { outOfMemory } from '../health/memory.js';
import { checkVersion, versionSetBy } from '../membership/versions.js';

/**
 * Gives the store the next entry, whose bytes are those of `recordToApply`. Returns true if the store had to apply the
 * earlier ones first. Throws NodeError for an unknown data version, or if the memory is full.
 */
export function stageEntry(store: Store, entry: Entry): boolean {
  const version = versionSetBy(entry);
  if (version !== undefined) checkVersion(version, store.versions);
  if (store.stage(entry.bytes)) return false;
  applyStaged(store);
  if (!store.stage(entry.bytes)) throw new Error(`the store has no space for entry ${entry.index}`);
  return true;
}

export function applyStaged(store: Store): void {
  for (let state = store.apply(); state !== 'done'; state = store.apply())
    if (state === 'no-memory') throw outOfMemory(`entry ${store.applied + 1}`);
  while (store.sweep());
}
