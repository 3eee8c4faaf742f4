/** Simulated clusters for the tests of membership. */

import { expect } from 'vitest';
import type { NodeOptions } from '../../src/core/config/options.js';
import { SimDisk } from '../../src/shared/env/sim-disk.js';
import type { ClusterStatus } from '../../src/shared/protocol/cluster.js';
import { SimCluster, type SimNode } from '../../src/testing/sim/cluster.js';
import { calm } from '../../src/testing/sim/network.js';

export const kinds = ['wasm', 'js', 'wasm', 'js', 'wasm'] as const;
export const aloneOptions = { peers: undefined } as const;

/** Node 1 is a cluster of one; the others have not been started. */
export async function alone(seed: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, kinds, options);
  cluster.start(cluster.node(1), aloneOptions);
  expect(await cluster.ask(cluster.node(1), 'SET begun 1')).toBe('OK');
  return cluster;
}

/** Nodes 1 to 3 bootstrap the cluster; nodes 4 and 5 have not been started. */
export async function three(seed: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, kinds, options);
  for (const id of [1, 2, 3]) cluster.start(cluster.node(id), initialMembers(cluster));
  expect(await cluster.ask(cluster.node(1), 'SET begun 1')).toBe('OK');
  return cluster;
}

export const initialMembers = (cluster: SimCluster) => ({ peers: cluster.peers.slice(0, 3) });
export const joining = (...ids: number[]) => ({ peers: undefined, join: ids.map((id) => `node${id}:8080`) });

/** Deletes the data directory: the machine gets another disk. */
export function wipe(node: SimNode): void {
  node.disk = new SimDisk(node.diskOptions);
}

/** Sends a node one request of the cluster exchange, and returns its answer. */
export async function exchange(cluster: SimCluster, node: SimNode, request: object): Promise<Record<string, unknown>> {
  const line = await cluster.ask(node, `@cluster ${JSON.stringify(request)}`, 20_000);
  return JSON.parse(line ?? '{"error":"no answer"}') as Record<string, unknown>;
}

/** Sends a request of the cluster exchange to the leader, as the CLI does. */
export async function change(cluster: SimCluster, request: object): Promise<Record<string, unknown>> {
  return exchange(cluster, await cluster.leader(), request);
}

export async function statusOf(cluster: SimCluster, node: SimNode): Promise<ClusterStatus> {
  return (await exchange(cluster, node, { request: 'status' })) as unknown as ClusterStatus;
}

/** Waits until each of these nodes says that exactly these are the voters, and that there are no other members. */
export async function voters(cluster: SimCluster, ids: readonly number[], deadlineMs = 10_000): Promise<void> {
  const end = cluster.now + deadlineMs;
  const want = ids.map((id) => `${id} voter`).join();
  let seen: string[] = [];
  do {
    seen = [];
    for (const id of ids) {
      const { committed, members = [] } = await statusOf(cluster, cluster.node(id));
      const here = members.filter(({ kind }) => kind !== 'removed' && kind !== 'invited');
      seen.push(committed ? here.map((member) => `${member.id} ${member.kind}`).join() : 'not committed');
    }
    if (seen.every((list) => list === want)) return;
    await cluster.sleep(50);
  } while (cluster.now < end);
  throw new Error(`the voters are not ${ids} after ${deadlineMs} ms: ${seen.join(' | ')}`);
}

/** Clients that count up one key each, and note what the cluster has acknowledged. */
export class Load {
  readonly acknowledged = new Map<string, number>();
  /** The longest time that a write took, ms. */
  longestMs = 0;
  failed = 0;
  #stopped = false;
  #running = 0;
  readonly #cluster: SimCluster;

  constructor(cluster: SimCluster, ids: readonly number[]) {
    this.#cluster = cluster;
    for (const id of ids) this.#run(cluster.node(id), `key${id}`);
  }

  #run(node: SimNode, key: string): void {
    const client = this.#cluster.client(node);
    this.#running++;
    const next = (): void => {
      if (this.#stopped) {
        this.#running--;
        return;
      }
      const since = this.#cluster.now;
      client.send(`INCR ${key}`, (reply) => {
        this.longestMs = Math.max(this.longestMs, this.#cluster.now - since);
        const count = Number(/^\(integer\) (\d+)$/.exec(reply ?? '')?.[1]);
        if (count > 0) this.acknowledged.set(key, count);
        else this.failed++;
        next();
      });
    };
    next();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#cluster.until(() => this.#running === 0);
  }

  /** Checks that each of these nodes has everything that was acknowledged. */
  async check(ids: readonly number[]): Promise<void> {
    expect(this.acknowledged.size).toBeGreaterThan(0);
    for (const id of ids) {
      for (const [key, count] of this.acknowledged) {
        const value = Number(JSON.parse((await this.#cluster.ask(this.#cluster.node(id), `GET ${key}`))!));
        expect(value, `${key} at node ${id}`).toBeGreaterThanOrEqual(count);
      }
    }
  }
}

/** From now on, what a client sends at once also arrives at once. */
export function keepPipelinesWhole({ world }: SimCluster): void {
  world.network.conditions = { ...calm, delayMs: [0.5, 0.5], splitChance: 0, joinChance: 1 };
}
