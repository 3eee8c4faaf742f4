/** A client of a simulated cluster: one connection that uses the line protocol, or RESP. */

import { Fifo } from '../../shared/base/fifo.js';
import type { Env, Socket } from '../../shared/env/env.js';
import { Failure, type RespValue, respRequest, respValue } from '../../shared/protocol/resp-client.js';

type ReplyCallback = (reply: string | undefined) => void;

/** Runs the world until a condition holds: `World.play`. */
export type Play = (condition: () => boolean, deadlineMs: number) => Promise<boolean>;

export type Protocol = 'line' | 'resp';

/** Formats a RESP reply as line protocol text, recursively for arrays. */
function asLine(value: RespValue): string {
  if (value === null) return '(nil)';
  if (value instanceof Failure) return /^(ERR|UNKNOWN) /.test(value.text) ? value.text : `ERR ${value.text}`;
  if (typeof value === 'number') return `(integer) ${value}`;
  if (typeof value === 'string') return value === 'OK' || value === 'QUEUED' ? value : JSON.stringify(value);
  return JSON.stringify(value.map(asLine));
}

/** A simulated client connection. Replies arrive in order; if it breaks, each missing reply is `undefined`. */
export class SimClient {
  readonly #env: Env;
  readonly #play: Play;
  readonly #socket: Socket;
  readonly #pendingCommands = new Fifo<{ readonly answered: ReplyCallback; readonly deadline: number }>();
  readonly #protocol: Protocol;
  #unparsedText = '';
  #hasTimer = false;
  closed = false;
  /** Reply timeout. It exceeds a node's request timeout, so only dead connections and blocking commands hit it. */
  patienceMs = 7_000;

  constructor(env: Env, play: Play, host: string, port = 8080, protocol: Protocol = 'line') {
    this.#protocol = protocol;
    this.#env = env;
    this.#play = play;
    this.#socket = env.network.dial(host, port, () => {});
    // Decode as a stream, because the network may split a multi-byte character.
    const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });
    const decode = (bytes: Uint8Array) =>
      protocol === 'line' ? utf8.decode(bytes, { stream: true }) : Buffer.from(bytes).toString('latin1');
    this.#socket.on({
      data: (bytes) => this.#onData(decode(bytes)),
      end: () => this.close(),
      drain: () => {},
      close: () => this.#onClose(),
    });
  }

  /** The number of commands without a reply. */
  get waiting(): number {
    return this.#pendingCommands.length;
  }

  #onData(text: string): void {
    if (this.#protocol === 'resp') {
      this.#unparsedText += text;
      for (let found = respValue(this.#unparsedText); found; found = respValue(this.#unparsedText)) {
        this.#unparsedText = this.#unparsedText.slice(found.end);
        this.#pendingCommands.shift()?.answered(asLine(found.value));
      }
      return;
    }
    const lines = (this.#unparsedText + text).split('\n');
    this.#unparsedText = lines.pop()!;
    for (const line of lines) this.#pendingCommands.shift()?.answered(line);
  }

  #onClose(): void {
    this.closed = true;
    for (const { answered } of this.#pendingCommands.takeAll()) answered(undefined);
  }

  /**
   * Starts a timer for the oldest command without a reply. A machine that lost power does not close its connections, so
   * the client has to give up by itself.
   */
  #startReplyTimer(): void {
    if (this.#hasTimer || this.closed) return;
    const first = this.#pendingCommands.first;
    if (first === undefined) return;
    this.#hasTimer = true;
    const { clock, timers } = this.#env;
    timers.after(Math.max(0, first.deadline - clock.monotonic()), () => {
      this.#hasTimer = false;
      const oldest = this.#pendingCommands.first;
      if (oldest !== undefined && oldest.deadline <= clock.monotonic()) this.close();
      else this.#startReplyTimer();
    });
  }

  /** Sends a command line, split at spaces for RESP. Calls `answered` exactly once. */
  send(line: string, answered: ReplyCallback): void {
    if (this.closed) {
      answered(undefined);
      return;
    }
    this.#pendingCommands.push({ answered, deadline: this.#env.clock.monotonic() + this.patienceMs });
    this.#startReplyTimer();
    this.#socket.write(Buffer.from(this.#protocol === 'line' ? `${line}\n` : respRequest(line.split(' '))));
  }

  /** Sends raw bytes and ignores the replies. Do not use `send` or `ask` on the same connection. */
  sendRaw(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  /** Sends a line and runs the world until the reply. Throws if there is none within `deadlineMs`. */
  async ask(line: string, deadlineMs = 20_000): Promise<string | undefined> {
    let done = false;
    let answer: string | undefined;
    this.send(line, (text) => {
      done = true;
      answer = text;
    });
    if (!(await this.#play(() => done, deadlineMs))) throw new Error(`no reply to ${line}`);
    return answer;
  }

  /** Stops reading from the socket until `resume`. */
  pause(): void {
    this.#socket.pause();
  }
  resume(): void {
    this.#socket.resume();
  }

  /** Sends FIN, which tells the node that no more commands follow. */
  end(): void {
    this.#socket.end();
  }

  close(): void {
    this.#socket.destroy();
    this.#onClose();
  }
}
