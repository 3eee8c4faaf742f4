/**
 * The clock for a leader's lease (`--read lease`) and a client's locks: a monotonic clock that also counts the time
 * while the machine was suspended.
 *
 * The system's monotonic clock stands still while a laptop or a virtual machine sleeps. After it wakes up, a leader
 * would believe that it heard the others a moment ago. It would answer reads although they have elected another leader.
 * The wall clock does go on during sleep. So whenever it has gained on the monotonic clock, this clock counts the gain
 * as time passed.
 *
 * If the wall clock is set forward, a lease ends too early, which costs one round of heartbeats. Two cases go
 * unnoticed: the wall clock is set back and the machine also sleeps, both between two readings, which are at least a
 * heartbeat interval apart; and the host of a virtual machine stops both of its clocks.
 */

/** Wall-clock gains up to this size are noise, from ms rounding and the delay between reading the two clocks. */
const clockNoiseMs = 5;

export function leaseClock(clock: { monotonic(): number; wall(): number }): () => number {
  let sleptMs = 0;
  /** Wall clock minus monotonic clock, ms. */
  let wallOffsetMs = clock.wall() - clock.monotonic();
  return () => {
    const monotonic = clock.monotonic();
    const currentOffsetMs = clock.wall() - monotonic;
    if (currentOffsetMs > wallOffsetMs + clockNoiseMs) sleptMs += currentOffsetMs - wallOffsetMs;
    // A small gain leaves `wallOffsetMs` as it is, so that several of them add up and count.
    if (currentOffsetMs > wallOffsetMs + clockNoiseMs || currentOffsetMs < wallOffsetMs) wallOffsetMs = currentOffsetMs;
    return monotonic + sleptMs;
  };
}
