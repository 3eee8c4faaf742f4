/**
 * Decides which of the user's lines need the CLI's retry session (src/client/core/session.ts), and which get sequences.
 *
 * A write outside a transaction gets a sequence. So does the COMMIT of a transaction that is known to be open: without
 * one, the CLI could not learn after a lost connection whether the transaction was committed. Once the user sends
 * SESSION, or if a node cannot give a session, the CLI gives no more sequences. `GET key STALE` accepts old state, and
 * needs no session.
 */
import { isOfSessions, isStale, takesSequence } from '../../client/command-kind.js';
import { type Answered, longestLine, Session } from '../../client/core/session.js';
import { messages } from '../../protocol/commands.js';

/** What the sequencer needs to know about a line. */
export interface Line {
  readonly line: Buffer;
  readonly kind: string;
  readonly plain?: true;
  sequence?: number;
}

export class Sequencer {
  readonly #session: Session;
  #manual = false;
  /** Whether the connection may have the CLI's session. A SESSION that the node refuses can leave it there. */
  #isAttached = false;
  /** The user's pending SESSION command, which will replace the CLI's session. */
  #replacement: Buffer | undefined;
  /** The BEGIN of the transaction that the next line to be sent belongs to, and whether its reply was OK. */
  #begin: Line | undefined;
  #open = false;

  /** `now`: a monotonic clock, in ms. */
  constructor(now = () => performance.now()) {
    this.#session = new Session(now);
  }

  /** Whether a SESSION or BEGIN has no reply yet. Its reply decides whether and how the next lines are sent. */
  get asked(): boolean {
    if (this.#session.state === 'asked' || this.#replacement !== undefined) return true;
    return this.#begin !== undefined && !this.#open;
  }

  /** Whether lines that were sent with a sequence can be sent again. */
  get repeats(): boolean {
    return !this.#manual;
  }

  /** Resets the state for a new connection. `behind` means its node's state may be older than earlier replies. */
  connected(behind = false): void {
    this.#session.connected(behind);
    this.#isAttached = false;
    this.#replacement = undefined;
    this.#begin = undefined;
    this.#open = false;
  }

  /**
   * Checks a line for session commands of the user. A SESSION ends the CLI's own session. A SEQ without a
   * successful SESSION before it gets the returned error: otherwise it would use the CLI's session.
   */
  refuses(line: Buffer): string | undefined {
    const name = this.#manual && !this.#isAttached ? undefined : isOfSessions(line);
    if (name === 'SESSION') {
      this.#manual = true;
      if (this.#isAttached) this.#replacement = line;
    }
    return name === 'SEQ' && this.#isAttached ? messages.noSession : undefined;
  }

  /** Returns what a line needs before it can be sent. With `nothing`, any required sequence has been assigned. */
  needs(item: Line): 'nothing' | 'session' | 'replies' {
    if (this.waits(item)) return 'session';
    if (this.#session.state === 'cannot' || (item.sequence === undefined && !this.#takes(item))) return 'nothing';
    if (item.kind === 'commit' && item.sequence === undefined) {
      // The server refuses SESSION in a transaction. Without a session from before BEGIN, the COMMIT gets no sequence.
      if (this.#session.state !== 'has') return 'nothing';
    } else if (!this.#session.isReady) return 'session';
    return item.sequence !== undefined || item.kind === 'begin' || this.#numbered(item) ? 'nothing' : 'replies';
  }

  /** Whether the line is a read that could return older state than earlier replies. */
  waits({ line, kind }: Line): boolean {
    if (!this.#session.isBehind || this.#manual || this.#session.state === 'cannot' || this.#begin !== undefined)
      return false;
    return kind === 'read' && !isStale(line);
  }

  /** Gives the line the next sequence. Returns false if too many lines have no reply. */
  #numbered(item: Line): boolean {
    const sequence = this.#session.next();
    if (sequence !== undefined) item.sequence = sequence;
    return sequence !== undefined;
  }

  #takes({ line, kind, plain }: Line): boolean {
    if (plain || this.#manual || line.length > longestLine) return false;
    if (kind === 'commit') return this.#begin !== undefined;
    return this.#begin === undefined && (kind === 'begin' || takesSequence(line));
  }

  /** The text to send in front of a line. */
  prefix({ sequence }: Line): Buffer | undefined {
    return sequence === undefined ? undefined : Buffer.from(this.#session.prefix(sequence));
  }

  /** Returns the command that registers or resumes the session. */
  ask(): string {
    return this.#session.ask();
  }

  /** Handles the reply to the command from `ask`. */
  answered(reply: string): Answered {
    const outcome = this.#session.answered(reply);
    if (outcome === 'has') this.#isAttached = true;
    else this.abandoned();
    return outcome;
  }

  /** Called when the CLI gives up on all pending lines, so their sequences no longer count towards the window. */
  abandoned(): void {
    this.#session.abandoned();
  }

  /** To be called for each line that was sent. */
  sent(item: Line): void {
    if (item.kind === 'begin') {
      this.#begin ??= item;
    } else if (item.kind === 'commit' || item.kind === 'rollback') {
      this.#begin = undefined;
      this.#open = false;
    }
  }

  /** To be called for each reply, in order. */
  replied(item: Line, reply: string): void {
    if (item.sequence !== undefined) {
      this.#session.settled(item.sequence);
      if (this.#session.state === 'has' && reply.startsWith('ERR session ')) this.#session.state = 'none';
    }
    if (item.line === this.#replacement) {
      this.#replacement = undefined;
      this.#isAttached = reply !== 'OK' && !reply.startsWith('(integer) ');
    }
    if (item !== this.#begin) return;
    this.#open = reply === 'OK';
    if (!this.#open) this.#begin = undefined;
  }
}
