/**
 * Workload: concurrent transactions of `connect` with field reads, pops, sets, TTLs and listings. Some writes are not
 * awaited, so that they travel with the COMMIT, as the append to the journal (check/journal.ts) always does. Some
 * reads are not awaited either, and must still resolve before that append.
 */
import type { DistributedError } from '../../../../src/client/core/errors.js';
import type { Db } from '../../../../src/client/db/db.js';
import type { Transaction } from '../../../../src/client/db/transaction.js';
import {
  checkJournal,
  type Operation,
  type OperationName,
  type Run,
  readNames,
  writeNames,
} from '../../check/journal.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, noTimeout, tolerate } from './db-clients.js';

const [journal, hash, list, set, prefix] = ['journal', 'journal-hash', 'journal-list', 'journal-set', 'journal/'];
const marks = 'journal-marks';
const items = ['a', 'b'];
/** No key expires during a run, so the model needs no clock. */
const ttlMs = 30 * 86_400_000;

const calls: Record<OperationName, (tx: Transaction, item: string) => Promise<unknown>> = {
  hget: (tx, item) => tx.hget(hash, item),
  hexists: (tx, item) => tx.command('HEXISTS', marks, item),
  lrange: (tx) => tx.lrange(list),
  sismember: (tx, item) => tx.sismember(set, item),
  hasTtl: (tx, item) => tx.ttl(prefix + item).then((ms) => ms && Number.isFinite(ms)),
  async keys(tx) {
    const keys: string[] = [];
    for await (const key of tx.space(prefix).keys()) keys.push(key);
    return keys;
  },
  hincrby: (tx, item) => tx.hincrby(hash, item),
  hset: (tx, item) => tx.hset(marks, { [item]: '1' }),
  hdel: (tx, item) => tx.hdel(marks, [item]),
  rpush: (tx, item) => tx.rpush(list, [item]),
  lpop: (tx) => tx.lpop(list),
  sadd: (tx, item) => tx.sadd(set, [item]),
  srem: (tx, item) => tx.srem(set, [item]),
  set: (tx, item) => tx.set(prefix + item, '1'),
  expire: (tx, item) => tx.expire(prefix + item, { ttlMs }),
  delete: (tx, item) => tx.delete(prefix + item),
};

async function requireAfter(earlierCalls: readonly Promise<unknown>[], call: Promise<unknown>): Promise<void> {
  let openCount = earlierCalls.length;
  const onSettled = () => openCount--;
  for (const earlier of earlierCalls) earlier.then(onSettled, onSettled);
  await call;
  if (openCount > 0)
    throw new Violation('order of calls', 'a write of a transaction has resolved before an earlier read');
}

export class Journal {
  readonly counts = { 'journal commits': 0, 'journal reruns': 0, 'writes not awaited': 0 };
  readonly keys = [journal, hash, marks, list, set];
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;
  readonly #runs: Run[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#clients = new DbClients(context, 'journal');
  }

  start(): void {
    this.#context.active++;
    this.#run().then(() => this.#context.active--, this.#context.stage.fail);
  }

  async #run(): Promise<void> {
    const clients = this.#clients;
    await clients.withDb((one) =>
      clients.withDb(async (other) => {
        // Transactions start together, so that they overlap.
        for (; !this.#context.over; await clients.sleep(clients.random.between(0, 3_000)))
          await Promise.all([one, one, other].map((db) => this.#transactAtRandom(db)));
      }),
    );
    await clients.withDb(async (db) => {
      const readAll = readNames.flatMap((name) => items.map((item) => ({ name, item })));
      await this.#transact(db, readAll, [], noTimeout.timeoutMs);
      checkJournal(this.#runs, await db.lrange(journal));
    }, noTimeout);
  }

  #transactAtRandom(db: Db): Promise<void> {
    const { random } = this.#clients;
    const draw = (names: readonly OperationName[], min: number, max: number): Operation[] =>
      Array.from({ length: random.integer(min, max) }, () => ({ name: random.pick(names), item: random.pick(items) }));
    // The replies to these increments follow from the read.
    const item = random.pick(items);
    const derived = random.chance(0.15)
      ? (['hget', 'hincrby', 'hincrby'] as const).map((name) => ({ name, item }))
      : [];
    // A probe answers the first of these, and the second must see it.
    const probed = random.chance(0.25) ? (['hset', random.pick(['hset', 'hdel'] as const)] as const) : [];
    const awaited = [
      ...derived,
      ...probed.slice(0, random.integer(1, 2)).map((name) => ({ name, item })),
      ...draw(readNames, 1, 2),
      ...draw(writeNames, 0, 2),
      ...draw(readNames, 0, 2),
    ];
    const last = [...(random.chance(0.15) ? [{ name: 'hget', item } as const] : []), ...draw(writeNames, 0, 3)];
    return this.#transact(db, awaited, last, random.pick([30, 3_000, 3_000, 3_000, 10_000]));
  }

  async #transact(db: Db, awaited: readonly Operation[], last: readonly Operation[], timeoutMs: number): Promise<void> {
    const { world } = this.#context.stage;
    const [planned, startMs] = [[...awaited, ...last], world.now];
    const isReadOnly = planned.every(({ name }) => readNames.includes(name));
    let run: Run | undefined;
    const body = async (tx: Transaction) => {
      if (run) this.counts['journal reruns']++;
      const [id, operations] = [String(this.#runs.length), planned.map((operation) => ({ ...operation }))];
      run = { id, isReadOnly, operations, startMs, endMs: Number.POSITIVE_INFINITY, outcome: 'failed' };
      this.#runs.push(run);
      for (const one of operations.slice(0, awaited.length)) one.seen = { result: await calls[one.name](tx, one.item) };
      const pending = operations.slice(awaited.length).map((one) => [one, calls[one.name](tx, one.item)] as const);
      const reads = pending.flatMap(([{ name }, call]) => (readNames.includes(name) ? call : []));
      if (!isReadOnly) await requireAfter(reads, tx.rpush(journal, [id]));
      return pending;
    };
    const pending = await db.transaction(body, { timeoutMs }).catch((error: DistributedError) => {
      if (error instanceof Violation) throw error;
      if (run && !error.definite) run.outcome = 'unknown';
      return tolerate(error);
    });
    if (!pending) return;
    run!.outcome = 'committed';
    run!.endMs = world.now;
    for (const [operation, call] of pending) operation.seen = { result: await call };
    this.counts['journal commits']++;
    this.counts['writes not awaited'] += pending.length;
  }
}
