import type { Address } from '../../../src/client/address.js';
import type { Engine } from '../../../src/client/core/engine.js';
import type { Wire } from '../../../src/client/core/platform.js';
import { Db, type DbOptions, startEngine } from '../../../src/client/db/db.js';
import { SimDisk } from '../../../src/shared/env/sim-disk.js';
import { clientPlatform } from '../../../src/testing/sim/client-platform.js';
import { type SimCluster, type SimHost, type SimulateOptions, simulate } from '../../../src/testing/sim/sim.js';

/** Runs a program against a simulated cluster that has all commands. */
export async function inCluster(program: (cluster: SimCluster) => Promise<void>, options: SimulateOptions = {}) {
  await simulate({ limitMs: 600_000, ...options }, async (cluster) => {
    for (const node of cluster.nodes)
      while (!(await cluster.ask(node, 'ATOMIC DEL ready'))?.startsWith('{')) await cluster.sleep(100);
    await program(cluster);
  });
}

/** A client on a machine of its own, and what it has sent. */
export interface Tapped {
  readonly db: Db;
  readonly engine: Engine;
  readonly host: SimHost;
  /** The number of commands of this name. */
  sent(command: string): number;
  /** The packets, as text. */
  readonly packets: string[];
  /** The connections on which it has polled. */
  readonly polling: Set<object>;
  readonly warnings: string[];
  readonly wires: Wire[];
}

let hosts = 0;

/** `route` gives the address that a connection really leads to, as behind a proxy. */
export function tapped(
  cluster: SimCluster,
  options: DbOptions = {},
  nodes = cluster.nodes,
  route = (address: Address) => address,
): Tapped {
  const host = cluster.world.addHost(`app${++hosts}`);
  const env = host.env(new SimDisk({ schedule: () => {}, random: () => 0 }));
  const platform = clientPlatform(cluster.world, () => env);
  const packets: string[] = [];
  const wires: Wire[] = [];
  const polling = new Set<object>();
  const open: typeof platform.open = async (address, timeoutMs) => {
    const wire = Object.assign(await platform.open(route(address), timeoutMs), { address });
    wires.push(wire);
    const { send } = wire;
    wire.send = (bytes) => {
      packets.push(Buffer.from(bytes).toString());
      if (packets.at(-1)!.includes('CHANGES')) polling.add(wire);
      send(bytes);
    };
    return wire;
  };
  const warnings: string[] = [];
  const warn = (text: string) => warnings.push(text);
  const addresses = nodes.map((node) => ({ host: node.host.name, port: 8080 }));
  const engine = startEngine('db', { platform: { ...platform, open, warn }, addresses }, options);
  const sent = (command: string) => packets.join('').split(`${command} `).length - 1;
  return { db: new Db(engine), engine, host, packets, polling, warnings, wires, sent };
}

/** Cuts a machine off from all nodes. */
export const isolate = (cluster: SimCluster, host: SimHost): void =>
  void cluster.world.network.partition(
    [host],
    cluster.nodes.map((node) => node.host),
  );

/** The outcome of a promise so far. */
export function track<T>(promise: Promise<T>): { value?: T; error?: unknown; isSettled: boolean } {
  const state: { value?: T; error?: unknown; isSettled: boolean } = { isSettled: false };
  promise.then(
    (value) => Object.assign(state, { value, isSettled: true }),
    (error) => Object.assign(state, { error, isSettled: true }),
  );
  return state;
}

/** What an iterator has yielded so far, and how it has ended. */
export function collect<T>(iterable: AsyncIterable<T>) {
  const items: T[] = [];
  const end = track(
    (async () => {
      for await (const item of iterable) items.push(item);
    })(),
  );
  return { items, end };
}

export async function keysOf(cluster: SimCluster): Promise<string[]> {
  return JSON.parse((await cluster.ask(cluster.node(1), 'KEYS'))!);
}

export async function redis(cluster: SimCluster, line: string): Promise<void> {
  const client = cluster.client(cluster.node(1), 'resp');
  const reply = await client.ask(line);
  client.close();
  if (!reply?.startsWith('OK')) throw new Error(`${line}: ${reply}`);
}
