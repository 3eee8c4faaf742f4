/**
 * Workload: fields of a few hashes with TTLs. Each has a *witness*, a key with the same deadline in log time.
 *
 * Checked: a transaction finds both or neither; a plain read finds the field only if the witness was there before it,
 * and misses it only if the witness is gone after it; and a transaction that watches the hash sees what its client has
 * read before. The state hashes show that all replicas remove a field at the same entry.
 */
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import { countReply, startWorker, type WorkloadContext } from './worker.js';

// Uses an absolute expiry time, because in a long request a key's TTL would count from the commit.
const script = `redis.call('hsetex', KEYS[1], 'PX', ARGV[1], 'FIELDS', 1, KEYS[2], 'v')
  return redis.call('set', KEYS[2], 'v', 'PXAT', redis.call('hpexpiretime', KEYS[1], 'FIELDS', 1, KEYS[2])[1])`.replace(
  '\n',
  '',
);
const [absent, restMs] = ['(nil)', 400];

export class Fields {
  readonly #context: WorkloadContext;
  #written = 0;
  readonly counts = { 'fields seen alive': 0, 'fields seen expired': 0 };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    const { random } = this.#context;
    /** Recently acknowledged fields. Each field is named after its witness key. */
    const recent: (readonly [hash: string, field: string])[] = [];
    const write = (client: SimClient, done: () => void): void => {
      const [hash, field] = [`fields/${random.integer(0, 2)}`, `witness/${++this.#written}`];
      this.#send(client, [`EVAL "${script}" 2 ${hash} ${field} ${random.integer(30, 2_500)}`], (replies) => {
        if (replies && recent.push([hash, field]) > 3) recent.shift();
        done();
      });
    };
    const read = (client: SimClient, done: () => void): void =>
      recent.length === 0 ? done() : this.#read(client, ...random.pick(recent), done);
    for (let writer = 0; writer < 2; writer++) startWorker(this.#context, write, 'line', restMs, true);
    for (let reader = 0; reader < 4; reader++) startWorker(this.#context, read, 'resp', restMs);
  }

  #read(client: SimClient, hash: string, field: string, done: () => void): void {
    const { stage, random } = this.#context;
    const [witness, get] = [`GET ${field}`, `HGET ${hash} ${field}`];
    const check = (holds: boolean, problem: string): void => {
      if (!holds) throw new Violation('expiry', `the field ${field} of ${hash} ${problem}`);
    };
    this.#send(client, [`WATCH ${hash}`, witness, get, witness], (replies) => {
      if (!replies) return done();
      const [, before, value, after] = replies;
      check(value === absent || before !== absent, 'is seen after its deadline');
      check(value !== absent || after === absent, 'is lost before its deadline');
      this.counts[value === absent ? 'fields seen expired' : 'fields seen alive']++;
      stage.cluster.clients.timers.after(random.between(0, restMs), () =>
        this.#send(client, ['MULTI', get, witness, 'EXEC'], (queue) => {
          const reply = queue?.[3] ?? absent;
          check(
            reply === absent || reply === JSON.stringify([value, value]),
            `was ${value} after WATCH, and ${reply} in EXEC`,
          );
          done();
        }),
      );
    });
  }

  /** Calls back without replies unless all were acknowledged. */
  #send(client: SimClient, lines: readonly string[], answered: (replies?: readonly string[]) => void): void {
    const replies: string[] = [];
    let left = lines.length;
    for (const line of lines)
      client.send(line, (reply) => {
        if (countReply(this.#context.counts, reply) === 'acknowledged') replies.push(reply!);
        if (--left === 0) answered(replies.length === lines.length ? replies : undefined);
      });
  }
}
