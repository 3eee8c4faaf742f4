/** Workload: reads and writes of single keys by many clients. Checked for linearizability. */

import type { SimClient } from '../../../src/testing/sim/client.js';
import { type Answer, checkLinearizable, type Invocation, type Operation } from '../check/linearizability.js';
import { Violation } from '../check/violation.js';
import type { Plan } from '../plan.js';
import { countdown, countReply, startWorker, type WorkloadContext } from './worker.js';

const keysAtOnce = 4;
/** A key is replaced after this many uses, because the checker cannot handle longer histories. */
const usesPerKey = 150;

export class Registers {
  readonly history: Operation[] = [];
  readonly #context: WorkloadContext;
  readonly #slots = Array.from({ length: keysAtOnce }, () => ({ generation: 0, uses: 0 }));
  #values = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start({ clients }: Plan): void {
    for (let id = 0; id <= clients; id++) startWorker(this.#context, (client, done) => this.#burst(id, client, done));
  }

  /** Sends one to four operations at once. */
  #burst(id: number, client: SimClient, done: () => void): void {
    const count = this.#context.random.integer(1, 4);
    const one = countdown(count, done);
    for (let n = count; n > 0; n--) {
      this.#operation(id, client, one);
      if (this.#context.random.chance(0.1)) this.#constant(client);
    }
  }

  /** Sends a command that the node answers without the data. Its reply must still come in order. */
  #constant(client: SimClient): void {
    const [line, wanted] = this.#context.random.chance(0.5) ? ['PING', 'PONG'] : ['GET', 'ERR syntax'];
    client.send(line!, (reply) => {
      if (reply !== undefined && !reply.startsWith(wanted!))
        throw new Violation('replies', `${line} was answered ${reply}`);
    });
  }

  #key(): string {
    const { random } = this.#context;
    const number = random.integer(0, keysAtOnce - 1);
    const slot = this.#slots[number]!;
    if (++slot.uses > usesPerKey) {
      slot.uses = 0;
      slot.generation++;
    }
    return `register-${number}-${slot.generation}`;
  }

  #operation(id: number, client: SimClient, done: () => void, key = this.#key(), call = this.#call()): void {
    const invoked = this.#context.stage.world.now;
    const record = (reply: string | undefined, outcome: 'acknowledged' | 'refused' | 'unknown'): void => {
      if (outcome === 'unknown') {
        if (call.kind !== 'get')
          this.history.push({ client: id, key, call, invoked, returned: undefined, answer: null });
      } else if (outcome === 'acknowledged') {
        const returned = this.#context.stage.world.now;
        this.history.push({ client: id, key, call, invoked, returned, answer: answerOf(call, reply!) });
      }
      done();
    };
    if (this.#context.random.chance(0.15)) this.#inTransaction(id, key, call, record);
    else client.send(lineOf(key, call), (reply) => record(reply, this.#outcome(reply)));
  }

  /** An INCR on text is refused, but the refusal is evidence for the value, so it counts as acknowledged. */
  #outcome(reply: string | undefined): 'acknowledged' | 'refused' | 'unknown' {
    return reply?.startsWith('ERR not-an-integer') ? 'acknowledged' : countReply(this.#context.counts, reply);
  }

  /**
   * Sends the command alone in a transaction, on a connection of its own. It takes effect with the COMMIT, and must
   * behave as without a transaction. Often another client deletes or sets the key before the COMMIT.
   */
  #inTransaction(
    id: number,
    key: string,
    call: Invocation,
    record: (reply: string | undefined, outcome: 'acknowledged' | 'refused' | 'unknown') => void,
  ): void {
    const { stage, random, counts } = this.#context;
    const client = stage.cluster.client(random.pick(stage.nodes));
    client.send('BEGIN', (began) => {
      if (began !== 'OK') {
        client.close();
        countReply(counts, began);
        record(began, 'refused');
        return;
      }
      stage.cluster.clients.timers.after(random.between(0, 200), () => {
        let answer: string | undefined;
        client.send(lineOf(key, call), (reply) => {
          answer = reply;
        });
        const commit = (): void =>
          client.send('COMMIT', (reply) => {
            client.close();
            if (reply === 'OK') record(answer, this.#outcome(answer));
            else record(answer, reply?.startsWith('ERR conflict') ? 'refused' : countReply(counts, reply));
          });
        if (random.chance(0.5)) this.#sendRivalWrite(id, key, commit);
        else commit();
      });
    });
  }

  #sendRivalWrite(id: number, key: string, done: () => void): void {
    const { stage, random } = this.#context;
    const client = stage.cluster.client(random.pick(stage.nodes));
    const call: Invocation = random.chance(0.5) ? { kind: 'del' } : { kind: 'set', value: String(++this.#values) };
    const end = (): void => {
      client.close();
      done();
    };
    this.#operation(id, client, end, key, call);
  }

  #call(): Invocation {
    const { random } = this.#context;
    const value = String(++this.#values);
    const recent = () => String(Math.max(1, this.#values - random.integer(0, 12)));
    const r = random.float();
    if (r < 0.4) return { kind: 'get' };
    if (r < 0.55) return { kind: 'set', value };
    if (r < 0.7) return { kind: 'incr', by: 1 };
    if (r < 0.79) return { kind: 'del' };
    if (r < 0.83) return { kind: 'delif', expected: recent() };
    if (r < 0.92) return { kind: 'setnx', value };
    return { kind: 'cas', expected: recent(), value };
  }

  get finalKeys(): string[] {
    return this.#slots.flatMap(({ generation }, number) =>
      Array.from({ length: generation + 1 }, (_, each) => `register-${number}-${each}`),
    );
  }

  /** Adds a read from the end of the run to the history. */
  final(key: string, value: string | null): void {
    const { now } = this.#context.stage.world;
    this.history.push({ client: -1, key, call: { kind: 'get' }, invoked: now, returned: now, answer: value });
  }

  check(): void {
    const verdict = checkLinearizable(this.history);
    if (!verdict.linearizable) throw new Violation('linearizability', verdict.story);
  }
}

/**
 * The command for a call. Those that a node with `--store js` does not have are refused there, so the history does not
 * have them.
 */
function lineOf(key: string, call: Invocation): string {
  switch (call.kind) {
    case 'get':
      return `GET ${key}`;
    case 'set':
      return `SET ${key} ${call.value}`;
    case 'setnx':
      return `SET ${key} ${call.value} NX`;
    case 'del':
      return `DEL ${key}`;
    case 'delif':
      return `DELEX ${key} IFEQ ${call.expected}`;
    case 'incr':
      return `INCR ${key} ${call.by}`;
    case 'cas':
      // SET IFEQ and CAS differ only in how they treat the TTL.
      if (Number(call.value) % 2 === 0) return `SET ${key} ${call.value} IFEQ ${call.expected}`;
      return `CAS ${key} ${call.expected} ${call.value}`;
  }
}

/** Converts a reply into the form of the checker's model. */
export function answerOf(call: Invocation, reply: string): Answer {
  const integer = /^\(integer\) (-?\d+)$/.exec(reply);
  if (call.kind === 'get') {
    if (reply === '(nil)') return null;
    if (reply.startsWith('"')) return JSON.parse(reply) as string;
  } else if (call.kind === 'del' || call.kind === 'delif' || call.kind === 'incr') {
    if (integer) return Number(integer[1]);
    if (call.kind === 'incr' && reply.startsWith('ERR not-an-integer ')) return 'error';
  } else {
    if (reply === 'OK') return true;
    if (reply === '(nil)' && call.kind !== 'set') return false;
  }
  throw new Violation('replies', `${call.kind} was answered ${reply}`);
}
