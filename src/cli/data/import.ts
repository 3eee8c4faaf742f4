/**
 * Runs `distributed import`: writes the keys of a source to a cluster, and counts what it copied and skipped.
 *
 * Keys go in batches of plain SETs on one connection, while the source reads the next batch. A SET can be repeated, so
 * after a lost node or an election the whole batch is sent again, in its order, and an import that was killed is simply
 * run again. A key counts as copied when all of its batch is acknowledged.
 *
 * The commands that add to a collection cannot be repeated. They follow the SETs of their batch in a retry session, so
 * that each happens once and in order. The first of them deletes the key, so the import as a whole can be repeated.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { Engine } from '../../client/core/engine.js';
import { Members } from '../../client/core/members.js';
import type { Wire } from '../../client/core/platform.js';
import { realPlatform } from '../../client/core/real-platform.js';
import { isFound } from '../../client/core/search.js';
import { defaultLimits } from '../../store/store.js';
import { CliError, printable, refusal } from '../report.js';
import { reasonOf } from '../shell/cluster-client.js';
import { bytesIn, commandsOf } from './collections.js';
import { type Item, type Part, reasons, type Skip, type Source, type Words } from './source.js';
import { counted, print, withProgress } from './streams.js';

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

/** The keys of `writes` are not among those of `strings`, or come later in the source. */
class Batch {
  readonly strings: Item[] = [];
  /** `completes`: the key is copied after these commands. */
  readonly writes: { key: string; commands: Words[]; expiresMs?: number | undefined; completes?: boolean }[] = [];
  readonly #collections = new Set<string>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.strings.length + this.writes.length === 0;
  }

  takes(item: Item | Part | Skip): boolean {
    if ('value' in item && this.#collections.has(item.key)) return false;
    return this.strings.length + this.writes.length < batchKeys && this.#bytes < batchBytes;
  }

  /** A Skip deletes what was written of its collection. */
  add(item: Item | Part | Skip): void {
    const { key } = item;
    this.#bytes += key.length;
    if ('value' in item) {
      this.strings.push(item);
      this.#bytes += item.value.length;
      return;
    }
    this.#collections.add(key);
    if ('skipped' in item) this.writes.push({ key, commands: [['DEL', key]] });
    else {
      // With an earlier deadline, the key could expire between two parts, and the later ones would create it again.
      const expiresMs = item.isLast ? item.expiresMs : undefined;
      this.writes.push({ key, commands: commandsOf(item), expiresMs, completes: item.isLast });
      for (const row of item.rows) this.#bytes += bytesIn(row) + rowBytes;
    }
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

export async function importKeys(addresses: readonly Address[], source: Source): Promise<void> {
  const importer = new Importer(addresses);
  await importer.begin();
  try {
    await withProgress(
      () => `importing: ${importer.counts}`,
      () => importer.copy(source),
    );
  } catch (error) {
    if (importer.copied === 0) throw error;
    const done = `${counted(importer.copied, 'key')} ${importer.copied === 1 ? 'was' : 'were'} copied before that`;
    throw new CliError(`${(error as Error).message} (${done}; the import can be repeated)`);
  }
  await print(`${importer.counts}\n${importer.skips}`);
}

class Importer {
  copied = 0;
  readonly #skipped = new Map<string, { count: number; readonly example: string }>();
  readonly #members: Members;
  #wire: Wire | undefined;
  /** Connects when the first collection comes. */
  #engine: Engine | undefined;

  constructor(addresses: readonly Address[]) {
    this.#members = new Members({ platform: realPlatform(Connection.open), addresses, staysWithCluster: true });
  }

  get counts(): string {
    const skipped = [...this.#skipped.values()].reduce((sum, { count }) => sum + count, 0);
    return `copied ${counted(this.copied, 'key')}, skipped ${skipped.toLocaleString('en')}`;
  }

  /** A line for each reason. */
  get skips(): string {
    return [...this.#skipped]
      .map(([reason, { count, example }]) => `  ${count.toLocaleString('en')} ${reason} (such as ${shown(example)})\n`)
      .join('');
  }

  /** Connects. A node that is starting, or too busy to check a password in time, is asked again. */
  async begin(): Promise<void> {
    for (const deadline = performance.now() + patienceMs; !this.#wire; )
      await this.#connect().catch((error: Error) => {
        if (!/no answer within|no cluster yet/.test(error.message) || performance.now() > deadline) throw error;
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
    let writing = Promise.resolve();
    try {
      for await (const batch of this.#batches(source)) {
        await writing;
        writing = this.#write(batch.strings).then(() => this.#writeCollections(batch));
        // The next `await` reports the failure.
        writing.catch(() => {});
      }
    } finally {
      await writing.finally(() => this.#engine?.close());
    }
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
          else this.#skip({ key: item.key, skipped });
          if (skipped !== undefined && earlier === 'written') batch.add({ key: item.key, skipped });
        }
        if (!('rows' in item) || item.isLast) earlier = undefined;
        else earlier = skipped === undefined ? (earlier ?? 'written') : 'skipped';
      }
      if (!batch.isEmpty) yield batch;
    }
  }

  #skip({ key, skipped }: Skip): void {
    const known = this.#skipped.get(skipped);
    if (known) known.count++;
    else this.#skipped.set(skipped, { count: 1, example: key });
  }

  async #writeCollections({ writes }: Batch): Promise<void> {
    if (writes.length === 0) return;
    const platform = realPlatform(Connection.open);
    this.#engine ??= new Engine({ platform, addresses: this.#members.addresses, timeoutMs: replyMs + patienceMs });
    const engine = this.#engine;
    const write = (words: Words) => engine.write(words.map((word) => Buffer.from(word, 'latin1')));
    await Promise.all(
      writes.map(async ({ key, commands, expiresMs, completes }) => {
        const lifetime = expiresMs === undefined ? [] : [['PEXPIRE', key, `${lifetimeMs(expiresMs, Date.now())}`]];
        await Promise.all([...commands, ...lifetime].map(write)).catch((error: Error) => {
          throw new CliError(`cannot write ${shown(key)}: ${printable(error.message)}`);
        });
        if (completes) this.copied++;
      }),
    );
  }

  async #write(batch: readonly Item[]): Promise<void> {
    if (batch.length === 0) return;
    for (let deadline: number | undefined; ; await sleep(pauseMs)) {
      const replies = await this.#send(batch).catch((error: Error) => [`UNKNOWN ${error.message}`]);
      const refused = replies.findIndex((reply) => reply !== 'OK' && !passes.test(reply));
      const failure = replies.find((reply) => reply !== 'OK');
      if (refused >= 0 || failure === undefined) this.copied += replies.filter((reply) => reply === 'OK').length;
      if (refused >= 0) throw new CliError(`cannot write ${shown(batch[refused]!.key)}: ${refusal(replies[refused]!)}`);
      if (failure === undefined) return;
      this.#leave();
      deadline ??= performance.now() + patienceMs;
      if (performance.now() > deadline)
        throw new CliError(`the cluster takes no writes: ${failure.replace(/^\w+ /, '')}`);
    }
  }

  async #send(batch: readonly Item[]): Promise<readonly string[]> {
    const wire = this.#wire ?? (await this.#connect());
    const now = Date.now();
    const lines = batch.map(({ key, value, expiresMs }) => {
      const lifetime = expiresMs === undefined ? '' : ` PX ${lifetimeMs(expiresMs, now)}`;
      return `SET ${quoted(key)} ${quoted(value)}${lifetime}\n`;
    });
    return new Promise((resolve, reject) => {
      const replies: string[] = [];
      const fail = (reason: string): void => {
        clearTimeout(timer);
        this.#leave();
        reject(new Error(`${formatAddress(wire.address)}: ${reason}`));
      };
      const timer = setTimeout(() => fail(`no answer within ${replyMs / 1_000} s`), replyMs);
      const reply = (line: Buffer): void => {
        if (replies.push(line.toString()) !== batch.length) return;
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

/** The beginning of a key, for a message. */
const shown = (key: string): string =>
  printable(JSON.stringify(Buffer.from(key.slice(0, 60), 'latin1').toString() + (key.length > 60 ? '…' : '')));
