/**
 * Runs the command of `lock` for the guard process (guard.ts), and finds out how it has ended.
 *
 * Node.js reports a child that a real-time signal has ended as if it had exited with 0, because it has no name for the
 * signal. Linux shows the true status in /proc, but only until the child is reaped, which the event loop of the
 * spawning thread does at once. So a second thread spawns the child, and sleeps until the main thread has read the
 * status.
 */
import { spawn } from 'node:child_process';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { exitCodeOfSignal, type GuardReport, monotonicMs, statOf } from './process-group.js';

interface Task {
  readonly command: readonly string[];
  /** The command must not start after this `monotonicMs` time. */
  readonly startByMs: number;
  /** Becomes 1 when the child may be reaped. */
  readonly gate: Int32Array;
}

/** Runs the command. Reports `pid` and later `exitCode`, or `spawnError` or `isLate` if it does not start. */
export function runChild(command: readonly string[], startByMs: number, report: (update: GuardReport) => void): void {
  const task: Task = { command, startByMs, gate: new Int32Array(new SharedArrayBuffer(4)) };
  let pid: number | undefined;
  let signal: number | undefined;
  const poll = (): void => {
    if (pid === undefined || signal !== undefined) return;
    signal = endingSignal(pid);
    if (signal === undefined) return;
    Atomics.store(task.gate, 0, 1);
    Atomics.notify(task.gate, 0);
  };
  process.on('SIGCHLD', poll);
  // Give the worker its own stdout and stderr, or it would make the process's outputs non-blocking (outputs.ts).
  new Worker(new URL(import.meta.url), { workerData: task, stdout: true, stderr: true }).on(
    'message',
    (update: GuardReport) => {
      report(signal && update.exitCode === 0 ? { exitCode: 128 + signal } : update);
      pid ??= update.pid;
      poll();
    },
  );
}

/** The signal that has ended a child; 0 if none has, or the system does not tell. Undefined while the child runs. */
function endingSignal(pid: number): number | undefined {
  const { 0: state, 1: parent, 49: status } = statOf(pid);
  // A different parent means that /proc belongs to another PID namespace.
  if (Number(parent) !== process.pid) return 0;
  return state === 'Z' ? Number(status) & 0x7f : undefined;
}

function spawnChild({ command: [file, ...args], gate }: Task, post: (update: GuardReport) => void): void {
  const onSpawnError = (error: NodeJS.ErrnoException) => post({ spawnError: error.code ?? error.message });
  try {
    // `detached` creates the process group. It also starts a new session, so the child has no controlling terminal.
    const child = spawn(file!, args, { stdio: 'inherit', detached: true }).once('error', onSpawnError);
    if (child.pid === undefined) return;
    child.once('exit', (code, signal) => post({ exitCode: code ?? exitCodeOfSignal(signal!) }));
    post({ pid: child.pid });
    Atomics.wait(gate, 0, 0);
  } catch (error) {
    onSpawnError(error as NodeJS.ErrnoException);
  }
}

if (!isMainThread) {
  const task = workerData as Task;
  const post = (update: GuardReport): void => parentPort!.postMessage(update);
  if (monotonicMs() < task.startByMs) spawnChild(task, post);
  else post({ isLate: true });
}
