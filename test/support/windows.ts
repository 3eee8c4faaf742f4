/** Measures time on a machine that other processes may slow down now and then. */
import { isSpeedHeld } from './speed.js';

/**
 * The number of windows in which a node must keep a limit. A delay that the node itself causes occurs in nearly all
 * windows.
 */
const enough = 2;

/**
 * The limit that each node kept in two windows. `measure` returns a figure for each node. It is called until all
 * figures are below the limit, at most `maximum` times; once if no speed is checked.
 */
export async function keptTo(limit: number, maximum: number, measure: () => Promise<number[]>): Promise<number[]> {
  if (!isSpeedHeld) return await measure();
  let seen: number[][] = [];
  const kept = () => seen.map((of) => of[enough - 1] ?? Number.POSITIVE_INFINITY);
  for (let window = 0; window < maximum && !(window >= enough && kept().every((figure) => figure < limit)); window++) {
    const figures = await measure();
    seen = figures.map((figure, node) => [...(seen[node] ?? []), figure].sort((a, b) => a - b));
  }
  return kept();
}

/**
 * The least cost of one piece of work, in units of another's least cost. Measures both in turn until the ratio is below
 * the limit, at most 20 times. If the cost grows too fast, that never happens; a machine that is busy for a moment does
 * no harm.
 */
export function minRatio(limit: number, one: () => number, other: () => number): number {
  let [least, unit] = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
  for (let round = 0; round < 3 || (round < 20 && least / unit >= limit); round++) {
    least = Math.min(least, one());
    unit = Math.min(unit, other());
  }
  return least / unit;
}

/** Processor time of a call, in milliseconds. */
export function cpuMs(call: () => void): number {
  const start = process.cpuUsage();
  call();
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1000;
}
