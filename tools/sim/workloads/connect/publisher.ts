/** A `connect` client that publishes numbered messages between writes, and checks the order in which they arrive. */
import type { Platform, Wire } from '../../../../src/client/core/platform.js';
import { Db, startEngine } from '../../../../src/client/db/db.js';
import { SimDisk } from '../../../../src/shared/env/sim-disk.js';
import { clientPlatform } from '../../../../src/testing/sim/client-platform.js';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';
import { SeededRandom } from '../../../../src/testing/sim/random.js';
import { Violation } from '../../check/violation.js';

/** Faults seldom strike between a message and its reply, so this share of the replies breaks the connection. */
const lostReplyChance = 0.1;

/** A series of consecutive sends to one node. */
interface Visit {
  readonly host: string;
}

export class Publisher {
  /** The start time of each message that was acknowledged. */
  readonly acknowledged = new Map<string, number>();
  readonly #cluster: SimCluster;
  readonly #channel: string;
  readonly #tolerate: (error: unknown) => void;
  readonly #random: SeededRandom;
  readonly #db: Db;
  /** The writes that are not settled, each by the number of the message that was called next. */
  readonly #openWrites = new Set<number>();
  /** Where each message was sent last. */
  readonly #routes = new Map<number, { readonly wire: Wire; readonly visit: Visit }>();
  #visit: Visit | undefined;
  #next = 0;

  constructor(cluster: SimCluster, nodes: readonly SimNode[], channel: string, tolerate: (error: unknown) => void) {
    this.#cluster = cluster;
    this.#channel = channel;
    this.#tolerate = tolerate;
    this.#random = new SeededRandom(`${cluster.world.seed}/publisher`);
    const env = cluster.clients.env(new SimDisk({ schedule: () => {}, random: () => 0 }));
    const platform = clientPlatform(cluster.world, () => env);
    const open: Platform['open'] = async (address, timeoutMs) => this.#tap(await platform.open(address, timeoutMs));
    const addresses = nodes.map(({ host }) => ({ host: host.name, port: 8080 }));
    this.#db = new Db(startEngine('db', { platform: { ...platform, open }, addresses }, {}));
  }

  /** Starts a few messages and writes at once, and waits for all of them. */
  async burst(padding: string): Promise<void> {
    const random = this.#random;
    const since = this.#cluster.world.now;
    const calls: Promise<unknown>[] = [];
    for (let left = random.integer(1, 3); left > 0; left--) {
      const number = this.#next++;
      const value = `${number}${random.chance(0.3) ? padding : ''}`;
      if (random.chance(0.4)) {
        this.#openWrites.add(number);
        calls.push(this.#db.set('last-published', `${number}`).finally(() => this.#openWrites.delete(number)));
      }
      calls.push(this.#db.publish(this.#channel, value).then(() => this.acknowledged.set(value, since)));
    }
    await Promise.all(calls.map((call) => call.catch(this.#tolerate)));
  }

  close(): Promise<void> {
    return this.#db.close();
  }

  /** To be called when a message arrives. A write that is not settled may still be retried, so it counts as later. */
  checkNotEarly(value: string): void {
    if (Math.min(...this.#openWrites) <= Number(value))
      throw new Violation('publish', `the message ${value.trim()} overtook a write that was called before it`);
  }

  /** A message with an unknown outcome may linger on an abandoned connection, so only that connection orders it. */
  checkOrder(received: readonly string[]): void {
    const latest = new Map<Wire | Visit, number>();
    for (const value of received) {
      const number = Number(value);
      const { wire, visit } = this.#routes.get(number)!;
      const previous = latest.get(this.acknowledged.has(value) ? visit : wire) ?? -1;
      if (previous > number)
        throw new Violation('publish', `the message ${previous} overtook ${number}, both through ${visit.host}`);
      for (const route of [wire, visit]) latest.set(route, Math.max(number, latest.get(route) ?? -1));
    }
  }

  #tap(wire: Wire): Wire {
    const { on, send, address } = wire;
    let hasPublished = false;
    wire.on = ({ reply, closed }) =>
      on({
        closed,
        reply: (line) => (hasPublished && this.#random.chance(lostReplyChance) ? closed('it broke') : reply(line)),
      });
    wire.send = (bytes) => {
      for (const [, number] of String(bytes).matchAll(/^PUBLISH \S+ "?(\d+)/gm)) {
        hasPublished = true;
        if (this.#visit?.host !== address.host) this.#visit = { host: address.host };
        this.#routes.set(Number(number), { wire, visit: this.#visit });
      }
      send(bytes);
    };
    return wire;
  }
}
