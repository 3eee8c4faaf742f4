/** Plays cases to a server, whichever it is, and collects the replies. */
import type { Socket } from 'node:net';
import { dial } from '../support/line-client.js';
import { type Case, type Protocol, request, requestOf } from './fixtures.js';
import { ReplyReader } from './replies.js';

/** How long a reply may take before the case fails: longer than a node lets a script run. */
const maxMs = 120_000;

/** A connection whose replies are awaited one at a time. */
export class RespConnection {
  private readonly socket: Socket;
  private readonly received = new ReplyReader();
  private isClosed = false;
  private wake = (): void => {};

  constructor(port: number) {
    this.socket = dial(port).socket.setNoDelay();
    this.socket.setEncoding('latin1');
    this.socket.on('data', (text: string) => {
      this.received.add(text);
      this.wake();
    });
    // A server that closes while bytes are on their way to it resets the connection.
    this.socket.on('error', () => {});
    this.socket.on('close', () => {
      this.isClosed = true;
      this.wake();
    });
  }

  send(bytes: Uint8Array | string): void {
    this.socket.write(bytes);
  }

  /** The next reply. */
  async reply(): Promise<string> {
    const { received } = this;
    await this.until(() => received.hasReply() || this.isClosed, 'a reply');
    if (!received.hasReply()) throw new Error(`the connection was closed after ${JSON.stringify(received.rest)}`);
    return received.next();
  }

  async closed(): Promise<void> {
    await this.until(() => this.isClosed, 'the end of the connection');
    const { rest } = this.received;
    if (rest !== '') throw new Error(`more than was expected: ${JSON.stringify(rest)}`);
  }

  close(): void {
    this.socket.destroy();
  }

  private async until(condition: () => boolean, what: string): Promise<void> {
    const timer = setTimeout(() => this.socket.destroy(new Error(what)), maxMs);
    while (!condition()) {
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
    clearTimeout(timer);
  }
}

export interface Server {
  readonly port: number;
  /** Makes it hold no key. */
  empty(): Promise<void>;
}

/** The replies of one step. */
export type Played = readonly string[];

/** Empties the database, plays the case, and returns the replies of each step. */
export async function play(one: Case, { port, empty }: Server, protocol: Protocol): Promise<Played[]> {
  const connections = new Map<string, RespConnection>();
  try {
    await empty();
    for (const name of new Set(one.steps.map((step) => step.connection))) {
      const connection = new RespConnection(port);
      connections.set(name, connection);
      // The first bytes show that the connection speaks RESP, whatever the case sends.
      connection.send(request(...(protocol === 3 ? ['HELLO', '3'] : ['PING'])));
      await connection.reply();
    }
    const played = await playSteps(one, connections);
    for (const connection of connections.values()) await endsHere(connection);
    return played;
  } catch (error) {
    throw new Error(`${one.place}, RESP${protocol}: ${(error as Error).message}`);
  } finally {
    for (const connection of connections.values()) connection.close();
  }
}

async function playSteps(one: Case, connections: Map<string, RespConnection>): Promise<Played[]> {
  const played: Played[] = [];
  for (const step of one.steps) {
    const connection = connections.get(step.connection)!;
    connection.send(requestOf(step));
    const replies: string[] = [];
    while (replies.length < step.replies.length) replies.push(await connection.reply());
    if (step.closes) {
      await connection.closed();
      connections.delete(step.connection);
    }
    played.push(replies);
  }
  return played;
}

/** Makes sure that the server has sent nothing more on the connection, and has not closed it. */
async function endsHere(connection: RespConnection): Promise<void> {
  connection.send(request('PING'));
  const reply = await connection.reply();
  // A subscriber gets an array.
  if (!/^(\+(PONG|QUEUED)|\*2\r\n\$4\r\npong\r\n\$0\r\n)\r\n$/.test(reply))
    throw new Error(`more than was expected: ${JSON.stringify(reply)}`);
}
