/** A simulated cluster for tests of blocked clients. */

import { versions } from '../../../../src/core/store/store.js';
import type { Protocol, SimClient } from '../../../../src/testing/sim/client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

/** An array of strings as a simulated RESP client shows it. */
export const array = (...texts: readonly string[]) => JSON.stringify(texts.map((text) => JSON.stringify(text)));

export interface Blocked {
  readonly client: SimClient;
  /** The replies to its lines so far. An undefined reply means that the connection has ended. */
  readonly replies: (string | undefined)[];
}

/** Three nodes, of which the first leads. */
export class Queues extends SimCluster {
  static async start(name: string, options: ConstructorParameters<typeof SimCluster>[2] = {}): Promise<Queues> {
    const cluster = new Queues(name, ['wasm', 'wasm', 'wasm'], options);
    for (const node of cluster.nodes) cluster.start(node, node.id === 1 ? {} : { electionMs: [2_000, 3_000] });
    for (const node of cluster.nodes)
      while (!(await cluster.ask(node, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
        await cluster.sleep(50);
    return cluster;
  }

  async run(line: string, id = 1): Promise<string | undefined> {
    const client = this.client(this.node(id), 'resp');
    return client.ask(line).finally(() => client.close());
  }

  /** Sends lines, and gives the node time to answer or block. */
  async block(id: number, lines: string | readonly string[], protocol: Protocol = 'resp'): Promise<Blocked> {
    const blocked: Blocked = { client: this.client(this.node(id), protocol), replies: [] };
    blocked.client.patienceMs = 600_000;
    for (const line of [lines].flat()) blocked.client.send(line, (reply) => blocked.replies.push(reply));
    await this.sleep(50);
    return blocked;
  }

  async repliesOf({ client, replies }: Blocked): Promise<readonly (string | undefined)[]> {
    await this.until(() => client.waiting === 0);
    return replies;
  }

  async blockedAt(id: number): Promise<number> {
    return Number(/blocked_clients:(\d+)/.exec((await this.run('INFO clients', id))!)![1]);
  }

  async entries(): Promise<number> {
    return (await this.status(this.node(1))).commit;
  }
}
