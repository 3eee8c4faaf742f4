/** The options of an in-memory node, used by test servers and `distributed --ephemeral`. */

import type { NodeOptions } from '../../core/config/options.js';
import { fittingLimit } from '../../core/replica/health/memory.js';
import { MIB } from '../../shared/base/sizes.js';
import { memoryOfProcess } from '../../shared/env/memory.js';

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
