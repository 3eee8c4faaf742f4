/** A task for the tests of threads. */
export function misbehave(how, { mayGoOn }) {
  if (how === 'throws') throw new Error('on purpose');
  while (how === 'hangs');
  const kept = [];
  for (let i = 0; how !== 'returns' && i < 20 && mayGoOn(0); i++) kept[how === 'hoards' ? i : 0] = Array(1e6).fill(i);
  return how;
}

/** Keeps 16 MB, in a process that seems full for this many measurements. */
export function meetFullProcess(measurements, { mayGoOn }) {
  let left = measurements;
  process.memoryUsage.rss = () => (left-- > 0 ? Number.POSITIVE_INFINITY : 0);
  const kept = Array(2e6).fill(0.5);
  return mayGoOn(0) ? kept.length : 0;
}
