/** What `lock` and its guard share. The guard loads nothing else, so that it starts quickly. */
import { constants } from 'node:os';

/** A message to the guard: a new kill deadline (in `monotonicMs` time), or a signal to forward to the command. */
export type GuardOrder = { readonly killAtMs: number } | { readonly signal: NodeJS.Signals };

export interface GuardReport {
  /** The command's pid and process group id, sent once it has started. */
  readonly pid?: number;
  /** The system error code, if the command could not start. */
  readonly spawnError?: string;
  /** The command's exit code, sent once its whole process group has exited or received SIGKILL. */
  readonly exitCode?: number;
  /** True if the deadline ended the command or prevented it from starting. */
  readonly isLate?: boolean;
}

/** A clock that all processes of a machine share. */
export const monotonicMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/** The exit code that a shell reports for a process killed by this signal. */
export const exitCodeOfSignal = (signal: NodeJS.Signals): number => 128 + constants.signals[signal];

/** Signals a process group and returns whether it has any process. Signal 0 only tests that. */
export function signalGroup(id: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-id, signal);
  } catch {
    return false;
  }
}
