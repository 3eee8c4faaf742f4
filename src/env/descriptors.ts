/** Limits the number of clients of a node, so that it always has file descriptors for its own files. */
import { readFileSync } from 'node:fs';

/** Descriptors that a node reserves for its log, its peers, and the clients that it refuses because it is busy. */
const reservedDescriptors = 64;

interface ConnectionLimit {
  readonly maxConnections: number;
  /** The process's open file limit. Set only if that limit forced `maxConnections` down. */
  readonly maxFiles?: number;
}

/** Lowers `maxConnections` if the process's file descriptor limit requires it. */
export function connectionLimit(maxConnections: number, limits = readLimits()): ConnectionLimit {
  const soft = Number(/^Max open files\s+(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
  if (soft - reservedDescriptors >= maxConnections) return { maxConnections };
  return { maxConnections: Math.max(1, soft - reservedDescriptors), maxFiles: soft };
}

/** Whether `ulimit -v` is set. */
export const hasAddressLimit = (): boolean => /^Max address space\s+\d/m.test(readLimits());

/** The resource limits of this process as a table; empty on a system without `/proc`. */
function readLimits(): string {
  try {
    return readFileSync('/proc/self/limits', 'utf8');
  } catch {
    return '';
  }
}
