/** Whether the keys of a dry run can fit the cluster's memory limit. Sizes are lower bounds. */

import { logicalSize } from '../../core/store/store.js';
import { formatBytes } from '../../shared/base/sizes.js';
import { bytesIn } from './collections.js';
import { type Item, isExpiring, type Part, type Row } from './source.js';

/** Estimates a row's stored size, assuming full pages (src/execution/commands/collections/entries.ts). */
function rowBytes(type: Part['type'], row: Row): number {
  // A sorted set stores each member in two trees, with an 8-byte score. A stream id takes 16 bytes.
  if (type === 'zset') return 2 * (2 + 8 + row[0]!.length);
  // A field with a TTL has two more entries in the side tree, each with the deadline and the field name.
  if (type === 'hash' && isExpiring(row)) return 20 + 3 * row[0]!.length + row[1]!.length;
  return 2 + bytesIn(row) + (type === 'stream' ? 16 - row[0]!.length : 0);
}

/** Above this size the estimate is not rounded up, because such strings are stored in pages, which waste less. */
const maxRoundedBytes = 16 * 1024;

export function storedBytes(item: Item | Part): number {
  if ('value' in item) {
    const bytes = item.key.length + item.value.length;
    return bytes > maxRoundedBytes ? bytes : logicalSize(item.key.length, item.value.length);
  }
  const headBytes = item.isFirst ? item.key.length + logicalSize(0, 0) : 0;
  return item.section === 'value'
    ? item.rows.reduce((sum, row) => sum + rowBytes(item.type, row), headBytes)
    : headBytes;
}

/** The memory fields of the STATUS reply. Only a cluster with caches has `evictions`. */
export interface MemoryStatus {
  readonly memory?: { readonly logical: number; readonly limit: number };
  readonly evictions?: number;
}

/** Why `bytes` cannot fit, or undefined if they may. Existing data counts unless it can be overwritten or evicted. */
export function whyNoFit(bytes: number, { memory, evictions }: MemoryStatus, overwrites: boolean): string | undefined {
  if (!memory?.limit) return undefined;
  const freeBytes = Math.max(0, memory.limit - (overwrites || evictions !== undefined ? 0 : memory.logical));
  if (bytes <= freeBytes) return undefined;
  const sizes = `they need ${formatBytes(bytes)} or more, and the memory limit leaves ${formatBytes(freeBytes)}`;
  return `${sizes}; raise it with: distributed cluster memory-limit SIZE`;
}
