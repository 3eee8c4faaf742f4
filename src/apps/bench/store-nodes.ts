/**
 * The last part of `bench store`: three real nodes with each store. A rate is in commands per second of elapsed time,
 * as clients see it. Both clusters run without their warm-up, which only one of them has, and are warmed by the load.
 */
import { MIB } from '../../shared/base/sizes.js';
import { type ClosedLoad, openClosedLoad } from './load.js';
import { startCluster } from './local-cluster.js';
import type { Service } from './program.js';
import type { Turn } from './rounds.js';
import type { BenchOperation, DataShape } from './workload.js';

export const nodeStores = ['wasm', 'js'] as const;

export interface NodeWork {
  readonly op: BenchOperation;
  readonly clients: number;
  readonly pipeline: number;
}

const allWork: readonly NodeWork[] = [
  { op: 'set', clients: 100, pipeline: 1 },
  { op: 'set', clients: 50, pipeline: 32 },
  { op: 'get', clients: 50, pipeline: 32 },
];
const MAX_KEYS = 10_000;
/** With large values, the keys and the requests in flight are each reduced to this size. */
const MAX_BYTES = 16 * MIB;

export function nodeWorkOf(only: readonly BenchOperation[], { valueSize }: DataShape): NodeWork[] {
  const maxRequests = Math.floor(MAX_BYTES / valueSize);
  return allWork
    .filter(({ op }) => only.includes(op))
    .map(({ op, ...work }) => {
      const pipeline = Math.min(work.pipeline, Math.ceil(maxRequests / work.clients));
      return { op, clients: Math.min(work.clients, maxRequests), pipeline };
    });
}

/** Calls `measure` for each kind of work, with a function for each store that runs the work for some seconds. */
export async function onNodes(
  works: readonly NodeWork[],
  { keys, valueSize }: DataShape,
  measure: (work: NodeWork, candidates: ((seconds: number) => Promise<Turn>)[]) => Promise<void>,
): Promise<void> {
  if (works.length === 0) return;
  const shape = { keys: Math.min(keys, MAX_KEYS, Math.floor(MAX_BYTES / valueSize)), valueSize };
  const clusters: Service[] = [];
  try {
    for (const store of nodeStores) clusters.push(await startCluster({ flags: ['--store', store, '--no-warm-up'] }));
    for (const work of works) {
      const options = { ...work, ...shape, readRatio: work.op === 'get' ? 1 : 0, preload: work.op === 'get' };
      const loads: ClosedLoad[] = [];
      for (const { targets } of clusters) loads.push(await openClosedLoad({ ...options, targets }));
      await measure(
        work,
        loads.map(({ run }) => run),
      );
      for (const load of loads) load.close();
    }
  } finally {
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  }
}
