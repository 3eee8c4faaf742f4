/**
 * The plan for the memory of the process: the share of the store's heap, the memory limit of a new cluster, and the
 * budgets of all else that can grow large.
 *
 *     outside the store's heap                  MiB         bounded by
 *     the program, and its young objects        75 to 110
 *     garbage: old objects, and buffers         24 to 64    `garbageBytes`
 *     recent entries of the log                 8 to 32     `logCacheBytes`
 *     the ring of changes                       2 to 32     `ringBytes`
 *     clients' requests and replies             see there   `clientPoolBytes`
 *     arenas, from 6 GiB on                     see there   `arenaBytes`
 *     threads of long requests                  the rest    `threadCount`, src/shared/env/real-thread-main.ts
 *
 * The lower figures are for 256 MiB. Not all peaks are reserved at once, because that would leave a small node no
 * memory for data. So threads, which may take most, end their request before the process runs out of memory.
 */

import { MIB } from '../../../shared/base/sizes.js';
import { MAX_LIMIT_BYTES } from '../../../shared/protocol/cluster.js';
import { NodeError, type NodeOptions } from '../../config/options.js';
import { HEAP_LIMIT_BYTES } from '../../store/resident.js';

/**
 * The part of the process's memory that the store cannot have: it is for the program, and for buffers of the log and
 * sockets.
 */
const overheadBytes = 192 * MIB;
const overheadShare = 1 / 16;
/** The extra memory that a burst of large requests needs. */
const burstBytes = 80 * MIB;
const minHeapBytes = 64 * MIB;
/** The approximate maximum heap size, and a memory limit that fits into it for any data. */
const largestHeapBytes = 3_998 * MIB;
const safeLimitBytes = 2_048 * MIB;

/** The store's heap size for a process with `memoryBytes`. Undefined means the largest heap that it can address. */
export function heapBytes(memoryBytes: number | undefined): number | undefined {
  if (memoryBytes === undefined) return undefined;
  const bytes = Math.floor(Math.max(minHeapBytes, memoryBytes * (1 - overheadShare) - overheadBytes));
  return bytes < largestHeapBytes ? bytes : undefined;
}

/**
 * The heap's soft limit. Data and requests may exceed it, but old versions for open transactions may not: they
 * pile up during a burst of large writes, when the rest of the process is at its peak too.
 */
export function softHeapBytes(memoryBytes: number | undefined): number | undefined {
  const bytes = heapBytes(memoryBytes);
  return bytes && bytes - Math.min(burstBytes, Math.floor((5 * (bytes - minHeapBytes)) / 14));
}

/**
 * The highest memory limit that arenas of this size support, or 0 if the heap alone supports as much. A third of the
 * arena space is left for garbage and old versions.
 */
export function arenaLimit(bytes = 0): number {
  const limit = Math.floor((safeLimitBytes + (2 * bytes) / 3) / MIB) * MIB;
  return limit > HEAP_LIMIT_BYTES ? Math.min(limit, MAX_LIMIT_BYTES) : 0;
}

/** The memory left for arenas after a maximum-size heap. Heap and arenas never release memory, so they cannot share. */
export function arenaBytes(memoryBytes = 0): number {
  const bytes = Math.floor(memoryBytes * (1 - overheadShare) - overheadBytes - largestHeapBytes);
  return arenaLimit(bytes) > 0 ? bytes : 0;
}

type MemoryOptions = Pick<NodeOptions, 'memoryBytes'>;

/** Returns `share` of the process's memory in bytes, clamped between `minMiB` and `maxMiB`. */
function clampedMemoryShare(
  { memoryBytes = Number.POSITIVE_INFINITY }: MemoryOptions,
  share: number,
  minMiB: number,
  maxMiB: number,
) {
  return Math.floor(Math.min(Math.max(memoryBytes * share, minMiB * MIB), maxMiB * MIB));
}

/** The size of the change feed's ring buffer. The default is part of `overheadBytes`, and fits the largest change. */
export const ringBytes = (options: NodeOptions): number =>
  options.changeRingBytes ?? clampedMemoryShare(options, 1 / 128, 2, 32);

/** Bytes of entries that the log keeps in memory after they are written. */
export const logCacheBytes = (options: MemoryOptions): number => clampedMemoryShare(options, 1 / 64, 8, 32);

/** The limit of each pool of client memory (src/node/server/clients/memory/client-memory.ts). */
export function clientPoolBytes(options: MemoryOptions) {
  const { memoryBytes = Number.POSITIVE_INFINITY } = options;
  // Subtract the memory of the program and one worker thread first, because the allocator retains their peak usage.
  const longPoolBytes = Math.floor(
    Math.min(Math.max(memoryBytes - 384 * MIB, 128 * MIB), memoryBytes, 2_048 * MIB) / 8,
  );
  return {
    http_bodies: clampedMemoryShare(options, 1 / 64, 4, 128),
    large_http_bodies: clampedMemoryShare(options, 1 / 64, 8, 256),
    backlogs: Math.min(48 * MIB + clampedMemoryShare(options, overheadShare, 16, 208), Math.floor(memoryBytes / 8)),
    requests: clampedMemoryShare(options, 1 / 64, 4, 64),
    // A large request is copied several times on its way into the log.
    large_requests: Math.floor(Math.max(longPoolBytes / 4, longPoolBytes / 2 - 4 * MIB)),
    messages: 4 * MIB,
    long_messages: longPoolBytes,
    long_replies: longPoolBytes,
    // One client can hold up to 5 MiB of medium replies, so the pool must be larger than that.
    medium_replies: clampedMemoryShare(options, 1 / 64, 8, 64),
    replies: clampedMemoryShare(options, 1 / 20, 24, 128),
    etcd_streams: clampedMemoryShare(options, 1 / 64, 8, 64),
  };
}

/** The number of worker threads for long requests: one per 256 MiB of memory, from 1 to 4. */
export const threadCount = (options: MemoryOptions): number =>
  Math.floor(clampedMemoryShare(options, 1 / 256, 1, 4) / MIB);

/** Whether there is memory for one more worker thread. Each needs about 80 MiB, even for a modest request. */
export const fitsAnotherThread = (
  { memoryBytes = Number.POSITIVE_INFINITY }: MemoryOptions,
  residentBytes = 0,
): boolean => memoryBytes - residentBytes >= 192 * MIB;

/** The bytes of objects and buffers that may be allocated between two full garbage collections. */
export const garbageBytes = (options: MemoryOptions): number => clampedMemoryShare(options, 1 / 20, 24, 64);

/** A memory limit that is safe for any data in `memoryBytes`. Undefined if that memory allows a maximum-size heap. */
export function fittingLimit(memoryBytes: number | undefined): number | undefined {
  const heap = heapBytes(memoryBytes);
  return heap === undefined ? undefined : Math.floor((heap * safeLimitBytes) / largestHeapBytes / MIB) * MIB;
}

/** The memory limit of a new cluster: the one in the options, or less if that might not fit into this node's memory. */
export function bootstrapLimit({ memoryBytes, memoryLimitBytes, log }: NodeOptions, maxBytes: number): number {
  const fittingBytes = fittingLimit(memoryBytes) ?? maxBytes;
  if (fittingBytes >= memoryLimitBytes) return memoryLimitBytes;
  const isMemoryTooSmall = memoryBytes !== undefined && arenaLimit(arenaBytes(memoryBytes)) <= fittingBytes;
  const reason = isMemoryTooSmall
    ? `this process may use ${inMiB(memoryBytes)}`
    : 'an initial member cannot address more memory';
  log(
    'warn',
    `the memory limit of the new cluster is ${inMiB(fittingBytes)}, not ${inMiB(memoryLimitBytes)}: ${reason}`,
    {
      event: 'memory.founding-limit-lowered',
      limitBytes: fittingBytes,
    },
  );
  return fittingBytes;
}

/** The error of a node that cannot hold the data. `what` names the part that does not fit. */
export function outOfMemory(what: string): NodeError {
  return new NodeError(`out of memory: ${what} does not fit; give this node more and start it again`);
}

export const inMiB = (bytes: number): string => `${Math.floor(bytes / MIB)}MiB`;
