/**
 * Writes all output to clients, and applies backpressure when they do not read it. Unread output is charged to the
 * memory pools in memory/client-memory.ts.
 *
 *     when unread output fills        the node delays
 *     1 MiB on one connection         that connection's commands: the connection is *clogged*
 *     half of the `replies` pool      the commands of every connection that has unread output
 *     the whole `replies` pool        the store's deferred reads: long replies, listings and polls for changes
 *     1.5 times the `replies` pool    writes and transactions that may return stored data
 *     the `medium_replies` pool       executor reads with replies of 128 KiB or more, and all long requests
 *     the `long_replies` pool         reads and long requests whose reply turned out to exceed `mediumBytes`
 *     the `long_messages` pool        clients that publish long messages
 *
 * Invariants:
 * - A finished reply is accepted even if its pool is full. The excess is bounded, because only a limited number of
 *   entries, batches and long requests are in flight.
 * - Pub/sub messages in flight have no such bound, so each subscriber has its own limit on unread output.
 * - `long_replies` is the only pool that one client's replies can fill.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { budgetedBytes } from '../../../execution/commands/replies/chunks.js';
import { type LongReply, shortReplyBytes, sizeOf } from '../../../execution/commands/replies/reply.js';
import type { Connection } from './connection.js';
import type { ConnectionLimiter } from './connection-limiter.js';
import type { Input } from './input.js';
import type { ClientMemory } from './memory/client-memory.js';
import type { Allocation, Pool } from './memory/pool.js';
import { MessageQueue } from './message-queue.js';
import { PacedSocket } from './paced-socket.js';
import { UnreadOutput } from './unread.js';

interface Dependencies {
  readonly connections: {
    readonly input: Input;
    readonly limiter: ConnectionLimiter;
    readonly memory: ClientMemory;
    readonly closing: { abort(connection: Connection): void };
    readonly totals: { outputBytes: number };
  };
  readonly replica: ReplicaApi;
}

const newline = 10;
const clogThresholdBytes = 1024 ** 2;
/** A subscriber with more unread output than this loses its connection, as in Redis. */
const maxPushedBytes = 32 * 1024 ** 2;
/**
 * When the `replies` pool exceeds this multiple of its limit, the slowest subscribers are disconnected. Subscribers
 * with at most `toleratedUnreadBytes` unread are spared.
 */
const maxPoolUsageRatio = 2;
const toleratedUnreadBytes = 65_536;

export class Output {
  readonly messages: MessageQueue;
  readonly #replica: ReplicaApi;
  readonly #node: Dependencies;
  readonly #pool: Pool;
  /** Connections whose long output goes on in the next loop iteration. */
  readonly #connectionsToPump = new Set<Connection>();
  #holdsReads = false;
  #holdsWrites = false;
  /**
   * The pool's `blockedMs` when the store's reads, and its writes, began to wait. The pool sees each group as one
   * waiter.
   */
  #readsWaitingSince = 0;
  #writesWaitingSince = 0;

  constructor(node: Dependencies, memory: ClientMemory) {
    this.#node = node;
    this.#replica = node.replica;
    const { replies, messages } = memory.pools;
    this.#pool = replies;
    this.messages = new MessageQueue(node.replica, messages, (connection, block) => this.push(connection, block));
  }

  /** Writes replies of the store. */
  copy(connection: Connection, bytes: Uint8Array, start: number, end: number): void {
    this.messages.flush(connection);
    if (connection.client!.replies !== 'on') return;
    connection.socket.writeCopy(bytes, start, end);
    connection.isWithinLine = bytes[end - 1] !== newline;
    this.#afterWrite(connection, end - start);
  }

  /** Writes part of a long reply from borrowed memory, which is copied only if the socket does not take it at once. */
  copyLong(connection: Connection, bytes: Uint8Array, turnBytes: number): void {
    if (!connection.unread?.bytes || connection.client!.replies !== 'on') this.copy(connection, bytes, 0, bytes.length);
    else this.#writeLong(connection, [Buffer.from(bytes)], connection.unread.allocationOfReply(turnBytes));
  }

  /**
   * Writes a reply. Replies from a round cannot wait for memory, so if their pool is full, they are charged to the
   * `replies` pool, which then delays further writes.
   */
  reply(connection: Connection, reply: string | LongReply, turnBytes?: number): void {
    if (connection.client!.replies !== 'on' || connection.isEnded) return;
    const isText = typeof reply === 'string';
    if (isText && reply.length < budgetedBytes) return void this.#writeShort(connection, reply);
    const bytes = isText ? reply.length : sizeOf(reply);
    const unread = this.#unreadOf(connection);
    const replyAllocation = unread.allocationOfReply(turnBytes ?? bytes);
    const allocation =
      replyAllocation.pool.hasSpace() || turnBytes || bytes > shortReplyBytes ? replyAllocation : unread.overflow;
    this.#writeLong(connection, isText ? [Buffer.from(reply, 'latin1')] : reply.chunks, allocation);
  }

  /** Writes a push, such as a pub/sub message. Disconnects subscribers that have too much unread output. */
  push(connection: Connection, bytes: string | LongReply): void {
    if (connection.isEnded) return;
    if (typeof bytes === 'string') this.#writeShort(connection, bytes);
    else this.#writeLong(connection, bytes.chunks, this.#unreadOf(connection).messages);
    const { queued } = connection.socket;
    if (queued > maxPushedBytes) {
      this.#node.connections.limiter.cutOffSubscriber();
      this.#node.connections.closing.abort(connection);
    }
    const pool = this.#pool;
    while (queued > toleratedUnreadBytes && !connection.isEnded && pool.bytes > maxPoolUsageRatio * pool.limitBytes) {
      const [slowestAllocation] = pool.subscribers;
      (slowestAllocation && slowestAllocation.bytes > queued ? slowestAllocation.holder : connection.unread)!.evict();
    }
  }

  #writeShort(connection: Connection, text: string): void {
    this.messages.flush(connection);
    if (connection.isEnded) return;
    if (text !== '') connection.socket.writeLatin1(text);
    this.#afterWrite(connection, text.length);
  }

  /** Writes long output in parts as the socket drains, so that subscribers can share a message's chunks. */
  #writeLong(connection: Connection, chunks: readonly Uint8Array[], allocation: Allocation): void {
    this.messages.flush(connection);
    if (connection.isEnded) return;
    connection.paced ??= new PacedSocket(connection.socket);
    connection.socket = connection.paced;
    let bytes = 0;
    for (const chunk of chunks) {
      connection.paced.add(chunk, allocation);
      bytes += chunk.length;
    }
    this.#pumpSoon(connection);
    this.#afterWrite(connection, bytes);
  }

  /** Counts a write, and stops executing the commands of a client that does not read. */
  #afterWrite(connection: Connection, bytes: number): void {
    this.#node.connections.totals.outputBytes += bytes;
    connection.outputBytes += bytes;
    const { queued } = connection.socket;
    if ((queued === 0 && !connection.unread) || connection.isEnded) return;
    this.#unreadOf(connection).count();
    const maxBytes = this.#pool.bytes > this.#pool.limitBytes / 2 ? 0 : clogThresholdBytes;
    if (queued > maxBytes || connection.paced?.isBusy) this.#setClogged(connection, true);
  }

  #setClogged(connection: Connection, clogged: boolean): void {
    if (connection.clogged === clogged) return;
    connection.clogged = clogged;
    if (connection.slot < 0) return;
    this.#replica.store.pause(connection.slot, clogged);
    this.#node.connections.input.updateReading(connection);
    if (!clogged) this.#replica.wake();
  }

  #unreadOf(connection: Connection): UnreadOutput {
    connection.unread ??= new UnreadOutput(connection, this.#node.connections.memory, () => this.#evict(connection));
    return connection.unread;
  }

  #evict(connection: Connection): void {
    const { limiter, closing } = this.#node.connections;
    const { socket, unread } = connection;
    if (unread!.isSubscriber()) limiter.logSlowSubscriber(socket.remote, unread!.bytes);
    else limiter.cutOff();
    closing.abort(connection);
  }

  /** Called when the socket can take more output. */
  onDrain(connection: Connection): void {
    const { paced, socket, unread, backlog } = connection;
    if (paced && !paced.pump()) this.#pumpSoon(connection);
    unread?.count();
    if (backlog) backlog.stallSeconds = 0;
    if (!paced || (!paced.isBusy && socket.queued === 0)) this.#setClogged(connection, false);
  }

  #pumpSoon(connection: Connection): void {
    if (this.#connectionsToPump.has(connection)) return;
    this.#connectionsToPump.add(connection);
    this.#replica.env.timers.defer(() => {
      this.#connectionsToPump.delete(connection);
      if (connection.paced!.isBusy) this.#replica.guard(() => this.onDrain(connection));
    });
  }

  /** Discards the pending output of a destroyed socket. */
  drop(connection: Connection): void {
    connection.paced?.clear();
    connection.unread?.short.release();
    connection.unread = undefined;
  }

  /** Whether the store may answer deferred reads. If not, wakes the node's loop once the `replies` pool has space. */
  admitsReads(): boolean {
    const hasReads = this.#replica.store.deferredConnections > 0;
    if (!hasReads) this.#readsWaitingSince = this.#pool.blockedMs;
    if (this.#pool.hasSpace()) return true;
    if (this.#holdsReads || !hasReads) return false;
    this.#holdsReads = true;
    void this.#pool.space(this.#readsWaitingSince).then(() => {
      this.#holdsReads = false;
      this.#replica.wake();
    });
    return false;
  }

  /** Tells the store whether commands that may return stored data have to wait. To be called after each drain. */
  gateWrites(): void {
    if (this.#pool.bytes < this.#pool.limitBytes / 2) this.#writesWaitingSince = this.#pool.blockedMs;
    if (this.#holdsWrites || this.#pool.hasSpace('write')) return;
    this.#holdWrites(true);
    void this.#pool
      .space(this.#writesWaitingSince, 'write')
      .then(() => this.#replica.guard(() => this.#holdWrites(false)));
  }

  #holdWrites(on: boolean): void {
    this.#holdsWrites = on;
    this.#replica.store.holdLongReplies(on);
    this.#replica.wake();
  }
}
