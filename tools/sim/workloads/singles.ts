/**
 * Workload: counters and write-once keys, each written by only one client. Checked for exactly-once execution and
 * durability.
 */

import type { SimClient } from '../../../src/testing/sim/client.js';
import { CounterChecker, WriteOnceChecker } from '../check/counters.js';
import { Violation } from '../check/violation.js';
import type { Plan } from '../plan.js';
import { countdown, countReply, startWorker, type WorkloadContext } from './worker.js';

/** A counter is replaced by a new one after this many uses. */
const usesOfCounter = 60;

export class Singles {
  readonly #context: WorkloadContext;
  readonly #counters = new CounterChecker();
  readonly #once = new WriteOnceChecker();
  #written = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start({ clients }: Plan): void {
    for (let id = 0; id < clients; id++) this.#client(id);
  }

  /** Starts a client without a counter, whose checker would see most errors first. */
  startWriteOnce(): void {
    startWorker(this.#context, (client, done) => this.#writeOnce(client, done));
  }

  #client(id: number): void {
    const { random, counts } = this.#context;
    let uses = 0;
    startWorker(this.#context, (client, done) => {
      const key = `counter-${id}-${Math.floor(uses++ / usesOfCounter)}`;
      const count = random.integer(1, 3);
      const one = countdown(count, done);
      for (let n = count; n > 1; n--) {
        client.send(`INCR ${key}`, (reply) => {
          const outcome = countReply(counts, reply);
          const value = /^\(integer\) (\d+)$/.exec(reply ?? '')?.[1];
          if (outcome === 'unknown') this.#counters.unknown(key);
          else if (value !== undefined) this.#counters.answered(key, Number(value));
          else if (outcome === 'acknowledged') throw new Violation('replies', `INCR was answered ${reply}`);
          one();
        });
      }
      this.#writeOnce(client, one);
    });
  }

  #writeOnce(client: SimClient, done: () => void): void {
    const key = `once-${++this.#written}`;
    const value = `v${this.#written}`;
    client.send(`SET ${key} ${value}`, (reply) => {
      const outcome = countReply(this.#context.counts, reply);
      if (outcome === 'acknowledged' && reply !== 'OK') throw new Violation('replies', `SET was answered ${reply}`);
      this.#once.written(key, value, outcome);
      done();
    });
  }

  get finalKeys(): string[] {
    return [...this.#counters.keys, ...this.#once.keys];
  }

  final(key: string, value: string | null): void {
    if (key.startsWith('counter-')) this.#counters.final(key, Number(value ?? 0));
    else this.#once.final(key, value);
  }
}
