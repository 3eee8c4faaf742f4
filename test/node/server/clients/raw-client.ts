/** A simulated client of RESP that sends each pipeline in one piece, and shows the bytes of the replies. */
import type { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { ReplyReader } from '../../../redis/replies.js';

/** Latin-1 arguments, as an array or as one line. */
export type Command = string | readonly string[];

export function encode(command: Command): string {
  const words = typeof command === 'string' ? command.split(' ') : command;
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
}

export class RawClient {
  readonly #cluster: SimCluster;
  readonly #socket;
  readonly #replies: string[] = [];

  constructor(cluster: SimCluster, id: number) {
    const reader = new ReplyReader();
    const data = (bytes: Uint8Array): void => {
      reader.add(Buffer.from(bytes).toString('latin1'));
      while (reader.hasReply()) this.#replies.push(reader.next());
    };
    this.#cluster = cluster;
    this.#socket = cluster.dial(cluster.node(id));
    this.#socket.on({ data, end() {}, drain() {}, close() {} });
  }

  send(...commands: readonly Command[]): void {
    this.#socket.write(Buffer.from(commands.map(encode).join(''), 'latin1'));
  }

  /** Sends commands and a PING, and returns all that has come before its reply, pushes included. */
  async ask(...commands: readonly Command[]): Promise<string[]> {
    const last = () => this.#replies.findIndex((reply) => reply.endsWith('the-end\r\n'));
    this.send(...commands, 'PING the-end');
    await this.#cluster.until(() => last() >= 0);
    return this.#replies.splice(0, last() + 1).slice(0, -1);
  }
}
