/**
 * Workload: live queries on a table with one writer, which therefore knows every state that the table has had.
 *
 * - Each page is that of such a state, and of a later one than the page before.
 * - A first page includes the writes that were acknowledged before its query began.
 * - After a burst of writes, the writer waits for all pages, so that no later write can hide a missed change.
 */
import { hasCode } from '../../../../src/client/core/errors.js';
import type { Db } from '../../../../src/client/db/db.js';
import type { Transaction } from '../../../../src/client/db/transaction.js';
import { defineTable, unchecked } from '../../../../src/client/tables/definition.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, noTimeout, tolerate } from './db-clients.js';

type Row = { id: string; team: string; rank: number; version: number };
type Query = { where: { team: string }; reverse: boolean; limit: number };

const Rows = defineTable('live', { schema: unchecked<Row>(), indexes: { byTeam: ['team', 'rank'] } });
const queries: readonly Query[] = [
  { where: { team: 'x' }, reverse: false, limit: 2 },
  { where: { team: 'x' }, reverse: true, limit: 3 },
  { where: { team: 'y' }, reverse: false, limit: 9 },
];

function pageOf(rows: readonly Row[], { where, reverse, limit }: Query): string {
  const sorted = rows
    .filter(({ team }) => team === where.team)
    .sort((a, b) => a.rank - b.rank || (a.id < b.id ? -1 : 1));
  return JSON.stringify([(reverse ? sorted.reverse() : sorted).slice(0, limit), sorted.length > limit]);
}

export class LivePages {
  readonly counts = { 'live pages checked': 0, 'live records expired': 0 };
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;
  readonly #states: (readonly Row[])[] = [[]];
  readonly #shown = new Map<Query, string>();
  readonly #stop = new AbortController();
  #acknowledged = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#clients = new DbClients(context, 'live pages');
  }

  start(): void {
    this.#context.active++;
    const run = (reader: Db) =>
      Promise.all([
        ...queries.map((query) => this.#follow(reader, query)),
        this.#clients.withDb((writer) => this.#writeBursts(writer, reader), noTimeout),
      ]);
    this.#clients.withDb(run, noTimeout).then(() => this.#context.active--, this.#context.stage.fail);
  }

  async #follow(db: Db, query: Query, isOnce = false): Promise<void> {
    let earliest = this.#acknowledged;
    try {
      for await (const { items, next } of db.table(Rows).live('byTeam', { ...query, signal: this.#stop.signal })) {
        const text = JSON.stringify([items, next !== undefined]);
        const at = this.#states.findIndex((rows, n) => n >= earliest && pageOf(rows, query) === text);
        if (at < 0) throw new Violation('tables', `no state from ${earliest} on has the live page ${text}`);
        earliest = at + 1;
        this.counts['live pages checked']++;
        if (isOnce) return;
        this.#shown.set(query, text);
        if (this.#clients.random.chance(0.1)) await this.#clients.sleep(200);
      }
    } catch (error) {
      if (!this.#stop.signal.aborted || !hasCode(error, 'cancelled')) throw error;
    }
  }

  async #writeBursts(db: Db, reader: Db): Promise<void> {
    const { random } = this.#clients;
    const problem = () => {
      const query = queries.find((one) => this.#shown.get(one) !== pageOf(this.#states.at(-1)!, one));
      return query && `a live page stays at ${this.#shown.get(query)}, and lacks the last change`;
    };
    while (!this.#context.over) {
      for (let left = random.pick([1, 2, 4]); left > 0; left--) await this.#write(db);
      if (random.chance(0.2)) await this.#follow(reader, random.pick(queries), true);
      do await this.#clients.sleep(random.between(0, 200));
      while (problem() && !this.#context.over);
    }
    await this.#clients.settle('tables', problem);
    this.#stop.abort();
  }

  /** Commits one record or, as an import does, a batch. A repeat after an error leads to the same state. */
  async #write(db: Db): Promise<void> {
    const { random } = this.#clients;
    const ids = [...new Set(Array.from({ length: random.pick([1, 1, 4]) }, () => random.pick([...'abcdefg'])))];
    const kind = random.pick(['put', 'put', 'put', 'put', 'delete', 'expire']);
    const before = this.#states.at(-1)!;
    const others = before.filter(({ id }) => !ids.includes(id));
    const rows = ids.map((id): Row => {
      const moved = { id, team: random.pick(['x', 'x', 'y']), rank: random.pick([1, 2, 3]) };
      return {
        ...((random.chance(0.5) && before.find((row) => row.id === id)) || moved),
        version: this.#states.length,
      };
    });
    const options = kind === 'expire' && ids.length === 1 ? { ttlMs: random.pick([5, 100]) } : undefined;
    const write = (on: Pick<Transaction, 'table'>) =>
      Promise.all(
        rows.map((row) => (kind === 'delete' ? on.table(Rows).delete(row.id) : on.table(Rows).put(row, options))),
      );
    for (; ; await this.#clients.sleep(200)) {
      if (kind !== 'delete') this.#states.push([...others, ...rows]);
      if (kind === 'delete' || options) this.#states.push(others);
      if (await (ids.length > 1 ? db.transaction(write) : write(db)).catch(tolerate)) break;
    }
    while (options && (await db.table(Rows).get(ids[0]!))) await this.#clients.sleep(50);
    if (options) this.counts['live records expired']++;
    this.#acknowledged = this.#states.length - 1;
  }
}
