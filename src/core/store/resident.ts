/**
 * The second memory limit (docs/internals/formats.md, "Resident size"). Values can be spilled out of the kernel's heap,
 * but keys cannot. So under a memory limit that exceeds the heap, the *resident* part of the logical size has a limit
 * of its own. The kernel has the same rules (assembly/table/resident.ts).
 *
 * Invariant: no write adds more resident bytes than the logical size of the records that it stores.
 */
import { pad4 } from '../../shared/base/format.js';
import { ceilingOf, Quarters } from './reserve.js';
import { logicalSize, type StoreStats } from './store.js';

/** The highest memory limit without arenas, and so the highest resident limit. The 4 GiB heap also holds tables. */
export const HEAP_LIMIT_BYTES = 3 * 1024 ** 3;

const STUB_VALUE_BYTES = 24;
const MAX_STUB_KEY_BYTES = 96 * 1024;
const MAX_SPILLED_BYTES = 1024 ** 2;

/** The resident size of a user's record or a page. System records count with their full logical size instead. */
export function residentSize(keyLength: number, valueLength: number): number {
  const size = logicalSize(keyLength, valueLength);
  if (valueLength > MAX_SPILLED_BYTES || keyLength > MAX_STUB_KEY_BYTES) return size;
  return Math.min(size, logicalSize(pad4(keyLength), STUB_VALUE_BYTES));
}

type Sizes = Pick<StoreStats, 'logicalBytes' | 'limitBytes' | 'residentBytes' | 'residentLimitBytes'>;

/** Returns the limit (logical or resident) that is closer to being reached, and the bytes used under it. */
export function nearerLimit({ logicalBytes, limitBytes, residentBytes, residentLimitBytes }: Sizes) {
  const isResident = residentLimitBytes > 0 && residentBytes * limitBytes > logicalBytes * residentLimitBytes;
  if (isResident) return { isResident, bytes: residentBytes, limitBytes: residentLimitBytes };
  return { isResident, bytes: logicalBytes, limitBytes };
}

/**
 * Whether to load a snapshot's values into the arenas. This depends on the data size too, because the memory limit may
 * have been lowered below it.
 */
export function mayExceedHeap({ logicalBytes, limitBytes }: Pick<Sizes, 'logicalBytes' | 'limitBytes'>): boolean {
  return (
    logicalBytes >
    (limitBytes > HEAP_LIMIT_BYTES ? HEAP_LIMIT_BYTES / 3 : ceilingOf(HEAP_LIMIT_BYTES, 0, Quarters.sessions))
  );
}
