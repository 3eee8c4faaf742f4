/**
 * The import as a replica of Redis. It keeps reading the socket into spools even while the cluster stalls, and
 * reconnects from the last byte that it has received. The conversation:
 *
 *     PSYNC ? -1          +FULLRESYNC id offset, a snapshot, and the commands after that offset
 *     PSYNC id offset+1   +CONTINUE id, and the commands after that offset
 *
 * A snapshot follows `$length`, or lies between `$EOF:mark` and the mark. Newlines before it keep the link alive.
 *
 * Invariant: the importer acknowledges one byte less than it has committed. FAILOVER promotes the first replica whose
 * acknowledged offset equals the primary's, and Redis would then refuse writes as a replica of port 0. WAIT is not
 * affected, because it appends a request of its own to the stream. Only a Redis that shuts down gets the exact offset.
 */
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../../client/address.js';
import { formatBytes } from '../../../shared/base/sizes.js';
import { whyClosed } from '../../../shared/env/reasons.js';
import { Failure, respRequest } from '../../../shared/protocol/resp-client.js';
import { CliError } from '../../terminal/report.js';
import type { Read } from '../download.js';
import type { Redis } from '../redis.js';
import type { Batch } from './batches.js';
import { FatalError, pauseAfter, redisGoneAdvice, Unrecoverable } from './errors.js';
import { whyNoResume } from './identity.js';
import type { Position } from './position-record.js';
import { canResume, infoOf, isShuttingDown, openSource } from './source-info.js';
import { Spool } from './spool.js';

/** Thrown when Redis cannot resume the stream. The message gives only the cause; `handlingFailure` adds advice. */
export class LostStream extends FatalError {}

const noPsync = (text: string): FatalError =>
  new FatalError(`Redis refuses to replicate: ${text}; allow its user +psync +replconf, or follow it with --scan`);

class Link {
  readonly socket: Socket;
  readonly #read: Read;
  #rest: Buffer = Buffer.alloc(0);

  constructor(redis: Redis) {
    ({ socket: this.socket, read: this.#read } = redis.detach());
  }

  /** Sends PSYNC. Resolves with the link and the space-separated fields of the reply. */
  static async psync(
    url: Address,
    id: string,
    offset: number | string,
    runId?: string,
  ): Promise<readonly [Link, string[]]> {
    const redis = await openSource(url, runId);
    const link = new Link(redis);
    try {
      // Announce version 9, or Valkey omits hash field TTLs. Redis refuses this option, so its reply is ignored.
      const [reply] = await redis.ask([
        ['REPLCONF', 'capa', 'eof', 'capa', 'psync2'],
        ['REPLCONF', 'version', '9.0.0'],
      ]);
      if (reply instanceof Failure) throw noPsync(reply.text);
      link.socket.write(respRequest(['PSYNC', id, `${offset}`]));
      const line = await link.line();
      if (line.startsWith('+')) return [link, line.slice(1).split(' ')];
      throw /^-(ERR|NOPERM)/.test(line) ? noPsync(line.slice(1)) : new CliError(`Redis answers ${line.slice(1)}`);
    } catch (error) {
      redis.close();
      throw error;
    }
  }

  async bytes(max = Infinity): Promise<Buffer> {
    const bytes = this.#rest.length > 0 ? this.#rest : await this.#read().catch((error: Error) => error);
    if (!Buffer.isBuffer(bytes)) throw new CliError(`lost the link to Redis: ${whyClosed(bytes)}`);
    this.#rest = bytes.subarray(max);
    return bytes.subarray(0, max);
  }

  acknowledge(offset: number): void {
    this.socket.write(respRequest(['REPLCONF', 'ACK', `${Math.max(0, offset)}`]));
  }

  async line(): Promise<string> {
    let line = '';
    while (!line.endsWith('\r\n')) line = (line + (await this.bytes(1)).toString('latin1')).trimStart();
    return line.trimEnd();
  }

  /** Reads the snapshot into `spool`. An EOF mark always ends a read, as Redis then waits for an acknowledgement. */
  async receiveSnapshot(spool: Spool): Promise<void> {
    const header = await this.line();
    const eofMark = /^\$EOF:(.{40})$/.exec(header)?.[1];
    let [remainingBytes, tail] = [eofMark ? Infinity : Number(header.slice(1)), ''];
    while (remainingBytes > 0 && tail !== eofMark) {
      const bytes = await this.bytes(remainingBytes);
      remainingBytes -= bytes.length;
      tail = (tail + bytes.subarray(-40).toString('latin1')).slice(-40);
      await spool.write(bytes);
    }
  }
}

/** Checks that Redis permits PSYNC. Sends a non-numeric offset, which Redis 7.0 and later reject before forking. */
export async function probePsync(url: Address): Promise<void> {
  await Link.psync(url, '?', 'dry-run').then(
    ([link]) => link.socket.destroy(),
    (error: Error) => {
      if (!/not an integer/.test(error.message)) throw error;
    },
  );
}

/** Reads the backlog after an offset. It acknowledges nothing, so neither WAIT nor FAILOVER counts it. */
export async function* backlogAfter(url: Address, id: string, offset: number): AsyncGenerator<Buffer> {
  const [link, [answer]] = await Link.psync(url, id, offset + 1);
  try {
    while (answer === 'CONTINUE') yield await link.bytes();
  } finally {
    link.socket.destroy();
  }
}

type Start = Pick<Position, 'id' | 'runId' | 'offset'>;

export class Replication {
  readonly stream = new Spool();
  /** The replication id. It changes when a replica is promoted, and the new id also covers earlier offsets. */
  id: string;
  /** The `run_id` of the server that sends the stream. */
  runId: string | undefined;
  readonly start: number;
  readonly #url: Address;
  #link: Link | undefined;
  #receivedOffset: number;
  #committedOffset = 0;
  /** Redis has asked for an acknowledgement at the committed offset, and may be shutting down. */
  #isAckRequested = false;
  /** Samples of stream offsets and their arrival times, from which `lag` is computed. */
  #arrivals: { readonly offset: number; readonly timeMs: number }[] = [];

  private constructor(url: Address, { id, runId, offset }: Start) {
    this.#url = url;
    this.runId = runId;
    this.id = id;
    this.start = this.#receivedOffset = offset;
  }

  /** Starts a full resynchronization, which makes Redis fork. The RDB data is written to `snapshot`. */
  static async begin(url: Address, runId: string | undefined, snapshot: Spool): Promise<Replication> {
    const [link, [, id, offset]] = await Link.psync(url, '?', -1, runId);
    const replication = new Replication(url, { id: id!, runId, offset: Number(offset) });
    const received = (): void => {
      snapshot.end();
      void replication.#receive(link);
    };
    const onSnapshotError = ({ message }: Error): void => snapshot.end(new Unrecoverable(message));
    link.receiveSnapshot(snapshot).then(received, onSnapshotError);
    return replication;
  }

  static resume(url: Address, start: Start): Replication {
    const replication = new Replication(url, start);
    replication.#committedOffset = start.offset;
    void replication.#receive();
    return replication;
  }

  get received(): number {
    return this.#receivedOffset;
  }

  get isConnected(): boolean {
    return this.#link !== undefined;
  }

  get lag(): string {
    const seconds = (performance.now() - (this.#arrivals[0]?.timeMs ?? performance.now())) / 1_000;
    const bytes = this.#receivedOffset - Math.max(this.#committedOffset, this.start);
    return this.#link ? `${seconds.toFixed(1)} s and ${formatBytes(bytes)} behind` : 'not connected';
  }

  /** Acknowledges a batch to Redis. Call it only after the commit, because WAIT counts this replica. */
  committed({ offset, awaitsAck }: Batch): void {
    [this.#committedOffset, this.#isAckRequested] = [offset, awaitsAck];
    const next = this.#arrivals.findLastIndex((arrival) => arrival.offset <= offset);
    this.#arrivals.splice(0, offset === this.#receivedOffset ? Infinity : next);
    this.#link?.acknowledge(offset - 1);
  }

  async #keepAlive(): Promise<never> {
    for (;;) {
      await sleep(1_000, undefined, { ref: false });
      this.#link?.acknowledge(this.#committedOffset - 1);
      if (this.#link && this.#isAckRequested && this.#committedOffset === this.#receivedOffset)
        await this.#allowShutdown(this.#link);
    }
  }

  /** Acknowledges the exact offset while Redis shuts down, because SHUTDOWN waits up to 10 s for that. */
  async #allowShutdown(link: Link): Promise<void> {
    this.#isAckRequested = false;
    if (!(await isShuttingDown(this.#url))) return;
    do {
      link.acknowledge(this.#committedOffset);
      await sleep(100);
    } while (await isShuttingDown(this.#url));
    // Disconnect, so that Redis forgets the exact acknowledgement in case the shutdown was aborted.
    link.socket.destroy();
  }

  async #receive(firstLink?: Link): Promise<void> {
    void this.#keepAlive();
    try {
      for (let link = firstLink; ; link = undefined)
        await this.#drain(link).catch((error) => pauseAfter(error, redisGoneAdvice));
    } catch (error) {
      this.stream.end(error as Error);
    }
  }

  async #drain(openLink: Link | undefined): Promise<never> {
    const link = openLink ?? (await this.#reconnect());
    this.#link = link;
    try {
      for (link.acknowledge(this.#committedOffset - 1); ; ) {
        const bytes = await link.bytes();
        const timeMs = performance.now();
        if (timeMs > (this.#arrivals.at(-1)?.timeMs ?? 0) + 50)
          this.#arrivals.push({ offset: this.#receivedOffset, timeMs });
        this.#receivedOffset += bytes.length;
        await this.stream.write(bytes);
      }
    } finally {
      link.socket.destroy();
      this.#link = undefined;
    }
  }

  async #reconnect(): Promise<Link> {
    const info = await infoOf(this.#url);
    if (!canResume(info, this.id, this.#receivedOffset)) throw new LostStream(whyNoResume(info, this));
    const [link, [answer, id = this.id]] = await Link.psync(this.#url, this.id, this.#receivedOffset + 1, info.run_id);
    if (answer !== 'CONTINUE') {
      link.socket.destroy();
      throw new Unrecoverable(whyNoResume(info, this));
    }
    [this.id, this.runId] = [id, info.run_id];
    return link;
  }
}
