/**
 * A client of this node that lives in the node itself. Commands that need several steps use it (procedures.ts), so they
 * have the same order, promises and errors as those of clients.
 *
 * It is the socket that `Connections` sees, and at the same time the client at the other end. It speaks RESP, or the
 * line protocol for the listings that only that has.
 */

import type { Socket, SocketHandlers, Timers } from '../env/env.js';
import { localRemote } from '../node/clients/client.js';
import { respErrorFor } from '../protocol/resp.js';
import { Failure, type RespValue, respRequest, respValue } from '../protocol/resp-client.js';

interface Speech {
  readonly encode: (words: readonly string[]) => string;
  readonly decode: typeof respValue;
}

const resp: Speech = { encode: respRequest, decode: respValue };

const line: Speech = {
  encode: (words) => `${words.map(quoted).join(' ')}\n`,
  decode: (text) => {
    const end = text.indexOf('\n');
    if (end < 0) return undefined;
    const reply = text.slice(0, end);
    const isError = /^(ERR|UNKNOWN) /.test(reply);
    return { value: isError ? new Failure(respErrorFor(reply)) : reply, end: end + 1 };
  },
};

/** A word of the line protocol for any bytes. Between quotes only three need an escape (docs/protocol.md). */
function quoted(word: string): string {
  return `"${word.replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`;
}

interface Received {
  readonly value: RespValue;
  /** Its bytes; empty: the connection has ended. */
  readonly text: string;
}

export class LocalClient implements Socket {
  /** Where the node has its connection. */
  place: { readonly slot: number } | undefined;
  readonly remote = localRemote;
  readonly queued = 0;
  readonly #timers: Pick<Timers, 'defer'>;
  readonly #speech: Speech;
  #handlers: SocketHandlers | undefined;
  #isPaused = false;
  #isClosed = false;
  /** Requests that wait until the node reads again. */
  #unsent: Uint8Array[] = [];
  #received = '';
  /** Takes the next replies, one for each command. */
  #takers: ((reply: Received) => void)[] = [];

  constructor(timers: Pick<Timers, 'defer'>, speech: 'resp' | 'line' = 'resp') {
    this.#timers = timers;
    this.#speech = speech === 'resp' ? resp : line;
  }

  get isOpen(): boolean {
    return !this.#isClosed;
  }

  // the client

  /**
   * Sends commands together. Words and replies are bytes as Latin-1 text. Rejects with the first error in the replies,
   * which is a Failure.
   */
  async ask(...commands: readonly (readonly string[])[]): Promise<readonly RespValue[]> {
    const all = (await this.#exchange(commands)).map(({ value }) => value);
    const failure = all.flat().find((reply) => reply instanceof Failure);
    if (failure) throw failure;
    return all;
  }

  /** The same for the bytes of the replies, errors among them. Rejects only if the connection ends before them. */
  async exchange(...commands: readonly (readonly string[])[]): Promise<readonly string[]> {
    return (await this.#exchange(commands)).map(({ value, text }) => {
      if (text === '') throw value;
      return text;
    });
  }

  #exchange(commands: readonly (readonly string[])[]): Promise<readonly Received[]> {
    const replies = commands.map(
      () =>
        new Promise<Received>((resolve) => {
          this.#takers.push(resolve);
        }),
    );
    this.#unsent.push(Buffer.from(commands.map(this.#speech.encode).join(''), 'latin1'));
    if (this.#isClosed) this.#failAll();
    else this.#send();
    return Promise.all(replies);
  }

  #send(): void {
    while (!this.#isPaused && !this.#isClosed && this.#unsent.length > 0) this.#handlers!.data(this.#unsent.shift()!);
  }

  /** What became of the commands under way is not known. */
  #failAll(): void {
    const takers = this.#takers;
    this.#takers = [];
    const value = new Failure('UNKNOWN this node is stopping; a write may still take effect');
    for (const take of takers) take({ value, text: '' });
  }

  #receive(text: string): void {
    this.#received += text;
    while (this.#takers.length > 0) {
      const found = this.#speech.decode(this.#received);
      if (!found) return;
      const text = this.#received.slice(0, found.end);
      this.#received = this.#received.slice(found.end);
      this.#takers.shift()!({ value: found.value, text });
    }
  }

  // the socket

  on(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  write(bytes: Uint8Array): void {
    this.#receive(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1'));
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    this.write(Buffer.from(bytes.subarray(start, end)));
  }

  writeLatin1(text: string): void {
    this.#receive(text);
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#unsent.length > 0) this.#timers.defer(() => this.#send());
  }

  end(): void {
    this.destroy();
  }

  destroy(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#failAll();
    this.#timers.defer(() => this.#handlers?.close());
  }
}
