/**
 * Writes many records of a table by its catalog alone.
 *
 * Invariant: each commit has whole records with all their entries, and depends on the catalog and on every key that
 * its plan has read or assumed. So a load may end anywhere, and may run beside writers and `sync`.
 */
import type { Engine } from '../../core/engine.js';
import { hasCode } from '../../core/errors.js';
import { Access } from '../access.js';
import type { AnyDefinition } from '../definition.js';
import { refuseIfEvictable } from '../eviction.js';
import { catalogKey, type Index, recordKey } from '../layout.js';
import { definitionOf, noTable } from '../open.js';
import { inTransaction } from '../run.js';
import { writeEntry } from '../write.js';
import { Duplicates, type Scratch } from './duplicates.js';
import { type IfExists, isWriting, planLoad, type Read, type RecordWrite, type Step } from './plan.js';

export interface LoadOptions {
  readonly ifExists: IfExists;
  /** Whether a replaced record keeps its TTL, unless its write has a deadline. */
  readonly keepsTtls?: boolean | undefined;
  /** Makes this a dry run, on a table with these indexes. */
  readonly dryRunWith?: readonly Index[] | undefined;
  /** Creates a map for what grows with the input. By default, that is in memory. */
  readonly newScratch?: () => Scratch;
  /** Called with the final outcome of each write. */
  readonly onOutcome?: (step: Step) => void;
}

type Effect = readonly [key: string, value?: string | undefined, ttlMs?: number | undefined];

interface AtomicPlan {
  /** The command with its conditions. */
  readonly args: string[];
  readonly steps: Step[];
}

const batchRecords = 1_000;
const batchBytes = 512 * 1024;
/** After a conflict, a batch of this size runs in a transaction, which gets its turn on a contended key. */
const transactionRecords = 16;

export class Load {
  readonly counts = { added: 0, replaced: 0, kept: 0, deleted: 0, absent: 0, refused: 0 };
  readonly #engine: Engine;
  readonly #table: AnyDefinition;
  readonly #options: LoadOptions;
  readonly #waiting: Duplicates;
  /** The records and claims that a dry run would have changed. */
  readonly #pretended: Scratch;
  /** Whether the last batch had only new records. Then the next one reads nothing, and its ATOMIC checks that. */
  #expectsNew = false;

  constructor(engine: Engine, name: string, options: LoadOptions) {
    this.#engine = engine;
    this.#table = definitionOf(name);
    this.#options = options;
    const { newScratch = () => new Map() } = options;
    this.#waiting = new Duplicates(newScratch());
    this.#pretended = newScratch();
  }

  /** Plans each batch while the one before commits. Only one is sent at a time, so the first of two duplicates wins. */
  async write(writes: Iterable<RecordWrite>): Promise<void> {
    const batches = batchesOf(writes);
    const prepareNext = async () => {
      // The previous batch must leave first.
      await this.#nextTurn();
      const { value: batch } = batches.next();
      const plansAhead = batch && this.#expectsNew && !this.#options.dryRunWith;
      return { batch, plan: plansAhead ? await this.#planAtomic(batch) : undefined };
    };
    for (let next = await prepareNext(); next.batch; ) {
      const writing = this.#writeBatch(next.batch, false, next.plan);
      // If the next batch cannot be read, the counts must still include this one.
      [, next] = await Promise.all([writing, prepareNext().finally(() => writing)]);
    }
  }

  #nextTurn(): Promise<void> {
    return new Promise((resolve) => this.#engine.afterInput(resolve));
  }

  /** Tries the duplicates again, together with those that they wait for, and refuses the rest. */
  async finish(): Promise<void> {
    for (let before = Number.POSITIVE_INFINITY; this.#waiting.size < before; ) {
      before = this.#waiting.size;
      for (const batch of this.#waiting.batches()) await this.#writeBatch(batch, true);
    }
    for (const duplicate of this.#waiting.values()) {
      this.#count({ ...duplicate, outcome: 'refused', removed: [], written: [] });
      // The caller prints each refusal, and its output needs a turn.
      if (this.counts.refused % batchRecords === 0) await this.#nextTurn();
    }
  }

  #count(step: Step): void {
    this.counts[step.outcome]++;
    this.#options.onOutcome?.(step);
  }

  async #writeBatch(writes: readonly RecordWrite[], staysTogether = false, early?: AtomicPlan): Promise<void> {
    let steps: Step[] | undefined;
    try {
      steps = await (this.#options.dryRunWith ? this.#pretend(writes) : this.#atomically(writes, early));
      if (staysTogether || writes.length <= transactionRecords) steps ??= await this.#inTransaction(writes);
    } catch (error) {
      if (writes.length === 1 || !hasCode(error, 'too-large', 'conflict')) throw error;
    }
    this.#expectsNew = steps?.every(({ outcome }) => outcome === 'added') ?? false;
    if (!steps) {
      await this.#writeBatch(writes.slice(0, writes.length >> 1));
      return this.#writeBatch(writes.slice(writes.length >> 1));
    }
    for (const step of steps) {
      // Only a load that replaces records can free a value.
      if (step.owners && this.#options.ifExists === 'replace') this.#waiting.set(step);
      else {
        this.#waiting.delete(step.write.id);
        this.#count(step);
      }
    }
  }

  async #planAtomic(writes: readonly RecordWrite[]): Promise<AtomicPlan | undefined> {
    const { name } = this.#table;
    const access = new Access(this.#engine, this.#engine, this.#table, () => ({ timeoutMs: this.#engine.timeoutMs }));
    const catalog = (this.#expectsNew && access.guess) || (await access.catalog());
    if (!catalog) return undefined;
    if (writes.some(({ text }) => text !== undefined)) await access.checkDurable(catalog);
    const args = ['ATOMIC', 'IFREV', catalogKey(name), `${catalog.revision}`];
    const steps = await this.#plan(catalog.indexes, writes, async (keys) => {
      const found = this.#expectsNew ? [] : await access.read(keys);
      for (const [at, key] of keys.entries()) args.push('IFREV', key, `${found[at]?.revision ?? 0}`);
      return found;
    });
    return { args, steps };
  }

  /** Resolves with undefined after a conflict. */
  async #atomically(writes: readonly RecordWrite[], early?: AtomicPlan): Promise<Step[] | undefined> {
    const plan = (this.#expectsNew && early) || (await this.#planAtomic(writes));
    if (!plan) return undefined;
    const { args, steps } = plan;
    // ATOMIC cannot copy a deadline.
    if (steps.some((step) => this.#keepsTtl(step))) return this.#inTransaction(writes);
    for (const [key, value, ttlMs] of effectsOf(this.#table.name, steps, this.#engine.now()))
      if (value === undefined) args.push('DEL', key);
      else if (ttlMs === undefined) args.push('SET', key, value);
      else args.push('SETPX', key, value, `${ttlMs}`);
    return 'failed' in ((await this.#engine.write(args)) as object) ? undefined : steps;
  }

  #inTransaction(writes: readonly RecordWrite[]): Promise<Step[]> {
    const { name } = this.#table;
    const operation = async (access: Access) => {
      const catalog = await access.catalog();
      if (!catalog) throw noTable(name);
      const steps = await this.#plan(catalog.indexes, writes, (keys) => access.read(keys));
      const keeping = new Set(steps.filter((step) => this.#keepsTtl(step)));
      for (const [key, value, ttlMs] of effectsOf(name, steps, this.#engine.now(), keeping))
        access.write(
          key,
          value === undefined ? ['DEL', key] : ['SET', key, value, ...(ttlMs ? ['PX', `${ttlMs}`] : [])],
        );
      for (const { write, written } of keeping) {
        access.write(recordKey(name, write.id), ['SET', recordKey(name, write.id), write.text!, 'KEEPTTL']);
        for (const entry of written) writeEntry(access, entry, write.id, ['KEEPTTL']);
      }
      return steps;
    };
    return inTransaction(this.#engine, this.#table, operation, {});
  }

  #keepsTtl({ outcome, hadTtl, write }: Step): boolean {
    return outcome === 'replaced' && hadTtl === true && write.deadlineMs === undefined && !!this.#options.keepsTtls;
  }

  async #pretend(writes: readonly RecordWrite[]): Promise<Step[]> {
    await refuseIfEvictable(this.#engine, this.#table.name);
    const steps = await this.#plan(this.#options.dryRunWith!, writes, async (keys) => {
      const found = await new Access(this.#engine, this.#engine, this.#table).read(keys);
      const texts = keys.map((key, at) => this.#pretended.get(key) ?? found[at]?.text);
      return texts.map((text) => (text ? { text, ttlMs: -1 } : undefined));
    });
    const withClaims = steps.map((step) => ({ ...step, written: step.written.filter(({ isClaim }) => isClaim) }));
    for (const [key, value] of effectsOf(this.#table.name, withClaims, 0)) this.#pretended.set(key, value ?? '');
    return steps;
  }

  #plan(indexes: readonly Index[], writes: readonly RecordWrite[], read: Read): Promise<Step[]> {
    return planLoad(this.#table.name, indexes, writes, this.#options.ifExists, read);
  }
}

/** The ids of a batch are distinct. */
function* batchesOf(writes: Iterable<RecordWrite>): Generator<RecordWrite[], undefined> {
  const batch = new Map<string, RecordWrite>();
  let bytes = 0;
  for (const write of writes) {
    if (batch.has(write.id) || batch.size === batchRecords || bytes > batchBytes) {
      yield [...batch.values()];
      batch.clear();
      bytes = 0;
    }
    batch.set(write.id, write);
    bytes += write.text?.length ?? 0;
  }
  if (batch.size > 0) yield [...batch.values()];
}

/** Old entries are deleted first, because another record of the batch may take their keys. `except` only deletes. */
function effectsOf(name: string, steps: readonly Step[], nowMs: number, except?: ReadonlySet<Step>): Effect[] {
  const writing = steps.filter(isWriting);
  const effects = writing.flatMap(({ removed }) => removed.map(({ key }): Effect => [key]));
  for (const { write, written } of writing.filter((step) => !except?.has(step))) {
    const ttlMs = write.deadlineMs === undefined ? undefined : Math.max(1, Math.ceil(write.deadlineMs - nowMs));
    effects.push([recordKey(name, write.id), write.text, ttlMs]);
    for (const { key } of written) effects.push([key, write.id, ttlMs]);
  }
  return effects;
}
