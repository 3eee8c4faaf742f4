/**
 * Schedules slow password checks: two at a time, and addresses are served round-robin.
 *
 * Checks that will probably fail come last, one at a time, and take a fifth of a processor at most. So a flood of
 * wrong passwords does not slow down the node. A check will probably fail if its user's last password was wrong, or if
 * its address has sent several wrong passwords and never a correct one. A correct password restores normal priority,
 * also for queued checks.
 */
import type { Env, Timer } from '../../../shared/env/env.js';

const maxConcurrentChecks = 2;
/** After a check that was expected to fail, the next such check waits this multiple of its duration. */
const pauseFactor = 4;
/** An address is suspect after this many wrong passwords, until it sends a correct one. */
const suspectThreshold = 3;
/** The maximum size of a map that `setBounded` maintains. The oldest entry is dropped first. */
const maxMapEntries = 10_000;

type Check = () => Promise<void>;
/** Checks that wait, by address. The first address is served next. */
type ChecksByAddress = Map<string, Check[]>;

function add(checksByAddress: ChecksByAddress, address: string, check: Check): void {
  const queue = checksByAddress.get(address);
  if (queue) queue.push(check);
  else checksByAddress.set(address, [check]);
}

/** Dequeues the next password check, taking the eligible addresses in round-robin order. */
function takeNextCheck(checksByAddress: ChecksByAddress, isEligible: (address: string) => boolean): Check | undefined {
  for (const [address, queue] of checksByAddress) {
    if (!isEligible(address)) continue;
    checksByAddress.delete(address);
    const check = queue.shift();
    if (queue.length > 0) checksByAddress.set(address, queue);
    return check;
  }
  return undefined;
}

export function setBounded<V>(map: Map<string, V>, key: string, value: V): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > maxMapEntries) map.delete(map.keys().next().value!);
}

export class CheckQueue {
  readonly #env: Env;
  readonly #waitingChecks: ChecksByAddress = new Map();
  readonly #suspectChecks: ChecksByAddress = new Map();
  /** The number of wrong passwords from each address. A correct password sets it to -Infinity permanently. */
  readonly #failureCounts = new Map<string, number>();
  #runningCount = 0;
  /** True during a low-priority password check, and during the pause that follows it. */
  #isLowPriorityPaused = false;
  #restTimer: Timer | undefined;
  #isStopped = false;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Marks an address as trusted after a correct password that needed no slow check. */
  trust(address: string): void {
    if (this.#failureCounts.has(address)) setBounded(this.#failureCounts, address, -Infinity);
  }

  /**
   * Queues a password check, and resolves with its result (undefined for a wrong password). `isSuspect` is true if this
   * user's last password from this address was wrong.
   */
  run<T>(address: string, isSuspect: boolean, check: () => Promise<T | undefined>): Promise<T | undefined> {
    return new Promise((resolve) => {
      add(isSuspect ? this.#suspectChecks : this.#waitingChecks, address, async () => {
        const checkResult = await check();
        setBounded(
          this.#failureCounts,
          address,
          checkResult === undefined ? (this.#failureCounts.get(address) ?? 0) + 1 : -Infinity,
        );
        resolve(checkResult);
      });
      this.#startChecks();
    });
  }

  /** Begins no more checks, and leaves no timer behind. */
  stop(): void {
    this.#isStopped = true;
    this.#restTimer?.cancel();
  }

  /** Begins as many checks as may run. */
  #startChecks(): void {
    while (!this.#isStopped && this.#runningCount < maxConcurrentChecks) {
      const check = takeNextCheck(
        this.#waitingChecks,
        (address) => !(this.#failureCounts.get(address)! >= suspectThreshold),
      );
      if (check) {
        void this.#runCheck(check);
        continue;
      }
      const anyAddress = () => true;
      const lowPriorityCheck = this.#isLowPriorityPaused
        ? undefined
        : (takeNextCheck(this.#waitingChecks, anyAddress) ?? takeNextCheck(this.#suspectChecks, anyAddress));
      if (!lowPriorityCheck) return;
      void this.#runThrottled(lowPriorityCheck);
    }
  }

  async #runCheck(check: Check): Promise<void> {
    this.#runningCount++;
    await check();
    this.#runningCount--;
    this.#startChecks();
  }

  async #runThrottled(check: Check): Promise<void> {
    const { clock, timers } = this.#env;
    this.#isLowPriorityPaused = true;
    const startedAt = clock.monotonic();
    await this.#runCheck(check);
    if (this.#isStopped) return;
    this.#restTimer = timers.after(pauseFactor * (clock.monotonic() - startedAt), () => {
      this.#isLowPriorityPaused = false;
      this.#startChecks();
    });
  }
}
