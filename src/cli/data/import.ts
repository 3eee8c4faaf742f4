/**
 * Runs `distributed import`: writes the keys of a source to a cluster, and counts what it copied and skipped.
 *
 * Keys go in batches of plain SETs on one connection, while the source reads the next batch. A SET can be repeated, so
 * after a lost node or an election the whole batch is sent again, in its order, and an import that was killed is simply
 * run again. A key counts as copied when all of its batch is acknowledged.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../client/address.js';
import type { Connection } from '../../client/connection.js';
import { defaultLimits } from '../../store/store.js';
import { CliError, refusal } from '../report.js';
import { locate } from '../shell/locate.js';
import { type Item, reasons, type Skip, type Source } from './source.js';
import { counted, print, withProgress } from './streams.js';

/** A node takes this many unanswered commands of one connection. */
const batchKeys = 4_096;
const batchBytes = 1024 ** 2;
const replyMs = 30_000;
/** How long to repeat a batch while the cluster cannot take it. */
const patienceMs = 30_000;
const pauseMs = 200;
/** The longest lifetime that SET takes: over 300 years. */
const maxTtlMs = 1e13;
const passes = /^(UNKNOWN|ERR (no-leader|timeout|stopping|lost|busy)) /;

export async function importKeys(addresses: readonly Address[], source: Source): Promise<void> {
  const importer = new Importer(addresses);
  await importer.connect();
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
  #addresses: readonly Address[];
  #connection: Connection | undefined;

  constructor(addresses: readonly Address[]) {
    this.#addresses = addresses;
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

  async connect(): Promise<Connection> {
    const { connection, members } = await locate(this.#addresses);
    const isAt = (one: Address) => (other: Address) => one.host === other.host && one.port === other.port;
    const all = [...this.#addresses, ...members.filter((member) => !this.#addresses.some(isAt(member)))];
    // The next search follows a failure of this node, so it tries the others first.
    this.#addresses = [...all.filter((one) => !isAt(one)(connection.address)), connection.address];
    this.#connection = connection;
    return connection;
  }

  async copy(source: Source): Promise<void> {
    let writing = Promise.resolve();
    try {
      for await (const batch of this.#batches(source)) {
        await writing;
        writing = this.#write(batch);
        // The next `await` reports the failure.
        writing.catch(() => {});
      }
    } finally {
      await writing;
    }
  }

  async *#batches(source: Source): AsyncGenerator<readonly Item[]> {
    for await (const piece of source) {
      let batch: Item[] = [];
      let bytes = 0;
      for (const item of piece) {
        if ('skipped' in item) this.#skip(item);
        else if (item.key.length > defaultLimits.maxKey) this.#skip({ ...item, skipped: reasons.longKey });
        else if (item.value.length > defaultLimits.maxValue) this.#skip({ ...item, skipped: reasons.longValue });
        else if (item.expiresMs !== undefined && item.expiresMs <= Date.now())
          this.#skip({ ...item, skipped: reasons.expired });
        else {
          bytes += item.key.length + item.value.length;
          if (batch.push(item) < batchKeys && bytes < batchBytes) continue;
          yield batch;
          [batch, bytes] = [[], 0];
        }
      }
      if (batch.length > 0) yield batch;
    }
  }

  #skip({ key, skipped }: Skip): void {
    const known = this.#skipped.get(skipped);
    if (known) known.count++;
    else this.#skipped.set(skipped, { count: 1, example: key });
  }

  async #write(batch: readonly Item[]): Promise<void> {
    for (let deadline: number | undefined; ; await sleep(pauseMs)) {
      const replies = await this.#send(batch).catch((error: Error) => [`UNKNOWN ${error.message}`]);
      const refused = replies.findIndex((reply) => reply !== 'OK' && !passes.test(reply));
      const failure = replies.find((reply) => reply !== 'OK');
      if (refused >= 0 || failure === undefined) this.copied += replies.filter((reply) => reply === 'OK').length;
      if (refused >= 0) throw new CliError(`cannot write ${shown(batch[refused]!.key)}: ${refusal(replies[refused]!)}`);
      if (failure === undefined) return;
      this.#connection?.close();
      this.#connection = undefined;
      deadline ??= performance.now() + patienceMs;
      if (performance.now() > deadline)
        throw new CliError(`the cluster takes no writes: ${failure.replace(/^\w+ /, '')}`);
    }
  }

  async #send(batch: readonly Item[]): Promise<readonly string[]> {
    const connection = this.#connection ?? (await this.connect());
    const now = Date.now();
    const lines = batch.map(({ key, value, expiresMs }) => {
      const lifetime = expiresMs === undefined ? '' : ` PX ${Math.min(Math.max(1, expiresMs - now), maxTtlMs)}`;
      return `SET ${quoted(key)} ${quoted(value)}${lifetime}\n`;
    });
    const areAll = (replies: readonly string[]): boolean => replies.length === batch.length;
    const replies = await connection.exchange(Buffer.from(lines.join(''), 'latin1'), replyMs, areAll);
    // The node may close the connection while the source is slow.
    const closed = (): void => {
      this.#connection = undefined;
    };
    connection.on({ reply: () => {}, closed });
    return replies;
  }
}

/** Between quotes only three bytes need an escape (docs/protocol.md). */
const quoted = (word: string): string => `"${word.replace(/["\\\n]/g, (byte) => (byte === '\n' ? '\\n' : `\\${byte}`))}"`;

/** The beginning of a key, for a message. */
const shown = (key: string): string =>
  JSON.stringify(Buffer.from(key.slice(0, 60), 'latin1').toString() + (key.length > 60 ? '…' : ''));
