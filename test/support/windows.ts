/** Measures time on a machine that other processes may slow down now and then. */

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
