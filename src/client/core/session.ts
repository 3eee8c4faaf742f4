/**
 * A client's retry session with the cluster. It gives writes sequences, so that the client can send them again after it
 * lost a connection, and the cluster still executes each once.
 *
 * The client registers the session before the first line that needs it, and resumes it on each later connection.
 *
 * A node with `--read stale` answers from its own state, which may be older than the replies of an earlier node. So
 * after a move to such a node, the first read needs the session, too: the node confirms it only after it has applied
 * all earlier entries.
 */
import { window } from '../sequences.js';

/**
 * The session's state on this connection: `none` (not requested), `asked` (later lines wait for the reply), `has`
 * (attached), or `cannot` (refused).
 */
type State = 'none' | 'asked' | 'has' | 'cannot';

/** The result of a request for the session. */
export type SessionOutcome =
  /** The connection can use the session. */
  | 'has'
  /** The session has expired, and with it the outcomes of all lines that were sent in it. A new one is possible. */
  | 'gone'
  /** The cluster cannot commit anything at the moment. */
  | 'unavailable'
  /** The node does not support sessions, or has no capacity for another. */
  | 'cannot';

/** When the limit on unanswered writes is reached, the client awaits this many replies before it sends more. */
const windowRefillCount = 128;
/** After this time without use, the client confirms the session before it uses it. The server keeps it for an hour. */
const idleMs = 600_000;
/** The maximum line length in bytes: the server's limit minus room for the SEQ prefix. */
export const longestLine = 8_388_608 - 64;

export class Session {
  state: State = 'none';
  /** Whether the connected node may have older data than the client has already seen. */
  isBehind = false;
  /** The lowest sequence that may be resent. Sent as FROM, it prevents lower ones from ever being executed. */
  lowest = 1;
  readonly #now: () => number;
  #lastUsedMs = 0;
  #sessionId: string | undefined;
  #nextSequence = 1;
  #isWindowFull = false;

  /** `now`: a monotonic clock, in ms. */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** Whether the session is attached to this connection and cannot have expired. */
  get isReady(): boolean {
    return this.state === 'has' && (this.#nextSequence > this.lowest || this.#now() - this.#lastUsedMs <= idleMs);
  }

  /** Resets the state for a new connection. */
  connected(isBehind: boolean): void {
    this.state = 'none';
    this.isBehind = isBehind;
    this.#isWindowFull = false;
  }

  /** Returns the next sequence number, or undefined if too many writes are unanswered. */
  next(): number | undefined {
    this.#isWindowFull = this.#nextSequence - this.lowest >= (this.#isWindowFull ? windowRefillCount : window);
    return this.#isWindowFull ? undefined : this.#nextSequence++;
  }

  /** Returns the SEQ prefix for a write with this sequence number. */
  prefix(sequence: number): string {
    return `SEQ ${sequence} FROM ${this.lowest} `;
  }

  /** Returns the command that registers or resumes the session. */
  requestLine(): string {
    this.state = 'asked';
    return this.#sessionId === undefined ? 'SESSION' : `SESSION ${this.#sessionId}`;
  }

  /** Handles the reply to the command from `requestLine`. */
  handleReply(reply: string): SessionOutcome {
    const sessionId = /^\(integer\) (\d+)$/.exec(reply)?.[1];
    if (sessionId !== undefined) {
      this.#sessionId = sessionId;
      this.#nextSequence = 1;
      this.lowest = 1;
    }
    if (sessionId !== undefined || reply === 'OK') {
      this.state = 'has';
      this.isBehind = false;
      this.#lastUsedMs = this.#now();
      return 'has';
    }
    this.state = 'none';
    if (/^(UNKNOWN|ERR (no-leader|timeout|stopping|lost|disk-full)) /.test(reply)) return 'unavailable';
    if (reply.startsWith('ERR session ') && this.#sessionId !== undefined) {
      this.#sessionId = undefined;
      return 'gone';
    }
    this.state = 'cannot';
    return 'cannot';
  }

  /** Records that this sequence and all earlier ones have their final replies. */
  markSettled(sequence: number): void {
    this.lowest = sequence + 1;
    this.#lastUsedMs = this.#now();
  }

  /** Gives up on all unanswered lines, so their sequences no longer count towards the `window` limit. */
  abandonPending(): void {
    this.lowest = this.#nextSequence;
  }
}
