/** What `lock` and its guard share. The guard loads nothing else, so that it starts quickly. */
import { constants } from 'node:os';

/** A new deadline, by `monotonicMs`, or a signal for the command. */
export type GuardOrder = { readonly killAtMs: number } | { readonly signal: NodeJS.Signals };

export interface GuardReport {
  /** The command has started. This is also the id of its process group. */
  readonly pid?: number;
  /** The code of the system's error, if it could not start. */
  readonly spawnError?: string;
  /** Its whole group has ended, or got SIGKILL. */
  readonly exitCode?: number;
  /** The deadline has ended it, or kept it from starting. */
  readonly isLate?: boolean;
}

/** A clock that all processes of a machine share. */
export const monotonicMs = (): number => Number(process.hrtime.bigint()) / 1e6;

/** As a shell reports it. */
export const exitCodeOfSignal = (signal: NodeJS.Signals): number => 128 + constants.signals[signal];

/** Returns whether the group had a process that took the signal. The signal 0 only asks that. */
export function signalGroup(id: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-id, signal);
  } catch {
    return false;
  }
}
