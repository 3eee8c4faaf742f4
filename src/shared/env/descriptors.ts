/** Limits the number of clients of a node, so that it always has file descriptors for its own files. */
import { readFileSync } from 'node:fs';

/** The most descriptors that each part of a node holds. A part that sets such a limit takes it from here. */
export const descriptors = {
  /** Connections above the limit that wait for their refusal, on `--port` and on `--rest-port`. */
  refusedClients: 16,
  refusedHttpClients: 16,
  /** Connections to `--http-port`. */
  probes: 16,
  segmentsForReading: 8,
  /** The lock, the votes, the current and next segment, snapshots in each direction, a backup, temporary files. */
  otherFiles: 16,
  /** Two links to each of six members, and requests to them. */
  peers: 18,
  /** Four listeners, and a connection that each has just accepted. */
  listeners: 8,
  /** Node.js takes about 20, and 4 for each thread: four for scripts, one for probes, one for an embedded node. */
  runtime: 46,
  /** The modules that one starting thread reads at once: 66 with Node.js 20. */
  modules: 80,
} as const;

const reservedDescriptors = Object.values(descriptors).reduce<number>((sum, count) => sum + count, 0);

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
