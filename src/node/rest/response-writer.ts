/** Sends a short response whole, and a long one as fast as the client reads it. */
import type { ServerResponse } from 'node:http';
import type { HttpConnection } from './connection.js';
import type { ReplyEncoder } from './replies.js';
import { pieceBytes } from './reply-queue.js';

const json = 'application/json; charset=utf-8';
/** The writer yields to the event loop after this many bytes, so that a long response delays no heartbeat. */
const yieldAfterBytes = 4 * pieceBytes;

export function respond(client: HttpConnection, response: ServerResponse, status: number, body: string, type = json) {
  if (client.phase === 'closing') return;
  client.enter('sending');
  client.allowTimeFor(body.length);
  response.writeHead(status, ['Content-Type', type, 'Content-Length', `${body.length}`, 'Cache-Control', 'no-store']);
  response.end(body, 'latin1');
}

export class ResponseWriter {
  readonly #client: HttpConnection;
  readonly #response: ServerResponse;
  readonly #encoder: ReplyEncoder | undefined;
  readonly #status: number;
  readonly #type: string;
  #text = '';
  #bytesSinceYield = 0;

  /** Without an encoder, the replies stay RESP. */
  constructor(client: HttpConnection, response: ServerResponse, encoder: ReplyEncoder | undefined, status = 200) {
    this.#client = client;
    this.#response = response;
    this.#encoder = encoder;
    this.#status = status;
    this.#type = encoder ? json : 'application/octet-stream';
  }

  /** Adds a piece of a reply. Returns whether the caller has to await `flush` before it adds more. */
  add(piece: string): boolean {
    this.#text += this.#encoder?.encode(piece) ?? piece;
    return this.#text.length > pieceBytes;
  }

  /** Adds one whole reply: the piece `first`, then the remaining pieces as they arrive from the session's `Link`. */
  async addReply(first: string): Promise<void> {
    const { link } = this.#client.session!;
    for (let piece = first; ; piece = await link.next()) {
      if (this.add(piece)) await this.flush();
      if (link.isBetweenReplies) return;
    }
  }

  /** Writes the buffered text to the client. May never settle if the connection closes. */
  async flush(): Promise<void> {
    if (this.#text === '') return;
    if (!this.#response.headersSent) {
      this.#client.enter('sending');
      this.#response.writeHead(this.#status, ['Content-Type', this.#type, 'Cache-Control', 'no-store']);
    }
    this.#bytesSinceYield += this.#text.length;
    await new Promise((resolve) => this.#response.write(this.#takeText(), 'latin1', resolve));
    if (this.#bytesSinceYield < yieldAfterBytes) return;
    this.#bytesSinceYield = 0;
    const { link } = this.#client.session!;
    link.isOutputHeld = true;
    await this.#client.pacer.pause();
    link.isOutputHeld = false;
  }

  #takeText(): string {
    const text = this.#text;
    this.#text = '';
    this.#client.allowTimeFor(text.length);
    return text;
  }

  end(): void {
    if (this.#response.headersSent) this.#response.end(this.#takeText(), 'latin1');
    else respond(this.#client, this.#response, this.#status, this.#text, this.#type);
  }
}
