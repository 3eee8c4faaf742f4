/**
 * Memory for clients: buffered input, requests and transactions. Their sum over all fronts is bounded, so clients
 * cannot use up the memory that committed entries need. `apply` cannot refuse an entry, but a front can refuse a
 * command or pause a connection.
 */
import { alloc, free, usable } from '../memory/alloc';
import { clientBudget, fronts, ownChannel } from '../memory/fronts';
import { heap, heapBytes, leavesOwed, pageBudget, raiseLimit, SPARE_PAGES } from '../memory/pages';

/**
 * Limit for the client memory of all fronts together: a quarter of the 4 GiB address space. Output is not counted,
 * because slices and pipelining windows already bound it.
 */
const LIMIT: u64 = 1 << 30;
/** Minimum client memory limit. It fits the largest transaction's old and new buffers while the buffer grows. */
const MIN_LIMIT: u64 = 48 << 20;
/** The largest buffer of one client. */
const MAX_BLOCK: u32 = 64 << 20;
const DOUBLED_BYTES: u32 = 256 << 10;

/** The new capacity for a growing buffer. Large buffers grow by only a quarter, since many clients may hold them. */
export function grownCapacity(neededBytes: u32): u32 {
  return neededBytes + max(min(neededBytes, DOUBLED_BYTES), neededBytes >> 2);
}

/**
 * The memory limit for clients. Once an entry has pushed the heap past its soft limit (pages.ts), clients get only half
 * of the heap. Otherwise clients would consume every increase of the heap and force another increase.
 */
function limitBytes(): u64 {
  const softLimit = pageBudget.softLimit;
  if (softLimit == 0 || heap.limit <= softLimit) return LIMIT;
  return min(LIMIT, max(MIN_LIMIT, heapBytes() / 2));
}

/** Heap bytes used by neither data nor clients, including fragmented space. */
export function freeHeapBytes(): i64 {
  return ((<i64>heap.limit - fronts.statePages) << 16) - <i64>fronts.clientBytes;
}

/** Whether client memory is running low. The host should then receive only a few partial requests at a time. */
export function isClientMemoryLow(): bool {
  // Pages beyond the soft limit do not count as free, or each burst would raise the limit further.
  const excessPages = pageBudget.softLimit == 0 ? 0 : heap.limit - min(pageBudget.softLimit, heap.limit);
  const wantedBytes = heapBytes() / 4 + ((<u64>excessPages) << 16);
  return freeHeapBytes() < <i64>wantedBytes || fronts.clientBytes > min(limitBytes(), heapBytes()) / 2;
}

/**
 * Allocates at least `bytes` bytes for a client; 0 when clients have reached their limit, or when the rest of memory is
 * in use or reserved for the entry that is being applied.
 */
export function heapAllocate(bytes: u32): u32 {
  if (bytes > MAX_BLOCK || fronts.clientBytes + bytes > limitBytes()) return 0;
  let block = tryAllocate(bytes);
  while (block == 0 && raiseClientLimit(bytes)) block = tryAllocate(bytes);
  return block;
}

/**
 * Raises the heap limit when an allocation fails although clients are within their budget. Fragmentation or old
 * versions have then taken the clients' share, and input cannot wait for an entry to free it. The limit rises at most
 * one client budget above the soft limit.
 */
function raiseClientLimit(bytes: u32): bool {
  const pages = (bytes >> 16) + 2;
  const maxPages = pageBudget.softLimit + <u32>(clientBudget() >> 16);
  return fronts.clientBytes <= clientBudget() && heap.limit + pages <= maxPages && raiseLimit(pages);
}

function tryAllocate(bytes: u32): u32 {
  if (!leavesOwed((bytes >> 16) + 2, SPARE_PAGES / 2)) return 0;
  const block = alloc(bytes);
  if (block != 0) accountBytes(usable(block));
  return block;
}

/** Frees a block that `heapAllocate` returned. */
export function heapFree(block: u32): void {
  accountBytes(-(<i64>usable(block)));
  free(block);
}

function accountBytes(bytes: i64): void {
  fronts.clientBytes += bytes;
  ownChannel().clientBytes += bytes;
}
