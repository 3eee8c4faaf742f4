/**
 * Workload: transactions that read lists and append to them, and single commands on the same lists. scripts.ts adds
 * scripts and the transactions of Redis, and mixed.ts adds transactions that also use collections. All are checked
 * together for strict serializability.
 */

import type { SimClient } from '../../../src/testing/sim/client.js';
import { checkSerializable, type Step, type Transaction } from '../check/serializability.js';
import { Violation } from '../check/violation.js';
import type { Plan } from '../plan.js';
import { countReply, outcomeOf, startWorker, textOf, type WorkloadContext } from './worker.js';

const keysAtOnce = 4;
/** The approximate length at which a list is replaced by a new one. */
const valuesPerKey = 40;

/** One transaction in `failEvery` has one of these commands before its COMMIT. */
const failingCommands = ['INCR list- many', 'SETT list- 1', 'SET list- "1', 'HINCRBY list- field many', 'BEGIN'];
const failEvery = 8;

/** A list is stored as text: its values, separated by commas. APPEND leaves one at the beginning. */
export const parse = (text: string | null): number[] => (text ?? '').split(',').filter(Boolean).map(Number);
export const format = (list: readonly number[]): string => list.join(',');

interface OpenTransaction {
  readonly id: number;
  readonly client: SimClient;
  readonly steps: Step[];
  readonly invoked: number;
  began: number;
  /** The keys that the transaction will use. A key may occur twice. */
  readonly keys: readonly string[];
  /** The lists as the transaction sees them, including its own appends. */
  readonly lists: Map<string, number[]>;
  readonly done: () => void;
  /** Whether one of its commands has got an error. */
  hasFailed: boolean;
}

export class Lists {
  readonly history: Transaction[] = [];
  readonly counts = { commits: 0, conflicts: 0, snapshots: 0, ranges: 0, 'failed transactions': 0 };
  readonly #context: WorkloadContext;
  readonly #slots = Array.from({ length: keysAtOnce }, () => ({ generation: 0, values: 0 }));
  #values = 0;
  #commits = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start({ clients, hasLongValues }: Plan): void {
    if (hasLongValues) this.#values = 1e14;
    for (let id = 0; id <= clients; id++) {
      startWorker(this.#context, (client, done) => {
        const dice = this.#context.random.float();
        if (dice < 0.6) this.#transaction(id, client, done);
        else if (dice < 0.8) this.#snapshot(id, client, done);
        else if (dice < 0.9) this.#read(id, client, done);
        else this.#append(id, client, done);
      });
    }
  }

  /** Picks one of the lists that are in use. */
  key(): string {
    const number = this.#context.random.integer(0, keysAtOnce - 1);
    return `list-${number}-${this.#slots[number]!.generation}`;
  }

  /** Returns a new value to append to a list. */
  value(key: string): number {
    const slot = this.#slots[Number(key.split('-')[1])]!;
    if (++slot.values > valuesPerKey) {
      slot.values = 0;
      slot.generation++;
    }
    return ++this.#values;
  }

  get keys(): string[] {
    return this.#slots.flatMap(({ generation }, number) =>
      Array.from({ length: generation + 1 }, (_, each) => `list-${number}-${each}`),
    );
  }

  get #now(): number {
    return this.#context.stage.world.now;
  }

  #record(id: number, invoked: number, began: number, steps: readonly Step[], outcome: Transaction['outcome']): void {
    const returned = outcome === 'unknown' ? undefined : this.#now;
    this.history.push({ client: id, steps: [...steps], invoked, began, returned, outcome });
  }

  // Transactions of several commands

  #transaction(id: number, client: SimClient, done: () => void): void {
    const { random, stage } = this.#context;
    const keys = Array.from({ length: random.integer(1, 4) }, () => this.key());
    const tx: OpenTransaction = {
      id,
      client,
      steps: [],
      invoked: this.#now,
      began: Number.POSITIVE_INFINITY,
      keys,
      lists: new Map(),
      done,
      hasFailed: false,
    };
    client.send('BEGIN', (reply) => {
      if (reply !== 'OK') {
        countReply(this.#context.counts, reply);
        this.#leave(tx);
        return;
      }
      tx.began = this.#now;
      const begin = (): void => this.#step(tx, 0);
      if (random.chance(stage.rude.idleInTransaction)) {
        stage.count('idle transactions');
        stage.cluster.clients.timers.after(random.between(1_000, 4_000), begin);
      } else begin();
    });
  }

  /**
   * Reads all lists of one slot, also those that do not exist yet: a range without a key says that it is absent. Then
   * goes on with the key at `position`.
   */
  #range(tx: OpenTransaction, position: number): void {
    const number = this.#context.random.integer(0, keysAtOnce - 1);
    tx.client.send(`RANGE list-${number}- list-${number}. VALUES`, (reply) => {
      if (reply === undefined) {
        this.#abandon(tx, reply);
        return;
      }
      if (reply.startsWith('{')) {
        const { entries } = JSON.parse(reply) as { entries: readonly (readonly [string, string])[] };
        const found = new Map(entries);
        const { generation } = this.#slots[number]!;
        for (let each = 0; each <= generation + 1; each++) {
          const key = `list-${number}-${each}`;
          tx.steps.push({ kind: 'read', key, list: parse(found.get(key) ?? null) });
        }
        this.counts.ranges++;
      } else if (reply.startsWith('ERR unsupported ')) tx.hasFailed = true;
      else {
        this.#abandon(tx, reply);
        return;
      }
      this.#use(tx, position);
    });
  }

  /** Continues with the key at `position`, possibly after a range. */
  #step(tx: OpenTransaction, position: number): void {
    if (this.#context.random.chance(0.2)) this.#range(tx, position);
    else this.#use(tx, position);
  }

  /** Reads the list of one key, possibly appends to it, and continues with the next key. */
  #use(tx: OpenTransaction, position: number): void {
    const { random } = this.#context;
    const key = tx.keys[position];
    if (key === undefined) {
      this.#commit(tx);
      return;
    }
    tx.client.send(`GET ${key}`, (reply) => {
      const text = textOf(reply);
      if (text === undefined) {
        this.#abandon(tx, reply);
        return;
      }
      const list = parse(text);
      tx.steps.push({ kind: 'read', key, list });
      if (random.chance(0.4)) {
        this.#step(tx, position + 1);
        return;
      }
      const value = this.value(key);
      tx.client.send(`SET ${key} ${format([...list, value])}`, (set) => {
        if (set !== 'OK') {
          this.#abandon(tx, set);
          return;
        }
        tx.steps.push({ kind: 'append', key, value });
        this.#step(tx, position + 1);
      });
    });
  }

  /**
   * A command before COMMIT was refused, or the connection broke. The transaction did not happen, but its reads must
   * still be consistent.
   */
  #abandon(tx: OpenTransaction, reply: string | undefined): void {
    if (outcomeOf(reply) === 'acknowledged') throw new Violation('replies', `in a transaction: ${reply}`);
    countReply(this.#context.counts, reply);
    this.#record(tx.id, tx.invoked, tx.began, tx.steps, 'aborted');
    this.#leave(tx);
  }

  #leave({ client, done }: OpenTransaction): void {
    // The transaction may still be open on this connection, so it is not used again.
    client.close();
    done();
  }

  #commit(tx: OpenTransaction): void {
    const { random, stage, counts } = this.#context;
    const vanishes = random.chance(stage.rude.vanishInCommit);
    if (++this.#commits % failEvery === 0) {
      tx.client.send(failingCommands[(this.#commits / failEvery) % failingCommands.length]!, () => {});
      tx.hasFailed = true;
    }
    tx.client.send('COMMIT', (reply) => {
      if (tx.hasFailed) {
        // Whatever the reply, the checker finds it if anyone sees one of its writes.
        if (reply?.startsWith('ERR aborted ')) this.counts['failed transactions']++;
        this.#record(tx.id, tx.invoked, tx.began, tx.steps, 'aborted');
        tx.done();
        return;
      }
      if (reply?.startsWith('ERR conflict')) {
        this.counts.conflicts++;
        this.#record(tx.id, tx.invoked, tx.began, tx.steps, 'aborted');
        tx.done();
        return;
      }
      const outcome = countReply(counts, reply);
      if (outcome === 'acknowledged') this.counts.commits++;
      const known = outcome === 'acknowledged' ? 'committed' : outcome === 'refused' ? 'aborted' : 'unknown';
      this.#record(tx.id, tx.invoked, tx.began, tx.steps, known);
      tx.done();
    });
    if (!vanishes) return;
    stage.count('client vanishes in COMMIT');
    stage.cluster.clients.timers.after(random.between(0, 5), () => tx.client.close());
  }

  /** Reads several lists in a read-only transaction. */
  #snapshot(id: number, client: SimClient, done: () => void): void {
    const keys = [...new Set(Array.from({ length: 4 }, () => this.key()))];
    const invoked = this.#now;
    let began = Number.POSITIVE_INFINITY;
    const steps: Step[] = [];
    client.send('BEGIN', (reply) => {
      if (reply === 'OK') began = this.#now;
    });
    for (const key of keys) {
      client.send(`GET ${key}`, (reply) => {
        const text = textOf(reply);
        if (text !== undefined && began !== Number.POSITIVE_INFINITY)
          steps.push({ kind: 'read', key, list: parse(text) });
      });
    }
    client.send('COMMIT', (reply) => {
      const outcome = countReply(this.#context.counts, reply);
      if (outcome === 'acknowledged' && steps.length < keys.length)
        throw new Violation('replies', `COMMIT was answered ${reply}, and not all reads before it`);
      if (steps.length > 0) {
        this.counts.snapshots++;
        this.#record(id, invoked, began, steps, outcome === 'acknowledged' ? 'committed' : 'aborted');
      }
      done();
    });
  }

  // Single commands

  #read(id: number, client: SimClient, done: () => void): void {
    const key = this.key();
    const invoked = this.#now;
    client.send(`GET ${key}`, (reply) => {
      countReply(this.#context.counts, reply);
      const text = textOf(reply);
      if (text !== undefined)
        this.#record(id, invoked, this.#now, [{ kind: 'read', key, list: parse(text) }], 'committed');
      done();
    });
  }

  /** Appends with a single command: CAS takes effect only if the list has not changed since the read. */
  #append(id: number, client: SimClient, done: () => void): void {
    const key = this.key();
    client.send(`GET ${key}`, (reply) => {
      const text = textOf(reply);
      if (text === undefined) {
        countReply(this.#context.counts, reply);
        done();
        return;
      }
      const list = parse(text);
      const value = this.value(key);
      const next = format([...list, value]);
      const invoked = this.#now;
      const steps: Step[] = [
        { kind: 'read', key, list },
        { kind: 'append', key, value },
      ];
      client.send(text === null ? `SET ${key} ${next} NX` : `CAS ${key} ${text} ${next}`, (answer) => {
        const isUnknown = countReply(this.#context.counts, answer) === 'unknown';
        const outcome = answer === 'OK' ? 'committed' : isUnknown ? 'unknown' : 'aborted';
        this.#record(id, invoked, Number.POSITIVE_INFINITY, outcome === 'aborted' ? steps.slice(1) : steps, outcome);
        done();
      });
    });
  }

  /** Checks the history for serializability. `others` has the final lists of the other workloads' keys. */
  checkHistory(final: ReadonlyMap<string, string | null>, others: ReadonlyMap<string, number[]> = new Map()): void {
    const lists = [...final].map(([key, text]) => [key, parse(text)] as const);
    checkSerializable(this.history, new Map([...lists, ...others]));
  }
}
