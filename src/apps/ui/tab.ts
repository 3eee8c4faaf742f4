/** One open page: its socket for events, its feed of changes and its console. All end with the socket. */
import { randomUUID } from 'node:crypto';
import type { WebSocket } from 'ws';
import type { Bytes, ConsoleEvent, ConsoleInput, ConsoleStart, ServerEvent } from './api.js';
import { Feed } from './feed.js';
import type { Link } from './link.js';
import * as check from './requests.js';

/** A tab with more unread event bytes than this is disconnected. It reconnects by itself. */
const maxUnreadBytes = 32 * 1024 ** 2;

interface Console {
  input(input: ConsoleInput): void;
  close(): void;
}

/** Starts the CLI's shell for a tab. */
export type OpenConsole = (start: ConsoleStart, emit: (event: ConsoleEvent) => void) => Console;

export class Tab {
  readonly id = randomUUID();
  readonly #socket: WebSocket;
  #feed: Feed | undefined;
  #console: Console | undefined;

  constructor(socket: WebSocket, openConsole: OpenConsole) {
    this.#socket = socket;
    socket.on('message', (data) => {
      const input = parseInput(String(data));
      // Later lines must not run without this one.
      if (!input) socket.terminate();
      if (!input || socket.readyState !== socket.OPEN) return;
      this.#console ??= openConsole(input, (event) => this.send(event));
      this.#console.input(input);
    });
  }

  send(event: ServerEvent): void {
    if (this.#socket.bufferedAmount > maxUnreadBytes) this.#socket.terminate();
    else this.#socket.send(JSON.stringify(event));
  }

  async watch(prefix: Bytes | null, chooseLink: () => Link): Promise<void> {
    this.#feed?.close();
    this.#feed = prefix === null ? undefined : new Feed(prefix, chooseLink, (event) => this.send(event));
    await this.#feed?.started;
  }

  close(): void {
    this.#feed?.close();
    this.#console?.close();
  }
}

function parseInput(json: string): ConsoleInput | undefined {
  try {
    const fields = check.fields(JSON.parse(json), 'the input');
    if (typeof fields.text !== 'string') return undefined;
    const mayHaveTransaction = fields.mayHaveTransaction === true;
    const hadLogin = fields.hadLogin === true;
    return { text: fields.text.toWellFormed(), database: check.database(fields), mayHaveTransaction, hadLogin };
  } catch {
    return undefined;
  }
}
