/**
 * A test imports this into a process (`node --import`), so that its clocks run slower: a hundred times, or as
 * `?slowness=` says. Then times to live hardly fall while a process stands still. Timers keep their speed, as a node
 * needs for its heartbeats; with `&timers`, `setTimeout` follows the clocks, as a client needs to wait for an expiry.
 */
const { searchParams } = new URL(import.meta.url);
const slowness = Number(searchParams.get('slowness') ?? 100);

for (const clock of [performance, Date]) {
  const real = clock.now.bind(clock);
  const start = real();
  const round = clock === Date ? Math.floor : (ms) => ms;
  clock.now = () => round(start + (real() - start) / slowness);
}

if (searchParams.has('timers')) {
  const real = setTimeout;
  globalThis.setTimeout = (call, ms = 0, ...args) => real(call, ms * slowness, ...args);
}
