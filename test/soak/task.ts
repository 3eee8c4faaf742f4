/** What each part of the soak test works with: paced loops, and a record of what it did and checked. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, until } from '../support/cluster.js';

export const MIB = 1024 ** 2;
/** How long anything may take on a healthy cluster. It ends a hang, and does not judge speed. */
export const patienceMs = 180_000;
export const pick = <T>(list: readonly T[]): T => list[Math.floor(Math.random() * list.length)]!;

/** What all tasks share. Times are those of `performance.now()`. */
export interface Scene {
  readonly cluster: Cluster;
  readonly addresses: string;
  /** In `setup` and `quiet` no loop runs. In `last` each loop runs until it has succeeded once more. */
  phase: 'setup' | 'busy' | 'quiet' | 'last' | 'over';
  /** When the cluster last answered a read, and the pauses before that. */
  servedAt: number;
  readonly outages: { readonly from: number; readonly to: number }[];
  readonly restarts: number[];
  log(line: string): void;
}

export interface Running {
  /** After the faults, once all loops have ended. */
  check?(): Promise<unknown>;
  stop?(): unknown;
}
export type Workload = (task: Task) => Promise<Running>;

const tickMs = 100;
/** Errors that no fault explains. */
const unexpected = /^(ERR|OOM|WRONGTYPE|EXECABORT)\b|internal error|out.of.memory/;

export class Task {
  readonly counts = new Map<string, number>();
  readonly checks = new Map<string, { count: number; readonly failures: string[] }>();
  readonly name: string;
  readonly scene: Scene;
  #loops = 0;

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
  async completes(rule: string, work: Promise<unknown>, ms = 2 * patienceMs): Promise<void> {
    const failure = await Promise.race([work.then(() => '', String), sleep(ms, 'it hangs', { ref: false })]);
    this.expect(rule, failure === '', failure);
  }

  eventually(rule: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    return this.completes(rule, until(rule, patienceMs, holds));
  }

  readonly failed = (error: Error): void => {
    if (/ECONNREFUSED/.test(error.message)) return;
    this.count('errors');
    this.scene.log(`${this.name}: ${error}`);
    if (error instanceof TypeError || unexpected.test(error.message))
      this.expect('only faults cause errors', false, error.stack);
  };

  /** Repeats a step, numbered from 1, with a pause. A step may fail. */
  every(pauseMs: number, step: (n: number) => Promise<unknown>): void {
    this.#loops++;
    void this.#loop(pauseMs, step).then(() => this.#loops--);
  }

  async #loop(pauseMs: number, step: (n: number) => Promise<unknown>): Promise<void> {
    for (let n = 1, dueAt = 0; this.scene.phase !== 'over'; await sleep(tickMs)) {
      const { phase } = this.scene;
      const isDue = phase === 'last' || (phase === 'busy' && performance.now() >= dueAt);
      if (!isDue) continue;
      const hasSucceeded = await step(n++).then(() => true, this.failed);
      if (hasSucceeded && phase === 'last') return;
      dueAt = performance.now() + pauseMs - tickMs / 2;
    }
  }

  get isIdle(): boolean {
    return this.#loops === 0;
  }
}
