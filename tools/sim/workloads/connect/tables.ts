/**
 * Workload: three releases of an application write one table at once, while indexes are built, interrupted and dropped.
 * In any snapshot, with entries computed here and not by the client:
 *
 * - a ready index has exactly the entries of the records, and one that is being built has no others;
 * - an entry has the deadline of its record;
 * - a query that succeeds returns all of the records that nobody changes.
 */

import { hasCode } from '../../../../src/client/core/errors.js';
import type { Db } from '../../../../src/client/db/db.js';
import type { Transaction } from '../../../../src/client/db/transaction.js';
import { defineTable, unchecked } from '../../../../src/client/tables/definition.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, noTimeout, tolerate } from './db-clients.js';
import { LivePages } from './live-pages.js';

type Row = { id: string; email?: string | undefined; team: string; nick: string };
type Index = { token: string; fields: (keyof Row)[]; unique: boolean; ready: boolean };
type Listed = [key: string, value: string, revision: number, ttlMs: number];

const name = 'table';
const [schema, email, indexes] = [unchecked<Row>(), ['email'], { byTeam: ['team', 'email'] }] as const;
const First = defineTable(name, { schema, unique: { email } });
const Second = defineTable(name, { schema, unique: { email }, indexes });
const Third = defineTable(name, { schema, unique: { email, nick: ['nick'] }, indexes });
const releases = [First, Second, Third] as (typeof First)[];
/** More than the first batch of a build. */
const fixedIds = Array.from({ length: 18 }, (_, n) => `fixed${10 + n}`);

function tolerateRefusal(error: unknown): void {
  if (error instanceof Violation) throw error;
  if (hasCode(error, 'bad-value')) throw new Violation('tables', error.message);
  if (!hasCode(error, 'duplicate', 'no-index')) tolerate(error);
}

/** The values have only letters and digits, which need no escapes. */
function keyOf({ token, fields, unique }: Index, row: Row): string {
  const values = fields.map((field) => row[field]);
  const parts = unique && !values.includes(undefined) ? values : [...values, row.id];
  return `${name}#i/${token}/${parts.map((value) => (value === undefined ? '0#' : `s${value}#`)).join('')}`;
}

export class Tables {
  readonly #livePages: LivePages;
  readonly #counts = { 'records written': 0, 'indexes built': 0, 'table snapshots checked': 0, 'pages checked': 0 };
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#clients = new DbClients(context, 'tables');
    this.#livePages = new LivePages(context);
  }

  get counts() {
    return { ...this.#counts, ...this.#livePages.counts };
  }

  start(): void {
    this.#context.active++;
    this.#clients.withDb((db) => this.#run(db), noTimeout).then(() => this.#context.active--, this.#context.stage.fail);
    this.#livePages.start();
  }

  async #run(db: Db): Promise<void> {
    const putFixed = (tx: Transaction) =>
      Promise.all(fixedIds.map((id) => tx.table(First).put({ id, team: 'fixed', nick: id })));
    while (!(await db.transaction(putFixed).catch(tolerate))) await this.#clients.sleep(200);
    await Promise.all([
      ...releases.map((release) => this.#repeat(0, (own) => this.#write(own, release))),
      this.#repeat(300, (own) => this.#deploy(own)),
      this.#repeat(100, (own) => this.#query(own)),
      this.#repeat(400, (own) => this.#check(own)),
    ]);
    await this.#check(db);
  }

  #repeat(pauseMs: number, step: (db: Db) => Promise<unknown>): Promise<void> {
    return this.#clients.withDb(async (db) => {
      for (; !this.#context.over; await this.#clients.sleep(pauseMs + this.#clients.random.between(0, 150)))
        await step(db).catch(tolerateRefusal);
    });
  }

  async #write(db: Db, release: typeof First): Promise<void> {
    const { random } = this.#clients;
    const pick = (prefix: string) => `${prefix}${Math.floor(random.between(0, 8))}`;
    const [id, patch] = [pick('r'), { email: random.chance(0.2) ? undefined : pick('e'), team: pick('t') }];
    const options = random.chance(0.3) ? { ttlMs: random.pick([300, 3_000]) } : {};
    const write = random.pick<(table: ReturnType<typeof tableOf>) => Promise<unknown>>([
      (table) => table.insert({ id, nick: id, ...patch }, options),
      (table) => table.put({ id, nick: id, ...patch }, options),
      (table) => table.update(id, patch, { ...options, ignoreUndefined: false }),
      (table) => table.update(id, { team: patch.team }),
      (table) => table.delete(id),
    ]);
    const tableOf = (tx: Pick<Transaction, 'table'>) => tx.table(release);
    await (random.chance(0.3) ? db.transaction((tx) => write(tableOf(tx))) : write(tableOf(db)));
    this.#counts['records written']++;
  }

  async #deploy(db: Db): Promise<void> {
    const [{ random }, stop] = [this.#clients, new AbortController()];
    const onProgress = () => random.chance(0.3) && stop.abort();
    void this.#clients.sleep(3_000).then(() => stop.abort());
    const { built } = await db.table(random.pick(releases)).sync({ prune: true, signal: stop.signal, onProgress });
    this.#counts['indexes built'] += built.length;
  }

  async #query(db: Db): Promise<void> {
    // Every other page waits behind a write of its client.
    const write = this.#counts['pages checked'] % 2 === 1 && db.set(`${name}#touched`, '');
    const [{ items }] = await Promise.all([db.table(Second).page('byTeam', { where: { team: 'fixed' } }), write]);
    if (items.map(({ id }) => id).join() !== fixedIds.join())
      throw new Violation('tables', `a page has ${items.length} of ${fixedIds.length} records`);
    this.#counts['pages checked']++;
  }

  async #check(db: Db): Promise<void> {
    const args = [`${name}#`, `${name}#s`, 'LIMIT', 1_000, 'REVISIONS'];
    const { entries, next } = await db.command<{ entries: Listed[]; next: string | null }>('RANGE', ...args);
    if (next !== null) return;
    const stored = new Map(entries.map(([key, value, , ttlMs]) => [key, { value, ttlMs }]));
    const records = entries.filter(([key]) => key.startsWith(`${name}#r/`));
    for (const index of JSON.parse(stored.get(`${name}#catalog`)!.value).indexes as Index[]) {
      const expected = new Set<string>();
      for (const [, text, , ttlMs] of records) {
        const row = JSON.parse(text) as Row;
        const [key, entry] = [keyOf(index, row), stored.get(keyOf(index, row))];
        expected.add(key);
        if (entry ? entry.value !== row.id || entry.ttlMs !== ttlMs : index.ready)
          throw new Violation('tables', `${text} with the TTL ${ttlMs} has ${JSON.stringify(entry)} at ${key}`);
      }
      const extra = entries.find(([key]) => key.startsWith(`${name}#i/${index.token}/`) && !expected.has(key));
      if (extra) throw new Violation('tables', `the entry ${extra[0]} has no record`);
    }
    this.#counts['table snapshots checked']++;
  }
}
