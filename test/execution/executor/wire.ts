/** A simulated client of node 2 that decides how its commands are split into packets. Text is Latin-1. */
import type { Protocol } from '../../../src/testing/sim/client.js';
import type { SimCluster } from '../../../src/testing/sim/cluster.js';
import { encode } from '../../node/server/clients/raw-client.js';
import { ReplyReader } from '../../redis/replies.js';

export class Wire {
  readonly #cluster: SimCluster;
  readonly #protocol: Protocol;
  readonly #socket;
  readonly #replies: string[] = [];
  readonly #reader = new ReplyReader();
  #partialLine = '';

  constructor(cluster: SimCluster, protocol: Protocol) {
    this.#cluster = cluster;
    this.#protocol = protocol;
    this.#socket = cluster.dial(cluster.node(2));
    const data = (bytes: Uint8Array) => this.#receive(Buffer.from(bytes).toString('latin1'));
    this.#socket.on({ data, end() {}, drain() {}, close() {} });
  }

  #receive(text: string): void {
    if (this.#protocol === 'line') {
      this.#replies.push(...(this.#partialLine + text).split('\n'));
      this.#partialLine = this.#replies.pop()!;
      return;
    }
    this.#reader.add(text);
    while (this.#reader.hasReply()) this.#replies.push(this.#reader.next());
  }

  /** Sends a pipeline in packets whose sizes `packetBytes` chooses, and returns its replies. */
  async together(commands: readonly string[], packetBytes = () => Number.POSITIVE_INFINITY): Promise<string[]> {
    let rest = commands.map((command) => (this.#protocol === 'line' ? `${command}\n` : encode(command))).join('');
    while (rest !== '') {
      const bytes = packetBytes();
      this.#socket.writeLatin1(rest.slice(0, bytes));
      rest = rest.slice(bytes);
      if (rest !== '') await this.#cluster.sleep(this.#cluster.random.pick([1, 20]));
    }
    await this.#cluster.until(() => this.#replies.length >= commands.length);
    return this.#replies.splice(0);
  }

  async oneByOne(commands: readonly string[]): Promise<string[]> {
    const replies: string[] = [];
    for (const command of commands) replies.push(...(await this.together([command])));
    return replies;
  }
}
