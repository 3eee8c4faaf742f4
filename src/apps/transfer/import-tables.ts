/**
 * The tables of an import. Records are written through the cluster's catalog, and entries are computed, never copied.
 *
 * A source has no order, so all keys in the form of a table's wait in a spool until it has ended. If neither side has
 * a catalog for them, they are ordinary keys.
 */

import { isUtf8 } from 'node:buffer';
import type { Engine } from '../../client/core/engine.js';
import { hasCode } from '../../client/core/errors.js';
import { hasShape } from '../../client/tables/definition.js';
import { catalogKey, indexesIn, objectIn, recordKey } from '../../client/tables/layout.js';
import { adoptCatalog, dropIfEmpty, sweepEntries } from '../../client/tables/lifecycle.js';
import { Load } from '../../client/tables/load/load.js';
import type { RecordWrite, Step } from '../../client/tables/load/plan.js';
import { definitionOf, isCatalog, storedCatalog, tableKeyOf } from '../../client/tables/open.js';
import { describeIndex } from '../../client/tables/problems.js';
import { verify } from '../../client/tables/verify.js';
import { toLatin1 } from '../../shared/base/latin1.js';
import { CliError, printable, printNotice } from '../terminal/report.js';
import { displayKey, type ImportStats } from './import-stats.js';
import { storedBytes } from './memory-estimate.js';
import { Backlog, newScratch } from './scratch.js';
import { type Args, type Item, type Part, reasons, type Skip, type Source } from './source.js';

type Entry = Item | Part | Skip;

interface Host {
  readonly options: { readonly db?: number; readonly dryRun?: boolean; readonly ifAbsent?: boolean };
  readonly stats: ImportStats;
  connect(database: number): Promise<Engine>;
  /** Tells `--delete-extra` of a key of the source. */
  spare(database: number, key: string, skipped: string | undefined): void;
  ttlMs(expiresMs: number): number;
}

interface Table {
  readonly name: string;
  readonly engine: Engine;
  readonly load: Load;
  /** Whether the table had invalid records before the import, which may have corrected them. */
  readonly wasInvalid: boolean;
  /** Whether `--delete-extra` has found that the source lacks the catalog. */
  isExtra?: true;
}

const isAscii = (bytes: string): boolean => !/[\x80-\xff]/.test(bytes);
const isText = (bytes: string): boolean => isAscii(bytes) || isUtf8(Buffer.from(bytes, 'latin1'));
const textOf = (bytes: string): string => (isAscii(bytes) ? bytes : Buffer.from(bytes, 'latin1').toString());
const placeOf = (database: number, key: string): string => `${database} ${key.slice(0, key.indexOf('#'))}`;

const looksLikeRecord = (item: Entry): boolean =>
  'value' in item && objectIn(item.value)?.id === tableKeyOf(item.key)!.rest;

export const describeRefusal = (name: string, id: string, reason: string | undefined): string =>
  printable(`the table ${name} refuses the record ${JSON.stringify(id)}, which ${reason}`);

export function describeLoad(name: string, { counts }: Load, isDryRun = false): string {
  const parts = Object.entries(counts).filter(([kind, count]) => count > 0 && kind !== 'absent');
  const text = parts.map(([kind, count]) => `${count.toLocaleString('en')} ${kind}`).join(', ') || 'no records';
  return `table ${printable(name)}${isDryRun ? ' (dry run)' : ''}: ${text}\n`;
}

/** A user who may not read the catalog cannot even tell whether the keys belong to a table. */
const explainDenial =
  (name: string) =>
  (error: Error): never => {
    if (!hasCode(error, 'denied')) throw error;
    const cause = `the user may not maintain a table under ${name}# (${error.message})`;
    throw new CliError(printable(`${cause}; grant that, or pass --raw to copy its keys as they are`));
  };

/** Resolves with whether all records are valid. */
async function repair(engine: Engine, name: string): Promise<boolean> {
  await sweepEntries(engine, name);
  return (await verify(engine, definitionOf(name), { repair: true })).invalid.length === 0;
}

export class TableImport {
  refused = 0;
  hasBegun = false;
  readonly #host: Host;
  /** The source's catalogs, and the open tables, by database and name. */
  readonly #catalogs = new Map<string, string>();
  readonly #tables = new Map<string, Table>();
  #hasWarnedOfOrphan = false;
  readonly #engines = new Map<number, Promise<Engine>>();

  constructor(host: Host) {
    this.#host = host;
  }

  get report(): string {
    const { dryRun } = this.#host.options;
    return [...this.#tables.values()].map(({ name, load }) => describeLoad(name, load, dryRun)).join('');
  }

  /** Writes the tables of a source, and yields its other keys. */
  async *divert(source: Source): Source {
    const backlog = new Backlog<Entry>();
    for await (const piece of source) yield piece.filter((item) => !this.#hold(item, backlog));
    for (const piece of backlog.pieces()) {
      const tables = await this.#tablesOf(piece);
      const writes = new Map<Table, RecordWrite[]>();
      for (const [at, table] of tables.entries()) {
        const write = table && this.#writeOf(table, piece[at]!);
        if (write) (writes.get(table) ?? writes.set(table, []).get(table)!).push(write);
      }
      await Promise.all([...writes].map(([{ name, load }, batch]) => load.write(batch).catch(explainDenial(name))));
      const others = piece.filter((_, at) => !tables[at]);
      const orphan = !this.#hasWarnedOfOrphan && others.find(looksLikeRecord);
      if (orphan) {
        this.#hasWarnedOfOrphan = true;
        printNotice(
          `${displayKey(orphan.key)} looks like a record, but neither side has the catalog of its table; ` +
            'import that key too, or let sync() of the program build the indexes',
        );
      }
      yield others;
    }
  }

  /** An entry is never extra by itself: it goes with its record. */
  async withoutEntries(database: number, keys: Args): Promise<Args> {
    const tables = await this.#tablesOf(keys.map((key) => ({ database, key })));
    return keys.filter((key, at) => !tables[at] || tableKeyOf(key)!.kind !== 'entry');
  }

  /** Deletes the records among these keys, and returns the keys that belong to no table. */
  async deleteExtra(database: number, keys: Args): Promise<Args> {
    const tables = await this.#tablesOf(keys.map((key) => ({ database, key })));
    for (const table of new Set(tables)) {
      if (!table) continue;
      const own = keys.filter((_, at) => tables[at] === table).map((key) => tableKeyOf(textOf(key))!);
      if (own.some(({ kind }) => kind === 'catalog')) table.isExtra = true;
      const deletions = own.filter(({ kind }) => kind === 'record').map(({ rest }) => ({ id: rest }));
      await table.load.write(deletions).catch(explainDenial(table.name));
    }
    return keys.filter((_, at) => !tables[at]);
  }

  /** Call it after `deleteExtra`, because an extra record may hold a unique value of the source. */
  async finish(): Promise<void> {
    const { options, stats } = this.#host;
    for (const { name, engine, load, wasInvalid, isExtra } of this.#tables.values()) {
      await load.finish().catch(explainDenial(name));
      if (wasInvalid && !(await repair(engine, name)))
        stats.reportProblem(`the table ${printable(name)} has invalid records`, 'see "distributed table verify"');
      if (isExtra && (options.dryRun || (await dropIfEmpty(engine, name))))
        stats.deleted.add(toLatin1(catalogKey(name)));
    }
  }

  async close(): Promise<void> {
    await Promise.allSettled([...this.#engines.values()].map(async (engine) => (await engine).close()));
  }

  #databaseOf({ database }: Pick<Item, 'database'>): number {
    return this.#host.options.db ?? database ?? 0;
  }

  #hold(item: Entry, backlog: Backlog<Entry>): boolean {
    const kind = tableKeyOf(item.key)?.kind;
    if (!kind || !isText(item.key)) return false;
    const place = placeOf(this.#databaseOf(item), item.key);
    if (kind === 'catalog' && 'value' in item && isCatalog(item.value)) this.#catalogs.set(place, textOf(item.value));
    backlog.add(item);
    return true;
  }

  async #tablesOf(items: readonly Pick<Item, 'database' | 'key'>[]): Promise<(Table | undefined)[]> {
    const opening = new Map<string, Promise<void>>();
    const places = items.map(({ key, database = 0 }) => {
      if (!tableKeyOf(key) || !isText(key)) return '';
      const target = this.#databaseOf({ database });
      const place = placeOf(target, key);
      const name = textOf(tableKeyOf(key)!.name);
      if (!this.#tables.has(place) && !opening.has(place))
        opening.set(place, this.#open(place, target, name).catch(explainDenial(name)));
      return place;
    });
    await Promise.all(opening.values());
    return places.map((place) => this.#tables.get(place));
  }

  async #open(place: string, database: number, name: string): Promise<void> {
    const { options, stats } = this.#host;
    if (!this.#engines.has(database)) this.#engines.set(database, this.#host.connect(database));
    const engine = await this.#engines.get(database)!;
    const given = this.#catalogs.get(place);
    const stored = await storedCatalog(engine, name);
    if (!given && !stored) return;
    // The source's records need not satisfy an index that was still being built.
    const wanted = given ? indexesIn(name, given).filter(({ ready }) => ready) : [];
    const indexes = stored ? indexesIn(name, stored) : wanted;
    const load = new Load(engine, name, {
      ifExists: options.ifAbsent ? 'keep' : 'replace',
      dryRunWith: options.dryRun ? indexes : undefined,
      newScratch,
      onOutcome: (step) => this.#count(name, step, 1 + indexes.length),
    });
    this.hasBegun = !options.dryRun;
    if (given && !options.dryRun) await adoptCatalog(engine, name, wanted);
    // The repair comes first, because a missing claim would let a duplicate in.
    const wasInvalid = Boolean(given && stored && !options.dryRun && !(await repair(engine, name)));
    this.#tables.set(place, { name, engine, load, wasInvalid });
    if (given) stats[stored ? 'kept' : 'copied']++;
    for (const index of wanted.filter((one) => !indexes.some((other) => hasShape(one, other))))
      stats.reportProblem(
        printable(`the table ${name} lacks ${describeIndex(index.name, index)}`),
        'only the source has it; sync() of a program that declares it builds it',
      );
  }

  #writeOf({ name, engine }: Table, item: Entry): RecordWrite | undefined {
    const { kind, rest } = tableKeyOf(item.key)!;
    if (kind === 'entry' || ('rows' in item && !item.isFirst)) return undefined;
    const isExpired = 'expiresMs' in item && item.expiresMs !== undefined && item.expiresMs <= Date.now();
    const skipped = 'skipped' in item ? item.skipped : isExpired ? reasons.expired : undefined;
    this.#host.spare(this.#databaseOf(item), item.key, skipped);
    if (kind === 'catalog') return undefined;
    if (skipped !== undefined) return void this.#host.stats.skip({ key: item.key, skipped });
    if (!('value' in item) || !isText(item.value)) return void this.#refuse(name, textOf(rest), 'is not JSON');
    const { value, expiresMs } = item;
    const deadlineMs = expiresMs === undefined ? undefined : engine.now() + this.#host.ttlMs(expiresMs);
    return { id: textOf(rest), text: textOf(value), deadlineMs };
  }

  /** A record counts with its entries, so that the total equals that of the export. */
  #count(name: string, { write, outcome, reason, written }: Step, keys: number): void {
    const { options, stats } = this.#host;
    if (outcome === 'refused') this.#refuse(name, write.id, reason);
    if (outcome === 'kept') stats.kept += keys;
    if (outcome === 'deleted') for (let n = 0; n < keys; n++) stats.deleted.add(toLatin1(recordKey(name, write.id)));
    if (outcome === 'replaced') stats.overwritten += keys;
    if (outcome !== 'added' && outcome !== 'replaced') return;
    stats.copied += keys;
    if (!options.dryRun) return;
    stats.storedBytes += storedBytes({ key: recordKey(name, write.id), value: write.text!, expiresMs: undefined });
    for (const { key } of written) stats.storedBytes += storedBytes({ key, value: write.id, expiresMs: undefined });
  }

  #refuse(name: string, id: string, reason: string | undefined): void {
    this.refused++;
    this.#host.stats.skip({ key: toLatin1(recordKey(name, id)), skipped: 'that a table refuses' });
    printNotice(describeRefusal(name, id, reason));
  }
}
