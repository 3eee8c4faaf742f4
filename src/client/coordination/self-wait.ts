/**
 * Warns when a client waits long for a lock that its own `withLock` holds, as a nested call does for ever. Telling a
 * nested call from an unrelated one would need an AsyncLocalStorage, which slows every promise of the process.
 */

import type { Core } from '../core/core.js';
import { perClient } from '../core/per-client.js';
import type { Timer } from '../core/platform.js';

const warnAfterMs = 10_000;

/** For each queue, the work that runs under its lock. */
const workOf = perClient(() => new Map<string, Set<{ readonly startedMs: number }>>());

/** Returns the function to call when the work has ended. */
export function recordWork(core: Core, queue: string): () => void {
  const queues = workOf(core);
  const running = queues.get(queue) ?? new Set();
  const work = { startedMs: core.now() };
  queues.set(queue, running.add(work));
  return () => {
    running.delete(work);
    if (running.size === 0) queues.delete(queue);
  };
}

/**
 * To be called when a lock is asked for: only work that is running then can have made the call. The caller cancels the
 * timer when its wait ends.
 */
export function warnOfSelfWait(core: Core, queue: string, permits: number, title: string): Timer | undefined {
  const running = workOf(core).get(queue);
  if (!running) return undefined;
  const calledMs = core.now();
  const check = (): void => {
    const [oldest] = running;
    if (!oldest || oldest.startedMs > calledMs) return;
    if ([...running].filter(({ startedMs }) => core.now() - startedMs > warnAfterMs / 2).length < permits) {
      timer = core.after(warnAfterMs, check);
      return;
    }
    const text =
      `a call has waited ${warnAfterMs / 1_000} s for ${title}, which the same client holds. Locks are not ` +
      'reentrant, so if the work under it awaits this call, neither ends: pass the held lock on instead';
    core.warn(text, `self-wait ${queue}`);
  };
  let timer = core.after(warnAfterMs, check);
  return { cancel: () => timer.cancel() };
}
