/**
 * The settings of a cluster that every member obeys: one replicated record of JSON, which stores do not interpret.
 *
 * Invariant: a member that changes one field keeps the others, also those that it does not know.
 */

import type { DatabaseMode } from '../../shared/protocol/databases.js';
import { SETTINGS_KEY } from '../store/config.js';
import type { Store } from '../store/store.js';

export interface ClusterSettings {
  /**
   * The prefixes of the stored keys that may be evicted, sorted; bytes as Latin-1 text. The prefix '' covers all keys.
   */
  readonly caches?: readonly string[];
  /** `notify-keyspace-events`, as `eventClassesIn` returns it. */
  readonly events?: string;
  readonly databases?: DatabaseMode;
  /**
   * A pending reduction of the memory limit, applied once the caches have shrunk. Ignored unless the limit is `from`.
   */
  readonly lowering?: { readonly from: number; readonly to: number } | undefined;
}

/** The settings as of the last applied entry. */
export function settingsIn(store: Pick<Store, 'system'>): ClusterSettings {
  return parseSettings(store.system(SETTINGS_KEY));
}

/** The pending, reduced memory limit that takes effect once enough keys are evicted, or undefined if there is none. */
export function nextLimitIn(store: Pick<Store, 'system' | 'stats'>): number | undefined {
  const { lowering } = settingsIn(store);
  return lowering && lowering.from === store.stats().limitBytes ? lowering.to : undefined;
}

export function parseSettings(value: Uint8Array | undefined): ClusterSettings {
  return value ? (JSON.parse(Buffer.from(value).toString()) as ClusterSettings) : {};
}

export const formatSettings = (settings: ClusterSettings): Uint8Array => Buffer.from(JSON.stringify(settings));
