/** Passes over a table's records or entries in short transactions, so that others can write meanwhile. */
import type { CallOptions } from '../core/core.js';
import type { Engine } from '../core/engine.js';
import { hasCode } from '../core/errors.js';
import { argumentError, checkOptions } from '../db/arguments.js';
import { textCodec } from '../db/codecs.js';
import { Keys, type ListOptions } from '../db/keys.js';
import { Access, type Operation } from './access.js';
import type { AnyDefinition } from './definition.js';
import { entryOf, type Fields, type Index, type IndexEntry, objectIn, recordKey } from './layout.js';
import { describeIndex, duplicate, notBuilt, unindexable } from './problems.js';
import { inTransaction } from './run.js';
import { writeEntry } from './write.js';

/** `timeoutMs` applies to each batch. */
export interface PassOptions extends CallOptions {
  /** Called after each batch, with the number of records so far. */
  readonly onProgress?: ((progress: { readonly records: number }) => void) | undefined;
}

export interface Found {
  readonly id: string;
  readonly fields: Fields;
}

type Inspect = (record: Found) => Promise<void>;

export const maxReportedIds = 100;
/** A slow schema must not hold up the process, and with it the renewal of its locks. */
const maxBusyMs = 20;
const firstBatch = 15;
export const maxBatch = 240;
const keysPerListing = 1_000;
/** An import starts each TTL when it writes that key, so a record and its entries can differ slightly. */
const maxTtlSkewMs = 5_000;
const isSameTtl = (a: number, b: number): boolean => a < 0 === b < 0 && Math.abs(a - b) <= maxTtlSkewMs;

/** One call of `sync` or `verify`. */
export class Pass {
  readonly engine: Engine;
  readonly table: AnyDefinition;
  readonly options: CallOptions;
  readonly #onProgress: PassOptions['onProgress'];
  #recordsSoFar = 0;

  constructor(engine: Engine, table: AnyDefinition, method: string, options: PassOptions, ...names: string[]) {
    checkOptions(method, options, ...names, 'onProgress');
    const { signal, timeoutMs, onProgress } = options;
    if (onProgress !== undefined && typeof onProgress !== 'function')
      throw argumentError('onProgress', 'a function', onProgress);
    this.engine = engine;
    this.table = table;
    this.options = { signal, timeoutMs };
    this.#onProgress = onProgress;
  }

  run<R>(operation: Operation<R>): Promise<R> {
    return inTransaction(this.engine, this.table, operation, this.options);
  }

  /**
   * The keys that exist now. Writers index later records themselves, and might add them faster than they are read.
   * Each page is from a snapshot that has the indexes, so a lagging node cannot hide an older record.
   */
  async *#keysUnder(prefix: string, indexes: readonly Index[]): AsyncGenerator<string> {
    const list = (options: ListOptions) =>
      this.run(async (access) => {
        await requireIndexes(access, indexes);
        const keys: string[] = [];
        for await (const key of new Keys(access.target, prefix, textCodec).keys('', options)) keys.push(key);
        return keys;
      });
    const [last] = await list({ reverse: true, limit: 1 });
    for (let after: string | undefined; last !== undefined; ) {
      const keys = await list({ after, limit: keysPerListing });
      yield* keys;
      after = keys.at(-1);
      if (after === undefined || Buffer.from(after).compare(Buffer.from(last)) >= 0) return;
    }
  }

  /** Runs `work` on the keys under a prefix. A batch shrinks if it conflicts, or is too large or too slow. */
  async *batches<R>(prefix: string, indexes: readonly Index[], work: (access: Access, keys: string[]) => Promise<R>) {
    const listing = this.#keysUnder(prefix, indexes);
    const keys: string[] = [];
    for (let size = firstBatch; ; ) {
      while (keys.length < size) {
        const key = await listing.next();
        if (key.done) break;
        keys.push(key.value);
      }
      if (keys.length === 0) return;
      let tries = 0;
      const done = await this.run(async (access) => {
        if (tries++ > 0) size = Math.ceil(size / 4);
        const batch = keys.slice(0, size);
        await requireIndexes(access, indexes);
        return { result: await work(access, batch), count: batch.length };
      }).catch((error: unknown) => {
        if (size === 1 || !hasCode(error, 'too-large', 'timeout', 'conflict')) throw error;
      });
      size = done ? Math.min(2 * size, maxBatch) : Math.ceil(size / 4);
      if (!done) continue;
      keys.splice(0, done.count);
      yield done.result;
    }
  }

  /**
   * Finds the entries that records lack, and writes them unless it only counts. A build throws at a bad record.
   * `inspect` gets each record once, outside the transaction.
   */
  async addEntries(indexes: readonly Index[], mode: 'build' | 'repair' | 'count', inspect: Inspect) {
    const total = { records: 0, missing: 0, invalid: [] as string[] };
    const work = (access: Access, ids: string[]) => addEntriesOf(access, ids, indexes, mode);
    for await (const { records, missing, invalid, objects } of this.batches(
      recordKey(this.table.name),
      indexes,
      work,
    )) {
      total.records += records;
      total.missing += missing;
      total.invalid.push(...[...invalid].slice(0, maxReportedIds - total.invalid.length));
      await this.#inspectAll(objects, inspect);
      this.#recordsSoFar += records;
      this.#onProgress?.({ records: this.#recordsSoFar });
    }
    return total;
  }

  async #inspectAll(records: readonly Found[], inspect: Inspect): Promise<void> {
    const { engine } = this;
    const { signal } = this.options;
    const calls: Promise<void>[] = [];
    let pausedAtMs = engine.now();
    for (const record of records) {
      if (signal?.aborted) break;
      calls.push(inspect(record));
      calls.at(-1)!.catch(() => {});
      if (engine.now() - pausedAtMs < maxBusyMs) continue;
      await new Promise<void>((resolve) => engine.afterInput(resolve));
      pausedAtMs = engine.now();
    }
    const untilAborted = () => ({ signal, timeoutMs: Number.POSITIVE_INFINITY });
    await new Access(engine, engine, this.table, untilAborted).inTime(Promise.all(calls));
  }
}

async function requireIndexes(access: Access, indexes: readonly Index[]): Promise<void> {
  const tokens = (await access.catalog())?.indexes.map(({ token }) => token);
  const dropped = indexes.find(({ token }) => !tokens?.includes(token));
  if (dropped) throw notBuilt(access.table, `${describeIndex(dropped.name, dropped)}, which was just dropped,`);
}

async function addEntriesOf(access: Access, ids: string[], indexes: readonly Index[], mode: string) {
  const { table } = access;
  const records = await access.read(ids.map((id) => recordKey(table.name, id)));
  const invalid = new Set<string>();
  const objects: Found[] = [];
  const wanted: { id: string; entry: IndexEntry; ttlMs: number }[] = [];
  for (const [at, stored] of records.entries()) {
    if (!stored) continue;
    const [id, record] = [ids[at]!, objectIn(stored.text)];
    if (record?.id !== id) invalid.add(id);
    else objects.push({ id, fields: record });
    for (const index of indexes) {
      const entry = entryOf(table.name, index, id, record);
      if (entry) wanted.push({ id, entry, ttlMs: stored.ttlMs });
      else if (mode === 'build') throw unindexable(table, index, id, record);
      else invalid.add(id);
    }
  }
  const found = await access.read(wanted.map(({ entry }) => entry.key));
  const written = new Map<string, string>();
  for (const [at, { id, entry, ttlMs }] of wanted.entries()) {
    const owner = written.get(entry.key) ?? found[at]?.text;
    if (owner === undefined || (owner === id && !isSameTtl(found[at]!.ttlMs, ttlMs))) {
      written.set(entry.key, id);
      if (mode !== 'count') writeEntry(access, entry, id, ttlMs < 0 ? [] : ['KEEPTTL']);
    } else if (owner !== id && mode === 'build') throw duplicate(table, entry.index, owner, id);
    else if (owner !== id) invalid.add(id);
  }
  return { records: records.filter(Boolean).length, missing: written.size, invalid, objects };
}
