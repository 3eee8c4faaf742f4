/**
 * The process that runs the command of `lock` (lock.ts), and ends its process group: before the deadline that its
 * parent last sent, when the parent is gone, or when the command has ended and left processes behind.
 * If the user has asked the command to stop, those processes may be a server that drains, so they get all the time.
 *
 * Arguments: the milliseconds from SIGTERM to SIGKILL, then the command.
 */
import { closeLostTerminalAtExit } from '../outputs.js';
import { runChild } from './child.js';
import {
  type GuardOrder,
  type GuardReport,
  isGroupRunning,
  monotonicMs,
  type SignalOrder,
  signalGroup,
} from './process-group.js';

const [graceText, ...command] = process.argv.slice(2);
const graceMs = Number(graceText);
/** How often to check whether the process group is empty, which no event reports. */
const pollMs = 20;
const drainPollMs = 100;

let groupId: number | undefined;
/** Signals for the command that came while it was being started. */
const earlySignals: SignalOrder[] = [];
let killAtMs = 0;
let termTimer: NodeJS.Timeout | undefined;
let exitCode: number | undefined;
let isEnding = false;
let isLate = false;
let isAskedToStop = false;
let hasGroupGotTerm = false;

function finish(report: GuardReport): void {
  process.send!(report, () => process.exit(0));
}

function onChild(update: GuardReport): void {
  if (update.pid !== undefined) {
    groupId = update.pid;
    process.send!(update, () => {});
    for (const order of earlySignals) forward(groupId, order);
    if (isLate || !process.connected) endGroup();
  } else if (update.exitCode !== undefined) {
    exitCode = update.exitCode;
    if (isAskedToStop) drain(groupId!);
    else endGroup();
  } else finish(update);
}

function forward(id: number, { signal, sparesGroup }: SignalOrder): void {
  isAskedToStop ||= signal === 'SIGINT' || signal === 'SIGTERM';
  const isForCommand = sparesGroup && exitCode === undefined;
  hasGroupGotTerm ||= signal === 'SIGTERM' && !isForCommand;
  signalGroup(isForCommand ? -id : id, signal);
}

function drain(id: number): void {
  if (isEnding) return;
  if (!hasGroupGotTerm) forward(id, { signal: 'SIGTERM', sparesGroup: false });
  if (isGroupRunning(id)) return void setTimeout(drain, drainPollMs, id);
  signalGroup(id, 'SIGKILL');
  finish({ exitCode: exitCode! });
}

function endGroup(): void {
  const id = groupId;
  if (isEnding || id === undefined) return;
  isEnding = true;
  clearTimeout(termTimer);
  signalGroup(id, 'SIGTERM');
  // Never let the grace period extend past `killAtMs`, after which the lock may be lost.
  const sigkillAtMs = Math.min(killAtMs, monotonicMs() + graceMs);
  const check = (): void => {
    const isGraceOver = monotonicMs() >= sigkillAtMs;
    const hasMembers = signalGroup(id, isGraceOver ? 'SIGKILL' : 0);
    if (exitCode !== undefined && (isGraceOver || !hasMembers)) finish({ exitCode, isLate });
    else setTimeout(check, pollMs);
  };
  check();
}

function onDeadline(atMs: number): void {
  const isFirstDeadline = killAtMs === 0;
  killAtMs = atMs;
  const termInMs = atMs - graceMs - monotonicMs();
  if (isFirstDeadline && !process.connected) finish({ isLate: true });
  else if (isFirstDeadline) runChild(command, atMs - graceMs, onChild);
  clearTimeout(termTimer);
  termTimer = setTimeout(onLate, Math.max(0, termInMs));
}

function onLate(): void {
  isLate = true;
  endGroup();
}

process.on('message', (order: GuardOrder) => {
  if ('killAtMs' in order && !isEnding) onDeadline(order.killAtMs);
  if (!('signal' in order)) return;
  if (groupId === undefined) earlySignals.push(order);
  else forward(groupId, order);
});
process.on('disconnect', endGroup);
// Ignore signals, which a service manager sends to every process. The parent forwards them to the command.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2']) process.on(signal, () => {});
closeLostTerminalAtExit();
