/**
 * The requests to end the program: the signals SIGINT, SIGTERM and SIGHUP (the first asks it to stop, a later one
 * forces it), and the end of the shell in which npm started it.
 *
 * SIGHUP means that the terminal has closed. A program that was started with nohup must continue. nohup makes the
 * system ignore SIGHUP, but Node.js resets that before this code runs. So the program looks at its streams instead: if
 * it has a controlling terminal, but none of the streams that nohup redirects is a terminal, it ignores SIGHUP. A
 * process without a controlling terminal gets SIGHUP only from `kill`, and stops.
 */
import { closeSync, openSync } from 'node:fs';
import { isatty } from 'node:tty';

/**
 * One Ctrl-C can arrive twice: from the terminal, which signals the whole process group, and from npm, which forwards
 * its own signal. Signals within this time after the first count as the same request.
 */
const repeatMs = 1_000;

/** The nohup of macOS and the BSDs leaves the standard input as it is. */
const redirectedStreams = process.platform === 'linux' ? [0, 1, 2] : [1, 2];
const outlivesTerminal = !redirectedStreams.some(isatty) && isControlledByTerminal();
export const stopSignals = ['SIGINT', 'SIGTERM', ...(outlivesTerminal ? [] : (['SIGHUP'] as const))] as const;

function isControlledByTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return true;
  } catch {
    return false;
  }
}

/** Ignores SIGHUP if the program must outlive its terminal. To be called once, at the start. */
export function ignoreHangup(): void {
  if (outlivesTerminal) process.on('SIGHUP', () => {});
}

/** Calls `stop` on the first signal and `force` on a later one. Returns a function that stops listening. */
export function onSignals(stop: NodeJS.SignalsListener, force: NodeJS.SignalsListener): () => void {
  let firstMs: number | undefined;
  const handler = (signal: NodeJS.Signals) => {
    if (firstMs === undefined) {
      firstMs = performance.now();
      stop(signal);
    } else if (performance.now() - firstMs > repeatMs) force(signal);
  };
  for (const name of stopSignals) process.on(name, handler);
  return () => {
    for (const name of stopSignals) process.off(name, handler);
  };
}

/** The interval at which the program checks that its parent still runs. */
const parentCheckMs = 500;

/**
 * Calls `gone` when the shell in which npm started this program has ended. npm forwards SIGTERM only to that shell, and
 * a shell does not forward it. Without npm, the end of the parent is no request to stop, because a program in the
 * background outlives its shell. `gone` is also not called if the program runs under nohup and the shell ended because
 * the terminal closed.
 */
export function onOrphaned(gone: () => void): void {
  if (process.env.npm_lifecycle_event === undefined) return;
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(timer);
    gone();
  }, parentCheckMs);
  timer.unref();
  if (outlivesTerminal) process.once('SIGHUP', () => clearInterval(timer));
}
