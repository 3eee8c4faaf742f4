/**
 * The process that runs the command of `lock` (lock.ts), and ends its process group: before the deadline that its
 * parent last sent, when the parent is gone, or when the command has ended and left processes behind.
 *
 * Arguments: the milliseconds from SIGTERM to SIGKILL, then the command.
 */
import { closeLostTerminalAtExit } from '../outputs.js';
import { runChild } from './child.js';
import { type GuardOrder, type GuardReport, monotonicMs, signalGroup } from './process-group.js';

const [graceText, ...command] = process.argv.slice(2);
const graceMs = Number(graceText);
/** How often to check whether the process group is empty, which no event reports. */
const pollMs = 20;

let groupId: number | undefined;
/** Signals for the command that came while it was being started. */
const earlySignals: NodeJS.Signals[] = [];
let killAtMs = 0;
let termTimer: NodeJS.Timeout | undefined;
let exitCode: number | undefined;
let isEnding = false;
let isLate = false;

function finish(report: GuardReport): void {
  process.send!(report, () => process.exit(0));
}

function onChild(update: GuardReport): void {
  if (update.pid !== undefined) {
    groupId = update.pid;
    process.send!(update, () => {});
    for (const signal of earlySignals) signalGroup(groupId, signal);
    if (isLate || !process.connected) endGroup();
  } else if (update.exitCode !== undefined) {
    exitCode = update.exitCode;
    endGroup();
  } else finish(update);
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
  if (groupId === undefined) earlySignals.push(order.signal);
  else signalGroup(groupId, order.signal);
});
process.on('disconnect', endGroup);
// Ignore signals, which a service manager sends to every process. The parent forwards them to the command.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2']) process.on(signal, () => {});
closeLostTerminalAtExit();
