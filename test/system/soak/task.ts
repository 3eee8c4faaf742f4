/** What each part of the soak test works with: paced loops, and a record of what it did and checked. */
import { cpus, loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, type NodePlace, until } from '../../support/cluster.js';

export const MIB = 1024 ** 2;
/** How long anything may take on a healthy cluster. It ends a hang, and does not measure speed. */
export const timeoutMs = 180_000;
export const pick = <T>(list: readonly T[]): T => list[Math.floor(Math.random() * list.length)]!;

/** What all tasks share. Times are those of `performance.now()`. */
export interface Scene {
  readonly cluster: Cluster;
  readonly addresses: string;
  /** In `setup` and `quiet` no loop runs. In `last` each loop runs until it has succeeded once more. */
  phase: 'setup' | 'busy' | 'quiet' | 'last' | 'over';
  /** Undefined in a fault window. Otherwise the attempts that began since the last one, which have to succeed. */
  required: Promise<unknown>[] | undefined;
  /** The HTTP port of each node. */
  readonly restPorts: readonly number[];
  /** When the cluster last answered a read, and the pauses before that. */
  servedAt: number;
  readonly outages: { readonly from: number; readonly to: number }[];
  readonly restarts: number[];
  log(line: string): void;
}

export type Fault = readonly [name: string, cause: (victim: NodePlace) => Promise<unknown>];

export interface Running {
  /** Load that does not scale to the machine, and so takes turns with the faults. It opens no fault window. */
  readonly burst?: Fault;
  /** After the faults, once all loops have ended. */
  check?(): Promise<unknown>;
  stop?(): unknown;
}
export type Workload = (task: Task) => Promise<Running>;

const cores = cpus().length;
/** The factor for all pauses. It follows the run queue, so that the workloads do not overload a busy machine. */
export const slowdown = (): number => Math.max(1, loadavg()[0]! / cores);

const tickMs = 100;
const minSuccessPercent = 99;
/** Errors that no fault explains. ACL commands report a missing leader with ERR. */
const unexpected =
  /^(ERR(?! the leader gives no answer| no leader is known)|OOM|WRONGTYPE|EXECABORT)\b|internal error|out.of.memory/;

export class Task {
  readonly counts = new Map<string, number>();
  readonly checks = new Map<string, { count: number; readonly failures: string[] }>();
  readonly name: string;
  readonly scene: Scene;
  #loops = 0;
  /** The steps that have never succeeded. */
  readonly #cold = new Set<unknown>();
  /** Counts only successes outside fault windows. */
  #successes = 0;
  readonly #failures: string[] = [];

  constructor(name: string, scene: Scene) {
    this.name = name;
    this.scene = scene;
  }

  count(what: string, by = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + by);
  }

  peak(what: string, value: number): void {
    this.counts.set(what, Math.max(this.counts.get(what) ?? 0, Math.round(value)));
  }

  /** The run goes on after a violation, so that it shows all of them. */
  expect(rule: string, holds: boolean, observed: unknown): void {
    const check = this.checks.get(rule) ?? { count: 0, failures: [] };
    this.checks.set(rule, check);
    check.count++;
    if (holds) return;
    check.failures.push(JSON.stringify(observed));
    this.scene.log(`${this.name}: VIOLATED: ${rule}: ${check.failures.at(-1)}`);
  }

  /** Expects that work neither fails nor hangs. */
  async completes(rule: string, work: Promise<unknown>, ms = 2 * timeoutMs): Promise<void> {
    const failure = await Promise.race([work.then(() => '', String), sleep(ms, 'it hangs', { ref: false })]);
    this.expect(rule, failure === '', failure);
  }

  eventually(rule: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    return this.completes(rule, until(rule, timeoutMs, holds));
  }

  readonly failed = (error: Error): void => {
    if (/ECONNREFUSED/.test(error.message)) return;
    this.count('errors');
    this.scene.log(`${this.name}: ${error}`);
    if (error instanceof TypeError || unexpected.test(error.message))
      this.expect('only faults cause errors', false, error.stack);
  };

  /** Runs and counts one unit of work, which must reject unless it was served. Resolves with whether it was. */
  attempt(work: () => Promise<unknown>): Promise<boolean> {
    const { required } = this.scene;
    this.count('attempts');
    const outcome = work().then(
      () => {
        this.count('successes');
        if (required) this.#successes++;
        return true;
      },
      (error: Error) => {
        this.count('failures');
        if (required) this.#failures.push(String(error));
        this.failed(error);
        return false;
      },
    );
    required?.push(outcome);
    return outcome;
  }

  checkService(): void {
    const [successes, failures] = [this.#successes, this.#failures.length];
    this.count('successes outside fault windows', successes);
    this.count('failures outside fault windows', failures);
    const isServed = successes > 0 && 100 * successes >= minSuccessPercent * (successes + failures);
    const errors = [...new Set(this.#failures)].slice(0, 3);
    this.expect(`${minSuccessPercent} % succeed outside fault windows`, isServed, { successes, failures, errors });
  }

  /** Repeats an attempt, numbered from 1. The pause follows its end, so a slower machine gets less load. */
  every(pauseMs: number, step: (n: number) => Promise<unknown>): void {
    this.#loops++;
    this.#cold.add(step);
    void this.#loop(pauseMs, step).then(() => this.#loops--);
  }

  async #loop(pauseMs: number, step: (n: number) => Promise<unknown>): Promise<void> {
    for (let n = 1, dueAt = 0; this.scene.phase !== 'over'; await sleep(2 * Math.random() * tickMs * slowdown())) {
      const { phase } = this.scene;
      const isDue = phase === 'last' || (phase === 'busy' && performance.now() >= dueAt);
      if (!isDue) continue;
      const hasSucceeded = await this.attempt(() => step(n++));
      if (hasSucceeded) this.#cold.delete(step);
      if (hasSucceeded && phase === 'last') return;
      dueAt = performance.now() + (pauseMs - tickMs) * slowdown();
    }
  }

  /** Keeps a loop of `consume` running, except in the quiet phase: an idle one still writes, to claim entries. */
  worker(consume: (signal: AbortSignal) => Promise<void>): void {
    void this.#work(consume);
  }

  async #work(consume: (signal: AbortSignal) => Promise<void>): Promise<void> {
    for (; this.scene.phase !== 'over'; await sleep(2 * tickMs)) {
      if (this.scene.phase === 'quiet') continue;
      const stopping = new AbortController();
      const timer = setInterval(() => this.scene.phase === 'quiet' && stopping.abort(), 2 * tickMs);
      await consume(stopping.signal).catch((error) =>
        this.expect('consume ends only on request', stopping.signal.aborted, `${error}`),
      );
      clearInterval(timer);
    }
  }

  get isWarm(): boolean {
    return this.#cold.size === 0;
  }

  get isIdle(): boolean {
    return this.#loops === 0;
  }
}
