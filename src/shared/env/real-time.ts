/** The real clock, timers and randomness for the interfaces in env.ts. */
import { randomFillSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { uptime } from 'node:os';
// `performance` is imported because the global is a getter, which every clock reading would call.
import { performance } from 'node:perf_hooks';
import type { Clock, Random, Timers } from './env.js';

let cpuMs = 0;
let cpuReadAt = Number.NEGATIVE_INFINITY;

/** Returns the process's CPU time in ms. Cached for 1 ms, as the system call costs as much as a short command. */
function cpu(): number {
  const now = performance.now();
  if (now - cpuReadAt < 1) return cpuMs;
  const { user, system } = process.cpuUsage();
  cpuReadAt = now;
  cpuMs = (user + system) / 1_000;
  return cpuMs;
}

/** The system's uptime includes suspension. On macOS it has whole seconds. */
const uptimeStepMs = 1_000;

/** Uptime minus monotonic time. NaN if the system does not tell its uptime, as IBM i and some sandboxes do not. */
function readUptimeOffsetMs(): number {
  try {
    return uptime() * 1_000 - performance.now();
  } catch {
    return Number.NaN;
  }
}

let sleptMs = 0;
let wallOffsetMs = Date.now() - performance.now();
let uptimeOffsetMs = readUptimeOffsetMs();

/** The uptime is slow to read, so it only confirms that a gain of the wall clock was a suspension. */
function elapsed(): number {
  const now = performance.now();
  const wallGainMs = Date.now() - now - wallOffsetMs;
  if (Math.abs(wallGainMs) > uptimeStepMs) {
    const earlierOffsetMs = uptimeOffsetMs;
    uptimeOffsetMs = readUptimeOffsetMs();
    wallOffsetMs += wallGainMs;
    const confirmedMs = Math.min(wallGainMs, uptimeOffsetMs - earlierOffsetMs);
    if (confirmedMs > 0) sleptMs += confirmedMs;
  }
  return now + sleptMs;
}

/** Only Linux has this file. */
function boot(): ReturnType<Clock['boot']> {
  try {
    return { id: readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim(), uptimeMs: uptime() * 1_000 };
  } catch {
    return undefined;
  }
}

export const realClock: Clock = {
  monotonic: () => performance.now(),
  elapsed,
  boot,
  wall: () => Date.now(),
  cpu,
};

/** A timer keeps the process alive until it fires or is cancelled, because the node itself decides when to stop. */
export const realTimers: Timers = {
  after(ms, callback) {
    const timer = setTimeout(callback, ms);
    return { cancel: () => clearTimeout(timer) };
  },
  every(ms, callback) {
    // Node starts each interval after the previous call, so a stalled event loop causes one call and not a burst.
    const timer = setInterval(callback, ms);
    return { cancel: () => clearInterval(timer) };
  },
  defer(callback) {
    setImmediate(callback);
  },
};

export const realRandom: Random = {
  float: () => Math.random(),
  bytes: (length) => randomFillSync(new Uint8Array(length)),
};
