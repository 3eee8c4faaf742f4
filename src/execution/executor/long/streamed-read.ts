/**
 * A GET or MGET with a long reply needs no thread: the node writes it from the store's memory, and copies only what the
 * socket does not take at once. A reply of up to 8 MiB is written in one turn. A longer one is written from a pinned
 * revision as the socket drains. Each turn waits for memory, by the size of a turn (src/node/server/clients/output.ts).
 *
 * Invariants: the values are those of one state behind the read barrier. Nothing else is written to the connection
 * meanwhile, so connections that receive pushes use a worker thread instead. Between two turns, a read keeps no value
 * in memory. Once part of the reply has been sent, the connection is closed if the client stops reading, or if the
 * store drops the pin, as under memory pressure, and the remaining values have changed.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { isString, ValueType } from '../../../core/store/collections.js';
import type { Pin } from '../../../core/store/pinned.js';
import type { WasmStore } from '../../../core/store/wasm-store.js';
import { assert } from '../../../shared/base/assert.js';
import { streamedReads } from '../../../shared/protocol/command-sets/execution.js';
import { storedKey } from '../../../shared/protocol/databases.js';
import { ScriptEnd } from '../../budget/budget.js';
import { lengthOf, partKey } from '../../commands/collections/large-strings.js';
import { type ExecutionContext, type Item, Keyspace, type StoredItem } from '../../commands/keyspace.js';
import { limitReply, replyFits, replyTooLong } from '../../commands/replies/limit.js';
import { encode, Failure, shortReplyBytes } from '../../commands/replies/reply.js';
import type { Activity } from '../activity/activity.js';
import type { Hits } from '../caches/hits.js';
import type { Client } from '../client.js';
import type { Reading } from '../reading.js';
import type { Call } from '../request.js';
import type { ReplyPool, Server } from '../server.js';
import { Admission } from './admission.js';
import { sleep } from './reservations.js';

interface Dependencies {
  readonly activity: Activity;
  readonly hits: Hits;
  readonly reading: Reading;
  readonly replica: ReplicaApi;
  readonly server: Server;
}

/**
 * A turn (one uninterrupted stretch of writing) ends after `minTurnBytes` if the socket is full, and always after
 * `maxTurnBytes`.
 */
const minTurnBytes = 256 * 1024;
const maxTurnBytes = 2 * 1024 ** 2;
/** Streamed reads are served oldest first, this many at a time. Serving all at once would make all of them slow. */
const maxConcurrentReaders = 4;
/** After a slow client has stalled its read for this long in total, the read gives its slot to the next reader. */
const maxLagMs = 100;
/** A read polls a full socket at intervals that double up to this limit. */
const maxPollMs = 64;

export const isStreamable = ({ program, bulk }: Call, client: Client): boolean =>
  client.protocol === 'resp' &&
  !bulk &&
  !client.isTracking &&
  !client.isRedirectTarget &&
  !client.isMonitor &&
  Array.isArray(program) &&
  streamedReads.has(program[0]) &&
  Object.values(client.subscriptions).every(({ size }) => size === 0);

/** An item's revision, or 0. The cast is safe, because a keyspace without writes returns only stored items. */
const revisionOf = (item: Item | undefined): number => (item as StoredItem | undefined)?.revision ?? 0;

/** Streams one reply. */
class Stream {
  readonly cost = { micros: 0, hits: 0, misses: 0 };
  readonly #executor: Dependencies;
  readonly #client: Client;
  readonly #keys: readonly string[];
  readonly #isMget: boolean;
  /** The pinned state, acquired in the first turn. */
  #pin: Pin | undefined;
  /** The revisions (0 if absent) of the keys whose size has been measured, and the total size of their values. */
  readonly #revisions: number[] = [];
  #bytes = 0;
  /** The number of keys written. Within a large string: the parts written and the bytes left. */
  #writtenKeys = 0;
  #writtenParts = 0;
  #remainingStringBytes = 0;

  constructor(executor: Dependencies, client: Client, [name, ...keys]: readonly string[]) {
    this.#executor = executor;
    this.#client = client;
    this.#keys = keys;
    this.#isMget = name!.toLowerCase() === 'mget';
  }

  get isDone(): boolean {
    return this.#writtenKeys === this.#keys.length;
  }

  get pool(): ReplyPool {
    return this.#executor.server.connections.memory.poolOfReply(this.#turnBytes);
  }

  get #turnBytes(): number {
    return this.#bytes <= shortReplyBytes ? this.#bytes : maxTurnBytes;
  }

  /** Writes the next part. Returns false if the pinned state is lost. Throws a Failure only before the first byte. */
  turn(now: ExecutionContext): boolean {
    const isMeasured = (): boolean => this.#revisions.length === this.#keys.length;
    if (!this.#pin?.isHeld()) {
      // The cast is safe: only the Wasm kernel passes requests to the executor.
      this.#pin = (this.#executor.replica.store as WasmStore).pin(now.logTime);
      if (!this.hasBegun) this.#revisions.length = this.#bytes = this.cost.hits = this.cost.misses = 0;
    }
    // Use a new keyspace for each turn, because it caches the values that it reads.
    const keyspace = new Keyspace({ ...this.#pin, keys: () => [], count: () => 0 }, now);
    keyspace.begin('all', undefined, this.#client.database);
    if (!isMeasured()) this.#measure(keyspace);
    return !isMeasured() || !this.pool.hasSpace() || this.#write(keyspace);
  }

  #measure(keyspace: Keyspace): void {
    for (const end = this.#bytes + maxTurnBytes; this.#bytes < end && this.#revisions.length < this.#keys.length; ) {
      const key = this.#keys[this.#revisions.length]!;
      const item = this.#stringAt(keyspace, key);
      this.#revisions.push(revisionOf(item));
      this.#bytes += lengthOf(keyspace, item);
      this.cost[item ? 'hits' : 'misses']++;
      this.#executor.hits.source.noteLookup?.(keyspace.storedKey(key), item !== undefined);
    }
    limitReply(keyspace.limits, true);
    if (!replyFits(this.#bytes, true)) throw replyTooLong();
  }

  #write(keyspace: Keyspace): boolean {
    let [text, bytes, socketHasSpace] = [this.#isMget && !this.hasBegun ? `*${this.#keys.length}\r\n` : '', 0, true];
    while (!this.isDone && (this.#bytes <= shortReplyBytes || bytes < (socketHasSpace ? maxTurnBytes : minTurnBytes))) {
      const revision = this.#revisions[this.#writtenKeys];
      const item = revision === 0 ? undefined : keyspace.get(this.#keys[this.#writtenKeys]!);
      if (revisionOf(item) !== revision) return false;
      const nextPart =
        item?.type === ValueType.largeString ? this.#nextPart(keyspace, item) : this.#encodeWholeValue(item);
      bytes += nextPart.length;
      if (typeof nextPart === 'string') text += nextPart;
      if (typeof nextPart === 'string' && text.length < minTurnBytes) continue;
      socketHasSpace = this.#send(text);
      if (typeof nextPart !== 'string') socketHasSpace = this.#send(nextPart);
      text = '';
    }
    this.#send(text);
    return true;
  }

  #encodeWholeValue(item: Item | undefined): string {
    this.#writtenKeys++;
    return encode(item?.value ?? null, this.#client.version === 3);
  }

  /** Returns the next part of a large string's reply: the length header, a page, or the final CRLF. */
  #nextPart(keyspace: Keyspace, item: Item): string | Uint8Array {
    if (this.#writtenParts++ === 0) {
      this.#remainingStringBytes = lengthOf(keyspace, item);
      return `$${this.#remainingStringBytes}\r\n`;
    }
    if (this.#remainingStringBytes === 0) {
      this.#writtenParts = 0;
      this.#writtenKeys++;
      return '\r\n';
    }
    const page = this.#pin!.viewOfPage(partKey(item, this.#writtenParts - 2));
    assert(
      page !== undefined && page.length <= this.#remainingStringBytes,
      'streamed read: a page does not fit its string',
    );
    this.#remainingStringBytes -= page.length;
    return page;
  }

  #send(bytes: string | Uint8Array): boolean {
    return this.#executor.server.connections.writeAhead(this.#client, bytes, this.#turnBytes);
  }

  #stringAt(keyspace: Keyspace, key: string): Item | undefined {
    const item = this.#isMget ? keyspace.get(key) : keyspace.string(key);
    return item && isString(item.type) ? item : undefined;
  }

  get hasBegun(): boolean {
    return this.#writtenKeys > 0 || this.#writtenParts > 0;
  }

  release(): void {
    this.#pin?.release();
  }
}

export class StreamedReads {
  readonly #executor: Dependencies;
  readonly #readers = new Admission(maxConcurrentReaders);

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  /** Whether a call reads one large string, which is cheaper to stream than to build, however long it is. */
  shouldStream(call: Call, client: Client): boolean {
    const { store } = this.#executor.replica;
    if (!isStreamable(call, client) || store.loading) return false;
    const key = storedKey(client.database, (call.program as readonly string[])[1]!);
    return store.read(key, store.logTime)?.type === ValueType.largeString;
  }

  /** Streams the reply. Resolves with false if the connection closed. Rejects with a Failure if nothing was written. */
  async run(client: Client, args: readonly string[]): Promise<boolean> {
    const { reading, server, activity } = this.#executor;
    await reading.behindBarrier(() => {}, false);
    const stream = new Stream(this.#executor, client, args);
    const releaseReaderSlot = await new Promise<() => void>(
      (onAdmitted) => void this.#readers.run(() => new Promise<void>(onAdmitted)),
    );
    try {
      await this.#serve(stream, client, releaseReaderSlot);
    } catch (error) {
      if (!(error instanceof Failure && stream.hasBegun))
        throw error instanceof ScriptEnd ? new Failure(`ERR ${error.message}`) : error;
    } finally {
      releaseReaderSlot();
      stream.release();
    }
    if (stream.isDone) activity.recordCall(client, { program: args }, stream.cost);
    else server.connections.disconnect(client);
    return stream.isDone;
  }

  async #serve(stream: Stream, client: Client, releaseReaderSlot: () => void): Promise<void> {
    const { replica, reading, server } = this.#executor;
    const { connections } = server;
    const turn = (now: ExecutionContext): boolean => {
      const startedAt = replica.now();
      const shouldContinue = !connections.isGone(client) && stream.turn(now);
      stream.cost.micros += Math.round(1_000 * (replica.now() - startedAt));
      return shouldContinue;
    };
    let lagMs = 0;
    let poolWait: { readonly pool: ReplyPool; readonly since: number } | undefined;
    do {
      for (let ms = 1, idleMs = 0; !connections.writeAhead(client, ''); ms = Math.min(2 * ms, maxPollMs)) {
        if (idleMs >= replica.options.transactionIdleMs) return;
        if (lagMs >= maxLagMs) releaseReaderSlot();
        await sleep(replica, ms);
        poolWait = undefined;
        idleMs += ms;
        lagMs += ms;
      }
      const { pool } = stream;
      if (poolWait?.pool !== pool) poolWait = { pool, since: pool.blockedMs };
      // Give up the reader slot while waiting for memory that slow clients hold, so that shorter replies can start.
      if (!pool.hasSpace() && !stream.hasBegun) releaseReaderSlot();
      await pool.space(poolWait.since);
    } while ((await reading.again(turn)) && !stream.isDone);
  }
}
