/**
 * Workload: many transactions of one client increment a hash field, so they queue at its gate, where a commit may
 * replace a read barrier. Some write nothing.
 *
 * No run of a function, whether it commits or not, may read less than was acknowledged before its BEGIN.
 * Each committed increment has a sum of its own.
 */
import type { Db } from '../../../../src/client/db/db.js';
import type { Transaction } from '../../../../src/client/db/transaction.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, requireDistinct, tolerate } from './db-clients.js';

const [hash, field] = ['hot-hash', 'field'];
const callers = 5;

export class HotField {
  readonly counts = { 'hot commits': 0, 'hot reruns': 0 };
  readonly keys = [hash];
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;
  #acknowledgedSum = 0;
  readonly #sums: string[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#clients = new DbClients(context, 'hot field');
  }

  start(): void {
    const transactAll = (db: Db) =>
      Promise.all(Array.from({ length: callers }, () => this.#repeat(() => this.#transact(db))));
    this.#context.active++;
    this.#clients.withDb(transactAll).then(() => this.#context.active--, this.#context.stage.fail);
  }

  check(): void {
    requireDistinct('serializability', 'the sum', this.#sums);
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    for (; !this.#context.over; await this.#clients.sleep(this.#clients.random.between(0, this.#context.restMs)))
      await step().catch((error: unknown) => (error instanceof Violation ? Promise.reject(error) : tolerate(error)));
  }

  async #transact(db: Db): Promise<void> {
    const writes = this.#clients.random.chance(0.7);
    let floor = this.#acknowledgedSum;
    let runs = 0;
    const body = async (tx: Transaction) => {
      if (runs++ > 0) this.counts['hot reruns']++;
      const value = Number((await tx.hget(hash, field)) ?? 0);
      if (value < floor) throw new Violation('stale read', `a transaction read ${value} after the sum ${floor}`);
      // The BEGIN of the next run follows this moment.
      floor = this.#acknowledgedSum;
      return writes ? tx.hincrby(hash, field) : undefined;
    };
    const sum = await db.transaction(body, { timeoutMs: 3_000 });
    if (sum === undefined) return;
    this.#sums.push(String(sum));
    this.#acknowledgedSum = Math.max(this.#acknowledgedSum, sum);
    this.counts['hot commits']++;
  }
}
