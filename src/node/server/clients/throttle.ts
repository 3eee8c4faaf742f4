/**
 * Takes long input from a few connections at a time. The store keeps a request until it is complete and fits an entry,
 * and the system delivers megabytes of each connection in one loop iteration. So hundreds of clients that send large
 * values at once would fill the heap. Their bytes wait in the sockets instead.
 *
 * A connection is a *sender* from a long chunk, or 64 KiB of short ones without a reply, until its request, its EXEC or
 * its COMMIT is answered. The node reads the oldest senders, as far as their bytes fit a budget. Large input has its
 * own budget (large-requests.ts), and does not wait here, or the two could wait for each other. But a MULTI queue is
 * already megabytes long when it becomes large input, so it still counts here. Scripts that wait for a thread may hold
 * the budget for minutes, so the node always reads the oldest sender whose input begins with a *plain* command, which
 * is neither MULTI nor in the scripting group.
 *
 * A slow sender *yields* after `maxLagMs`: it counts for little, so that it does not hold up the others. But senders
 * are *crowded* if they hold more than the budget while the heap is nearly full. Slow senders would then overflow the
 * heap before any request is complete, so a sender yields only if it has stopped sending.
 *
 * Invariants: no single sender makes another one wait. A turn lasts beyond `maxTurnMs` only while the request grows.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { commandNamed } from '../../../execution/commands/table/lookup.js';
import type { Timer } from '../../../shared/env/env.js';
import type { Connection } from './connection.js';
import { Allocation, type Pool, stallBytesPerMs } from './memory/pool.js';

/** A chunk of at least this size makes its connection a sender. It is the size of a full TLS record. */
const longChunkBytes = 16_384;
/** The maximum size of one socket read. */
const fullChunkBytes = 65_536;
/** Once senders have delivered this many bytes in one loop iteration, the node reads only one more chunk from each. */
const iterationBytes = 2 * 1024 ** 2;
/** The minimum bytes that a sender counts against the budget, because more input is likely to follow. */
const minSenderBytes = 256 * 1024;
const maxTurnMs = 10_000;
/** A sender is slow once it is `maxLagMs` behind the rate `minBytesPerMs`. Throttled time does not count. */
const maxLagMs = 200;
const minBytesPerMs = 2_000;
/** A sender counts as stopped after this long without input. Throttled time does not count. */
const maxIdleMs = 500;
/** The maximum lag added per loop iteration, so that a pause of the node is not blamed on a client. */
const tickMs = 20;
/** The least time between reports of progress. A client probes a node after a second of silence. */
const reportMs = 250;
/** The name of a command in either protocol, after any SEQ prefix. A wrong guess changes only the order of senders. */
const commandNamePattern = /^(?:\*\d+\r\n\$\d+\r\n|SEQ \d+ (?:FROM \d+ )?(?:ORDERED )?)?([a-z_]+)[ \r]/i;
const headBytes = 80;

interface Sender {
  bytes: number;
  peakBytes: number;
  waits: boolean;
  isSubmitted: boolean;
  hasReply: boolean;
  admittedAt: number;
  lagMs: number;
  idleMs: number;
  /** The connection's total input at the last `admit`. */
  inputBytes: number;
}

export class Throttle {
  readonly #replica: ReplicaApi;
  /** The bytes that all senders together count against the budget. */
  readonly #allocation: Allocation;
  /** The maximum bytes that one sender counts against the budget. */
  readonly #maxSenderBytes: number;
  readonly #onThrottleChanged: (connection: Connection) => void;
  /** The current senders, oldest first. */
  readonly #senders = new Map<Connection, Sender>();
  /** The connections whose latest command is plain. Commands are inspected only while the budget is used up. */
  readonly #plainConnections = new WeakSet<Connection>();
  #iterationBytes = 0;
  /** The senders had used up the budget at the last `admit`. */
  #isBudgetUsedUp = false;
  /** Whether senders are crowded. It stays set until they fit the budget, or waiting senders would flood in at once. */
  #isCrowded = false;
  #checkedAt = 0;
  #reportedAt = 0;
  #timer: Timer | undefined;

  /** `onThrottleChanged` is called when the result of `isThrottled` changes for a connection. */
  constructor(replica: ReplicaApi, pool: Pool, onThrottleChanged: (connection: Connection) => void) {
    this.#replica = replica;
    this.#allocation = new Allocation(pool);
    this.#maxSenderBytes = pool.limitBytes / 2;
    this.#onThrottleChanged = onThrottleChanged;
  }

  isThrottled(connection: Connection): boolean {
    return this.#senders.get(connection)?.waits ?? false;
  }

  /**
   * Whether to hold back a new sender's first chunk. In the store it would use heap while it waits, and a BEGIN in it
   * would pin old versions. A chunk below `fullChunkBytes` may be a complete request, and is never held back.
   */
  defers(connection: Connection, chunk: Uint8Array): boolean {
    if (chunk.length < fullChunkBytes || connection.largeRequest || this.#senders.has(connection)) return false;
    if (!this.#isBudgetUsedUp && this.#iterationBytes < iterationBytes) return false;
    this.onFed(connection, chunk);
    this.#replica.wake();
    return true;
  }

  /** Accounts for a chunk that was fed to the store. */
  onFed(connection: Connection, chunk: Uint8Array): void {
    if (this.#isBudgetUsedUp && !this.#senders.has(connection)) this.#noteCommand(connection, chunk);
    connection.uncountedBytes += chunk.length;
    const bytes = connection.uncountedBytes;
    if (chunk.length < longChunkBytes && bytes < fullChunkBytes) return;
    connection.uncountedBytes = 0;
    const now = this.#replica.now();
    const sender = this.#senders.get(connection) ?? {
      bytes: 0,
      peakBytes: 0,
      waits: false,
      isSubmitted: false,
      hasReply: false,
      admittedAt: now,
      lagMs: 0,
      idleMs: 0,
      inputBytes: 0,
    };
    if (sender.bytes > 0 && !sender.waits) this.#reportProgress(now);
    const isNewWhileFull = this.#isBudgetUsedUp && sender.bytes === 0;
    this.#senders.set(connection, sender);
    sender.bytes += bytes;
    if (!connection.largeQueue) extendTurn(sender, now);
    sender.lagMs = Math.max(sender.lagMs - bytes / minBytesPerMs, 0);
    this.#iterationBytes += bytes;
    if (isNewWhileFull || this.#iterationBytes >= iterationBytes) this.#setWaiting(connection, sender, true);
  }

  /**
   * Without this, waiting clients take the node for frozen, and send their transactions again. A node that reads no
   * sender reports nothing, so its clients still leave.
   */
  #reportProgress(now: number): void {
    if (now - this.#reportedAt < reportMs) return;
    this.#reportedAt = now;
    for (const [{ socket }, { waits }] of this.#senders) if (waits) socket.reportProgress?.();
  }

  /** Records whether a chunk starts a plain command. Short chunks count, as some clients send the value separately. */
  #noteCommand(connection: Connection, chunk: Uint8Array): void {
    const name = commandNamePattern.exec(String.fromCharCode(...chunk.subarray(0, headBytes)))?.[1];
    if (name === undefined) return;
    const row = commandNamed(name);
    if (row?.group === 'scripting' || row?.name === 'multi') this.#plainConnections.delete(connection);
    else this.#plainConnections.add(connection);
  }

  /** Called when a connection's requests go to the executor, which keeps their bytes until it answers. */
  onSubmitted(connection: Connection): void {
    const sender = this.#senders.get(connection);
    if (sender) [sender.isSubmitted, sender.hasReply] = [true, false];
  }

  /** Records a reply of the store for the next `admit`. A QUEUED is ignored if its EXEC is submitted by then. */
  onStoreReply(connection: Connection): void {
    connection.uncountedBytes = 0;
    const sender = this.#senders.size > 0 && this.#senders.get(connection);
    if (sender) sender.hasReply = true;
  }

  /** Called when the executor has answered. Only an open transaction is still charged. */
  onExecutorReply(connection: Connection): void {
    connection.uncountedBytes = 0;
    const sender = this.#senders.size > 0 && this.#senders.get(connection);
    if (!sender) return;
    sender.isSubmitted = false;
    sender.bytes = this.#uncommittedBytes(connection);
    if (sender.bytes < longChunkBytes) this.#release(connection, sender);
  }

  #uncommittedBytes({ slot, largeQueue }: Connection): number {
    return (this.#replica.store.uncommittedBytes?.(slot) ?? 0) + (largeQueue?.bytes ?? 0);
  }

  #release(connection: Connection, sender: Sender): void {
    this.#senders.delete(connection);
    this.#setWaiting(connection, sender, false);
  }

  /** Chooses the senders that the node reads from in the next loop iteration. */
  admit(): void {
    this.#iterationBytes = 0;
    this.#isBudgetUsedUp = false;
    this.#allocation.resize(0);
    if (this.#senders.size === 0) return;
    const { env, store, wake } = this.#replica;
    const now = this.#replica.now();
    const elapsedMs = Math.min(now - this.#checkedAt, tickMs);
    this.#checkedAt = now;
    const { pool } = this.#allocation;
    const exceedsBudget = this.#update(now, elapsedMs) > pool.limitBytes;
    this.#isCrowded = exceedsBudget && (this.#isCrowded || (store.isClientMemoryLow?.() ?? false));
    let exemptConnection: Connection | undefined;
    for (const [connection, sender] of this.#senders) {
      const { largeRequest, largeQueue } = connection;
      const mayBeExempt = !yields(sender, this.#isCrowded && !pool.hasSpace());
      if (mayBeExempt && this.#plainConnections.has(connection)) exemptConnection ??= connection;
      const waits = !pool.hasSpace() && connection !== exemptConnection && !largeRequest && !largeQueue;
      if (waits) sender.admittedAt = now;
      if (waits) store.keepTransactionAlive?.(connection.slot);
      this.#setWaiting(connection, sender, waits);
      const charge = waits ? sender.bytes : chargeOf(sender, this.#maxSenderBytes, this.#isCrowded);
      this.#allocation.resize(pool.bytes + Math.ceil(charge));
    }
    this.#isBudgetUsedUp = !pool.hasSpace();
    if (!this.#isBudgetUsedUp || this.#timer) return;
    this.#timer = env.timers.after(tickMs, () => {
      this.#timer = undefined;
      wake();
    });
  }

  /**
   * Updates each sender's lag, and removes finished or overdue senders. Returns the total bytes of the remaining
   * senders. Each sender's first chunk is excluded, because it may not be in the store's heap yet.
   */
  #update(now: number, elapsedMs: number): number {
    let totalBytes = 0;
    for (const [connection, sender] of this.#senders) {
      const { isEnded, isSlotHeld, awaitsMemory, largeRequest, inputBytes } = connection;
      const awaitsClientInput = !sender.waits && !sender.isSubmitted && !isSlotHeld && !awaitsMemory;
      if (awaitsClientInput) sender.lagMs = Math.min(sender.lagMs + elapsedMs, 2 * maxLagMs);
      if (inputBytes !== sender.inputBytes) sender.idleMs = 0;
      else if (awaitsClientInput) sender.idleMs += elapsedMs;
      sender.inputBytes = inputBytes;
      if ((largeRequest || sender.hasReply) && !isEnded) sender.bytes = this.#uncommittedBytes(connection);
      sender.hasReply = false;
      if (isEnded || sender.bytes < longChunkBytes || isOverdue(connection, sender, now))
        this.#release(connection, sender);
      else totalBytes += Math.min(Math.max(sender.bytes - fullChunkBytes, 0), this.#maxSenderBytes);
    }
    return totalBytes;
  }

  #setWaiting(connection: Connection, sender: Sender, waits: boolean): void {
    if (sender.waits === waits) return;
    sender.waits = waits;
    this.#allocation.pool.throttledCount += waits ? 1 : -1;
    this.#onThrottleChanged(connection);
  }
}

const yields = ({ idleMs, lagMs }: Sender, isCrowded: boolean): boolean =>
  isCrowded ? idleMs >= maxIdleMs : lagMs >= maxLagMs;

/**
 * The bytes that a sender counts against the budget, allowing for buffers and copies that double its size. A yielding
 * sender is usually still charged a little, because many of them could otherwise fill the heap.
 */
function chargeOf(sender: Sender, maxBytes: number, isCrowded: boolean): number {
  const { bytes, isSubmitted, idleMs } = sender;
  if (isSubmitted || !yields(sender, isCrowded))
    return Math.min(Math.max(2 * bytes, isSubmitted ? 0 : minSenderBytes), maxBytes);
  return idleMs >= maxIdleMs && !isCrowded ? 0 : Math.min(bytes, maxBytes) / 4;
}

/**
 * Extends the turn of a growing request, which would keep its memory anyway. Back-to-back transactions reach no new
 * peak, so they get no extension.
 */
function extendTurn(sender: Sender, now: number): void {
  if (sender.bytes <= sender.peakBytes) return;
  sender.admittedAt = Math.min(sender.admittedAt + (sender.bytes - sender.peakBytes) / stallBytesPerMs, now);
  sender.peakBytes = sender.bytes;
}

const isOverdue = ({ clogged, client }: Connection, sender: Sender, now: number): boolean =>
  clogged || client?.isBlocked || (!sender.waits && !sender.isSubmitted && now - sender.admittedAt >= maxTurnMs);
