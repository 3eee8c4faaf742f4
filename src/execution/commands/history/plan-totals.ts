/** Adds up the writes of a page of HISTORY PLAN. From the sums, a client knows whether a revert and its undo fit. */

import { changeOverhead, type Declaration, maxBytesOf } from '../../../core/store/history.js';
import type { Limits } from '../limits.js';
import { chainGrowth } from './growth.js';
import { isWrite, type Step } from './revert.js';
import type { HistoryStore } from './summary.js';

/** What the leader's trimming leaves of a history that has passed its size (executor/history/history-keeper.ts). */
function capacityOf(declaration: Declaration, { history, limitBytes }: Limits, store: HistoryStore): number {
  const pool = history.filter(({ isKept, maxBytes }) => !isKept && maxBytes === 0 && limitBytes > 0);
  const othersBytes = pool.reduce((sum, { id }) => sum + (id === declaration.id ? 0 : store.historyBytes(id)), 0);
  const share = pool.includes(declaration) && Math.max(limitBytes / 4 / pool.length, limitBytes / 4 - othersBytes);
  return Math.floor((Math.min(maxBytesOf(declaration, limitBytes), share || Number.POSITIVE_INFINITY) * 63) / 64);
}

export function totalsOf(steps: readonly Step[], histories: Declaration[], limits: Limits, store: HistoryStore) {
  const totals = { bytes: 0, undoBytes: 0, historyBytes: 0 };
  for (const { key, action, old, now } of steps.filter(isWrite)) {
    const written = action === 'set' ? old!.value.length : undefined;
    if (written !== undefined) totals.bytes += chainGrowth(limits.history, key, written, now?.value.length);
    if (now) totals.undoBytes += chainGrowth(limits.history, key, now.value.length, written);
    totals.historyBytes += changeOverhead(key.length) + (now?.value.length ?? 0);
  }
  const catalogs = steps.flatMap(({ key, table }) => (table && key === `${table.prefix}catalog` ? table : []));
  return {
    ...totals,
    maxBytes: limits.commitBytes,
    maxHistoryBytes: Math.max(...histories.map((one) => capacityOf(one, limits, store))),
    drops: catalogs.flatMap(({ drops }) => drops),
    restores: catalogs.flatMap(({ restores }) => restores),
  };
}
