/**
 * The settings of a cluster that every member obeys: one replicated record of JSON, which stores do not interpret.
 *
 * Invariant: a member that changes one field keeps the others, also those that it does not know.
 */

import { SETTINGS_KEY } from '../store/config.js';
import type { Store } from '../store/store.js';

export interface ClusterSettings {
  /** The prefixes of the keys that may be evicted, sorted; bytes as Latin-1 text. The empty one means all keys. */
  readonly caches: readonly string[];
}

/** As of the last applied entry. */
export function settingsIn(store: Pick<Store, 'system'>): ClusterSettings {
  const value = store.system(SETTINGS_KEY);
  return { caches: [], ...(value && (JSON.parse(Buffer.from(value).toString()) as Partial<ClusterSettings>)) };
}

export const formatSettings = (settings: ClusterSettings): Uint8Array => Buffer.from(JSON.stringify(settings));
