/**
 * A test imports this into a node process (`node --import`), so that the node's clocks run a hundred times slower.
 * Then times to live hardly fall while a process stands still. Timers keep their speed.
 */
const slowness = 100;

for (const clock of [performance, Date]) {
  const real = clock.now.bind(clock);
  const start = real();
  const round = clock === Date ? Math.floor : (ms) => ms;
  clock.now = () => round(start + (real() - start) / slowness);
}
