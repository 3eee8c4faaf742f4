/**
 * A client's connection: its unparsed input and its unanswered commands. store.ts, "Connections", has the rules.
 */
import type { ItemList } from './items.js';
import type { Transaction } from './transaction.js';

/** The initial, minimum and maximum window: the limit on a connection's unanswered commands. */
const FIRST_WINDOW = 128;
const SMALLEST_WINDOW = 16;
const LARGEST_WINDOW = 4_096;
/** The reply byte budget of a connection. Its window is this divided by its longest recent reply. */
const WINDOW_BYTES = 8_388_608;

/** Where the unanswered commands of a connection wait: in batches of reads, or in entries. */
export const Mode = { idle: 0, reading: 1, writing: 2 } as const;
export type Mode = (typeof Mode)[keyof typeof Mode];

/**
 * What the next command waits for, apart from the window and a pause: until the connection is idle, or for space in an
 * entry.
 */
export const Wait = { nothing: 0, idle: 1, entry: 2 } as const;
export type Wait = (typeof Wait)[keyof typeof Wait];

export class Connection {
  readonly slot: number;
  mode: Mode = Mode.idle;
  wait: Wait = Wait.nothing;
  /** Number of unanswered commands. */
  unanswered = 0;
  /** A BEGIN, KEYS, SESSION or control command is unanswered, so no further input is parsed. */
  barrier = false;
  paused = false;
  /** Whether the node was told to stop reading the socket: a `hold` event was emitted, and no `unhold` since. */
  held = false;
  /** When the held input started waiting, in ms; 0 if none is waiting. Reset whenever an earlier command executes. */
  waitsSinceMs = 0;
  /** The connection is in the list that the next `ingest` visits. */
  queued = false;
  /** The client has sent FIN. */
  finished = false;
  /** A line was too long, so no further input is parsed. */
  ended = false;
  closeEmitted = false;
  /** The client has disconnected. */
  closed = false;
  transaction: Transaction | undefined = undefined;
  /** Whether the last BEGIN has not succeeded, and no COMMIT or ROLLBACK has followed. */
  isBeginRefused = false;
  /** The first error of the transaction, which keeps it from committing. It stays until a reply has named it. */
  failure: string | undefined = undefined;
  /** The name of the command in the current line; empty if it has none. */
  commandName = '';
  /** Number of the connection's retry session; 0: none. */
  session = 0;
  /**
   * The deferred reads, the number of them already answered, and whether the connection waits in the queue
   * to be served.
   */
  deferred: ItemList | undefined = undefined;
  deferredAt = 0;
  inReadQueue = false;
  /** The size of the longest write since the connection was last idle. */
  longestWriteBytes = 0;
  window = FIRST_WINDOW;
  /** The size of the longest reply since the connection was last idle. */
  private longestReplyBytes = 0;
  /** Unparsed bytes: `input` from `at`, then `parts`. Only the last part may contain a newline. */
  private input = '';
  private at = 0;
  private parts: string[] = [];
  private partsLength = 0;
  private partsHaveLine = false;

  constructor(slot: number) {
    this.slot = slot;
  }

  feed(text: string): void {
    if (this.at === this.input.length && this.partsLength === 0) {
      this.input = text;
      this.at = 0;
      return;
    }
    this.parts.push(text);
    this.partsLength += text.length;
    this.partsHaveLine ||= text.includes('\n');
  }

  /** Number of unparsed bytes. */
  get pending(): number {
    return this.input.length - this.at + this.partsLength;
  }

  /** Returns the position of the next newline in `input`; -1 when there is no complete line. */
  private lineEnd(): number {
    const end = this.input.indexOf('\n', this.at);
    if (end >= 0 || !this.partsHaveLine) return end;
    this.input = this.input.slice(this.at) + this.parts.join('');
    this.at = 0;
    this.parts = [];
    this.partsLength = 0;
    this.partsHaveLine = false;
    return this.input.indexOf('\n');
  }

  /** Returns the next complete line without its line ending. The line stays in the input until `consume`. */
  peekLine(): string | undefined {
    const end = this.lineEnd();
    if (end < 0) return undefined;
    const contentEnd = end > this.at && this.input.charCodeAt(end - 1) === 0x0d ? end - 1 : end;
    return this.input.slice(this.at, contentEnd);
  }

  /** Removes the line that `peekLine` returned. */
  consume(): void {
    this.at = this.input.indexOf('\n', this.at) + 1;
    if (this.at === this.input.length) {
      this.input = '';
      this.at = 0;
    }
  }

  dropInput(): void {
    this.input = '';
    this.at = 0;
    this.parts = [];
    this.partsLength = 0;
    this.partsHaveLine = false;
  }

  /** Records that an unanswered command got a reply of `length` bytes. */
  recordReply(length: number): void {
    this.unanswered--;
    if (length > this.longestReplyBytes) this.longestReplyBytes = length;
    if (this.unanswered > 0) return;
    this.window = Math.max(
      SMALLEST_WINDOW,
      Math.min(LARGEST_WINDOW, Math.floor(WINDOW_BYTES / this.longestReplyBytes)),
    );
    this.longestReplyBytes = 0;
    this.longestWriteBytes = 0;
    this.mode = Mode.idle;
    this.barrier = false;
    if (this.wait === Wait.idle) this.wait = Wait.nothing;
  }

  /** Whether the next line must not be parsed now. */
  get blocked(): boolean {
    return this.paused || this.barrier || this.wait !== Wait.nothing || this.unanswered > this.window;
  }
}
