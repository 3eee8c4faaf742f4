/**
 * A client of the line protocol for tests: a raw socket with one reply for each line, and any number of lines in
 * flight. It shares no code with the product's own client.
 */
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';

/** The connection ended before the reply, so the outcome is unknown. */
export class ConnectionLost extends Error {}

interface Waiting {
  resolve(line: string): void;
  reject(error: Error): void;
}

/** Connects with TLS if the nodes of this test have it (encrypted.ts). */
export function dial(
  port: number,
  allowHalfOpen = false,
  host = '127.0.0.1',
): { readonly socket: Socket; readonly opens: 'connect' | 'secureConnect' } {
  const socket = connect({ port, host, allowHalfOpen });
  const [ca, cert, key] = ['CA', 'CERT', 'KEY'].map((name) => process.env[`DISTRIBUTED_TLS_${name}`]);
  if (!ca || !cert || !key) return { socket, opens: 'connect' };
  const files = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
  // The types of Node.js do not know that TLS takes this option too.
  const options: ConnectionOptions & { allowHalfOpen: boolean } = { ...files, socket, allowHalfOpen };
  return { socket: connectTls(options), opens: 'secureConnect' };
}

export class LineClient {
  readonly socket: Socket;
  /** Resolves when the connection is gone. */
  readonly closed: Promise<void>;
  /** Lines that were no reply to a request. */
  readonly unexpected: string[] = [];
  #waiting: Waiting[] = [];
  #head = 0;
  #rest = '';
  #lost = false;

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.setNoDelay(true);
    socket.setEncoding('utf8');
    socket.on('data', (text: string) => this.#take(text));
    socket.on('error', () => {});
    this.closed = new Promise((resolve) => {
      socket.once('close', () => {
        this.#fail();
        resolve();
      });
    });
  }

  /** Rejects if no process listens there. */
  static connect(port: number, timeoutMs = 5000, host?: string): Promise<LineClient> {
    return new Promise((resolve, reject) => {
      const { socket, opens } = dial(port, false, host);
      const fail = (error: Error) => {
        clearTimeout(timer);
        socket.destroy();
        reject(error);
      };
      const timer = setTimeout(() => fail(new Error(`port ${port}: no connection in ${timeoutMs} ms`)), timeoutMs);
      socket.once('error', fail);
      socket.once(opens, () => {
        clearTimeout(timer);
        socket.off('error', fail);
        resolve(new LineClient(socket));
      });
    });
  }

  get alive(): boolean {
    return !this.#lost;
  }

  /** The reply to one line. Rejects with ConnectionLost if the connection ends first. */
  ask(line: string): Promise<string> {
    return this.#send(line, 1)[0]!;
  }

  /** The replies to several lines that are sent in one write. */
  askAll(lines: readonly string[]): Promise<string[]> {
    if (lines.length === 0) return Promise.resolve([]);
    return Promise.all(this.#send(lines.join('\n'), lines.length));
  }

  #send(text: string, count: number): Promise<string>[] {
    const promises = Array.from({ length: count }, () => {
      if (this.#lost) return Promise.reject(new ConnectionLost('the connection is closed'));
      return new Promise<string>((resolve, reject) => this.#waiting.push({ resolve, reject }));
    });
    if (!this.#lost) this.socket.write(`${text}\n`);
    return promises;
  }

  #take(text: string): void {
    const lines = (this.#rest + text).split('\n');
    this.#rest = lines.pop() ?? '';
    for (const line of lines) {
      const waiting = this.#waiting[this.#head];
      if (!waiting) {
        this.unexpected.push(line);
        continue;
      }
      this.#head++;
      waiting.resolve(line);
    }
    if (this.#head > 1024) {
      this.#waiting = this.#waiting.slice(this.#head);
      this.#head = 0;
    }
  }

  #fail(): void {
    this.#lost = true;
    const waiting = this.#waiting.slice(this.#head);
    this.#waiting = [];
    this.#head = 0;
    for (const one of waiting) one.reject(new ConnectionLost('the connection ended before the reply'));
  }

  /** Destroys the connection. */
  close(): void {
    this.socket.destroy();
  }
}

/** Sends bytes, and FIN on request. Collects everything until the other side closes. */
export function exchange(
  port: number,
  pieces: readonly (string | Uint8Array)[],
  options: { fin?: boolean; timeoutMs?: number } = {},
): Promise<{ text: string; bytes: Buffer; endedByServer: boolean }> {
  const { fin = true, timeoutMs = 60_000 } = options;
  return new Promise((resolve, reject) => {
    const { socket, opens } = dial(port, true);
    const chunks: Buffer[] = [];
    const finish = (endedByServer: boolean) => {
      clearTimeout(timer);
      socket.destroy();
      const bytes = Buffer.concat(chunks);
      resolve({ text: bytes.toString('utf8'), bytes, endedByServer });
    };
    const timer = setTimeout(() => finish(false), timeoutMs);
    socket.setNoDelay(true);
    socket.on('data', (chunk) => chunks.push(chunk));
    socket.on('end', () => finish(true));
    socket.on('error', (error: NodeJS.ErrnoException) => {
      // A reset after the server's last line counts as its close: the server dropped what was still in flight.
      if (error.code === 'ECONNRESET' || error.code === 'EPIPE') finish(true);
      else reject(error);
    });
    socket.on(opens, () => {
      void (async () => {
        for (const piece of pieces) {
          await new Promise<void>((done) => socket.write(piece, () => setImmediate(done)));
        }
        if (fin) socket.end();
      })();
    });
  });
}
