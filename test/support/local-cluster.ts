/** Clusters of embedded nodes, all in this process, whose leaders end and start again. */
import { once } from 'node:events';
import type { Worker } from 'node:worker_threads';
import {
  type Client,
  ConnectionLost,
  type EmbeddedNode,
  type EmbeddedOptions,
  startNode,
} from '../../dist/node/embed/embed.js';
import { freePort, removeDirectory, temporaryDirectory, until } from './cluster.js';
import type { Asker } from './recorder.js';
import { type Reply, think } from './roaming-client.js';

/** An embedded node that ends and starts again. */
export class Place {
  readonly options: EmbeddedOptions;
  /** Undefined while there is none that serves clients. */
  node: EmbeddedNode | undefined;
  #thread: Worker | undefined;
  #starting: Promise<EmbeddedNode> | undefined;

  constructor(options: EmbeddedOptions) {
    this.options = options;
  }

  /** Resolves when the node has its thread. It may need the other nodes before it serves clients. */
  async launch(): Promise<void> {
    this.#starting = startNode(this.options);
    [this.#thread] = (await once(process, 'worker')) as [Worker];
  }

  async serve(): Promise<void> {
    this.node = await this.#starting;
  }

  /** Stops the node, or ends its thread in the middle of its work. */
  async end(suddenly: boolean): Promise<void> {
    const { node } = this;
    this.node = undefined;
    if (suddenly || !node) await this.#thread?.terminate();
    else await node.stop();
  }
}

export class LocalCluster {
  readonly places: readonly Place[];

  private constructor(places: readonly Place[]) {
    this.places = places;
  }

  /** Starts three nodes. */
  static async start(options: Partial<EmbeddedOptions>): Promise<LocalCluster> {
    const ports = [await freePort(), await freePort(), await freePort()];
    const peers = ports.map((port, i) => ({ id: i + 1, address: `127.0.0.1:${port}` }));
    const places = ports.map(
      (port, i) => new Place({ id: i + 1, port, peers, dataDir: temporaryDirectory(), log: () => {}, ...options }),
    );
    for (const place of places) await place.launch();
    await Promise.all(places.map((place) => place.serve()));
    return new LocalCluster(places);
  }

  /**
   * Ends the leader, lets the others go on without it, and starts it again. `kept` is not ended: if it leads, another
   * node takes over first.
   */
  async replaceLeader(suddenly: boolean, kept?: EmbeddedNode): Promise<void> {
    const leader = await until('a node leads that may end', 60_000, async () => {
      for (const place of this.places) {
        if (!(await leads(place))) continue;
        if (place.node !== kept) return place;
        const client = kept?.client();
        await client?.line('@cluster {"request":"transfer"}');
        client?.close();
      }
      return undefined;
    });
    await leader.end(suddenly);
    const other = this.places.find((place) => place !== leader)!;
    await until('the others go on', 60_000, () => other.node!.revision());
    await think(500);
    await leader.launch();
    await leader.serve();
  }

  async stop(): Promise<void> {
    for (const place of this.places) {
      await place.end(false);
      removeDirectory(place.options.dataDir);
    }
  }
}

async function leads({ node }: Place): Promise<boolean> {
  const client = node?.client();
  const status = (await client?.status()) as { readonly role: string } | undefined;
  client?.close();
  return status?.role === 'leader';
}

/** Sends lines to a node in this process. While the node is down, the client waits. */
export class LocalClient implements Asker {
  readonly #place: Place;
  #node: EmbeddedNode | undefined;
  #client: Client | undefined;

  constructor(place: Place) {
    this.#place = place;
  }

  async session(): Promise<(lines: readonly string[]) => Promise<Reply[]>> {
    const client = await until('the node serves clients', 120_000, () => {
      const { node } = this.#place;
      if (node !== this.#node) this.#client = node?.client();
      this.#node = node;
      return this.#client;
    });
    return (lines) => Promise.all(lines.map((line) => this.#ask(client, line)));
  }

  async #ask(client: Client, line: string): Promise<Reply> {
    const reply = await client.line(line).catch((error: Error) => {
      if (error instanceof ConnectionLost) return 'UNKNOWN connection';
      throw error;
    });
    return reply.startsWith('UNKNOWN ') ? undefined : reply;
  }
}
