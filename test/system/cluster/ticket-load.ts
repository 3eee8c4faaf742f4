/**
 * Clients of an old release and of this one share a lock, under which they number tickets, and a consumer group that
 * handles them. Each worker records its tickets in one table, or in a list if its release has no tables. No call may
 * fail.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { type Db, defineTable, unchecked, type Worker } from '../../../src/client/client.js';
import { hangMs, until } from '../../support/cluster.js';

const Tickets = defineTable('tickets', {
  schema: unchecked<{ id: string; number: string }>(),
  unique: { byNumber: ['number'] },
});
const queue = 'tickets/queue';
const group = { group: 'g', claimAfterMs: 5_000 };

export class TicketLoad {
  readonly #old: Db;
  readonly #current: Db;
  readonly #tokens: number[] = [];
  readonly #handled = { old: 0, current: 0 };
  readonly #errors: unknown[] = [];
  readonly #stopping = new AbortController();
  readonly #consumer: Promise<unknown> | undefined;
  readonly #workers: Worker[];
  #secondLocker: Db;
  #issuing: Promise<unknown> | undefined;

  constructor(old: Db, current: Db) {
    this.#old = old;
    this.#current = current;
    this.#secondLocker = old;
    this.#workers = [this.#work(current, 'current')];
    if (typeof old.table === 'function') this.#workers.push(this.#work(old, 'old'));
    else this.#consumer = this.#consume().catch((error) => error);
  }

  #work(db: Db, release: 'old' | 'current'): Worker {
    const onError = (error: unknown) => void this.#errors.push(error);
    return db.work(queue, { ...group, onError }, async (job) => {
      await job.commit((tx) => tx.table(Tickets).insert({ id: job.id, number: job.fields.number! }));
      this.#handled[release]++;
    });
  }

  /** Counts that grow as long as the load makes progress. */
  get counts(): number[] {
    return [this.#tokens.length, this.#handled.old, this.#handled.current];
  }

  /** This release's client takes part in the lock during `work`, because its locks need nodes of this release. */
  async withCurrentLocks(work: () => Promise<void>): Promise<void> {
    this.#secondLocker = this.#current;
    await work();
    this.#secondLocker = this.#old;
    await this.#issuing;
  }

  async step(): Promise<void> {
    const lockers = [this.#old, this.#secondLocker];
    this.#issuing = Promise.all([...lockers, ...lockers].map((db) => this.#issue(db)));
    await this.#issuing;
    // The pause lets the workers keep up.
    await sleep(50);
  }

  #issue(db: Db): Promise<void> {
    return db.withLock('tickets', { ttlMs: 2 * hangMs }, async (lock) => {
      this.#tokens.push(lock.token);
      // This is no transaction, so only the lock keeps the numbers unique.
      const number = (await db.get('tickets/next')) ?? '0';
      await db.set('tickets/next', `${Number(number) + 1}`, { fence: lock });
      await db.xadd(queue, { number });
    });
  }

  async #consume(): Promise<void> {
    for await (const { id, fields } of this.#old.consume(queue, { ...group, signal: this.#stopping.signal })) {
      const isHandled = await this.#old.transaction(async (tx) => {
        const isPending = (await tx.xack(queue, group.group, [id])) === 1;
        if (isPending) await tx.rpush('tickets/list', [fields.number!]);
        return isPending;
      });
      if (isHandled) this.#handled.old++;
    }
  }

  async stopAndVerify(): Promise<void> {
    const tokens = this.#tokens;
    await until('all tickets are handled', hangMs, () => this.#handled.old + this.#handled.current >= tokens.length);
    this.#stopping.abort();
    await Promise.all(this.#workers.map((worker) => worker.close()));
    if (this.#consumer) expect(await this.#consumer).toMatchObject({ code: 'cancelled' });
    // An old worker may take a running job after an outage, and commit it first.
    for (const error of this.#errors) expect(error).toMatchObject({ code: 'lock-lost' });
    const table = this.#current.table(Tickets);
    const numbers = await this.#current.lrange('tickets/list');
    const records = tokens.length - numbers.length;
    for await (const { number } of table.list('byNumber')) numbers.push(number);
    expect(numbers.map(Number).sort((a, b) => a - b)).toEqual([...tokens.keys()]);
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
    expect(await table.verify()).toEqual({ records, missing: 0, extra: 0, invalid: [] });
  }
}
