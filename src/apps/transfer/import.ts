/**
 * Runs `distributed import`: writes the keys of a source to a cluster, and counts what it copied and skipped.
 *
 * Keys go in batches of plain SETs on a pipeline per database, while the source reads on. A SET can be repeated, so
 * after a lost node or an election the rest of the batch is sent again, in its order, and an import that was killed is
 * simply run again. A key counts as copied when its write is acknowledged.
 *
 * The commands that add to a collection cannot be repeated. They follow the SETs of their batch in a retry session, so
 * that each happens once and in order. A DEL precedes them, so the import as a whole can be repeated.
 * A collection that the source does not complete is deleted: a part of it must not pass for the whole.
 *
 * The keys of tables go through their table (import-tables.ts).
 *
 * A command with a large value goes alone (large-writes.ts), after those before it.
 *
 * An EXISTS before each batch counts the keys that it overwrites. A dry run sends only that, and a STATUS.
 *
 * With `--if-absent`, strings go as SET NX. A collection is built under a temporary name and published by RENAMENX, so
 * that a killed import leaves no half collection for the next import to keep. The next import reuses the temporary
 * name, which removes the leftover.
 */
import type { Address } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { Engine } from '../../client/core/engine.js';
import { DistributedError, replyOf } from '../../client/core/errors.js';
import type { Failure } from '../../client/core/greeting.js';
import { Members } from '../../client/core/members.js';
import { Pipeline } from '../../client/core/pipeline.js';
import { realPlatform } from '../../client/core/real-platform.js';
import type { Answer } from '../../client/core/reply.js';
import type { ErrorReply } from '../../client/error-reply.js';
import { declarations } from '../../client/history/pages.js';
import { defaultLimits } from '../../core/store/store.js';
import { isLockKey } from '../../shared/protocol/lock-keys.js';
import { CliError, printable, printNotice, reasonOf, refusal } from '../terminal/report.js';
import { bytesIn, commandsOf, split } from './collections.js';
import { type Consent, confirmDeletion } from './consent.js';
import { asTtl, type Expiry, expiryAtLeader } from './expiry.js';
import { ExtraKeys } from './extra-keys.js';
import { displayKey, ImportStats } from './import-stats.js';
import { TableImport } from './import-tables.js';
import { valueLimitOf, writeLarge } from './large-writes.js';
import { loadLibraries } from './libraries.js';
import { type MemoryStatus, storedBytes, whyNoFit } from './memory-estimate.js';
import { selfImportMessage } from './redis.js';
import {
  type Args,
  type Findings,
  type Item,
  isExpiring,
  type Origin,
  type Part,
  reasons,
  type Skip,
  type Source,
} from './source.js';
import { interruptible, pluralize, print, withProgress } from './streams.js';
import { warnOfFollowing } from './unfinished.js';
import { UnseenKeys } from './unseen-keys.js';

/** Maximum keys per batch: the number of unanswered commands that a node accepts per connection. */
const batchKeys = 4_096;
const batchBytes = 1024 ** 2;
/** The overhead charged per collection row, which limits a batch to `batchKeys` rows. */
const rowOverheadBytes = batchBytes / batchKeys;
/** The reply timeout. It is long because an abandoned node could still execute a SET later. */
const replyTimeoutMs = 30_000;
/** How long to repeat a batch while the cluster cannot take it. */
const timeoutMs = 30_000;
/** The longest TTL that SET takes: over 300 years. */
const maxTtlMs = 1e13;
/** How long a measurement of the leader's clock is used. The next leader may have another clock. */
const clockValidMs = 1_000;

const isFirstPart = (item: Item | Part | Skip): boolean => 'rows' in item && item.isFirst;

/**
 * The items that are written together. Invariant: a key in `writes` is not replaced again in the same batch. So all
 * strings, and then the DELs that start each collection, can be sent before any collection part.
 */
class Batch {
  readonly strings: Item[] = [];
  /** Collection parts, in order. A Skip deletes the parts of its collection that were already written. */
  readonly writes: (Part | Skip)[] = [];
  readonly #collections = new Set<string>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.strings.length + this.writes.length === 0;
  }

  accepts(item: Item | Part | Skip): boolean {
    if (('value' in item || isFirstPart(item)) && this.#collections.has(item.key)) return false;
    return this.strings.length + this.writes.length < batchKeys && this.#bytes < batchBytes;
  }

  /** The keys whose values this batch replaces. */
  get replaced(): string[] {
    return [...this.strings, ...this.writes.filter(isFirstPart)].map(({ key }) => key);
  }

  add(item: Item | Part | Skip): void {
    this.#bytes += isLarge(item) ? batchBytes : item.key.length;
    if ('value' in item) {
      this.strings.push(item);
      this.#bytes += item.value.length;
      return;
    }
    this.#collections.add(item.key);
    this.writes.push(item);
    if ('rows' in item) for (const row of item.rows) this.#bytes += bytesIn(row) + rowOverheadBytes;
  }
}

/** What happened to the earlier parts of an unfinished collection; undefined at the start of a key. */
type EarlierParts = 'written' | 'skipped' | undefined;

/** Whether an item has a value or an element of more than `maxBytes`. */
function exceeds(item: Item | Part | Skip, maxBytes: number): boolean {
  if (!('rows' in item)) return 'value' in item && item.value.length > maxBytes;
  // A stream entry is limited as a whole, excluding its id, with 64 extra bytes for a field name.
  const isLong = (row: Args) =>
    item.type === 'stream' && item.section === 'value' && bytesIn(row.slice(1)) + 4 * row.length > maxBytes + 64;
  return item.rows.some((row) => isLong(row) || row.some(({ length }) => length > maxBytes));
}

const isLarge = (item: Item | Part | Skip): boolean => exceeds(item, defaultLimits.maxValue);

const hasExpiringFields = (item: Item | Part | Skip): item is Part & { type: 'hash' } =>
  'rows' in item && item.type === 'hash' && item.rows.some(isExpiring);

const hasTtl = (write: Part | Skip): boolean =>
  'rows' in write && (write.expiresMs !== undefined || hasExpiringFields(write));

/** Why an item cannot be copied, or undefined if it can. */
function skipReasonOf(item: Item | Part | Skip, maxBytes: number): string | undefined {
  if ('skipped' in item) return item.skipped;
  // A place that is put back has an older token than the holder's, and would be a second holder.
  if (isLockKey(item.key)) return reasons.lock;
  if (item.key.length > defaultLimits.maxKey) return reasons.longKey;
  if ('rows' in item && item.section !== 'value' && exceeds(item, defaultLimits.maxKey)) return reasons.longName;
  if (exceeds(item, maxBytes)) return 'value' in item ? reasons.longValue(maxBytes) : reasons.longElement(maxBytes);
  return item.expiresMs !== undefined && item.expiresMs <= Date.now() ? reasons.expired : undefined;
}

const ttlMs = (expiresMs: number, now: number): number => Math.min(Math.max(1, expiresMs - now), maxTtlMs);

function commandsFor(write: Part | Skip, expiry: Expiry): Args[] {
  if ('skipped' in write) return [['DEL', write.key]];
  const { key, isLast, expiresMs } = write;
  // Set the TTL only with the last part. Otherwise the key could expire midway, and later parts would recreate it.
  if (!isLast || expiresMs === undefined) return commandsOf(write, expiry);
  const [unit, time] = expiry(Math.min(expiresMs, Date.now() + maxTtlMs));
  return [...commandsOf(write, expiry), [unit === 'PX' ? 'PEXPIRE' : 'PEXPIREAT', key, time]];
}

/** The name under which `--if-absent` builds a collection. It starts with the key, so prefix permissions cover it. */
const temporaryName = (key: string): string => `${key}\0distributed:importing`;

function refusePartial(reason: string): never {
  throw new CliError(`--delete-extra needs all keys of the source, but ${reason}; leave the flag out`);
}

export interface ImportOptions extends Consent {
  /** The target database for all keys. By default, each key keeps its source database. */
  readonly db?: number;
  readonly allDatabases?: boolean;
  /** The source is a running Redis, which may have deleted keys since an earlier import. */
  readonly isLive?: boolean;
  /** True for a dry run of `--follow`. */
  readonly follow?: boolean;
  /** Reads and counts, but writes nothing. */
  readonly dryRun?: boolean;
  /** Fails at the end if the copy is not exact. Everything that can be copied is still copied. */
  readonly strict?: boolean;
  /** After a complete copy, deletes the keys that the source lacks. */
  readonly deleteExtra?: boolean;
  /** Leaves each key that exists as it is. */
  readonly ifAbsent?: boolean;
  /** Copies the keys of tables like any others. */
  readonly raw?: boolean;
  /** The source is the output of etcdctl, so etcd's clients are meant to see the keys. */
  readonly etcd?: boolean;
}

export async function importKeys(
  addresses: readonly Address[],
  open: (findings: Findings) => Promise<Source>,
  options: ImportOptions,
): Promise<ImportStats> {
  const importer = new Importer(addresses, options);
  const { stats, tables } = importer;
  const notes: string[] = [];
  const work = async (): Promise<void> => {
    const libraries = new Set<string>();
    const origin: Origin = {};
    const source = await open({
      reportProblem: stats.reportProblem,
      origin,
      libraries,
      ...(options.dryRun && { notes }),
      ...(options.deleteExtra && { refusePartial }),
    });
    const target = await importer.target();
    await refuseSelfImport(target, origin, options);
    if (!options.follow) await warnOfFollowing(target.members.addresses);
    const status = options.dryRun ? await target.status() : {};
    if (options.isLive && !options.deleteExtra && !options.ifAbsent) await warnOfExistingKeys(target, options);
    const unseen = options.etcd ? await unseenKeysIn(target) : undefined;
    const keys = unseen?.checking(source, options.db) ?? source;
    await withProgress(
      () => `importing: ${stats.counts}`,
      () => importer.copy(tables?.divert(keys) ?? keys),
    );
    for (const text of unseen?.notices() ?? []) printNotice(text);
    await loadLibraries(target.members.addresses, libraries, options.dryRun, options.ifAbsent);
    await importer.deleteExtra(origin);
    if (tables)
      await withProgress(
        () => 'checking tables',
        () => tables.finish(),
      );
    const onlyAdds = stats.overwritten + stats.kept + stats.deleted.count === 0 && stats.knowsOverwritten;
    const noFitReason = whyNoFit(stats.storedBytes, status, !onlyAdds);
    if (noFitReason) stats.reportProblem('the keys do not fit', noFitReason);
  };
  const interruptedMessage = (): string => `interrupted${importer.leftoversText || '; nothing was copied'}`;
  const workAndClose = () => work().finally(() => tables?.close());
  await interruptible(workAndClose, interruptedMessage, () => importer.settle()).catch((error: Error) => {
    throw importer.leftoversText === '' ? error : new CliError(`${error.message}${importer.leftoversText}`);
  });
  await print(stats.report + (tables?.report ?? '') + notes.join(''));
  if (tables?.refused)
    throw new CliError(
      `tables refuse ${pluralize(tables.refused, 'record')}; correct the causes above, and import again`,
    );
  // A following import copies changing keys again, so `rehearse` decides which keys would stop it.
  const failure = options.follow ? stats.firstProblem : stats.inexactReason;
  if (options.strict && failure) throw new CliError(`${failure}; pass --no-strict to accept that`);
  return stats;
}

/** Undefined if the cluster does not list its histories to this user. */
async function unseenKeysIn(target: Target): Promise<UnseenKeys | undefined> {
  const engine = target.newEngine();
  const declared = await declarations(engine.read.bind(engine))
    .catch((error: DistributedError) => void refusalIn(error))
    .finally(() => engine.close());
  return declared && new UnseenKeys(declared);
}

/** Refuses to import a database into itself, which would delete collections while they are being read. */
async function refuseSelfImport(
  target: Target,
  { cluster, database }: Origin,
  { db = 0 }: ImportOptions,
): Promise<void> {
  if (cluster !== undefined && (database ?? db) === db && cluster === `${(await target.status()).cluster}`)
    throw new CliError(selfImportMessage);
}

/**
 * Warns if the target already has keys. This is no error, because the masters of a Redis Cluster are
 * imported one after another into the same database.
 */
async function warnOfExistingKeys(target: Target, { allDatabases, db = 0 }: ImportOptions): Promise<void> {
  const total = allDatabases ? (await target.status()).keys : undefined;
  const count = total ?? (await target.size());
  if (count === 0) return;
  const targetName = total === undefined ? `database ${db}` : 'the cluster';
  printNotice(
    `${targetName} already has ${pluralize(count, 'key')}. If an earlier import wrote them, keys that Redis has deleted ` +
      'since then remain here; --delete-extra deletes all keys that Redis lacks',
  );
}

class Importer {
  readonly stats: ImportStats;
  readonly tables: TableImport | undefined;
  readonly #addresses: readonly Address[];
  readonly #options: ImportOptions;
  readonly #targets = new Map<number, Target>();
  /** The write of the most recent batch. */
  #currentWrite = Promise.resolve();
  /** The result of `settle`. Once it is set, no new batch is started. */
  #settling: Promise<void> | undefined;
  /** The cluster's value size limit, fetched when the first large value arrives. */
  #valueBytes: number | undefined;
  readonly #extraKeys: ExtraKeys | undefined;
  /** Whether all of the source was read and written. An interrupted copy also ends without an error. */
  #isComplete = false;

  constructor(addresses: readonly Address[], options: ImportOptions) {
    this.stats = new ImportStats(options.dryRun === true);
    this.#addresses = addresses;
    this.#options = options;
    this.#extraKeys = options.deleteExtra ? new ExtraKeys() : undefined;
    if (options.raw || options.follow) return;
    this.tables = new TableImport({
      options,
      stats: this.stats,
      connect: async (database) => (await this.target(database)).newEngine(),
      spare: (database, key, skipped) => this.#extraKeys?.spare(database, key, skipped),
      ttlMs: (expiresMs) => ttlMs(expiresMs, Date.now()),
    });
  }

  /** A message suffix that says what an aborted import left in the cluster; empty if nothing. */
  get leftoversText(): string {
    const targets = [...this.#targets.values()];
    const isAnyInDoubt = this.tables?.hasBegun || targets.some(({ isInDoubt }) => isInDoubt);
    const [first, ...others] = targets.flatMap(({ incomplete }) => [...incomplete]);
    const moreKeysNote = others.length > 0 ? ` and ${others.length.toLocaleString('en')} more` : '';
    const incomplete =
      first === undefined
        ? ''
        : `; ${this.#options.ifAbsent ? 'the temporary copy of ' : ''}${displayKey(first)}${moreKeysNote} may be incomplete`;
    return `${incomplete}${this.stats.progress}` || (isAnyInDoubt ? '; some keys may have been copied' : '');
  }

  /** Returns the `Target` for a database. Connects on first use, to the members discovered so far. */
  async target(database = this.#options.db ?? 0): Promise<Target> {
    let target = this.#targets.get(database);
    if (target) return target;
    const [first] = this.#targets.values();
    target = new Target(first?.members.addresses ?? this.#addresses, database, this.stats, this.#options);
    this.#targets.set(database, target);
    await target.begin();
    return target;
  }

  async copy(source: Source): Promise<void> {
    try {
      for await (const [database, batch] of this.#batches(source)) {
        const target = await this.target(database);
        await this.#currentWrite;
        if (this.#settling) break;
        this.#currentWrite = target.write(batch);
        // Avoid an unhandled rejection: the next `await` of `#currentWrite` reports the failure.
        this.#currentWrite.catch(() => {});
      }
      await this.#currentWrite;
      this.#isComplete = !this.#settling;
    } finally {
      await this.settle();
    }
  }

  async deleteExtra(origin: Origin): Promise<void> {
    const [extraKeys, options] = [this.#extraKeys, this.#options];
    if (!extraKeys || !this.#isComplete) return;
    const { addresses } = (await this.target()).members;
    const progress = (): string =>
      `looking for keys that the source lacks: ${this.stats.deleted.count.toLocaleString('en')}`;
    const select = this.tables?.withoutEntries.bind(this.tables);
    await withProgress(progress, () => extraKeys.search(addresses, origin, options.allDatabases, select));
    if (options.ask && !options.dryRun)
      await confirmDeletion('--delete-extra', extraKeys.count(), extraKeys.total, options);
    await withProgress(progress, async () => {
      for (const [database, keys] of extraKeys.pages()) {
        const others = (await this.tables?.deleteExtra(database, keys)) ?? keys;
        for (const rows of split(others.map((key) => [key]))) await (await this.target(database)).delete(rows.flat());
      }
    });
  }

  /** Waits for the batch in flight, and deletes any collection that it leaves incomplete. */
  settle(): Promise<void> {
    const forEachTarget = async (step: (target: Target) => Promise<void>): Promise<void> => {
      for (const target of this.#targets.values()) await step(target);
    };
    this.#settling ??= this.#currentWrite
      .then(() => forEachTarget((target) => target.deleteIncomplete()))
      .finally(() => forEachTarget((target) => target.close()));
    return this.#settling;
  }

  async *#batches(source: Source): AsyncGenerator<readonly [database: number, batch: Batch]> {
    let earlierParts: EarlierParts;
    for await (const piece of source) {
      // Keep one batch per database, because an export interleaves the keys of all databases.
      const batches = new Map<number, Batch>();
      for (const item of piece) {
        const database = this.#options.db ?? item.database ?? 0;
        let batch = batches.get(database) ?? new Batch();
        if (!batch.accepts(item)) {
          yield [database, batch];
          batch = new Batch();
        }
        batches.set(database, batch);
        earlierParts = await this.#addOrSkip(batch, database, item, earlierParts);
      }
      yield* [...batches].filter(([, batch]) => !batch.isEmpty);
    }
  }

  /** Adds an item to the batch, unless the cluster cannot store it. Returns `earlier` for the next item. */
  async #addOrSkip(
    batch: Batch,
    database: number,
    item: Item | Part | Skip,
    earlierParts: EarlierParts,
  ): Promise<EarlierParts> {
    if (isLarge(item)) this.#valueBytes ??= await valueLimitOf((await this.target()).members.addresses);
    const skipped = skipReasonOf(item, this.#valueBytes ?? defaultLimits.maxValue);
    if (earlierParts === undefined) this.#extraKeys?.spare(database, item.key, skipped);
    const isWritten = skipped === undefined && earlierParts !== 'skipped';
    if (isWritten) {
      batch.add(item);
      if ('rows' in item) this.stats.inspect(item);
    } else if (skipped !== undefined && earlierParts !== 'skipped') {
      this.stats.skip({ key: item.key, skipped });
      if (earlierParts === 'written') batch.add({ key: item.key, skipped });
    }
    if (!('rows' in item) || item.isLast) return undefined;
    return isWritten ? 'written' : 'skipped';
  }
}

interface Status extends MemoryStatus {
  readonly cluster?: Buffer | null;
  readonly keys?: number;
}

/** Writes batches to one database. */
class Target {
  readonly #stats: ImportStats;
  readonly #options: ImportOptions;
  readonly members: Members;
  readonly #pipeline: Pipeline;
  /** The retry deadline of the pending calls; undefined if nothing has failed since the last result. */
  #deadlineMs: number | undefined;
  /** The client for collection writes, created for the first collection. */
  #engine: Engine | undefined;
  #clock: { readonly expiry: Expiry; readonly untilMs: number } | undefined;
  /** The collections of which some commands were sent, and not all are acknowledged. */
  readonly incomplete = new Set<string>();
  /** Whether SETs were sent whose outcome is not known. */
  isInDoubt = false;

  constructor(addresses: readonly Address[], database: number, stats: ImportStats, options: ImportOptions) {
    this.#stats = stats;
    this.#options = options;
    this.members = new Members({
      platform: realPlatform(Connection.open),
      addresses,
      database,
      staysWithCluster: true,
    });
    this.#pipeline = new Pipeline({
      members: this.members,
      timeoutMs: Number.POSITIVE_INFINITY,
      replyTimeoutMs: replyTimeoutMs,
      giveUp: (failure) => this.#giveUp(failure),
    });
  }

  /** Connects. Any reply shows that a node is there. */
  async begin(): Promise<void> {
    this.#deadlineMs = performance.now() + timeoutMs;
    await this.#send(() => 'PING').catch(refusalIn);
  }

  /** The reply to STATUS, or an empty object if the user lacks permission. */
  async status(): Promise<Status> {
    try {
      return (await this.#send(() => 'STATUS')) as MemoryStatus;
    } catch (error) {
      refusalIn(error as DistributedError);
      return {};
    }
  }

  /** The number of keys in the database, or 0 if the user may not ask. */
  async size(): Promise<number> {
    const reply = await this.#send(() => 'DBSIZE').then(Number, refusalIn);
    return typeof reply === 'number' ? reply : 0;
  }

  /** Decides when to stop retrying. Before first contact, only a starting or busy node is retried. */
  #giveUp(failure: Failure | readonly Failure[]): DistributedError | undefined {
    this.#deadlineMs ??= performance.now() + timeoutMs;
    const isLate = performance.now() > this.#deadlineMs;
    if (this.members.wasReached || 'address' in failure)
      return isLate
        ? new DistributedError('unreachable', `the cluster takes no writes: ${explain(failure)}`)
        : undefined;
    const mayRecover = !isLate && failure.some(({ isUnready }) => isUnready);
    return mayRecover ? undefined : new DistributedError('unreachable', explain(failure));
  }

  get #nodes(): readonly Address[] {
    return this.members.addresses.map((address) => ({ ...address, database: this.members.options.database }));
  }

  deleteIncomplete(): Promise<void> {
    return this.#writeCollections([...this.incomplete].map((key) => ({ key, skipped: reasons.gone })));
  }

  async close(): Promise<void> {
    await this.#engine?.close();
  }

  async write({ replaced, strings, writes }: Batch): Promise<void> {
    const { dryRun, ifAbsent } = this.#options;
    const existingCount = ifAbsent && !dryRun ? 0 : await this.#countExisting(replaced);
    if (dryRun) {
      this.#stats.copied += strings.length;
      for (const one of [...strings, ...writes]) if (!('skipped' in one)) this.#stats.storedBytes += storedBytes(one);
      for (const part of writes) if ('rows' in part && part.isLast) this.#stats.complete(part);
    } else {
      await this.#writeStrings(strings.filter((item) => !isLarge(item)));
      for (const item of strings.filter(isLarge)) await this.#writeLargeString(item);
      await this.#writeCollections(writes);
    }
    this.#stats[ifAbsent ? 'kept' : 'overwritten'] += existingCount;
    if (ifAbsent) this.#stats.copied -= existingCount;
  }

  async delete(keys: Args): Promise<void> {
    this.#deadlineMs = undefined;
    const line = () => `DEL ${keys.map(quoted).join(' ')}`;
    const errorReply = !this.#options.dryRun && (await this.#send(line).then(() => undefined, refusalIn));
    if (errorReply) throw new CliError(`cannot delete keys such as ${displayKey(keys[0]!)}: ${refusal(errorReply)}`);
    for (const key of keys) this.#stats.deleted.add(key);
  }

  /** Counts the keys that a batch overwrites. A duplicate within the batch counts too, as it would across batches. */
  async #countExisting(keys: readonly string[]): Promise<number> {
    if (keys.length === 0) return 0;
    const distinctKeys = [...new Set(keys)];
    this.#deadlineMs = undefined;
    const reply = await this.#send(() => `EXISTS ${distinctKeys.map(quoted).join(' ')}`).then(Number, refusalIn);
    if (typeof reply === 'number') return reply + keys.length - distinctKeys.length;
    // A user may have the permission to write keys, and not to read them.
    if (reply.code !== 'denied' || reply.subcode === 'no-login') throw new CliError(refusal(reply));
    this.#stats.knowsOverwritten = false;
    return 0;
  }

  async #expiry(engine: Engine): Promise<Expiry> {
    if (!this.#clock || this.#clock.untilMs < performance.now())
      this.#clock = { expiry: await expiryAtLeader(engine), untilMs: performance.now() + clockValidMs };
    return this.#clock.expiry;
  }

  newEngine(): Engine {
    return new Engine({
      platform: { ...realPlatform(Connection.open), warn: printNotice },
      addresses: this.members.addresses,
      database: this.members.options.database,
      timeoutMs: replyTimeoutMs + timeoutMs,
      extendsDeadlines: true,
    });
  }

  async #writeCollections(writes: readonly (Part | Skip)[]): Promise<void> {
    if (writes.length === 0) return;
    this.#engine ??= this.newEngine();
    const engine = this.#engine;
    const write = (args: Args) => engine.write(args.map((arg) => Buffer.from(arg, 'latin1')));
    const expiry = writes.some(hasTtl) ? await this.#expiry(engine) : asTtl;
    const { ifAbsent } = this.#options;
    const nameOf = (key: string): string => (ifAbsent ? temporaryName(key) : key);
    const commands = (one: Part | Skip): Args[] => commandsFor({ ...one, key: nameOf(one.key) }, expiry);
    const writeInTurn = async (one: Part | Skip): Promise<void> => {
      for (const args of commands(one)) await writeLarge(this.#nodes, args);
    };
    // Send all DELs first, because a node waits for a commit at each switch between DEL and a collection command.
    const deletions = writes.map((one) => isFirstPart(one) && write(['DEL', nameOf(one.key)]));
    const errorsByKey = new Map<string, Error>();
    const outcomes: Promise<unknown>[] = [];
    for (const [i, one] of writes.entries()) {
      this.incomplete.add(one.key);
      // A large part waits for all earlier writes. No part can overtake it, because it is the last in its batch.
      const writing = isLarge(one)
        ? Promise.all([deletions[i], ...outcomes]).then(() => writeInTurn(one))
        : Promise.all([deletions[i], ...commands(one).map(write)]);
      outcomes.push(writing.catch((error: Error) => error));
    }
    const completedCollections: Part[] = [];
    // Check the outcomes in order, because a collection is complete only if none of its earlier parts has failed.
    for (const [i, one] of writes.entries()) {
      const outcome = await outcomes[i];
      if (outcome instanceof Error && !errorsByKey.has(one.key)) errorsByKey.set(one.key, outcome);
      if (errorsByKey.has(one.key) || ('rows' in one && !one.isLast)) this.incomplete.add(one.key);
      else if (ifAbsent && 'rows' in one) completedCollections.push(one);
      else {
        this.incomplete.delete(one.key);
        if ('rows' in one) this.#stats.complete(one);
      }
    }
    await Promise.all(
      completedCollections.map((lastPart) =>
        this.#publish(lastPart, write).catch((error) => errorsByKey.set(lastPart.key, error)),
      ),
    );
    for (const [key, { message }] of errorsByKey)
      throw new CliError(`cannot write ${displayKey(key)}: ${printable(message)}`);
  }

  /** Renames a complete collection from its temporary name, unless the key exists. */
  async #publish(lastPart: Part, write: (args: Args) => Promise<unknown>): Promise<void> {
    const { key } = lastPart;
    const renameReply = await write(['RENAMENX', temporaryName(key), key]).then(Number, (error: Error) => {
      if (!/no such key/.test(error.message)) throw error;
    });
    if (renameReply === 0) await write(['DEL', temporaryName(key)]);
    this.incomplete.delete(key);
    if (renameReply === 0) this.#stats.kept++;
    else if (renameReply === 1) this.#stats.complete(lastPart);
    else
      this.#stats.skip({
        key,
        skipped: lastPart.expiresMs !== undefined || lastPart.type === 'hash' ? reasons.expired : reasons.replaced,
      });
  }

  async #writeStrings(items: readonly Item[]): Promise<void> {
    if (items.length === 0) return;
    this.isInDoubt = true;
    this.#deadlineMs = undefined;
    const condition = this.#options.ifAbsent ? ' NX' : '';
    const refusals = await Promise.all(
      items.map((item) => this.#send(() => setCommandFor(item) + condition).then(this.#countSet, refusalIn)),
    );
    this.isInDoubt = false;
    const first = refusals.findIndex(Boolean);
    if (first >= 0) throw new CliError(`cannot write ${displayKey(items[first]!.key)}: ${refusal(refusals[first]!)}`);
  }

  async #writeLargeString({ key, value, expiresMs }: Item): Promise<void> {
    const ttl = expiresMs === undefined ? [] : ['PX', `${ttlMs(expiresMs, Date.now())}`];
    this.isInDoubt = true;
    const condition = this.#options.ifAbsent ? ['NX'] : [];
    await writeLarge(this.#nodes, ['SET', key, value, ...ttl, ...condition]).then(
      this.#countSet,
      ({ message }: Error) => {
        throw new CliError(`cannot write ${displayKey(key)}: ${printable(message)}`);
      },
    );
    this.isInDoubt = false;
  }

  /** Counts a SET's reply. A SET NX resent after a failover may find its own write, and then counts as kept. */
  readonly #countSet = (reply: unknown): undefined => {
    this.#stats[reply === null ? 'kept' : 'copied']++;
  };

  async #send(line: () => string): Promise<Answer> {
    const answer = await this.#pipeline.call('idempotent', () => asBytes(`${line()}\n`));
    this.#deadlineMs = undefined;
    return answer;
  }
}

/** Converts Latin-1 text to bytes for the pipeline. ASCII stays a string, which saves a buffer per line. */
const asBytes = (text: string): string | Buffer => (/[\x80-\xff]/.test(text) ? Buffer.from(text, 'latin1') : text);

/** Returns the error reply of a permanently refused call. Throws for any other error, ending the import. */
function refusalIn(error: DistributedError): ErrorReply {
  const reply = replyOf(error);
  if (!reply) throw new CliError(error.message);
  return reply;
}

function explain(failure: Failure | readonly Failure[]): string {
  if (!('address' in failure)) return reasonOf(failure);
  return failure.refusal ? `${failure.refusal.code} ${failure.refusal.text}` : failure.text;
}

function setCommandFor({ key, value, expiresMs }: Item): string {
  const ttl = expiresMs === undefined ? '' : ` PX ${ttlMs(expiresMs, Date.now())}`;
  return `SET ${quoted(key)} ${quoted(value)}${ttl}`;
}

/** Quotes an argument for the line protocol, where only three bytes need escaping (docs/reference/protocol.md). */
const quoted = (arg: string): string => `"${arg.replace(/["\\\n]/g, (byte) => (byte === '\n' ? '\\n' : `\\${byte}`))}"`;
