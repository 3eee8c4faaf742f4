/**
 * Runs `distributed import`: writes the keys of a source to a cluster, and counts what it copied and skipped.
 *
 * Keys go in batches of plain SETs on one connection, while the source reads the next batch. A SET can be repeated, so
 * after a lost node or an election the whole batch is sent again, in its order, and an import that was killed is simply
 * run again. A key counts as copied when all of its batch is acknowledged.
 *
 * The commands that add to a collection cannot be repeated. They follow the SETs of their batch in a retry session, so
 * that each happens once and in order. The first of them deletes the key, so the import as a whole can be repeated.
 * A collection that the source does not complete is deleted: a part of it must not pass for the whole.
 *
 * An EXISTS before each batch counts the keys that it overwrites. A dry run sends nothing else.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { Engine } from '../../client/core/engine.js';
import { Members } from '../../client/core/members.js';
import type { Wire } from '../../client/core/platform.js';
import { realPlatform } from '../../client/core/real-platform.js';
import { isFound } from '../../client/core/search.js';
import { parseError } from '../../client/error-reply.js';
import { defaultLimits } from '../../store/store.js';
import { CliError, printable, reasonOf, refusal } from '../report.js';
import { bytesIn, commandsOf } from './collections.js';
import { type Item, type Part, reasons, type Skip, type Source, type Words } from './source.js';
import { interruptible, print, withProgress } from './streams.js';
import { shown, Tally } from './tally.js';

/** A node takes this many unanswered commands of one connection. */
const batchKeys = 4_096;
const batchBytes = 1024 ** 2;
/** What a row of a collection counts besides its bytes, so that a batch has no more rows than keys. */
const rowBytes = batchBytes / batchKeys;
const replyMs = 30_000;
/** How long to repeat a batch while the cluster cannot take it. */
const patienceMs = 30_000;
const pauseMs = 200;
/** The longest lifetime that SET takes: over 300 years. */
const maxTtlMs = 1e13;
const passes = /^(UNKNOWN|ERR (no-leader|timeout|stopping|lost|busy)) /;
const isRefusal = (reply: string): boolean => reply !== 'OK' && !passes.test(reply);

/** The keys of `writes` are not among those of `strings`, or come later in the source. */
class Batch {
  readonly strings: Item[] = [];
  /** A Skip deletes what was written of its collection. */
  readonly writes: (Part | Skip)[] = [];
  readonly #collections = new Set<string>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.strings.length + this.writes.length === 0;
  }

  takes(item: Item | Part | Skip): boolean {
    if ('value' in item && this.#collections.has(item.key)) return false;
    return this.strings.length + this.writes.length < batchKeys && this.#bytes < batchBytes;
  }

  /** The keys whose values this batch replaces. */
  get replaced(): string[] {
    return [...this.strings, ...this.writes.filter((one) => 'rows' in one && one.isFirst)].map(({ key }) => key);
  }

  add(item: Item | Part | Skip): void {
    this.#bytes += item.key.length;
    if ('value' in item) {
      this.strings.push(item);
      this.#bytes += item.value.length;
      return;
    }
    this.#collections.add(item.key);
    this.writes.push(item);
    if ('rows' in item) for (const row of item.rows) this.#bytes += bytesIn(row) + rowBytes;
  }
}

/** Why an item cannot be copied; undefined: it can. */
function problemOf(item: Item | Part | Skip): string | undefined {
  if ('skipped' in item) return item.skipped;
  const { maxKey, maxValue } = defaultLimits;
  if (item.key.length > maxKey) return reasons.longKey;
  if ('value' in item) {
    if (item.value.length > maxValue) return reasons.longValue;
  } else {
    const isLong = (row: Words) =>
      item.type === 'stream' ? bytesIn(row) + 4 * row.length > maxValue : row.some(({ length }) => length > maxValue);
    if (item.rows.some(isLong)) return reasons.longElement;
  }
  return item.expiresMs !== undefined && item.expiresMs <= Date.now() ? reasons.expired : undefined;
}

const lifetimeMs = (expiresMs: number, now: number): number => Math.min(Math.max(1, expiresMs - now), maxTtlMs);

function commandsFor(write: Part | Skip): Words[] {
  if ('skipped' in write) return [['DEL', write.key]];
  const { key, isLast, expiresMs } = write;
  // With an earlier deadline, the key could expire between two parts, and the later ones would create it again.
  if (!isLast || expiresMs === undefined) return commandsOf(write);
  return [...commandsOf(write), ['PEXPIRE', key, `${lifetimeMs(expiresMs, Date.now())}`]];
}

export interface ImportOptions {
  /** Reads and counts, but writes nothing. */
  readonly dryRun?: boolean;
  /** A copy that is not exact is an error, after all else was copied. */
  readonly strict?: boolean;
}

export async function importKeys(
  addresses: readonly Address[],
  open: () => Promise<Source>,
  { dryRun = false, strict = false }: ImportOptions,
): Promise<void> {
  const importer = new Importer(addresses, dryRun);
  const { tally } = importer;
  const work = async (): Promise<void> => {
    const source = await open();
    await importer.begin();
    await withProgress(
      () => `importing: ${tally.counts}`,
      () => importer.copy(source),
    );
  };
  const interrupted = (): string => `interrupted${importer.remains || '; nothing was copied'}`;
  await interruptible(work, interrupted, () => importer.settle()).catch((error: Error) => {
    throw importer.remains === '' ? error : new CliError(`${error.message}${importer.remains}`);
  });
  await print(tally.report);
  if (strict && tally.shortfall) throw new CliError(`${tally.shortfall}, which --strict makes an error`);
}

class Importer {
  readonly tally: Tally;
  readonly #isDryRun: boolean;
  readonly #members: Members;
  #wire: Wire | undefined;
  /** Connects when the first collection comes. */
  #engine: Engine | undefined;
  /** Of the last batch that was begun. */
  #writing = Promise.resolve();
  /** Once this is set, no batch begins. */
  #settling: Promise<void> | undefined;
  /** The collections of which some commands were sent, and not all are acknowledged. */
  readonly #incomplete = new Set<string>();
  /** Whether SETs were sent whose outcome is not known. */
  #isInDoubt = false;

  constructor(addresses: readonly Address[], isDryRun: boolean) {
    this.tally = new Tally(isDryRun);
    this.#isDryRun = isDryRun;
    this.#members = new Members({ platform: realPlatform(Connection.open), addresses, staysWithCluster: true });
  }

  /** What an import that has stopped early leaves in the cluster, as the end of a message; empty: nothing. */
  get remains(): string {
    const [first, ...others] = this.#incomplete;
    const rest = others.length > 0 ? ` and ${others.length.toLocaleString('en')} more` : '';
    const incomplete = first === undefined ? '' : `; ${shown(first)}${rest} may be incomplete`;
    return `${incomplete}${this.tally.progress}` || (this.#isInDoubt ? '; some keys may have been copied' : '');
  }

  /** Connects. A node that is starting, or too busy to check a password in time, is asked again. */
  async begin(): Promise<void> {
    for (const deadline = performance.now() + patienceMs; !this.#wire; )
      await this.#connect().catch((error: Error) => {
        if (!this.#members.failures?.some(({ isUnready }) => isUnready) || performance.now() > deadline) throw error;
        return sleep(pauseMs);
      });
  }

  #connect(): Promise<Wire> {
    return new Promise((resolve, reject) => {
      this.#members.search(this.#members.addresses, false, (outcome) => {
        if (!isFound(outcome)) return reject(new CliError(reasonOf(outcome)));
        this.#wire = outcome.wire;
        // The node may close the connection while the source is slow.
        this.#wire.on({ reply: () => {}, closed: () => this.#leave() });
        resolve(this.#wire);
      });
    });
  }

  /** Closes the connection, and makes its node the last to be tried. */
  #leave(): void {
    if (!this.#wire) return;
    this.#members.tryLast(this.#wire.address);
    this.#wire.close();
    this.#wire = undefined;
  }

  async copy(source: Source): Promise<void> {
    try {
      for await (const batch of this.#batches(source)) {
        await this.#writing;
        if (this.#settling) break;
        this.#writing = this.#write(batch);
        // The next `await` reports the failure.
        this.#writing.catch(() => {});
      }
    } finally {
      await this.settle();
    }
  }

  /** Lets the batch that is under way end, and deletes the collection that it leaves incomplete. */
  settle(): Promise<void> {
    this.#settling ??= this.#writing
      .then(() => this.#writeCollections([...this.#incomplete].map((key) => ({ key, skipped: reasons.gone }))))
      .finally(() => this.#engine?.close());
    return this.#settling;
  }

  async *#batches(source: Source): AsyncGenerator<Batch> {
    /** What has become of the earlier parts of the collection whose last part is still to come. */
    let earlier: 'written' | 'skipped' | undefined;
    for await (const piece of source) {
      let batch = new Batch();
      for (const item of piece) {
        if (!batch.takes(item)) {
          yield batch;
          batch = new Batch();
        }
        const skipped = problemOf(item);
        if (earlier !== 'skipped') {
          if (skipped === undefined) batch.add(item);
          else this.tally.skip({ key: item.key, skipped });
          if (skipped !== undefined && earlier === 'written') batch.add({ key: item.key, skipped });
        }
        if (!('rows' in item) || item.isLast) earlier = undefined;
        else earlier = skipped === undefined ? (earlier ?? 'written') : 'skipped';
      }
      if (!batch.isEmpty) yield batch;
    }
  }

  async #write({ replaced, strings, writes }: Batch): Promise<void> {
    const overwritten = await this.#countExisting(replaced);
    if (this.#isDryRun) {
      this.tally.copied += strings.length;
      for (const part of writes) if ('rows' in part && part.isLast) this.tally.complete(part);
    } else {
      await this.#writeStrings(strings);
      await this.#writeCollections(writes);
    }
    this.tally.overwritten += overwritten;
  }

  /** A key that the batch has twice overwrites itself, as it would in two batches. */
  async #countExisting(keys: readonly string[]): Promise<number> {
    if (keys.length === 0) return 0;
    const distinct = [...new Set(keys)];
    const [reply] = await this.#ask(() => [`EXISTS ${distinct.map(quoted).join(' ')}\n`]);
    const count = /^\(integer\) (\d+)$/.exec(reply!)?.[1];
    if (count !== undefined) return Number(count) + keys.length - distinct.length;
    // A user may have the permission to write keys, and not to read them.
    const error = parseError(reply!);
    if (error.code !== 'denied' || error.subcode === 'no-login') throw new CliError(refusal(error));
    this.tally.knowsOverwritten = false;
    return 0;
  }

  async #writeCollections(writes: readonly (Part | Skip)[]): Promise<void> {
    if (writes.length === 0) return;
    const platform = realPlatform(Connection.open);
    this.#engine ??= new Engine({ platform, addresses: this.#members.addresses, timeoutMs: replyMs + patienceMs });
    const engine = this.#engine;
    const write = (words: Words) => engine.write(words.map((word) => Buffer.from(word, 'latin1')));
    const failed = new Map<string, Error>();
    const outcomes = writes.map((one) => {
      this.#incomplete.add(one.key);
      return Promise.all(commandsFor(one).map(write)).catch((error: Error) => error);
    });
    // In order: a collection is complete only if none of its parts has failed.
    for (const [i, one] of writes.entries()) {
      const outcome = await outcomes[i];
      if (outcome instanceof Error && !failed.has(one.key)) failed.set(one.key, outcome);
      if (failed.has(one.key) || ('rows' in one && !one.isLast)) this.#incomplete.add(one.key);
      else {
        this.#incomplete.delete(one.key);
        if ('rows' in one) this.tally.complete(one);
      }
    }
    for (const [key, { message }] of failed) throw new CliError(`cannot write ${shown(key)}: ${printable(message)}`);
  }

  async #writeStrings(items: readonly Item[]): Promise<void> {
    if (items.length === 0) return;
    this.#isInDoubt = true;
    const replies = await this.#ask((now) =>
      items.map(({ key, value, expiresMs }) => {
        const lifetime = expiresMs === undefined ? '' : ` PX ${lifetimeMs(expiresMs, now)}`;
        return `SET ${quoted(key)} ${quoted(value)}${lifetime}\n`;
      }),
    );
    this.#isInDoubt = false;
    this.tally.copied += replies.filter((reply) => reply === 'OK').length;
    const refused = replies.findIndex(isRefusal);
    if (refused >= 0)
      throw new CliError(`cannot write ${shown(items[refused]!.key)}: ${refusal(parseError(replies[refused]!))}`);
  }

  /** Sends the lines, and again until all are carried out or one is refused for good. Resolves with their replies. */
  async #ask(linesAt: (now: number) => readonly string[]): Promise<readonly string[]> {
    for (let deadline: number | undefined; ; await sleep(pauseMs)) {
      const replies = await this.#send(linesAt).catch((error: Error) => [`UNKNOWN ${error.message}`]);
      const failure = replies.find((reply) => passes.test(reply));
      if (failure === undefined || replies.some(isRefusal)) return replies;
      this.#leave();
      deadline ??= performance.now() + patienceMs;
      if (performance.now() > deadline)
        throw new CliError(`the cluster takes no writes: ${failure.replace(/^\w+ /, '')}`);
    }
  }

  async #send(linesAt: (now: number) => readonly string[]): Promise<readonly string[]> {
    const wire = this.#wire ?? (await this.#connect());
    const lines = linesAt(Date.now());
    return new Promise((resolve, reject) => {
      const replies: string[] = [];
      const fail = (reason: string): void => {
        clearTimeout(timer);
        this.#leave();
        reject(new Error(`${formatAddress(wire.address)}: ${reason}`));
      };
      const timer = setTimeout(() => fail(`no answer within ${replyMs / 1_000} s`), replyMs);
      const reply = (line: Buffer): void => {
        if (replies.push(line.toString()) !== lines.length) return;
        clearTimeout(timer);
        resolve(replies);
      };
      wire.on({ reply, closed: fail });
      wire.send(Buffer.from(lines.join(''), 'latin1'));
    });
  }
}

/** Between quotes only three bytes need an escape (docs/protocol.md). */
const quoted = (word: string): string =>
  `"${word.replace(/["\\\n]/g, (byte) => (byte === '\n' ? '\\n' : `\\${byte}`))}"`;
