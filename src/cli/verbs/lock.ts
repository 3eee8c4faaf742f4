/**
 * `lock` runs a command while this process holds a lock, and `register` while it keeps a key registered.
 *
 * Concept: this process renews the lock. A second process, the guard (guard.ts), runs the command, and ends its process
 * group at a deadline, which this process postpones after each renewal. So the command also ends in time if this
 * process is killed or stopped. If the guard is killed, this process ends the group.
 *
 * Caveat: Node.js tells the id of a child only after the child has begun to run. If the guard is killed between that
 * and its report, no process knows the group.
 *
 * Invariants, in fractions of the TTL since the last successful renewal was sent:
 *
 *     0.33 renewal    0.65 SIGTERM    0.85 SIGKILL    0.9 `held` becomes false    1 the lock may expire
 *
 * - The lock is released only after the group has ended or got SIGKILL.
 * - A command that got SIGTERM because of the lock is ended, even if a renewal succeeds after that.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { CliError, printCause, printNotice } from '../../apps/terminal/report.js';
import { stopSignals } from '../../apps/terminal/signals.js';
import { maxLabelLength } from '../../client/coordination/keys.js';
import { type Lock, Queue } from '../../client/coordination/lock.js';
import { maxTimerMs } from '../../client/coordination/wait.js';
import type { Core } from '../../client/core/core.js';
import { hasCode } from '../../client/core/errors.js';
import { Db } from '../../client/db/db.js';
import { quoted } from '../display/words.js';
import { unblockTerminal } from '../outputs.js';
import { withCluster } from './cluster.js';
import type { LockFlags, RegisterFlags } from './flags.js';
import { exitCodeOfSignal, type GuardOrder, type GuardReport, monotonicMs, signalGroup } from './process-group.js';

const exitCodes = { lockLost: 123, lockTaken: 124, cannotRun: 126, notFound: 127 } as const;
/**
 * Fractions of the TTL. `graceFraction`: from SIGTERM to SIGKILL. `marginFraction`: from SIGKILL until `held` becomes
 * false. `updateIntervalFraction`: between deadline updates sent to the guard.
 */
const graceFraction = 0.2;
const marginFraction = 0.05;
const updateIntervalFraction = 0.02;
/** Print a "waiting" message only after this long. */
const waitNoteMs = 1_000;

const forwardedSignals = [...stopSignals, 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'] as const;

export function runLock(name: string, command: readonly string[], flags: LockFlags): Promise<number> {
  checkCommand('lock', name, command);
  if (flags.label && flags.label.length > maxLabelLength)
    throw new CliError(`--label takes at most ${maxLabelLength} characters`, 2);
  return withCluster(flags, async (core) => {
    unblockTerminal('stderr');
    const stop = new AbortController();
    for (const signal of stopSignals) process.on(signal, () => stop.abort(signal));
    const lock = await acquire(core, name, flags, stop.signal);
    if (stop.signal.aborted) return exitCodeOfSignal(stop.signal.reason as NodeJS.Signals);
    if (!lock) {
      printCause(`the lock ${quoted(name)} is taken`);
      return exitCodes.lockTaken;
    }
    // Closing the client releases the lock.
    return await runGuarded(command, flags.ttl, { name, lock });
  });
}

export function runRegister(key: string, value: string, command: readonly string[], flags: RegisterFlags) {
  checkCommand('register', key, command);
  return withCluster(flags, async (core) => {
    unblockTerminal('stderr');
    const registration = await new Db(core).register(key, value, { ttlMs: flags.ttl });
    // Clients stop choosing the service while it finishes its requests. SIGHUP only makes a server reload.
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => void registration[Symbol.asyncDispose]());
    return await runGuarded(command, flags.ttl);
  });
}

function checkCommand(verb: 'lock' | 'register', name: string, command: readonly string[]): void {
  // Windows has no process groups, and `taskkill /T` misses the processes whose parent has exited.
  if (process.platform === 'win32') {
    const [when, call] = verb === 'lock' ? ['if the lock is lost', 'withLock'] : ['if it is killed', 'register'];
    throw new CliError(
      `${verb} is not available on Windows, where it cannot stop the command ${when}; ` +
        `use WSL, or db.${call}() in a program`,
    );
  }
  if (name === '' || command[0] === '')
    throw new CliError(`${verb === 'lock' ? 'the name of the lock' : 'the key'} and the command must not be empty`, 2);
  // Without `--`, the parser takes flags such as --timeout out of the command, which would then run without them.
  if (!process.argv.slice(-command.length).every((arg, i) => arg === command[i]))
    throw new CliError(`put -- before the command, and the flags of ${verb} before that`, 2);
  // Without its value, `register KEY -- node app.js` would register "node" and run app.js.
  if (verb === 'register' && process.argv.at(-command.length - 1) !== '--')
    throw new CliError('register takes a key and a value, then -- and the command', 2);
}

/** Acquires the lock. Resolves with undefined if `--wait` runs out or `signal` aborts. */
async function acquire(core: Core, name: string, flags: LockFlags, signal: AbortSignal): Promise<Lock | undefined> {
  const queue = new Queue({ core, prefix: '' }, 'lock', name, flags.permits);
  const options = { ttlMs: flags.ttl, signal, ...(flags.label && { label: flags.label }) };
  const noteTimer = setTimeout(
    () => process.stderr.isTTY && printNotice(`waiting for the lock ${quoted(name)}`),
    waitNoteMs,
  );
  try {
    if (flags.wait === 0) return await queue.tryAcquire('lock', options, flags.value);
    return await queue.acquire('lock', { ...options, timeoutMs: flags.wait }, flags.value);
  } catch (error) {
    if (hasCode(error, 'lock-taken', 'cancelled')) return undefined;
    throw error;
  } finally {
    clearTimeout(noteTimer);
  }
}

interface Held {
  readonly name: string;
  readonly lock: Lock;
}

/** Without a lock, the guard ends the command only when this process is gone. */
async function runGuarded(command: readonly string[], ttlMs: number, held?: Held): Promise<number> {
  const env = { ...process.env, ...(held && { DISTRIBUTED_LOCK_TOKEN: `${held.lock.token}` }) };
  // The guard runs in its own session, so that a signal to this job does not reach it.
  const guard = fork(new URL('./guard.js', import.meta.url), [`${ttlMs * graceFraction}`, ...command], {
    detached: true,
    execArgv: [],
    env,
  });
  const sendToGuard = (message: GuardOrder): void => void guard.send(message, () => {});
  // Read the clock before `remainingMs`, so that a pause between the two can only make the deadline earlier.
  const postpone = () =>
    sendToGuard({ killAtMs: monotonicMs() + (held?.lock.remainingMs ?? maxTimerMs) - ttlMs * marginFraction });
  postpone();
  const timer = setInterval(postpone, Math.min(ttlMs * updateIntervalFraction, 1_000));
  // A server's wrapper, such as npm, passes SIGTERM on by itself, and a second one makes many servers stop at once.
  for (const signal of forwardedSignals)
    process.on(signal, () => sendToGuard({ signal, sparesGroup: !held && signal === 'SIGTERM' }));
  process.on('SIGTSTP', () =>
    printNotice(`a command that holds a ${held ? 'lock' : 'key'} cannot be suspended; Ctrl-C interrupts it`),
  );
  let report: GuardReport = {};
  guard.on('message', (message: GuardReport) => {
    report = { ...report, ...message };
  });
  await once(guard, 'disconnect');
  clearInterval(timer);
  return outcomeOf(report, command[0]!, held);
}

function outcomeOf({ pid, exitCode, spawnError, isLate }: GuardReport, file: string, held?: Held): number {
  if (spawnError !== undefined) {
    const isMissing = spawnError === 'ENOENT';
    printCause(
      `cannot run ${quoted(file)}: ${isMissing ? 'not found' : spawnError === 'EACCES' ? 'not permitted' : spawnError}`,
    );
    return isMissing ? exitCodes.notFound : exitCodes.cannotRun;
  }
  if (isLate && held) {
    const { name, lock } = held;
    const why = lock.signal.aborted
      ? (lock.signal.reason as Error).message
      : `the lock ${quoted(name)} was not renewed in time`;
    printCause(`${why}; the command was ended`);
    return exitCodes.lockLost;
  }
  if (exitCode !== undefined) return exitCode;
  const guardDiedText = 'the process that guards the command has died';
  if (pid === undefined) throw new CliError(`${guardDiedText} at its start; check whether the command is running`);
  signalGroup(pid, 'SIGKILL');
  throw new CliError(`${guardDiedText}; the command was killed`);
}
