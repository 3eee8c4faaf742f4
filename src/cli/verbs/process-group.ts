/** What `lock` and its guard share. The guard loads nothing else, so that it starts quickly. */
import { readdirSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';

/** A message to the guard: a new kill deadline (in `monotonicMs` time), or a signal to forward to the command. */
export type GuardOrder = { readonly killAtMs: number } | SignalOrder;

export interface SignalOrder {
  readonly signal: NodeJS.Signals;
  /** Whether only the command gets the signal, while it runs. */
  readonly sparesGroup: boolean;
}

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

/** Signals a process group and returns whether it has any process. Signal 0 only tests that; -id is one process. */
export function signalGroup(id: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-id, signal);
  } catch {
    return false;
  }
}

/** The fields of proc(5) that follow the name of a process, which may itself contain spaces. Empty without /proc. */
export function statOf(pid: number | string): readonly string[] {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  } catch {
    return [];
  }
}

/** Whether a process of the group runs. In a container without an init process, orphans stay zombies forever. */
export function isGroupRunning(id: number): boolean {
  const pids = statOf('self').length > 0 ? readdirSync('/proc') : [];
  const states = pids.map(statOf).flatMap(([state, , group]) => (Number(group) === id ? [state] : []));
  return states.length > 0 ? states.some((state) => state !== 'Z') : signalGroup(id, 0);
}
