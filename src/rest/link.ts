/**
 * A connection of RESP2 to the node in this process, which sees it as a socket.
 *
 * Invariant: the node's handlers are never called from inside one of its own calls.
 */
import type { Socket, SocketHandlers, Timers } from '../env/env.js';
import { respRequest } from '../protocol/resp-client.js';
import { type HttpError, maxReplyBytes, unknownOutcome } from './limits.js';
import { ReplySplitter } from './replies.js';
import type { Command } from './requests.js';

/** As from a real socket, so that the node can pause a large request. */
const chunkBytes = 65_536;

/** Counts reply bytes as they arrive. `discard` drops all replies so far, and `fail` also closes the link. */
export type Hold = (bytes: number) => 'keep' | 'discard' | 'fail';

interface Receiver {
  readonly hold: Hold;
  readonly reply: (reply: string) => void;
  /** Called after the replies of one write of the node. */
  flush?(): void;
  closed(error: HttpError): void;
}

export class Link implements Socket {
  readonly remote: string;
  readonly queued = 0;
  isClosed = false;
  readonly #timers: Timers;
  readonly #splitter = new ReplySplitter();
  #handlers: SocketHandlers | undefined;
  #receiver: Receiver | undefined;
  #input = '';
  #isPaused = false;

  constructor(remote: string, timers: Timers) {
    this.remote = remote;
    this.#timers = timers;
  }

  send(commands: readonly Command[], receiver: Receiver): void {
    this.#receiver = receiver;
    for (const command of commands) this.#input += respRequest(command);
    if (this.isClosed) this.destroy();
    else this.#feed();
  }

  /** Resolves with one reply for each command. It resolves with none if they were discarded. */
  ask(commands: readonly Command[], holdBytes: Hold): Promise<string[]> {
    return new Promise((resolve, closed) => {
      const replies: string[] = [];
      let total = 0;
      let missing = commands.length;
      let verdict: ReturnType<Hold> = 'keep';
      const hold: Hold = (bytes) => {
        total += bytes;
        verdict = total <= maxReplyBytes ? holdBytes(bytes) : 'fail';
        if (verdict !== 'keep') replies.length = 0;
        return verdict;
      };
      const reply = (text: string): void => {
        if (verdict === 'keep') replies.push(text);
        if (--missing > 0) return;
        this.#receiver = undefined;
        resolve(replies);
      };
      if (commands.length === 0) resolve(replies);
      else this.send(commands, { hold, reply, closed });
    });
  }

  readonly #feed = (): void => {
    if (this.#isPaused || this.#input === '') return;
    const chunk = Buffer.from(this.#input.slice(0, chunkBytes), 'latin1');
    this.#input = this.#input.slice(chunkBytes);
    this.#handlers!.data(chunk);
    if (this.#input !== '') this.#timers.defer(this.#feed);
  };

  write(bytes: Uint8Array): void {
    this.writeCopy(bytes, 0, bytes.length);
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    if (this.#receiver) this.writeLatin1(buffer.toString('latin1', start, end));
  }

  writeLatin1(text: string): void {
    const verdict = this.#receiver?.hold(text.length) ?? 'fail';
    if (verdict !== 'fail') this.#splitter.push(text, this.#receiver!.reply);
    else this.destroy(`its reply exceeds ${maxReplyBytes} bytes or the free memory for HTTP; ask for less at a time`);
    if (verdict !== 'keep') this.#splitter.discard();
    this.#receiver?.flush?.();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (this.#isPaused && this.#input !== '') this.#timers.defer(this.#feed);
    this.#isPaused = false;
  }

  end(): void {
    this.destroy();
  }

  destroy(why = 'the node ended it before its reply'): void {
    const receiver = this.#receiver;
    if (!this.isClosed) this.#timers.defer(() => this.#handlers?.close());
    this.isClosed = true;
    this.#receiver = undefined;
    this.#input = '';
    receiver?.closed(unknownOutcome(why));
  }

  on(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }
}
