/**
 * Decides which of the user's lines need the CLI's retry session (src/client/core/session.ts), and which get sequences.
 *
 * A write outside a transaction gets a sequence. So does the COMMIT of a transaction that is known to be open: without
 * one, the CLI could not learn after a lost connection whether the transaction was committed. Once the user sends
 * SESSION, or if a node cannot give a session, the CLI gives no more sequences. `GET key STALE` accepts old state, and
 * needs no session.
 */
import { isStale, sessionCommandOf, takesSequence } from '../../client/command-kind.js';
import { longestLine, Session, type SessionOutcome } from '../../client/core/session.js';
import { messages } from '../../shared/protocol/commands.js';

/** What the sequencer needs to know about a line. */
export interface Line {
  readonly line: Buffer;
  readonly kind: string;
  readonly plain?: true;
  sequence?: number;
}

export class Sequencer {
  readonly #session: Session;
  #isUserManaged = false;
  /** Whether the CLI's session may be attached to the connection. It can stay attached if the user's SESSION fails. */
  #isAttached = false;
  /** The user's pending SESSION command, which will replace the CLI's session. */
  #pendingUserSession: Buffer | undefined;
  /** The BEGIN of the transaction that the next line to be sent belongs to. */
  #beginLine: Line | undefined;

  /** `now`: a monotonic clock, in ms. */
  constructor(now = () => performance.now()) {
    this.#session = new Session(now);
  }

  /** Whether a SESSION has no reply yet. Its reply decides whether and how the next lines are sent. */
  get isAwaitingReply(): boolean {
    return this.#session.state === 'asked' || this.#pendingUserSession !== undefined;
  }

  /** Whether lines that were sent with a sequence can be sent again. */
  get canResend(): boolean {
    return !this.#isUserManaged;
  }

  /** Resets the state for a new connection. `behind` means its node's state may be older than earlier replies. */
  connected(behind = false): void {
    this.#session.connected(behind);
    this.#isAttached = false;
    this.#pendingUserSession = undefined;
    this.#beginLine = undefined;
  }

  /**
   * Handles SESSION and SEQ typed by the user. SESSION ends the CLI's own session. Returns an error for a SEQ without a
   * successful SESSION before it, which would otherwise use the CLI's session.
   */
  checkSessionCommand(line: Buffer): string | undefined {
    const name = this.#isUserManaged && !this.#isAttached ? undefined : sessionCommandOf(line);
    if (name === 'SESSION') {
      this.#isUserManaged = true;
      if (this.#isAttached) this.#pendingUserSession = line;
    }
    return name === 'SEQ' && this.#isAttached ? messages.noSession : undefined;
  }

  /** Returns what a line needs before it can be sent. With `nothing`, any required sequence has been assigned. */
  needs(item: Line): 'nothing' | 'session' | 'replies' {
    if (this.mayReadStale(item)) return 'session';
    if (this.#session.state === 'cannot' || (item.sequence === undefined && !this.#needsSequence(item)))
      return 'nothing';
    if (item.kind === 'commit' && item.sequence === undefined) {
      // The server refuses SESSION in a transaction. Without a session from before BEGIN, the COMMIT gets no sequence.
      if (this.#session.state !== 'has') return 'nothing';
    } else if (!this.#session.isReady) return 'session';
    return item.sequence !== undefined || item.kind === 'begin' || this.#assignSequence(item) ? 'nothing' : 'replies';
  }

  /** Whether the line is a read that could return older state than earlier replies. */
  mayReadStale({ line, kind }: Line): boolean {
    if (
      !this.#session.isBehind ||
      this.#isUserManaged ||
      this.#session.state === 'cannot' ||
      this.#beginLine !== undefined
    )
      return false;
    return kind === 'read' && !isStale(line);
  }

  /** Gives the line the next sequence. Returns false if too many lines have no reply. */
  #assignSequence(item: Line): boolean {
    const sequence = this.#session.next();
    if (sequence !== undefined) item.sequence = sequence;
    return sequence !== undefined;
  }

  #needsSequence({ line, kind, plain }: Line): boolean {
    if (plain || this.#isUserManaged || line.length > longestLine) return false;
    if (kind === 'commit') return this.#beginLine !== undefined;
    return this.#beginLine === undefined && (kind === 'begin' || takesSequence(line));
  }

  /** The text to send in front of a line. */
  prefix({ sequence }: Line): Buffer | undefined {
    return sequence === undefined ? undefined : Buffer.from(this.#session.prefix(sequence));
  }

  /** Returns the command that registers or resumes the session. */
  ask(): string {
    return this.#session.requestLine();
  }

  /** Handles the reply to the SESSION command that `ask` returned. */
  onSessionReply(reply: string): SessionOutcome {
    const outcome = this.#session.handleReply(reply);
    if (outcome === 'has') this.#isAttached = true;
    else this.onAbandoned();
    return outcome;
  }

  /**
   * Called when the CLI gives up on all pending lines, so their sequences no longer count towards the limit on
   * unanswered writes.
   */
  onAbandoned(): void {
    this.#session.abandonPending();
  }

  /** To be called for each line that was sent. */
  onSent(item: Line): void {
    if (item.kind === 'begin') this.#beginLine ??= item;
    else if (item.kind === 'commit' || item.kind === 'rollback') this.#beginLine = undefined;
  }

  /** To be called for each reply, in order. */
  onReply(item: Line, reply: string): void {
    if (item.sequence !== undefined) {
      this.#session.markSettled(item.sequence);
      if (this.#session.state === 'has' && reply.startsWith('ERR session ')) this.#session.state = 'none';
    }
    if (item.line === this.#pendingUserSession) {
      this.#pendingUserSession = undefined;
      this.#isAttached = reply !== 'OK' && !reply.startsWith('(integer) ');
    }
    if (item === this.#beginLine && reply !== 'OK') this.#beginLine = undefined;
  }
}
