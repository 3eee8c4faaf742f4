/**
 * Parses connections' input and dispatches each command, as in store.ts, "Connections". `JsStore` adds the state.
 *
 * A line leaves the input only when its command has been dispatched. A command that must wait is parsed again later.
 * The connection notes the reason, so that the command is not parsed again too early.
 */

import {
  HEAD_BYTES,
  MAX_PERSISTS,
  MAX_SESSIONS,
  OpFlag,
  PAYLOAD_HEADER_BYTES,
  pad4,
} from '../../../../shared/base/format.js';
import { latin1View } from '../../../../shared/base/latin1.js';
import { quote } from '../../../../shared/base/quote.js';
import { type Command, CommandClass, usageError } from '../../../../shared/protocol/commands.js';
import { type DatabaseMode, hasDatabaseMark, storedKey } from '../../../../shared/protocol/databases.js';
import { isSessionNumber } from '../../session-record.js';
import { type GiveUpReason, StoreEvent, type StoreLimits } from '../../store.js';
import type { Texts } from '../../texts.js';
import type { Table } from '../table.js';
import { commandNamed, helpReply, parseInteger, splitArgs } from '../text.js';
import { Connection, Mode, Wait } from './connection.js';
import { type OpenEntry, SEQUENCE_BYTES, type Sequence } from './encode.js';
import type { Entries } from './entries.js';
import { type ItemArgs, ItemKind } from './items.js';
import { countFault, type Fault, incrFault, keysFault, setOptions } from './options.js';
import { QUOTA_BYTES, type Reads } from './reads.js';
import type { Replies } from './replies.js';
import { Transaction, type TransactionRunner } from './transaction.js';

const MAX_CONNECTIONS = 65_535;
/** `feed` parses at once when this many unparsed bytes are staged. */
const STAGING_BYTES = 4_194_304;
/** Once the open entry's expected replies reach this size, further reads wait until their connection is idle. */
const MAX_REPLY_BYTES = 4_194_304;
const KEYS_LIMIT = 1_000;
/** Commands that still work in an expired transaction. */
const allowedWhenExpired: ReadonlySet<string> = new Set(['PING', 'HELP', 'STATUS', 'MEMBERS', 'QUIT']);
/** After a refused BEGIN, a client may also prepare the next. */
const allowedWhenRefused: ReadonlySet<string> = new Set([...allowedWhenExpired, 'BEGIN', 'SESSION', 'METRICS']);
const controlCommands: ReadonlySet<string> = new Set(['STATUS', 'MEMBERS', 'METRICS', 'QUIT']);

/** The parts of the store to which a command may go. */
export interface FrontParts {
  readonly table: Table;
  readonly texts: Texts;
  readonly limits: StoreLimits;
  readonly replies: Replies;
  readonly reads: Reads;
  readonly entries: Entries;
  readonly transactions: TransactionRunner;
  /** Whether the node has restarted and not yet loaded a snapshot or entry, so a missing key may still be on disk. */
  readonly isUnloaded: () => boolean;
  /** See `StoreOptions.now`. */
  readonly now: (() => number) | undefined;
}

export class Front {
  /** Number of parsed lines, and of encoded commands. */
  parsed = 0;
  encoded = 0;
  /** Number of open transactions, without expired ones. */
  transactions = 0;
  private deletionsOnly = false;
  private refusesStale = false;
  protected readonly parts: FrontParts;
  private readonly connections: (Connection | undefined)[] = [];
  private readonly freeSlots: number[] = [];
  /** Connections with a transaction, expired or not. */
  private readonly inTransactions = new Set<Connection>();
  private nowMs = 0;
  /** New input that is not parsed yet. `text` is undefined for FIN. */
  private staged: { readonly connection: Connection; readonly text: string | undefined }[] = [];
  private stagedBytes = 0;
  /** Connections that were held and can now continue. The next `ingest` parses their input. */
  private readyList: Connection[] = [];
  /** Connections whose next write waits for space in the open entry. */
  private entryWaiters: Connection[] = [];
  private args: string[] = [];
  private holdsLongReplies = false;
  private hasSeenMarkedKey = false;
  /** Held input that has waited since `since` (ms) or earlier is refused with this line. */
  private refusal = { since: Number.NEGATIVE_INFINITY, line: '' };
  /** Whether the current line has been held past the request timeout (see `refuseHeld`). */
  private waitedTooLong = false;
  /** The SEQ at the beginning of the current line. */
  private sequence: Sequence | undefined;
  /** Bytes of the open entry before the current command. */
  private bytesBefore = 0;

  constructor(parts: FrontParts) {
    this.parts = parts;
    parts.replies.onAnswered = (connection) => this.afterAnswer(connection);
    parts.reads.onBegin = (connection) => this.begin(connection);
  }

  open(): number {
    const slot = this.freeSlots.pop() ?? this.connections.length;
    if (slot >= MAX_CONNECTIONS) return -1;
    this.connections[slot] = new Connection(slot);
    return slot;
  }

  /** Returns the connection of a slot. Undefined after `close`: late calls for the slot are ignored. */
  private connection(slot: number): Connection | undefined {
    const connection = this.connections[slot];
    return connection?.closed ? undefined : connection;
  }

  close(slot: number): void {
    const connection = this.connection(slot);
    if (connection === undefined) throw new Error(`store: connection ${slot} is not open; it cannot be closed`);
    connection.closed = true;
    connection.dropInput();
    this.endTransaction(connection);
    this.parts.reads.drop(connection);
    if (connection.unanswered === 0) this.free(connection);
  }

  private free(connection: Connection): void {
    this.connections[connection.slot] = undefined;
    this.freeSlots.push(connection.slot);
  }

  feed(slot: number, chunk: Uint8Array): void {
    const connection = this.connection(slot);
    if (connection === undefined || chunk.length === 0) return;
    this.staged.push({ connection, text: latin1View(chunk).latin1Slice() });
    this.stagedBytes += chunk.length;
    if (this.stagedBytes >= STAGING_BYTES) this.ingest(this.parts.now?.() ?? this.nowMs);
  }

  finish(slot: number): void {
    const connection = this.connection(slot);
    if (connection !== undefined) this.staged.push({ connection, text: undefined });
  }

  pause(slot: number, on: boolean): void {
    const connection = this.connection(slot);
    if (connection === undefined) return;
    connection.paused = on;
    this.parts.reads.paused(connection);
    if (on) return;
    // Reset the wait time: a pause caused by the client does not count towards the timeout.
    connection.waitsSinceMs = 0;
    this.wake(connection);
  }

  holdLongReplies(on: boolean): void {
    this.holdsLongReplies = on;
    if (on) return;
    for (const connection of this.entryWaiters) connection.waitsSinceMs = 0;
    this.entryClosed();
  }

  release(slot: number): void {
    const connection = this.connection(slot);
    if (connection === undefined || connection.unanswered > 0) return;
    connection.barrier = false;
    this.wake(connection);
  }

  get ready(): boolean {
    return this.readyList.length > 0 || this.staged.length > 0;
  }

  ingest(nowMs: number): void {
    this.nowMs = nowMs;
    const { readyList, staged } = this;
    this.readyList = [];
    this.staged = [];
    this.stagedBytes = 0;
    for (const connection of readyList) {
      connection.queued = false;
      this.advance(connection);
    }
    for (const { connection, text } of staged) {
      if (connection.closed || connection.ended) continue;
      if (text === undefined) connection.finished = true;
      else connection.feed(text);
      this.advance(connection);
    }
  }

  refuseHeld(since: number, why: GiveUpReason): void {
    this.refusal = { since, line: this.parts.reads.failure(why) };
    this.entryClosed();
  }

  refuseStaleReads(on: boolean): void {
    this.refusesStale = on;
  }

  acceptOnlyDeletions(on: boolean): void {
    this.deletionsOnly = on;
  }

  private enqueue(connection: Connection): void {
    if (connection.queued) return;
    connection.queued = true;
    this.readyList.push(connection);
  }

  /** Called when a reason to hold the connection may be gone. */
  private wake(connection: Connection): void {
    if (connection.closed) return;
    const hasWaitingInput = connection.held || (connection.finished && connection.pending > 0);
    if (hasWaitingInput && !connection.blocked) this.enqueue(connection);
    else this.closeIfDone(connection);
  }

  private afterAnswer(connection: Connection): void {
    if (connection.waitsSinceMs !== 0 && !this.parts.replies.failing) connection.waitsSinceMs = this.nowMs;
    if (!connection.closed) this.wake(connection);
    else if (connection.unanswered === 0) this.free(connection);
  }

  /** Called when the open entry is empty again. */
  entryClosed(): void {
    const waiters = this.entryWaiters;
    this.entryWaiters = [];
    for (const connection of waiters) {
      connection.wait = Wait.nothing;
      // A paused connection is queued too, because the pause may be over when `ingest` visits it.
      if (!connection.closed) this.enqueue(connection);
    }
  }

  /**
   * Parses input until the connection is blocked or has used up its quota, and emits `hold` or `unhold` when that
   * changes.
   */
  private advance(connection: Connection): void {
    if (connection.closed) return;
    const { output } = this.parts.replies;
    const queuedBytesBefore = output.queuedBytes;
    const isQuotaUsed = () => output.full || output.queuedBytes - queuedBytesBefore >= QUOTA_BYTES;
    while (!connection.ended && !connection.blocked && !isQuotaUsed() && this.nextLine(connection));
    if (isQuotaUsed() && !connection.ended && connection.pending > 0) this.enqueue(connection);
    const held = connection.blocked && !connection.ended && connection.pending > 0;
    connection.waitsSinceMs = held ? connection.waitsSinceMs || this.nowMs : 0;
    if (held !== connection.held) {
      connection.held = held;
      output.event(held ? StoreEvent.hold : StoreEvent.unhold, connection);
    }
    this.closeIfDone(connection);
  }

  private closeIfDone(connection: Connection): void {
    const { ended, finished, pending, unanswered, barrier, closeEmitted } = connection;
    if (closeEmitted || !(ended || (finished && pending === 0)) || unanswered > 0 || barrier) return;
    connection.closeEmitted = true;
    this.parts.replies.output.event(StoreEvent.close, connection);
  }

  /** Dispatches the next line. False when there is no complete line, or the line has to wait. */
  private nextLine(connection: Connection): boolean {
    const line = connection.peekLine();
    if (line === undefined) return this.onIncompleteLine(connection);
    if (line.length > this.parts.limits.maxLine) return this.lineTooLong(connection);
    // Hold every command, because unlike the kernel this front cannot tell which replies will be long.
    if (this.holdsLongReplies) return this.waitUntilSealed(connection);
    if (!this.dispatchLine(connection, line) && !this.refuseLate(connection)) return false;
    const { commandName } = connection;
    if (commandName === 'BEGIN' || (commandName === '' && /^[ \t]*begin/i.test(line))) this.noteBegin(connection);
    this.parsed++;
    connection.consume();
    return true;
  }

  /** Until a BEGIN has succeeded, it counts as refused, so that no refusal lets the next commands run on their own. */
  private noteBegin(connection: Connection): void {
    if (connection.transaction?.expired === false) return;
    this.endTransaction(connection);
    connection.isBeginRefused = true;
    connection.failure = undefined;
  }

  /** Refuses a line that has waited too long. If that is a COMMIT, its transaction ends. */
  private refuseLate(connection: Connection): boolean {
    if (!this.waitedTooLong) return false;
    this.waitedTooLong = false;
    const { line } = this.refusal;
    return connection.commandName === 'COMMIT' ? this.endWith(connection, line) : this.replyConstant(connection, line);
  }

  /** Returns whether the current line has waited too long, and records it in `waitedTooLong`. */
  private isLate({ waitsSinceMs }: Connection): boolean {
    this.waitedTooLong = waitsSinceMs !== 0 && waitsSinceMs <= this.refusal.since;
    return this.waitedTooLong;
  }

  private onIncompleteLine(connection: Connection): boolean {
    // One byte more than the limit, because the last byte may be the \r of the line end.
    if (connection.pending > this.parts.limits.maxLine + 1) return this.lineTooLong(connection);
    if (!connection.finished || connection.pending === 0) return false;
    if (!this.replyConstant(connection, this.parts.texts.fixed.cutLine)) return false;
    this.parsed++;
    connection.dropInput();
    return false;
  }

  private lineTooLong(connection: Connection): boolean {
    if (!this.replyConstant(connection, this.parts.texts.fixed.lineTooLong)) return false;
    this.parsed++;
    connection.ended = true;
    connection.dropInput();
    return false;
  }

  /** Parses and dispatches a line. False when the line has to wait; the connection notes the reason. */
  private dispatchLine(connection: Connection, line: string): boolean {
    const { args } = this;
    const { texts } = this.parts;
    // Any input counts as activity, even an invalid line.
    if (connection.transaction !== undefined) connection.transaction.lastMs = this.nowMs;
    connection.commandName = '';
    const splitError = splitArgs(line, args);
    if (splitError !== undefined) return this.replyConstant(connection, texts.fixed[splitError]);
    if (args.length === 0) return this.replyConstant(connection, texts.fixed.emptyLine);
    const command = commandNamed(args[0]!);
    if (command === undefined) return this.replyConstant(connection, texts.arg('unknownCommand', args[0]!));
    connection.commandName = command.name;
    if (!argumentsFit(command, args)) return this.replyConstant(connection, usageError(command));
    if (command.name === 'SEQ') return this.dispatchSequenced(connection, command);
    if (command.kernelOnly) return this.replyConstant(connection, texts.arg('kernelOnly', command.name));
    if (command.name === 'BEGIN' && connection.transaction?.expired) this.noteBegin(connection);
    const { transaction } = connection;
    if (transaction !== undefined) return this.dispatchInTransaction(connection, transaction, command);
    if (connection.isBeginRefused && !allowedWhenRefused.has(command.name))
      return this.refuseAborted(connection, texts.fixed.beginRefused);
    if (command.name === 'COMMIT' || command.name === 'ROLLBACK') {
      return this.replyConstant(connection, texts.arg('noTransaction', command.name));
    }
    const error = this.argumentError(command);
    if (error !== undefined) return this.replyConstant(connection, error);
    return this.dispatchCommand(connection, command);
  }

  /** Dispatches a line of the form SEQ n [FROM m] command. */
  private dispatchSequenced(connection: Connection, seq: Command): boolean {
    const { args } = this;
    const { texts } = this.parts;
    const number = sessionNumber(args[1]!);
    if (number === 0) return this.replyConstant(connection, texts.arg('seqNumber', args[1]!));
    const hasFrom = /^from$/i.test(args[2]!);
    if (hasFrom && args.length < 5) return this.replyConstant(connection, usageError(seq));
    const from = hasFrom ? sessionNumber(args[3]!) : 0;
    if (hasFrom && (from === 0 || from > number))
      return this.replyConstant(connection, texts.arg('seqNumber', args[3]!));
    args.splice(0, hasFrom ? 4 : 2);
    if (/^ordered$/i.test(args[0]!)) {
      if (args.length === 1) return this.replyConstant(connection, usageError(seq));
      return this.refuseKernelOnly(connection, args[0]!, commandNamed(args[1]!)?.name === 'COMMIT');
    }
    this.sequence = { session: connection.session, number, from };
    const isDispatched = this.sequencedCommand(connection);
    this.sequence = undefined;
    return isDispatched;
  }

  private sequencedCommand(connection: Connection): boolean {
    const { args } = this;
    const { texts } = this.parts;
    const { transaction } = connection;
    const command = commandNamed(args[0]!);
    if (command === undefined) return this.replyConstant(connection, texts.arg('unknownCommand', args[0]!));
    connection.commandName = command.name;
    if (!argumentsFit(command, args)) return this.replyConstant(connection, usageError(command));
    if (command.kernelOnly) return this.replyConstant(connection, texts.arg('kernelOnly', command.name));
    if (!command.takesSequence) return this.replyConstant(connection, texts.arg('seqCommand', command.name));
    const isCommit = command.name === 'COMMIT';
    if (connection.isBeginRefused && !isCommit) return this.replyConstant(connection, texts.fixed.beginRefused);
    if (transaction !== undefined && !isCommit) {
      return this.replyConstant(
        connection,
        transaction.expired ? texts.fixed.transactionExpired : texts.fixed.seqInTransaction,
      );
    }
    if (connection.session === 0) return this.replyConstant(connection, texts.fixed.noSession);
    if (isCommit) {
      const open = transaction?.expired === false && connection.failure === undefined;
      return open ? this.commit(connection, transaction) : this.fence(connection);
    }
    const error = this.argumentError(command);
    return error === undefined ? this.write(connection, command) : this.replyConstant(connection, error);
  }

  /**
   * Encodes a FENCE in place of a COMMIT whose transaction is gone or has failed. A COMMIT with this sequence has
   * either taken effect already, or never will.
   */
  private fence(connection: Connection): boolean {
    if (!this.entryOpen(connection)) return false;
    if (connection.transaction === undefined) connection.failure = undefined;
    this.endTransaction(connection);
    this.encode().fence();
    return this.trackEncoded(connection);
  }

  /** Handles SESSION. It runs alone, because later commands depend on its result. */
  private attachSession(connection: Connection): boolean {
    if (connection.unanswered > 0) return this.waitUntilIdle(connection);
    if (!this.entryOpen(connection)) return false;
    const { open } = this.parts.entries;
    if (open.sessions >= MAX_SESSIONS) return this.waitUntilSealed(connection);
    connection.session = 0;
    connection.barrier = true;
    open.session(this.args.length === 1 ? 0 : sessionNumber(this.args[1]!));
    return this.trackEncoded(connection);
  }

  private dispatchCommand(connection: Connection, command: Command): boolean {
    const { args } = this;
    switch (command.name) {
      case 'PING':
        return this.ping(connection);
      case 'HELP':
        return this.help(connection);
      case 'GET':
        return args.length > 2 ? this.readStale(connection) : this.queueRead(connection, ItemKind.get, args[1]);
      case 'TTL':
        return this.queueRead(connection, ItemKind.ttl, args[1]);
      case 'PTTL':
        return this.queueRead(connection, ItemKind.pttl, args[1]);
      case 'MGET':
        return this.queueRead(connection, ItemKind.mget, args.slice(1));
      case 'EXISTS':
        return this.queueRead(connection, ItemKind.exists, args.slice(1));
      case 'COUNT':
        return this.queueRead(connection, ItemKind.count, undefined);
      case 'SESSION':
        return this.attachSession(connection);
      case 'BEGIN':
        return this.barrierRead(connection, ItemKind.begin, undefined);
      case 'KEYS':
        return this.barrierRead(connection, ItemKind.keys, { prefix: this.keysPrefix(), limit: this.keysLimit() });
      default:
        return controlCommands.has(command.name) ? this.control(connection, command) : this.write(connection, command);
    }
  }

  private ping(connection: Connection): boolean {
    const { texts, limits } = this.parts;
    if (this.args.length === 1) return this.replyConstant(connection, texts.fixed.pong);
    return this.replyConstant(connection, this.tooLong('valueTooLong', limits.maxValue, 1) ?? quote(this.args[1]!));
  }

  private help(connection: Connection): boolean {
    const arg = this.args[1];
    return this.replyConstant(connection, helpReply(arg) ?? this.parts.texts.arg('unknownCommand', arg!));
  }

  /**
   * Answers GET STALE from this node's published state, once the connection is idle. So a connection never reads a
   * state older than its own writes.
   */
  private readStale(connection: Connection): boolean {
    if (connection.mode !== Mode.idle) return this.waitUntilIdle(connection);
    const { reads, replies, texts, isUnloaded } = this.parts;
    if (this.refusesStale) return this.replyConstant(connection, texts.fixed.noLeader);
    replies.send(connection, isUnloaded() ? texts.fixed.notLoaded : reads.stale(this.args[1]!));
    return true;
  }

  /** Answers a command whose reply is already known: at once if the connection is idle, otherwise in order. */
  private replyConstant(connection: Connection, line: string): boolean {
    if (connection.mode !== Mode.idle) return this.queueRead(connection, ItemKind.constant, line);
    this.parts.replies.send(connection, line);
    return true;
  }

  private queueRead(connection: Connection, kind: ItemKind, args: ItemArgs): boolean {
    const { open } = this.parts.entries;
    if (kind !== ItemKind.constant && this.isLate(connection)) return false;
    const since = connection.waitsSinceMs || this.nowMs;
    if (connection.mode !== Mode.writing) {
      this.parts.reads.gathering.push(connection, kind, args, since);
      connection.mode = Mode.reading;
    } else {
      if (open.commands === 0 || open.replies >= MAX_REPLY_BYTES) return this.waitUntilIdle(connection);
      let expectedSize = kind === ItemKind.get ? this.expectedBytes(connection, args as string) : 0;
      if (kind === ItemKind.mget)
        for (const key of args as readonly string[]) expectedSize += this.expectedBytes(connection, key);
      if (expectedSize > this.parts.limits.maxReply) return this.waitUntilIdle(connection);
      open.items.push(connection, kind, args, since);
      open.replies += expectedSize;
    }
    connection.unanswered++;
    return true;
  }

  /** Estimates a value's length: the larger of its published length and the connection's longest pending write. */
  private expectedBytes(connection: Connection, key: string): number {
    return Math.max(connection.longestWriteBytes, this.parts.reads.lengthOf(key));
  }

  private waitUntilIdle(connection: Connection): boolean {
    connection.wait = Wait.idle;
    return false;
  }

  private barrierRead(connection: Connection, kind: ItemKind, args: ItemArgs): boolean {
    if (connection.unanswered > 0) return this.waitUntilIdle(connection);
    connection.barrier = this.queueRead(connection, kind, args);
    return connection.barrier;
  }

  private control(connection: Connection, command: Command): boolean {
    if (connection.unanswered > 0) return this.waitUntilIdle(connection);
    connection.barrier = true;
    this.parts.replies.output.event(StoreEvent.control, connection, command.code);
    return true;
  }

  /** Whether the open entry accepts a command of this connection now. If not, the connection waits. */
  private entryOpen(connection: Connection, persists = false): boolean {
    if (this.isLate(connection)) return false;
    if (connection.mode === Mode.reading) return this.waitUntilIdle(connection);
    const { open } = this.parts.entries;
    const isEntryFull = open.bytes >= this.parts.limits.maxEntry || (persists && open.persists >= MAX_PERSISTS);
    const sequencesFull = this.sequence !== undefined && open.sessions >= MAX_SESSIONS;
    return !(isEntryFull || sequencesFull) || this.waitUntilSealed(connection);
  }

  /**
   * Returns the open entry for the next command, after its SEQ if it has one. The command must have passed all checks.
   */
  private encode(): OpenEntry {
    const { open } = this.parts.entries;
    this.bytesBefore = Math.max(open.bytes, PAYLOAD_HEADER_BYTES);
    if (this.sequence !== undefined) open.sequence(this.sequence);
    return open;
  }

  /** The encoded size of the current command's SEQ operation, or 0 if it has none. */
  private get sequenceBytes(): number {
    return this.sequence === undefined ? 0 : SEQUENCE_BYTES;
  }

  private waitUntilSealed(connection: Connection): false {
    connection.wait = Wait.entry;
    this.entryWaiters.push(connection);
    return false;
  }

  private trackEncoded(connection: Connection): true {
    this.parts.entries.open.items.push(connection, ItemKind.command, undefined, connection.waitsSinceMs || this.nowMs);
    connection.mode = Mode.writing;
    connection.longestWriteBytes = Math.max(
      connection.longestWriteBytes,
      this.parts.entries.open.bytes - this.bytesBefore,
    );
    connection.unanswered++;
    this.encoded++;
    return true;
  }

  private write(connection: Connection, command: Command): boolean {
    if (command.name === 'DEL') return this.del(connection);
    if (this.deletionsOnly) return this.replyConstant(connection, this.parts.texts.fixed.diskFull);
    if (!this.entryOpen(connection, command.name === 'PERSIST')) return false;
    const { args } = this;
    const open = this.encode();
    const key = args[1]!;
    if (command.name === 'SET') {
      const { condition, ttlMs } = setOptions(args);
      open.set(key, args[2]!, ttlMs === 0 ? condition : condition | OpFlag.ttl, ttlMs);
    } else if (command.name === 'PERSIST') open.persist(key);
    else if (command.name === 'INCR') open.incr(key, BigInt(args[2] ?? '1'));
    else open.cas(key, args[2]!, args[3]!);
    return this.trackEncoded(connection);
  }

  /** Encodes a DEL. Its key count is unbounded, so it is the only command that may be too large for the entry. */
  private del(connection: Connection): boolean {
    const { open } = this.parts.entries;
    let bytes = this.sequenceBytes;
    for (let at = 1; at < this.args.length; at++) bytes += HEAD_BYTES + pad4(this.args[at]!.length);
    if (!open.canHold(bytes)) return this.replyConstant(connection, this.parts.texts.fixed.transactionTooLarge);
    if (!this.entryOpen(connection)) return false;
    if (!open.fits(bytes)) return this.waitUntilSealed(connection);
    this.encode().del(this.args.slice(1));
    return this.trackEncoded(connection);
  }

  private dispatchInTransaction(connection: Connection, transaction: Transaction, command: Command): boolean {
    const { fixed } = this.parts.texts;
    if (command.name === 'COMMIT' && connection.failure !== undefined) return this.endWith(connection, fixed.fenced);
    if (transaction.expired && !allowedWhenExpired.has(command.name))
      return this.refuseAborted(connection, fixed.transactionExpired);
    if (command.name === 'BEGIN') return this.replyConstant(connection, fixed.inTransaction);
    if (!command.inTransaction) {
      return this.replyConstant(connection, this.parts.texts.arg('notInTransaction', command.name));
    }
    if (command.name === 'KEYS' || command.name === 'COUNT') {
      return this.replyConstant(connection, this.parts.texts.arg('kernelOnly', `${command.name} in a transaction`));
    }
    if (command.name === 'COMMIT') return this.commit(connection, transaction);
    if (command.name === 'ROLLBACK') return this.endWith(connection, fixed.ok);
    if (command.name === 'PING' || command.name === 'HELP' || controlCommands.has(command.name)) {
      return this.dispatchCommand(connection, command);
    }
    if (command.class === CommandClass.write) transaction.hasWriteCommand = true;
    const refused = this.argumentError(command) ?? this.staleError(command);
    return this.replyConstant(connection, refused ?? this.parts.transactions.run(transaction, command, this.args));
  }

  /** Answers a command whose transaction the node has refused or rolled back. */
  private refuseAborted(connection: Connection, reason: string): boolean {
    if (connection.commandName === 'ROLLBACK') return this.endWith(connection, this.parts.texts.fixed.ok);
    return connection.commandName === 'COMMIT'
      ? this.endWith(connection, reason)
      : this.replyConstant(connection, reason);
  }

  /** Replies, and discards the transaction unless the reply must wait. */
  private endWith(connection: Connection, line: string): boolean {
    if (!this.replyConstant(connection, line)) return false;
    this.endTransaction(connection);
    connection.failure = undefined;
    return true;
  }

  /** Refuses an option that only the kernel has. A refused COMMIT ends its transaction. */
  private refuseKernelOnly(connection: Connection, option: string, isCommit: boolean): boolean {
    const line = this.parts.texts.arg('kernelOnly', option);
    return isCommit ? this.endWith(connection, line) : this.replyConstant(connection, line);
  }

  private commit(connection: Connection, transaction: Transaction): boolean {
    if (this.args.length > 1) return this.refuseKernelOnly(connection, this.args[1]!, true);
    const { needsValidation } = transaction;
    const { fixed } = this.parts.texts;
    if (!needsValidation && this.sequence === undefined) return this.endWith(connection, fixed.ok);
    if (this.deletionsOnly && [...transaction.writes.values()].some((write) => write !== undefined))
      return this.endWith(connection, fixed.diskFull);
    if (!this.entryOpen(connection)) return false;
    // A COMMIT with a sequence enters the log even without writes, so that a retry gets the same reply.
    if (needsValidation) this.encode().commit(transaction);
    else this.encode().emptyCommit();
    this.endTransaction(connection);
    return this.trackEncoded(connection);
  }

  private begin(connection: Connection): void {
    const { table, reads } = this.parts;
    connection.transaction = new Transaction(table.pin(), table.publishedTime, this.nowMs, reads.areStale);
    connection.isBeginRefused = false;
    this.inTransactions.add(connection);
    this.transactions++;
  }

  private endTransaction(connection: Connection): void {
    const { transaction } = connection;
    connection.isBeginRefused = false;
    if (transaction === undefined) return;
    if (!transaction.expired) this.dropPin(transaction);
    connection.transaction = undefined;
    this.inTransactions.delete(connection);
  }

  private dropPin(transaction: Transaction): void {
    this.parts.table.unpin(transaction.revision);
    this.transactions--;
  }

  rollBackIdle(idleSinceMs: number): void {
    for (const { transaction } of this.inTransactions) {
      if (transaction === undefined || transaction.expired || transaction.lastMs >= idleSinceMs) continue;
      transaction.expired = true;
      transaction.checks.clear();
      transaction.writes.clear();
      this.dropPin(transaction);
    }
  }

  /**
   * Validates the options, then the argument lengths, and returns the first error. Also adds database prefixes to keys.
   */
  private argumentError(command: Command): string | undefined {
    const { args } = this;
    const { texts } = this.parts;
    const keyError = (at: number) => this.tooLong('keyTooLong', this.parts.limits.maxKey, at) ?? this.mapKey(at);
    const valueError = (at: number) => this.tooLong('valueTooLong', this.parts.limits.maxValue, at);
    switch (command.name) {
      case 'SET':
        return this.faultIn(setOptions(args).fault) ?? keyError(1) ?? valueError(2);
      case 'INCR':
        return this.faultIn(incrFault(args)) ?? keyError(1);
      case 'SESSION':
        if (args.length === 1 || sessionNumber(args[1]!) !== 0) return undefined;
        return texts.arg(/^close$/i.test(args[1]!) ? 'kernelOnly' : 'sessionNumber', args[1]!);
      case 'CAS':
        return keyError(1) ?? valueError(2) ?? valueError(3);
      case 'KEYS':
        return this.faultIn(keysFault(args)) ?? (this.keysPrefix() === '' ? undefined : keyError(1));
      case 'COUNT':
        return this.faultIn(countFault(args));
      case 'GET':
        if (args.length > 2 && !/^stale$/i.test(args[2]!)) return texts.arg('getOption', args[2]!);
        return keyError(1);
      case 'TTL':
      case 'PTTL':
      case 'PERSIST':
      case 'MGET':
      case 'EXISTS':
      case 'DEL':
        for (let at = 1; at < args.length; at++) {
          const error = keyError(at);
          if (error !== undefined) return error;
        }
        return undefined;
      default:
        return undefined;
    }
  }

  /** Returns an error for GET STALE inside a transaction, which always reads at its pinned revision. */
  private staleError(command: Command): string | undefined {
    if (command.name !== 'GET' || this.args.length < 3) return undefined;
    return this.parts.texts.arg('notInTransaction', this.args[2]!);
  }

  private faultIn(fault: Fault | undefined): string | undefined {
    return fault && this.parts.texts.arg(fault.message, fault.arg);
  }

  private tooLong(name: 'keyTooLong' | 'valueTooLong', limit: number, at: number): string | undefined {
    const { length } = this.args[at]!;
    return length > limit ? this.parts.texts.number(name, length) : undefined;
  }

  setDatabaseMode(mode: DatabaseMode): void {
    this.parts.reads.databases = mode;
  }

  /** Whether any connection has used the reserved database prefix. This front does not track which. */
  usedReservedPrefix(): boolean {
    return this.hasSeenMarkedKey;
  }

  /** Maps a key argument into database 0, the only one served. Returns an error while databases are being enabled. */
  private mapKey(at: number): string | undefined {
    if (!hasDatabaseMark(this.args[at]!)) return undefined;
    const { reads, texts } = this.parts;
    if (reads.databases === 'off') this.hasSeenMarkedKey = true;
    else this.args[at] = storedKey(0, this.args[at]!);
    return reads.databases === 'enabling' ? texts.fixed.enablingDatabases : undefined;
  }

  private keysPrefix(): string {
    return this.args.length === 2 || this.args.length === 4 ? this.args[1]! : '';
  }

  private keysLimit(): number {
    return this.args.length < 3 ? KEYS_LIMIT : Number(this.args[this.args.length - 1]);
  }
}

function argumentsFit(command: Command, args: readonly string[]): boolean {
  const givenCount = args.length - 1;
  if (givenCount > 0 && command.name === 'COMMIT') return givenCount === 3 && /^ifvalue$/i.test(args[1]!);
  return givenCount >= command.min && (givenCount <= command.max || command.max === 0xffff);
}

/** Parses the number of a session or of a sequence; 0 when the argument is not one. */
function sessionNumber(arg: string): number {
  const number = Number(parseInteger(arg) ?? 0n);
  return isSessionNumber(number) ? number : 0;
}
