/**
 * A connection of RESP2 to the node in this process, which sees it as a socket. Replies stay queued here until the HTTP
 * client has room for them, so the node's backpressure applies as to any other client.
 *
 * Invariant: the node's handlers are never called from inside a call that the node makes.
 */
import type { Socket, SocketHandlers, Timers } from '../../shared/env/env.js';
import { unknownOutcome } from './limits.js';
import { ReplyQueue } from './reply-queue.js';

/** Input is fed in socket-sized chunks, so that the node can pause a large request. */
const chunkBytes = 65_536;
/** Mimics a socket's kernel buffer: up to this many bytes do not count as queued. */
const bufferBytes = 16_384;

export class Link implements Socket {
  readonly remote: string;
  /** Whether the node has stopped writing. Earlier replies may still be queued. */
  isClosed = false;
  isOutputHeld = false;
  readonly #timers: Timers;
  readonly #replies = new ReplyQueue();
  #handlers: SocketHandlers | undefined;
  #onWrite: (() => void) | undefined;
  #input = '';
  #isPaused = false;
  #isDestroyed = false;

  constructor(remote: string, timers: Timers) {
    this.remote = remote;
    this.#timers = timers;
  }

  // Methods used by the HTTP connection

  send(requests: string): void {
    if (this.isClosed) return;
    this.#input += requests;
    this.#feed();
  }

  /** The next piece of a reply. If it is empty, the caller awaits `written`. */
  take(): string {
    const wasQueued = this.queued > 0;
    const piece = this.#replies.take();
    if (wasQueued && this.queued === 0) this.#handlers!.drain();
    if (this.isClosed) this.end();
    return piece;
  }

  get isBetweenReplies(): boolean {
    return this.#replies.isBetweenReplies;
  }

  /** Resolves when there may be more to take. Rejects if there never will be. */
  written(): Promise<void> {
    if (this.#replies.bytes > 0) return Promise.resolve();
    if (this.isClosed) return Promise.reject(unknownOutcome('the node ended it before its reply'));
    return new Promise((resolve) => {
      this.#onWrite = resolve;
    });
  }

  /** Waits for the next piece. A status or an error is always one piece. */
  async next(): Promise<string> {
    let piece = this.take();
    for (; piece === ''; piece = this.take()) await this.written();
    return piece;
  }

  readonly #feed = (): void => {
    if (this.#isPaused || this.#input === '') return;
    const chunk = Buffer.from(this.#input.slice(0, chunkBytes), 'latin1');
    this.#input = this.#input.slice(chunkBytes);
    this.#handlers!.data(chunk);
    if (this.#input !== '') this.#timers.defer(this.#feed);
  };

  // Methods used by the node (the `Socket` interface)

  get queued(): number {
    return this.#replies.bytes > bufferBytes ? this.#replies.bytes : 0;
  }

  get inFlight(): number {
    return this.#replies.bytesLeftOfWrite;
  }

  write(bytes: Uint8Array): void {
    this.writeCopy(bytes, 0, bytes.length);
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    this.writeLatin1(buffer.toString('latin1', start, end));
  }

  writeLatin1(text: string): void {
    if (!this.isClosed) this.#replies.push(text);
    this.#wake();
  }

  #wake(): void {
    this.#onWrite?.();
    this.#onWrite = undefined;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (this.#isPaused && this.#input !== '') this.#timers.defer(this.#feed);
    this.#isPaused = false;
  }

  end(): void {
    this.isClosed = true;
    this.#input = '';
    this.#wake();
    if (this.#isDestroyed || this.#replies.bytes > 0) return;
    this.#isDestroyed = true;
    this.#timers.defer(() => this.#handlers?.close());
  }

  destroy(): void {
    this.#replies.clear();
    this.end();
  }

  on(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }
}
