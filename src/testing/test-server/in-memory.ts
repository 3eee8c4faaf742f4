/** The options of an in-memory node, used by test servers and `distributed --ephemeral`. */

import { MIB } from '../base/sizes.js';
import type { NodeOptions } from '../config/options.js';
import { memoryOfProcess } from '../env/memory.js';
import { fittingLimit } from '../replica/health/memory.js';

export function inMemory(options: Omit<NodeOptions, 'dataDir'>): NodeOptions {
  // Give the store a third of the memory, because the in-memory disk also holds a log and up to two snapshots.
  const memoryBytes = Math.floor((options.memoryBytes ?? memoryOfProcess()) / 3);
  return {
    ...options,
    dataDir: '(memory)',
    memoryBytes,
    memoryLimitBytes: Math.min(options.memoryLimitBytes, fittingLimit(memoryBytes) ?? Number.POSITIVE_INFINITY),
    snapshotLogBytes: Math.min(options.snapshotLogBytes, 4 * MIB),
    // Small segments, because a node zero-fills two of them at startup.
    segmentBytes: MIB / 4,
  };
}
