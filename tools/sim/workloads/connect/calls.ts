/**
 * Workload: clients of `connect`, with pipelined increments, pipelined writes to one key, and transactions. Some calls
 * have short deadlines or are cancelled, so that writes are given up in the middle of a pipeline. Mixed pipelines
 * also have commands of the executor, so a write may run in a round and its retry in the kernel, or the reverse.
 */

import type { CallOptions } from '../../../../src/client/core/core.js';
import { hasCode } from '../../../../src/client/core/errors.js';
import type { Db } from '../../../../src/client/db/db.js';
import { SeededRandom } from '../../../../src/testing/sim/random.js';
import { CallChecker } from '../../check/calls.js';
import { Violation } from '../../check/violation.js';
import type { Plan } from '../../plan.js';
import type { WorkloadContext } from '../worker.js';

const callers = 2;
/** All transactions write this key too, so that they conflict. */
const sharedKey = 'called-shared';
const maxAtOnce = 6;

type Outcome<T> = { readonly value: T } | 'refused' | 'unknown';

interface Counts {
  'calls answered': number;
  'calls of unknown outcome': number;
  'transactions run again': number;
  'calls that mix a pipeline': number;
}

class Caller {
  readonly checker: CallChecker;
  readonly counter: string;
  readonly register: string;
  readonly #context: WorkloadContext;
  readonly #random: SeededRandom;
  readonly #counts: Counts;
  readonly #db: Db;
  readonly #isMixed: boolean;
  #written = 0;

  constructor(context: WorkloadContext, name: string, counts: Counts, isMixed: boolean) {
    const { stage } = context;
    this.checker = new CallChecker(name);
    this.counter = `${name}-counter`;
    this.register = `${name}-register`;
    this.#context = context;
    this.#random = new SeededRandom(`${stage.world.seed}/${name}`);
    this.#counts = counts;
    this.#isMixed = isMixed;
    const first = this.#random.pick(stage.nodes);
    this.#db = stage.cluster.db({ nodes: [first, ...stage.nodes.filter((node) => node !== first)] });
  }

  async run(): Promise<void> {
    const context = this.#context;
    context.active++;
    while (!context.over) {
      await new Promise<void>((resolve) => this.#after(this.#random.between(0, 2 * context.restMs), resolve));
      const choice = this.#random.float();
      await (choice < 0.3 ? this.#increment() : choice < 0.7 ? this.#write() : this.#transact());
    }
    await this.#db.close();
    context.active--;
  }

  #after(ms: number, callback: () => void): void {
    const { cluster, world } = this.#context.stage;
    cluster.clients.timers.after(ms, () => {
      world.settlesNext = true;
      callback();
    });
  }

  async #increment(): Promise<void> {
    const calls = this.#several(() =>
      this.#call((options) =>
        this.#shouldUseRedisCommand()
          ? this.#db.command('INCRBY', this.counter, 1, options).then(Number)
          : this.#db.increment(this.counter, 1, options),
      ),
    );
    for (const outcome of await Promise.all(calls)) this.#recordIncrement('exactly once', outcome);
  }

  /** Pipelines several writes and then a read, without waiting for any reply. */
  async #write(): Promise<void> {
    const writes = this.#several(async () => {
      const value = String(++this.#written);
      const write = (options: CallOptions): Promise<unknown> =>
        this.#shouldUseRedisCommand()
          ? this.#db.command('MSET', this.register, value, options)
          : this.#db.set(this.register, value, options);
      return { value, outcome: await this.#call(write) };
    });
    const read = this.#call((options) => this.#db.get(this.register, options));
    const [written, seen] = await Promise.all([Promise.all(writes), read]);
    for (const { value, outcome } of written) {
      if (outcome === 'unknown') this.checker.mayHaveWritten(value);
      else if (outcome !== 'refused') this.checker.wrote(value);
    }
    if (typeof seen === 'object') this.checker.readValue(seen.value ?? null);
  }

  async #transact(): Promise<void> {
    let runs = 0;
    const outcome = await this.#call((options) =>
      this.#db.transaction(async (tx) => {
        if (++runs > 1) this.#counts['transactions run again']++;
        const [count] = await Promise.all([tx.increment(this.counter), tx.increment(sharedKey)]);
        return count;
      }, options),
    );
    this.#recordIncrement('commits once', outcome);
  }

  #recordIncrement(checker: 'exactly once' | 'commits once', outcome: Outcome<number>): void {
    if (outcome === 'unknown') this.checker.mayHaveCounted();
    else if (outcome !== 'refused') this.checker.checkIncrement(checker, outcome.value);
  }

  /** Whether the next write is a Redis command, which takes the calls after it to the executor. */
  #shouldUseRedisCommand(): boolean {
    const mixes = this.#isMixed && this.#random.chance(0.25);
    if (mixes) this.#counts['calls that mix a pipeline']++;
    return mixes;
  }

  #several<T>(make: () => T): T[] {
    return Array.from({ length: this.#random.integer(1, maxAtOnce) }, make);
  }

  async #call<T>(make: (options: CallOptions) => Promise<T>): Promise<Outcome<T>> {
    const { clock } = this.#context.stage.cluster.clients;
    const random = this.#random;
    const timeoutMs = random.chance(0.15) ? random.pick([2, 30, 500, 2_500]) : 10_000;
    const controller = random.chance(0.05) ? new AbortController() : undefined;
    if (controller) this.#after(random.between(0, 50), () => controller.abort());
    const startMs = clock.monotonic();
    try {
      const value = await make({ timeoutMs, signal: controller?.signal });
      this.#counts['calls answered']++;
      return { value };
    } catch (error) {
      // A new cluster has no rounds until all of its members have been up.
      const lacksRounds = this.#isMixed && hasCode(error, 'unsupported');
      if (!lacksRounds && !hasCode(error, 'unreachable', 'cancelled', 'conflict', 'disk-full'))
        throw new Violation('replies', `a call of connect was rejected with ${String(error)}`);
      if (!error.definite) this.#counts['calls of unknown outcome']++;
      return error.definite ? 'refused' : 'unknown';
    } finally {
      this.checker.checkDuration(timeoutMs, clock.monotonic() - startMs);
    }
  }
}

export class Calls {
  readonly counts: Counts = {
    'calls answered': 0,
    'calls of unknown outcome': 0,
    'transactions run again': 0,
    'calls that mix a pipeline': 0,
  };
  readonly #context: WorkloadContext;
  readonly #callers: Caller[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start({ stores }: Plan): void {
    // The store in JavaScript lacks the Redis commands.
    const mayMix = !stores.includes('js');
    for (let id = 0; id < callers; id++) {
      const caller = new Caller(this.#context, `called-${id}`, this.counts, mayMix && id % 2 === 0);
      this.#callers.push(caller);
      caller.run().catch(this.#context.stage.fail);
    }
  }

  get finalKeys(): string[] {
    return this.#callers.flatMap(({ counter, register }) => [counter, register]);
  }

  final(key: string, value: string | null): void {
    for (const { counter, register, checker } of this.#callers) {
      if (key === counter) checker.readCount(Number(value ?? 0));
      if (key === register) checker.readValue(value);
    }
  }
}
