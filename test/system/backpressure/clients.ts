/** Clients that check every byte of their replies and keep none, so that one process can run a thousand of them. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import type { Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

export const MIB = 1024 ** 2;
export const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));

/** A number stands for a value of that many bytes. All values share one buffer. */
export type Bytes = string | number | Buffer | readonly Bytes[];
const filler = Buffer.alloc(9 * MIB, 'v');
const readBuffer = Buffer.alloc(MIB);
const slowChunkBytes = 50_000;

function buffersOf(bytes: Bytes): Buffer[] {
  if (typeof bytes === 'number') return [filler.subarray(0, bytes)];
  if (typeof bytes === 'string') return [Buffer.from(bytes, 'latin1')];
  return Buffer.isBuffer(bytes) ? [bytes] : bytes.flatMap(buffersOf);
}

/** Encodes many short parts once, for all clients. */
export const packed = (bytes: Bytes): Buffer => Buffer.concat(buffersOf(bytes));

type Arg = string | number;
export const bulk = (arg: Arg): Bytes => [`$${typeof arg === 'string' ? arg.length : arg}\r\n`, arg, '\r\n'];
/** A RESP request, or a reply that is an array of strings. */
export const resp = (...args: Arg[]): Bytes => [`*${args.length}\r\n`, args.map(bulk)];
export const jsonArray = (items: Bytes[]): Bytes => ['[', items.map((item, i) => (i ? [',', item] : item)), ']'];
export const json = (...args: Arg[]): Bytes => jsonArray(args.map((arg) => ['"', arg, '"']));

function write(stream: Writable, buffers: readonly Buffer[]): Promise<unknown> {
  stream.cork();
  for (const buffer of buffers.slice(0, -1)) stream.write(buffer);
  const written = new Promise((resolve) => stream.write(buffers.at(-1), resolve));
  stream.uncork();
  return written;
}

/** Compares a stream with the expected bytes. */
class Expectation {
  readonly met: Promise<void>;
  fail!: (error: Error) => void;
  #succeed!: () => void;
  /** In reverse order. */
  readonly #missing: Buffer[];

  constructor(expected: Bytes) {
    this.#missing = buffersOf(expected).reverse();
    this.met = new Promise((resolve, reject) => {
      [this.#succeed, this.fail] = [resolve, reject];
    });
  }

  readonly receive = (chunk: Buffer): void => {
    for (let at = 0; at < chunk.length; ) {
      const next = this.#missing.pop();
      const length = Math.min(next?.length ?? 0, chunk.length - at);
      if (next?.compare(chunk, at, at + length, 0, length) !== 0) {
        const wrongAt = at + Math.max(next?.findIndex((byte, i) => byte !== chunk[at + i]) ?? 0, 0);
        this.fail(new Error(`unexpected reply: ${JSON.stringify(chunk.toString('latin1', wrongAt, wrongAt + 120))}`));
        return;
      }
      if (length < next.length) this.#missing.push(next.subarray(length));
      at += length;
    }
    if (this.#missing.length === 0) this.#succeed();
  };
}

export class TcpClient {
  readonly #socket: Socket;
  #expectation: Expectation | undefined;
  #isCrawling = false;
  receivedBytes = 0;

  constructor(port: number, buffer = readBuffer) {
    const callback = (length: number): boolean => {
      this.#expectation?.receive(buffer.subarray(0, length));
      this.receivedBytes += length;
      return !this.#isCrawling;
    };
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true, onread: { buffer, callback } })
      .on('error', (error) => this.#expectation?.fail(error))
      .on('close', () => this.#expectation?.fail(new Error('the node closed the connection')));
  }

  async expect(reply: Bytes): Promise<void> {
    if (this.#socket.destroyed) throw new Error('the node closed the connection');
    this.#expectation = new Expectation(reply);
    await this.#expectation.met;
  }

  async ask(input: Bytes, reply: Bytes): Promise<void> {
    await Promise.all([this.expect(reply), write(this.#socket, buffersOf(input))]);
  }

  /** Sends the first 2 MB at about 1 MB/s, which the node regards as slow, and the rest at once. */
  async askSlowly(input: Bytes, reply: Bytes): Promise<void> {
    const send = async (): Promise<void> => {
      let sentBytes = 0;
      for (const buffer of buffersOf(input))
        for (let at = 0; at < buffer.length; at += slowChunkBytes) {
          const chunk = buffer.subarray(at, at + slowChunkBytes);
          await write(this.#socket, [chunk]);
          sentBytes += chunk.length;
          if (sentBytes < 2e6) await sleep(chunk.length / 1_000);
        }
    };
    await Promise.all([this.expect(reply), send()]);
  }

  /** Reads nothing until the socket has accepted all input, like a synchronous client with a pipeline. */
  async writeThenRead(input: Bytes, reply: Bytes): Promise<void> {
    if (this.#socket.connecting) await once(this.#socket, 'connect');
    this.#socket.pause();
    await Promise.all([this.expect(reply), write(this.#socket, buffersOf(input)).then(() => this.#socket.resume())]);
  }

  /** Sends a request, and then sends or reads 300 kB/s of its rest or of its reply, until it is closed. */
  crawl(input: Bytes, rest?: Buffer): void {
    this.#isCrawling = true;
    void write(this.#socket, buffersOf(input));
    const timer = setInterval(() => (rest ? this.#socket.write(rest.subarray(0, 30_000)) : this.#socket.resume()), 100);
    this.#socket.on('close', () => clearInterval(timer));
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  close(): void {
    this.#socket.destroy();
  }
}

const withoutHeartbeats = (events: Buffer): Buffer => Buffer.from(events.toString().replace(/^:\n/gm, ''));

/** Sends a request on a new connection, and checks the response's body. `onBody` is called when that begins. */
export async function post(port: number, path: string, body: Bytes, reply: Bytes, onBody = () => {}): Promise<void> {
  const buffers = buffersOf(body);
  const length = buffers.reduce((sum, buffer) => sum + buffer.length, 0);
  const headers = { authorization: 'Bearer local', 'content-length': length };
  const expectation = new Expectation(reply);
  const onResponse = (response: IncomingMessage) =>
    response
      .on('data', (chunk) => expectation.receive(path.startsWith('/subscribe/') ? withoutHeartbeats(chunk) : chunk))
      .once('data', onBody)
      .on('close', () => expectation.fail(new Error(`incomplete response with status ${response.statusCode}`)));
  const outgoing = request({ host: '127.0.0.1', port, path, method: 'POST', headers, agent: false }, onResponse);
  void write(outgoing.on('error', expectation.fail), buffers);
  outgoing.end();
  await expectation.met.finally(() => outgoing.destroy());
}
