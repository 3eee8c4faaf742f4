/**
 * The process that runs the command of `lock` (lock.ts), and ends its process group: before the deadline that its
 * parent last sent, when the parent is gone, or when the command has ended and left processes behind.
 *
 * Arguments: the milliseconds from SIGTERM to SIGKILL, then the command.
 */
import { spawn } from 'node:child_process';
import { exitCodeOfSignal, type GuardOrder, type GuardReport, monotonicMs, signalGroup } from './process-group.js';

const [graceText, file, ...args] = process.argv.slice(2);
const graceMs = Number(graceText);
/** No event tells that a process group is empty. */
const pollMs = 20;

let group: number | undefined;
let killAtMs = 0;
let termTimer: NodeJS.Timeout | undefined;
let exitCode: number | undefined;
let isEnding = false;
let isLate = false;

function finish(report: GuardReport): void {
  process.send!(report, () => process.exit(0));
}

function start(): void {
  const failed = (error: NodeJS.ErrnoException) => finish({ spawnError: error.code ?? error.message });
  try {
    // Node.js makes a process group only together with a session, which has no controlling terminal.
    const child = spawn(file!, args, { stdio: 'inherit', detached: true }).once('error', failed);
    group = child.pid;
    if (group !== undefined) process.send!({ pid: group }, () => {});
    child.once('exit', (code, signal) => {
      exitCode = code ?? exitCodeOfSignal(signal!);
      endGroup();
    });
  } catch (error) {
    failed(error as NodeJS.ErrnoException);
  }
}

function endGroup(): void {
  const id = group;
  if (isEnding || id === undefined) return;
  isEnding = true;
  clearTimeout(termTimer);
  signalGroup(id, 'SIGTERM');
  // A deadline that has passed means that the lock is lost already. Then the command gets no more time.
  const lastMs = Math.min(killAtMs, monotonicMs() + graceMs);
  const check = (): void => {
    const isOver = monotonicMs() >= lastMs;
    const hasMembers = signalGroup(id, isOver ? 'SIGKILL' : 0);
    if (exitCode !== undefined && (isOver || !hasMembers)) finish({ exitCode, isLate });
    else setTimeout(check, pollMs);
  };
  check();
}

function onDeadline(atMs: number): void {
  const isFirst = killAtMs === 0;
  killAtMs = atMs;
  const termInMs = atMs - graceMs - monotonicMs();
  if (isFirst && (termInMs <= 0 || !process.connected)) finish({ isLate: true });
  else if (isFirst) start();
  clearTimeout(termTimer);
  termTimer = setTimeout(onLate, Math.max(0, termInMs));
}

function onLate(): void {
  isLate = true;
  endGroup();
}

process.on('message', (order: GuardOrder) => {
  if ('killAtMs' in order && !isEnding) onDeadline(order.killAtMs);
  if ('signal' in order && group !== undefined) signalGroup(group, order.signal);
});
process.on('disconnect', endGroup);
// A service manager signals all processes of a service. The parent passes these on, and the guard must stay.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2']) process.on(signal, () => {});
