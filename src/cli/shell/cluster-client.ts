/**
 * Sends the user's command lines over the client library's link and session (src/client/core). It takes lines, and
 * gives exactly one reply for each, in order. If its node dies, it continues with another member. Unlike the calls of
 * `connect`, lines have no deadlines, may be part of a transaction, and get refusals as replies.
 *
 * ## Commands without a reply when the connection is lost
 *
 * - The client sends a command that cannot change anything again, to the next node.
 * - It also sends a write again, with the same sequence in its retry session (sequencer.ts). The cluster then executes
 *   the write once and returns its first reply. The reply is `UNKNOWN disconnected` only if the write has no sequence,
 *   if the retry session is gone, or if no node answers.
 * - A transaction ends with its connection. Each of its commands gets `ERR aborted` until a COMMIT, a ROLLBACK or the
 *   next BEGIN, because a SET that was meant for the transaction must not run on its own. If the client had already
 *   sent the COMMIT, it sends it again, and the reply tells whether the transaction was committed.
 *
 * ## Transactions
 *
 * The client and its node agree on whether a transaction is open, without the client parsing arguments:
 *
 * - Nothing is sent after a BEGIN before its reply. If that is a refusal, or BEGIN was mistyped, reads and writes get
 *   `ERR aborted` until a COMMIT, a ROLLBACK or the next BEGIN.
 * - COMMIT and EXEC wait for all earlier replies, and are sent as ROLLBACK after an error (transaction.ts).
 * - Nothing is sent after a COMMIT with arguments before its reply. A ROLLBACK follows an error, because the node may
 *   not have understood the line. A malformed COMMIT ends nothing, so the transaction then counts as lost.
 *
 * ## SELECT
 *
 * Each new connection selects the database of the last SELECT that succeeded. As after BEGIN, nothing is sent before
 * the reply.
 *
 * ## Refusals of a node without a leader
 *
 * A member that is cut off from the others refuses every command that needs a leader, after a timeout. The client holds
 * such a refusal back until the node has answered all lines that were sent. If the node executed none of them, and
 * another member knows a leader, the client sends them all there again, in their order. Otherwise it gives the replies
 * as they came. It never sends a refused write again after a later write that was, or may have been, executed: that
 * would change their order.
 *
 * ## Invariants
 *
 * - `#items` holds the lines without a reply, in order, from `#head` on. Those before `#nextToSend` were sent, or the
 *   client answers them itself. The item at `#head` never has an `answer`: the client delivers such an answer at once.
 * - `inTransaction` describes the transaction after the last delivered reply. `#abortReply` describes the transaction
 *   that the next line to be sent belongs to: if set, that transaction was lost or refused, and its commands get this
 *   reply.
 * - The items include the client's own SESSION commands, whose replies are not delivered. While one of them has no
 *   reply, the client sends nothing after it.
 * - The window bounds the bytes in memory: the caller stops sending while the client is `full`, until `drain`.
 */

import { reasonOf, visible } from '../../apps/terminal/report.js';
import { type Address, formatAddress } from '../../client/address.js';
import {
  asksForRaw,
  blockMsOf,
  type CommandKind,
  hasArguments,
  noRawReplies,
  selectedDatabase,
  waitMsOf,
} from '../../client/command-kind.js';
import { Connection } from '../../client/connection.js';
import { isFound } from '../../client/core/discovery.js';
import type { FoundNode } from '../../client/core/greeting.js';
import { Link } from '../../client/core/link.js';
import { Members, type MembersOptions } from '../../client/core/members.js';
import { realPlatform } from '../../client/core/real-platform.js';
import { type ErrorReply, isErrorReply, parseError } from '../../client/error-reply.js';
import type { Login } from '../../client/login.js';
import { replyTimeoutFor, watchReplyTimeout } from '../../client/reply-timeout.js';
import { leavesOutcomeUnknown } from '../../client/sequences.js';
import { messages } from '../../shared/protocol/commands.js';
import { LOCAL_USER } from '../../shared/protocol/local-admin.js';
import { helpRefusal } from './help.js';
import { multiNote, resolveAlias } from './multi.js';
import { loginIn } from './passwords.js';
import { Sequencer } from './sequencer.js';
import { commitRefusal, intendedKindOf } from './transaction.js';
import { nameOf } from './typed.js';

export interface ClusterClientOptions {
  /** The nodes to try, in this order. The client adds the members that a node lists. */
  readonly addresses: readonly Address[];
  readonly database?: number | undefined;
  readonly clientName?: string;
  /**
   * How long to wait for a reply before switching nodes. Defaults to 15 s, or more if the node's request timeout is
   * longer or a long script is running. The WAIT of a CHANGES or a blocking command's timeout is added.
   */
  readonly timeoutMs: number | undefined;
  /** How long to look for another member before giving up. */
  readonly reconnectMs: number;
}

export interface ClusterClientHandlers {
  /** The reply to the oldest unanswered line, without a newline. `sent` is that line. */
  reply(line: Buffer, sent: Buffer): void;
  /** A message for the user that is not a reply. */
  note(text: string): void;
  /** Called after each new connection. */
  connected?(): void;
  /** Called when the client is no longer `full`. */
  drain(): void;
  /** Called after QUIT is answered and the client has closed. */
  quit(): void;
  /** Called when no node is reachable, after failing every pending line. The next `send` tries again. */
  unreachable(reason: string): void;
}

interface PendingLine {
  readonly line: Buffer;
  readonly kind: CommandKind;
  /** The database, if the line is a SELECT. */
  readonly selects?: number | undefined;
  /** A SESSION command of the client itself. */
  readonly isInternal?: true;
  /** Set for a COMMIT or EXEC until it is known whether it must roll back. */
  undecided?: 'COMMIT' | 'EXEC' | undefined;
  /** For a ROLLBACK that replaces the user's line: the reply that the user gets. */
  readonly rollbackReply?: string;
  /** Whether the caller has refused the line, in place of the node. */
  readonly isRefused?: true;
  /** Whether a blocking command's wait is to end as soon as the line is sent. */
  endsWait?: true;
  /** The line's sequence number in the retry session. */
  sequence?: number;
  /** The line must be sent without a sequence. */
  plain?: true;
  /** The line can be sent again: it has a sequence, or it changes nothing and was outside any transaction. */
  canResend?: true;
  /** The reply if the outcome of the line can no longer be learned. Set once the line was sent with a sequence. */
  unknownReply?: string;
  /** A reply from the client itself. It is delivered when all lines before this one have their replies. */
  answer?: string;
  /** The node's refusal, held back because another member may still execute the line. */
  refusal?: Buffer;
}

/** The window: the maximum number of unanswered lines, and of their bytes. A single line may exceed it. */
const maxLines = 4_096;
const maxBytes = 1_048_576;
const defaultTimeoutMs = 15_000;
const maxCheckMs = 200;
const newline = Buffer.from('\n');
/** After a search that found no leader, the client delivers refusals at once for this time. */
const noLeaderMs = 1_000;
const staleReadHint = 'this node may be behind your earlier reads: GET key STALE reads what it has';
const { beginRefused } = messages;
const malformedCommit = 'ERR aborted the transaction was rolled back at a malformed COMMIT; begin it again';
const rollback = Buffer.from('ROLLBACK');
const ok = Buffer.from('OK');
const unblockedReply = Buffer.from('ERR interrupted the wait was ended; nothing was done');
/** The number of leading bytes needed to classify a reply. */
const headBytes = 24;
const emptyBuffer = Buffer.alloc(0);

export class ClusterClient {
  readonly #options: ClusterClientOptions;
  readonly #handlers: ClusterClientHandlers;
  readonly #members: Members;
  readonly #link: Link;
  /** Called once, when the link has its next connection. */
  #onConnected: ((isLeaderless: boolean) => void) | undefined;
  #closed = false;
  #items: PendingLine[] = [];
  #head = 0;
  #nextToSend = 0;
  #pendingBytes = 0;
  full = false;
  /** Whether a transaction is open after the last delivered reply. */
  inTransaction = false;
  /** The time after which the connected node rolls back an idle transaction. */
  transactionIdleMs = Number.POSITIVE_INFINITY;
  /** The first line of the open transaction that got an error. */
  #failedLine: Buffer | undefined;
  /** The last AUTH that the node has accepted. Each new connection repeats it. */
  authLine: Buffer | undefined;
  #hasExplainedMulti = false;
  #isLocalAdmin: boolean | undefined;
  /** Says who runs the commands, once a failover has changed that. */
  userNote: string | undefined;
  #abortReply: string | undefined;
  /** The options passed to `Members`. SELECT updates `database`, so that new connections select it too. */
  readonly #membersOptions: MembersOptions & { database: number };
  #paused = false;
  /** True once `unblock` has half-closed the connection. */
  #isHalfClosed = false;
  /** Whether any line got a reply, on this connection or an earlier one. */
  #hasReplied = false;
  #replyTimer: NodeJS.Timeout | undefined;
  readonly #sequencer = new Sequencer();
  /** The time of the last search that found no leader. */
  #noLeaderSinceMs = Number.NEGATIVE_INFINITY;
  /** The number of nodes in a row that the client left because they had no leader. */
  #leaderlessNodes = 0;

  constructor(options: ClusterClientOptions, handlers: ClusterClientHandlers) {
    this.#options = options;
    this.#handlers = handlers;
    const { addresses, database = 0, clientName } = options;
    const platform = realPlatform(Connection.open);
    this.#membersOptions = { platform, addresses, database, clientName, login: () => this.#login };
    this.#members = new Members(this.#membersOptions);
    this.#link = new Link(this.#members, {
      connected: (found) => this.#connected(found),
      reply: (line) => this.#onReply(line),
      lost: (address, reason) => this.#onConnectionLost(address, reason),
    });
  }

  /** A waiting AUTH comes first, because the password of the last one may have been revoked. */
  get #login(): Login | undefined {
    const next = this.#items[this.#head]?.line;
    return loginIn(this.authLine && next && nameOf(next.toString()) === 'AUTH' ? next : this.authLine);
  }

  /** Connects to the first node that answers. Rejects with an Error that gives the reason for each node. */
  start(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#onConnected = () => resolve();
      this.#link.connect((failures) => {
        this.#onConnected = undefined;
        reject(new Error(reasonOf(failures)));
        return false;
      });
    });
  }

  /** Sends a line, without its newline, now or as soon as there is a connection. */
  send(inputLine: Buffer): void {
    const { alias, line = inputLine } = resolveAlias(inputLine) ?? {};
    if (alias === 'MULTI' && !this.#hasExplainedMulti) {
      this.#hasExplainedMulti = true;
      this.#handlers.note(multiNote);
    }
    const kind = intendedKindOf(line);
    const refusal = kind !== 'constant' ? undefined : asksForRaw(line) ? noRawReplies : helpRefusal(line);
    if (refusal !== undefined) return void this.refuse(refusal, line);
    this.#items.push({
      line,
      kind,
      undecided: kind !== 'commit' ? undefined : alias === 'EXEC' ? alias : 'COMMIT',
      selects: kind === 'constant' ? selectedDatabase(line) : undefined,
    });
    this.#pendingBytes += line.length;
    this.full = this.unanswered >= maxLines || this.#pendingBytes >= maxBytes;
    if (this.#link.wire) this.#transmit();
    else this.#reconnect(undefined);
  }

  /** Takes the place of a line that must not be sent: delivers `answer` as its reply, after the earlier replies. */
  refuse(answer: string, line: Buffer = emptyBuffer): void {
    this.#items.push(refused(line, answer));
    this.#pendingBytes += line.length;
    this.#deliverAnswers();
  }

  /** The host:port of the connected node. */
  get address(): string | undefined {
    return this.#link.wire && formatAddress(this.#link.wire.address);
  }

  /** The known nodes, beginning with the connected one. */
  get nodes(): readonly Address[] {
    const connected = this.#link.wire?.address;
    return connected ? [connected, ...this.#members.others(connected)] : this.#members.addresses;
  }

  get database(): number {
    return this.#membersOptions.database;
  }

  get unanswered(): number {
    return this.#items.length - this.#head;
  }

  /** Whether a BEGIN still awaits its COMMIT or ROLLBACK, even if the transaction was lost or refused. */
  get lacksCommit(): boolean {
    return this.inTransaction || this.#abortReply !== undefined;
  }

  /** Whether a transaction awaits its end, but was lost or refused, or had an error. */
  get hasFailedTransaction(): boolean {
    return this.inTransaction ? this.#failedLine !== undefined : this.lacksCommit;
  }

  /** Pauses the delivery of replies until `resume`. */
  pause(): void {
    this.#paused = true;
    this.#link.wire?.pause?.();
  }

  resume(): void {
    this.#paused = false;
    if (!this.#link.wire) return;
    this.#link.wire.heardMs = performance.now();
    this.#link.wire.resume?.();
  }

  /**
   * Ends a blocking command's wait by half-closing the connection, if it is the only pending line. The node still
   * replies, so unlike with `interrupt` the user learns whether an element was taken. Returns false if not blocked.
   */
  unblock(): boolean {
    const isSent = this.unanswered === 1 && this.#nextToSend > this.#head && !this.#isHoldingRefusals;
    // Nothing blocks in a transaction, and the next connection would run the rest of it on its own.
    if (this.inTransaction) return false;
    if (!isSent || this.#isHalfClosed || blockMsOf(this.#items[this.#head]!.line) === 0) return false;
    this.#isHalfClosed = true;
    (this.#link.wire as Connection).end();
    return true;
  }

  /** Like `unblock` for the last line, but also if that is still to be sent. */
  unblockWhenSent(): boolean {
    if (this.unanswered > 0) this.#items.at(-1)!.endsWait = true;
    return this.unblock();
  }

  /** Stops waiting: gives every pending line an error, sends nothing again, and opens a new connection. */
  interrupt(): void {
    if (this.unanswered === 0) return;
    const droppedAddress = this.#link.wire?.address;
    const connectionText = droppedAddress
      ? `the connection to ${formatAddress(droppedAddress)} was dropped`
      : 'no node was reached yet';
    this.#releaseRefusals();
    if (droppedAddress) this.#disconnect();
    this.#resolveSent(connectionText);
    this.#failPending(`ERR interrupted ${connectionText}; nothing was done`);
    this.#reconnect(undefined);
  }

  /** Drops the idle connection, and treats the next lines as those of a transaction that was lost with it. */
  abandonTransaction(lossText: string): void {
    this.#disconnect();
    this.inTransaction = false;
    this.#abortReply = abortedText(lossText);
  }

  close(): void {
    this.#closed = true;
    this.#disconnect();
  }

  // ── Sending and answering ──────────────────────────────────────────────────────────────────────────────────────────

  #transmit(): void {
    if (this.#isHoldingRefusals) return;
    const connection = this.#link.wire!;
    if (this.#nextToSend === this.#head) connection.heardMs = performance.now();
    const out: Buffer[] = [];
    for (; this.#nextToSend < this.#items.length && !this.#awaitsPrevious; this.#nextToSend++) {
      if (!this.#decideEnd()) break;
      let item = this.#items[this.#nextToSend]!;
      item.answer ??= item.canResend ? undefined : this.#replyIfAborted(item);
      if (item.answer !== undefined) continue;
      if (this.#sequencer.isAwaitingReply) break;
      const refusal = this.#sequencer.checkSessionCommand(item.line);
      if (refusal !== undefined) {
        this.#items[this.#nextToSend] = refused(item.line, refusal);
        continue;
      }
      const prerequisite = this.#prerequisite(item);
      if (prerequisite === 'wait') break;
      if (prerequisite !== undefined) {
        this.#items.splice(this.#nextToSend, 0, prerequisite);
        this.#pendingBytes += prerequisite.line.length;
        item = prerequisite;
      }
      out.push(this.#sequencer.prefix(item) ?? emptyBuffer, item.line, newline);
      this.#sequencer.onSent(item);
    }
    if (out.length > 0) connection.send(Buffer.concat(out));
    const hasAnswers = this.#items[this.#head]?.answer !== undefined;
    this.#deliverAnswers();
    if (this.#items[this.#head]?.endsWait) this.unblock();
    // If the next line was waiting only for locally generated replies, no node reply will resume it.
    if (hasAnswers && this.#link.wire && this.#nextToSend < this.#items.length) this.#transmit();
  }

  /** If the next line ends a transaction, decides whether it rolls back. Returns false if it must wait for replies. */
  #decideEnd(): boolean {
    const item = this.#items[this.#nextToSend]!;
    if (item.answer !== undefined) return true;
    if (item.kind === 'rollback' && this.#abortReply === beginRefused) this.#rollBackInstead('OK');
    if (item.undecided === undefined) return true;
    if (this.#nextToSend > this.#head) return false;
    if (this.#abortReply === beginRefused) this.#rollBackInstead(beginRefused);
    else if (this.inTransaction && this.#failedLine)
      this.#rollBackInstead(commitRefusal(item.undecided, this.#failedLine));
    else item.undecided = undefined;
    return true;
  }

  /** Replaces the next line to be sent with a ROLLBACK, for which the user gets `rollbackReply`. */
  #rollBackInstead(rollbackReply: string): void {
    this.#pendingBytes += rollback.length - this.#items[this.#nextToSend]!.line.length;
    this.#items[this.#nextToSend] = { line: rollback, kind: 'rollback', rollbackReply };
  }

  /** Whether the reply to the previous line decides what the next one means. */
  get #awaitsPrevious(): boolean {
    if (this.#nextToSend === this.#head) return false;
    const previous = this.#items[this.#nextToSend - 1]!;
    return (
      previous.selects !== undefined || previous.kind === 'begin' || mayNotEnd(previous) || isMalformedEnd(previous)
    );
  }

  /** What must precede the line, if anything: an internal command, or a `wait` for earlier replies. */
  #prerequisite(item: PendingLine): PendingLine | 'wait' | undefined {
    const need = this.#sequencer.needs(item);
    if (need === 'nothing') return undefined;
    if (need === 'replies') return 'wait';
    return { line: Buffer.from(this.#sequencer.ask()), kind: 'constant', isInternal: true };
  }

  /** Handles the reply to a SESSION command of the client. */
  #onSessionReply(reply: string): void {
    const outcome = this.#sequencer.onSessionReply(reply);
    if (outcome === 'has') return;
    for (const item of this.#items.slice(this.#nextToSend)) this.#dropSequence(item);
    if (outcome !== 'unavailable') return;
    const text = reply.startsWith('ERR ') ? reply : messages.readTimeout;
    for (const item of this.#items.slice(this.#nextToSend)) {
      if (item.kind === 'begin') item.plain = true;
      if (item.kind === 'begin' || item.kind === 'commit') break;
      if (item.kind === 'write') item.answer ??= text;
      else if (this.#sequencer.mayReadStale(item)) item.answer ??= `${text}; ${staleReadHint}`;
    }
  }

  /** Removes a line's sequence when the retry session is gone. A line that was sent then gets its `unknownReply`. */
  #dropSequence(item: PendingLine): void {
    if (item.sequence === undefined) return;
    item.answer ??= item.unknownReply;
    delete item.sequence;
  }

  /** The reply to a line of a transaction that was lost or refused; undefined if the line can be sent. */
  #replyIfAborted(item: PendingLine): string | undefined {
    const reply = this.#abortReply;
    if (reply === undefined || item.kind === 'constant' || item.kind === 'quit') return undefined;
    if (item.kind === 'read' || item.kind === 'write') return reply;
    this.#abortReply = undefined;
    // A node that has refused a BEGIN waits for the ROLLBACK too.
    if (item.kind === 'begin' || reply === beginRefused) return undefined;
    return item.kind === 'rollback' ? 'OK' : reply;
  }

  #onReply(line: Buffer): void {
    // An unsolicited line: the server explains why it is about to close the connection.
    if (this.#head === this.#nextToSend || this.#areAllSentRefused) {
      this.#handlers.note(line.toString());
      return;
    }
    if (this.#isHalfClosed) {
      this.#disconnect();
      this.#deliver(line.toString('latin1', 0, headBytes).startsWith('ERR failed UNBLOCKED ') ? unblockedReply : line);
      this.#reconnect(undefined);
      return;
    }
    if (this.#holdRefusal(line)) return;
    this.#leaderlessNodes = 0;
    const item = this.#items[this.#head]!;
    // This node does not know the write's outcome. Resend it to another member, which can look up its sequence.
    if (item.sequence !== undefined && line[0] === 0x55 && othersKnowOutcome(parseError(line.toString()))) {
      this.#onConnectionLost(this.#link.wire!.address, line.toString());
      return;
    }
    if (this.inTransaction && mayNotEnd(item) && isDefinite(line)) {
      this.#sequencer.onReply(item, line.toString('latin1', 0, headBytes));
      this.#nextToSend = this.#head;
      this.#rollBackInstead(line.toString());
    } else this.#deliver(line);
    this.#deliverAnswers();
    if (this.#link.wire && this.#nextToSend < this.#items.length) this.#transmit();
  }

  /** Delivers the reply to the line at the head. */
  #deliver(line: Buffer): void {
    const item = this.#items[this.#head++]!;
    const replyStart = line.toString('latin1', 0, headBytes);
    this.#sequencer.onReply(item, replyStart);
    this.#nextToSend = Math.max(this.#nextToSend, this.#head);
    this.#pendingBytes -= item.line.length;
    if (this.#head >= maxLines || this.#head === this.#items.length) this.#compact();
    if (item.isInternal) {
      if (item.answer === undefined) this.#onSessionReply(line.toString());
      return;
    }
    this.#hasReplied = true;
    if (item.selects !== undefined && line.equals(ok)) this.#membersOptions.database = item.selects;
    if (item.kind === 'constant' && line.equals(ok) && nameOf(item.line.toString()) === 'AUTH')
      this.authLine = item.line;
    this.#trackTransaction(item, replyStart);
    const reply = outcomeOf(item, line);
    const isError = isErrorReply(reply.toString('latin1', 0, headBytes));
    this.#handlers.reply(isError ? Buffer.from(visible(reply.toString())) : reply, item.line);
    if (item.kind === 'quit' && line.equals(ok)) this.#quit();
    if (!this.full || this.unanswered > maxLines / 2 || this.#pendingBytes > maxBytes / 2) return;
    this.full = false;
    this.#handlers.drain();
  }

  #trackTransaction(item: PendingLine, reply: string): void {
    const { kind, line, answer, isRefused } = item;
    if (kind === 'commit' || kind === 'rollback') {
      this.inTransaction = false;
      if (isMalformedEnd(item)) this.#abortReply = malformedCommit;
    } else if (this.inTransaction && isErrorReply(reply)) {
      if (!isRefused || nameOf(line.toString('latin1', 0, headBytes)) !== 'HELP') this.#failedLine ??= line;
    } else if (kind === 'begin' && (answer === undefined || isRefused)) {
      this.#failedLine = undefined;
      this.inTransaction = reply === 'OK';
      this.#abortReply = this.inTransaction ? undefined : beginRefused;
    }
  }

  #deliverAnswers(): void {
    for (;;) {
      const answer = this.#items[this.#head]?.answer;
      if (answer === undefined) return;
      this.#deliver(Buffer.from(answer));
    }
  }

  #compact(): void {
    this.#items = this.#items.slice(this.#head);
    this.#nextToSend -= this.#head;
    this.#head = 0;
  }

  /** Closes the client after a QUIT, and drops the lines queued behind it. */
  #quit(): void {
    this.close();
    this.#items = [];
    this.#head = 0;
    this.#nextToSend = 0;
    this.#handlers.quit();
  }

  // ── A node without a leader ────────────────────────────────────────────────────────────────────────────────────────

  get #isHoldingRefusals(): boolean {
    return this.#items[this.#head]?.refusal !== undefined;
  }

  /** Whether the node has answered all sent lines without executing any. */
  get #areAllSentRefused(): boolean {
    return this.#isHoldingRefusals && this.#nextAwaitingReply === undefined;
  }

  /** The line that the next reply belongs to. */
  get #nextAwaitingReply(): PendingLine | undefined {
    for (let i = this.#head; i < this.#nextToSend; i++) {
      const item = this.#items[i]!;
      if (item.answer === undefined && item.refusal === undefined) return item;
    }
    return undefined;
  }

  /** Holds the reply back and returns true, or delivers all replies held so far and returns false. */
  #holdRefusal(line: Buffer): boolean {
    const replyStart = line.toString('latin1', 0, headBytes);
    if (!this.#isHoldingRefusals && !(lacksLeader.test(replyStart) && this.#maySwitchNode)) return false;
    const item = this.#nextAwaitingReply!;
    if (!this.#canRepeat(item, replyStart)) {
      this.#releaseRefusals();
      return false;
    }
    item.refusal = line;
    if (this.#areAllSentRefused) this.#seekLeader(this.#link.wire!.address);
    return true;
  }

  get #maySwitchNode(): boolean {
    if (this.inTransaction || !this.#sequencer.canResend) return false;
    const maySearch = performance.now() - this.#noLeaderSinceMs > noLeaderMs;
    return maySearch && this.#leaderlessNodes < this.#members.addresses.length - 1;
  }

  /** Whether the line may be sent again, together with those held before it, if it got this reply. */
  #canRepeat({ kind, sequence }: PendingLine, reply: string): boolean {
    if (reply.startsWith('ERR ') || kind === 'constant') return true;
    if (sequence === undefined || !lacksLeader.test(reply)) return false;
    // This write may have been executed. If an earlier one was not, sending both again would change their order.
    return !this.#items
      .slice(this.#head, this.#nextToSend)
      .some((item) => item.kind === 'write' && item.refusal !== undefined);
  }

  /** Delivers the replies that were held back. */
  #releaseRefusals(): void {
    for (let item = this.#items[this.#head]; item?.refusal !== undefined; item = this.#items[this.#head]) {
      const { refusal } = item;
      delete item.refusal;
      this.#deliver(refusal);
      this.#deliverAnswers();
    }
  }

  /** Drops the refusals, and treats their lines as not sent. */
  #requeueRefused(): void {
    this.#leaderlessNodes++;
    for (const item of this.#items.slice(this.#head, this.#nextToSend)) {
      if (item.isInternal) item.answer = 'no reply needed';
      if (item.sequence !== undefined && !isDefinite(item.refusal)) item.unknownReply ??= String(item.refusal);
      delete item.refusal;
    }
    this.#nextToSend = this.#head;
    this.#deliverAnswers();
  }

  /** Moves to another member if one knows a leader; else delivers the refusals. */
  #seekLeader(address: Address): void {
    this.#link.probe(this.#members.others(address), (found) => {
      if (isFound(found)) {
        this.#disconnect();
        this.#requeueRefused();
        if (this.#closed) return found.wire.close();
        this.#onConnected = undefined;
        this.#link.adopt(found);
        this.#handlers.note(`${formatAddress(address)} has no leader; connected to ${this.address}`);
      } else {
        this.#noLeaderSinceMs = performance.now();
        this.#releaseRefusals();
      }
      // If a QUIT was among the refused lines, its reply has closed this client.
      if (this.#link.wire) this.#transmit();
    });
  }

  // ── Losing a connection, and finding another ───────────────────────────────────────────────────────────────────────

  #connected({ wire, stale, leaderless, requestTimeoutMs, transactionIdleMs }: FoundNode): void {
    this.transactionIdleMs = transactionIdleMs;
    if (!this.authLine && this.#isLocalAdmin === !wire.isLocalAdmin) {
      const user = wire.isLocalAdmin
        ? LOCAL_USER
        : `a user without a login, because ${LOCAL_USER} needs its data directory`;
      this.userNote = `on ${formatAddress(wire.address)}, commands run as ${user}`;
      this.#handlers.note(this.userNote);
    }
    this.#isLocalAdmin = wire.isLocalAdmin;
    this.#link.resetBackoff();
    this.#sequencer.connected(stale && this.#hasReplied);
    if (this.#paused) wire.pause?.();
    // Compare the connection, because a timeout check may still run after the client has switched nodes.
    const isWaiting = () => this.#link.wire === wire && this.#nextToSend > this.#head && !this.#paused;
    const blockMs = () => waitMsOf(this.#items[this.#head]!.line);
    const giveUp = (limitMs: number) => this.#onConnectionLost(wire.address, `no answer for ${limitMs + blockMs()} ms`);
    const leastMs = replyTimeoutFor(requestTimeoutMs, defaultTimeoutMs);
    const timeoutOptions = { connection: wire, leastMs, maxCheckMs, isWaiting, blockMs, giveUp };
    this.#replyTimer = watchReplyTimeout(timeoutOptions, this.#options.timeoutMs);
    const onConnected = this.#onConnected;
    this.#onConnected = undefined;
    onConnected?.(leaderless);
    this.#handlers.connected?.();
  }

  #disconnect(): void {
    clearInterval(this.#replyTimer);
    this.#isHalfClosed = false;
    this.#link.leave();
  }

  #onConnectionLost(address: Address, reason: string): void {
    this.#disconnect();
    if (this.#areAllSentRefused) this.#requeueRefused();
    else this.#releaseRefusals();
    const lossText = `the connection to ${formatAddress(address)} was lost`;
    const previousAbortReply = this.#abortReply;
    this.#resolveSent(lossText);
    const rollbackNote = this.#abortReply !== previousAbortReply ? '; the open transaction was rolled back' : '';
    const resendNote = this.#items.some(({ sequence }) => sequence !== undefined)
      ? '; requests in flight are sent again'
      : '';
    if (!this.#closed) this.#reconnect(`${lossText} (${reason})${rollbackNote}${resendNote}`);
  }

  /** After a loss of the connection: decides for each sent line whether to send it again or which reply it gets. */
  #resolveSent(lossText: string): void {
    const sent = this.#items.slice(this.#head, this.#nextToSend);
    let inTransaction = this.inTransaction;
    for (const item of sent) {
      if (item.answer !== undefined) continue;
      if (item.kind === 'begin') inTransaction = true;
      item.answer = item.isInternal ? 'no reply needed' : this.#answerOf(item, inTransaction, lossText);
      if (item.answer === undefined) item.canResend = true;
      if (item.kind === 'commit' || item.kind === 'rollback') inTransaction = false;
    }
    if (inTransaction) this.#abortReply = abortedText(lossText);
    this.inTransaction = false;
    this.#nextToSend = this.#head;
    this.#deliverAnswers();
  }

  /** The reply to a line that was sent before the connection was lost; undefined if it can be sent again. */
  #answerOf(item: PendingLine, inTransaction: boolean, lossText: string): string | undefined {
    if (item.sequence === undefined) return answerOf(item.kind, inTransaction, lossText);
    item.unknownReply = unknownText(lossText);
    if (this.#sequencer.canResend) return undefined;
    delete item.sequence;
    return item.unknownReply;
  }

  /** Fails all pending lines with `text`. If they leave a transaction open, its future lines get the same error. */
  #failPending(text: string): void {
    this.#sequencer.onAbandoned();
    for (const item of this.#items.slice(this.#head)) {
      this.#dropSequence(item);
      item.answer ??= (item.canResend ? undefined : this.#replyIfAborted(item)) ?? text;
      if (item.kind === 'begin') this.#abortReply = text;
      if (item.kind === 'commit' || item.kind === 'rollback') this.#abortReply = undefined;
    }
    this.#deliverAnswers();
  }

  /** Tries all members again and again until `reconnectMs` have passed. */
  #reconnect(loss: string | undefined): void {
    if (this.#onConnected || this.#closed) return;
    this.#onConnected = (isLeaderless) => {
      const state = isLeaderless ? `trying ${this.address}, which knows no leader yet` : `connected to ${this.address}`;
      if (loss) this.#handlers.note(`${loss}; ${state}`);
      this.#transmit();
    };
    const deadlineMs = performance.now() + this.#options.reconnectMs;
    this.#link.connect((failures) => {
      if (performance.now() <= deadlineMs) return true;
      const reason = reasonOf(failures);
      this.#onConnected = undefined;
      this.#link.resetBackoff();
      this.#failPending(`ERR unreachable ${reason}; nothing was done`);
      this.#handlers.unreachable(loss ? `${loss}; ${reason}` : reason);
      return false;
    });
  }
}

function refused(line: Buffer, answer: string): PendingLine {
  return { line, kind: intendedKindOf(line) === 'begin' ? 'begin' : 'constant', answer, isRefused: true };
}

const mayNotEnd = ({ kind, line }: PendingLine): boolean => kind === 'commit' && hasArguments(line);
const isMalformedEnd = ({ rollbackReply }: PendingLine): boolean => rollbackReply?.startsWith('ERR syntax ') === true;

/** Replies of a node that has no leader or no connection to a majority, or that is about to stop. */
const lacksLeader = /^(?:ERR (?:no-leader|timeout|stopping|lost)|UNKNOWN timeout) /;

/** Whether another member can report the outcome after this error. A `not-kept` reply is lost on all members. */
const othersKnowOutcome = ({ code, subcode }: ErrorReply): boolean =>
  code === 'stopping' || (code === 'lost' && subcode !== 'not-kept');

const isDefinite = (reply: Buffer | undefined): boolean => reply?.toString('latin1', 0, 4) === 'ERR ';

/** The reply to an unsequenced line that was in flight when the connection was lost; undefined to resend it. */
function answerOf(kind: CommandKind, inTransaction: boolean, lossText: string): string | undefined {
  if (kind === 'quit') return 'OK';
  if (kind === 'constant') return undefined;
  if (!inTransaction) return kind === 'write' ? unknownText(lossText) : undefined;
  // A COMMIT is sent only after all earlier replies, so any other line belongs to a transaction that cannot commit.
  if (kind === 'commit') return unknownText(lossText);
  return kind === 'rollback' ? 'OK' : abortedText(lossText);
}

/**
 * The reply for the user. If a line was sent twice and the second reply says nothing about the first sending, the
 * outcome is still unknown.
 */
function outcomeOf(item: PendingLine, reply: Buffer): Buffer {
  if (item.rollbackReply !== undefined) return Buffer.from(item.rollbackReply);
  if (item.unknownReply === undefined || item.sequence === undefined) return reply;
  return leavesOutcomeUnknown(reply.toString('latin1', 0, headBytes)) ? Buffer.from(item.unknownReply) : reply;
}

function unknownText(lossText: string): string {
  return `UNKNOWN disconnected ${lossText}; the write may still take effect`;
}

function abortedText(lossText: string): string {
  return `ERR aborted ${lossText} and the transaction with it; begin it again`;
}
