/** How the memory of the process bounds the store's heap, and the memory limit of a new cluster. */
import { NodeError, type NodeOptions } from '../options.js';

export const MIB = 1024 ** 2;
/**
 * The part of the process's memory that the store cannot have: it is for the program, and for buffers of the log and
 * sockets.
 */
const ownBytes = 192 * MIB;
const ownShare = 1 / 16;
const minHeapBytes = 64 * MIB;
/** The largest store, and a memory limit that fits into it whatever the data is. */
const largestHeapBytes = 3_998 * MIB;
const safeLimitBytes = 2_048 * MIB;

/** Maximum bytes for the store, of those that the process may use; undefined: as many as the store can address. */
export function heapBytes(memoryBytes: number | undefined): number | undefined {
  if (memoryBytes === undefined) return undefined;
  const bytes = Math.floor(Math.max(minHeapBytes, memoryBytes * (1 - ownShare) - ownBytes));
  return bytes < largestHeapBytes ? bytes : undefined;
}

/** Size of the ring of changes. The default comes out of `ownBytes`, and holds the largest change. */
export function ringBytes({ changeRingBytes, memoryBytes = Number.POSITIVE_INFINITY }: NodeOptions): number {
  return changeRingBytes ?? Math.floor(Math.min(Math.max(memoryBytes / 128, 2 * MIB), 32 * MIB));
}

/** A memory limit that fits into this memory whatever the data is; undefined: the memory does not bound the store. */
export function fittingLimit(memoryBytes: number | undefined): number | undefined {
  const heap = heapBytes(memoryBytes);
  return heap === undefined ? undefined : Math.floor((heap * safeLimitBytes) / largestHeapBytes / MIB) * MIB;
}

/** The memory limit of a new cluster: the one in the options, or less if that might not fit into this node's memory. */
export function foundingLimit({ memoryBytes, memoryLimitBytes, log }: NodeOptions): number {
  const fits = fittingLimit(memoryBytes);
  if (fits === undefined || fits >= memoryLimitBytes) return memoryLimitBytes;
  const has = `this process may use ${inMiB(memoryBytes!)}`;
  log('warn', `the memory limit of the new cluster is ${inMiB(fits)}, not ${inMiB(memoryLimitBytes)}: ${has}`, {
    event: 'memory.founding-limit-lowered',
    limitBytes: fits,
  });
  return fits;
}

/** The error of a node that cannot hold the data. `what` names the part that does not fit. */
export function outOfMemory(what: string): NodeError {
  return new NodeError(`out of memory: ${what} does not fit; give this node more and start it again`);
}

export const inMiB = (bytes: number): string => `${Math.floor(bytes / MIB)}MiB`;
