/**
 * The CLI's retry session with the cluster. It gives commands sequences, so that the CLI can send them again after it
 * lost a connection, and the cluster still carries each out once.
 *
 * The CLI registers the session before it sends the first write or BEGIN, and resumes it on each later connection when
 * a line needs it. A write outside a transaction gets a sequence. So does the COMMIT of a transaction that is known to
 * be open: without one, the CLI could not learn after a lost connection whether the transaction was committed. Once the
 * user sends SESSION, the CLI gives no more sequences.
 *
 * A node with `--read stale` answers from its own state, which may be older than the replies of an earlier node. So
 * after a move to such a node, the first read needs the session, too: the node confirms it only after it has applied
 * all earlier entries. `GET key STALE` accepts old state and needs no session.
 */
import { isOfSessions, isStale, takesSequence } from '../../client/command-kind.js';
import { window } from '../../client/sequences.js';
import { messages } from '../../protocol/commands.js';

/**
 * The state of the session on the present connection: not requested; requested, and all later lines wait for the reply;
 * in use; or impossible.
 */
type State = 'none' | 'asked' | 'has' | 'cannot';

/** The result of a request for the session. */
type Answered =
  /** The connection can use the session. */
  | 'has'
  /**
   * The session has expired, and with it the outcomes of all lines that were sent in it. The CLI can register a new
   * one.
   */
  | 'gone'
  /** The cluster cannot commit anything at the moment. */
  | 'unavailable'
  /** The node knows no sessions, or has no capacity for one. The CLI then sends lines without sequences. */
  | 'cannot';

/** When the window is full, the CLI waits for this many replies, and then sends the next lines together. */
const batch = 128;
/**
 * After this time without use, the CLI confirms the session before it uses it again. The server keeps it for an hour.
 */
const idleMs = 600_000;
/** In bytes. With a sequence in front, a longer line would exceed the limit of the server. */
const longestLine = 8_388_608 - 64;

/** What the sequencer needs to know about a line. */
export interface Line {
  readonly line: Buffer;
  readonly kind: string;
  readonly plain?: true;
  sequence?: number;
}

export class Sequencer {
  readonly #now: () => number;
  #usedMs = 0;
  #state: State = 'none';
  #manual = false;
  /** Whether the connection may have the CLI's session. A SESSION that the node refuses can leave it there. */
  #isAttached = false;
  /** The user's SESSION that is to replace it, until its reply comes. */
  #replacement: Buffer | undefined;
  #number: string | undefined;
  #next = 1;
  #lowest = 1;
  #full = false;
  /** The BEGIN of the transaction that the next line to be sent belongs to, and whether its reply was OK. */
  #begin: Line | undefined;
  #open = false;
  /** Whether the state of this node may be older than earlier replies. */
  #behind = false;

  /** `now`: a monotonic clock, in ms. */
  constructor(now = () => performance.now()) {
    this.#now = now;
  }

  /** Whether a SESSION or BEGIN has no reply yet. Its reply decides whether and how the next lines are sent. */
  get asked(): boolean {
    if (this.#state === 'asked' || this.#replacement !== undefined) return true;
    return this.#begin !== undefined && !this.#open;
  }

  /** Whether lines that were sent with a sequence can be sent again. */
  get repeats(): boolean {
    return !this.#manual;
  }

  /** Starts anew on another connection. `behind`: the state of its node may be older than earlier replies. */
  connected(behind = false): void {
    this.#state = 'none';
    this.#isAttached = false;
    this.#replacement = undefined;
    this.#behind = behind;
    this.#begin = undefined;
    this.#open = false;
    this.#full = false;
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

  /** What a line needs before it is sent. If it is `nothing`, the line now has its sequence, if it takes one. */
  needs(item: Line): 'nothing' | 'session' | 'replies' {
    if (this.waits(item)) return 'session';
    if (this.#state === 'cannot' || (item.sequence === undefined && !this.#takes(item))) return 'nothing';
    if (item.kind === 'commit' && item.sequence === undefined) {
      // The server refuses SESSION in a transaction. Without a session from before BEGIN, the COMMIT gets no sequence.
      if (this.#state !== 'has') return 'nothing';
    } else if (this.#state !== 'has' || this.#idle) return 'session';
    return item.sequence !== undefined || item.kind === 'begin' || this.#numbered(item) ? 'nothing' : 'replies';
  }

  /** Whether the line is a read that could return older state than earlier replies. */
  waits({ line, kind }: Line): boolean {
    if (!this.#behind || this.#manual || this.#state === 'cannot' || this.#begin !== undefined) return false;
    return kind === 'read' && !isStale(line);
  }

  /** Whether the session may have expired. */
  get #idle(): boolean {
    return this.#next === this.#lowest && this.#now() - this.#usedMs > idleMs;
  }

  /** Gives the line the next sequence. Returns false if too many lines have no reply. */
  #numbered(item: Line): boolean {
    this.#full = this.#next - this.#lowest >= (this.#full ? batch : window);
    if (!this.#full) item.sequence = this.#next++;
    return !this.#full;
  }

  #takes({ line, kind, plain }: Line): boolean {
    if (plain || this.#manual || line.length > longestLine) return false;
    if (kind === 'commit') return this.#begin !== undefined;
    return this.#begin === undefined && (kind === 'begin' || takesSequence(line));
  }

  /** The text to send in front of a line. */
  prefix({ sequence }: Line): Buffer | undefined {
    return sequence === undefined ? undefined : Buffer.from(`SEQ ${sequence} FROM ${this.#lowest} `);
  }

  /** Returns the command that registers or resumes the session. */
  ask(): string {
    this.#state = 'asked';
    return this.#number === undefined ? 'SESSION' : `SESSION ${this.#number}`;
  }

  /** Handles the reply to the command from `ask`. */
  answered(reply: string): Answered {
    const number = /^\(integer\) (\d+)$/.exec(reply)?.[1];
    if (number !== undefined) {
      this.#number = number;
      this.#next = 1;
      this.#lowest = 1;
    }
    if (number !== undefined || reply === 'OK') {
      this.#state = 'has';
      this.#isAttached = true;
      this.#behind = false;
      this.#usedMs = this.#now();
      return 'has';
    }
    this.#state = 'none';
    this.abandoned();
    if (/^(UNKNOWN|ERR (no-leader|timeout|stopping|lost|disk-full)) /.test(reply)) return 'unavailable';
    if (reply.startsWith('ERR session ') && this.#number !== undefined) {
      this.#number = undefined;
      return 'gone';
    }
    this.#state = 'cannot';
    return 'cannot';
  }

  /** The CLI has given up all lines without a reply. Their sequences no longer count towards the window. */
  abandoned(): void {
    this.#lowest = this.#next;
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
      this.#lowest = item.sequence + 1;
      this.#usedMs = this.#now();
      if (this.#state === 'has' && reply.startsWith('ERR session ')) this.#state = 'none';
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
