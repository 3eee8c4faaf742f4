/** What the timing benchmarks share. */
import { expect, onTestFinished } from 'vitest';
import { Cluster, type ClusterOptions } from '../../support/cluster.js';

/** Prints a measurement beside its target. A slow machine misses targets with any version, so a miss fails nothing. */
export function report(what: string, figure: number, target: number): void {
  console.log(`${what}: ${figure.toFixed(1)} (target: below ${target}${figure < target ? '' : ', missed'})`);
  expect(Number.isFinite(figure), `${what} is finite`).toBe(true);
}

export async function elapsedMs(work: () => unknown): Promise<number> {
  const started = performance.now();
  await work();
  return performance.now() - started;
}

export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start(options);
  onTestFinished(() => cluster.stop());
  return cluster;
}

/**
 * The number of windows in which a node must keep a limit. A delay that the node itself causes occurs in nearly all
 * windows.
 */
const enough = 2;

/**
 * The limit that each node kept in two windows. `measure` returns a figure for each node. It is called until all
 * figures are below the limit, at most `maximum` times.
 */
export async function keptTo(limit: number, maximum: number, measure: () => Promise<number[]>): Promise<number[]> {
  let seen: number[][] = [];
  const kept = () => seen.map((of) => of[enough - 1] ?? Number.POSITIVE_INFINITY);
  for (let window = 0; window < maximum && !(window >= enough && kept().every((figure) => figure < limit)); window++) {
    const figures = await measure();
    seen = figures.map((figure, node) => [...(seen[node] ?? []), figure].sort((a, b) => a - b));
  }
  return kept();
}
