/**
 * Restores and recoveries in the simulation, under load, with crashes, lost power, torn writes and partitions, with old
 * members that come back, and with an operator that restores more than one directory. DISASTERS sets the number of
 * seeds.
 */
import { describe, expect, it } from 'vitest';
import type { NodeObserver } from '../../../../src/core/config/observer.js';
import type { Log } from '../../../../src/core/log/log.js';
import { toHex } from '../../../../src/shared/base/bytes.js';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';
import { voters } from '../../../support/sim-clusters.js';
import { backupOf, dataDir, filesIn, lose, observerOf, recover, restore, running, stop } from './fixtures.js';

/** Watches all nodes. It notes the first value of each fact, and a violation if another one follows. */
class Witness {
  readonly violations: string[] = [];
  /** The cluster of each node's directory. */
  readonly clusterOf = new Map<SimNode, string>();
  readonly #facts = new Map<string, string | number>();

  once(fact: string, value: string | number): void {
    const first = this.#facts.get(fact) ?? value;
    this.#facts.set(fact, first);
    if (first !== value) this.violations.push(`${fact}: ${first} and ${value}`);
  }

  observe(node: SimNode): NodeObserver {
    const plain = observerOf(node);
    let [cluster, folder] = ['', ''];
    return {
      ...plain,
      began: (_, log) => {
        [cluster, folder] = [toHex((log as Log).bootstrap!.clusterId), toHex((log as Log).dataDir.identity)];
        this.clusterOf.set(node, cluster);
        this.once(`the cluster of folder ${folder}`, cluster);
      },
      saved: ({ term, vote, role }) => {
        if (vote !== 0) this.once(`the vote of node ${node.id} in term ${term} of ${cluster}`, `${folder} ${vote}`);
        if (role === 'leader') this.once(`the leader of term ${term} of ${cluster}`, folder);
      },
      applied: (store) => {
        plain.applied(store);
        this.once(`the state of ${cluster} after entry ${store.applied}`, store.stats().stateHash);
      },
    };
  }
}

class Disaster {
  readonly cluster: SimCluster;
  readonly witness: Witness;
  /** The keys that each cluster has acknowledged. */
  readonly acknowledged = new Map<string, string[]>();
  #writes = 0;

  constructor(cluster: SimCluster, witness: Witness) {
    this.cluster = cluster;
    this.witness = witness;
  }

  /** Writes a new key through each node, and lets some time pass. */
  async load(): Promise<void> {
    const { cluster, witness, acknowledged } = this;
    for (const node of cluster.nodes) {
      const [client, key] = [cluster.client(node), `key${this.#writes++}`];
      client.send(`SET ${key} 1`, (reply) => {
        const id = witness.clusterOf.get(node)!;
        if (reply === 'OK') acknowledged.set(id, [...(acknowledged.get(id) ?? []), key]);
        client.close();
      });
    }
    await cluster.sleep(cluster.random.between(50, 600));
  }

  async fault(): Promise<void> {
    const { cluster } = this;
    const { random } = cluster;
    const node = random.pick(cluster.nodes);
    const kind = random.pick(['partition', 'heal', 'heal', 'crash', 'start', 'start', 'start', 'none'] as const);
    if (kind === 'partition') cluster.partition(node);
    else if (kind === 'heal') cluster.heal();
    else if (kind === 'crash' || (kind === 'start' && (!node.running || node.failure))) {
      cluster.crash(node, random.pick(['kill', 'tear', 'drop'] as const));
      await cluster.sleep(50);
      cluster.restart(node);
    }
  }

  /** Runs a command, after a first attempt that the machine may not survive. */
  async persist(node: SimNode, command: () => Promise<unknown>): Promise<void> {
    const { cluster } = this;
    const { life } = node.host;
    cluster.world.schedule(cluster.random.between(0, 12), undefined, 'power', () => {
      if (node.host.life === life) cluster.powerOff(node);
    });
    await command();
    stop(cluster, node);
    await command().catch((error: Error) => expect(error.message).toMatch(/is not empty/));
  }

  /** Returns the nodes that have a new cluster now, and the keys that those must have. */
  async strike(old: string): Promise<{ heirs: SimNode[]; keys: string[] }> {
    const { cluster } = this;
    const { random } = cluster;
    const source = await cluster.leader();
    const keys = [...(this.acknowledged.get(old) ?? [])];
    await cluster.ask(source, 'GET begun');
    const backup = await backupOf(cluster, source);
    await this.load();
    for (const node of cluster.nodes) cluster.crash(node, 'tear');
    stop(cluster, ...cluster.nodes);
    await cluster.sleep(100);
    const heirs: SimNode[] = [];
    for (const node of [source, ...cluster.nodes.filter((other) => other !== source)]) {
      const fate = node === source ? random.pick(['recovered', 'restored']) : random.pick(fates);
      if (fate === 'recovered') await this.persist(node, () => recover(cluster, node));
      else if (fate !== 'returns') lose(cluster, node);
      if (fate === 'restored') await this.persist(node, () => restore(cluster, node, backup));
      if (fate === 'restored' || fate === 'recovered') heirs.push(node);
      if (fate !== 'returns') this.witness.clusterOf.delete(node);
    }
    return { heirs, keys };
  }
}

const fates = ['lost', 'lost', 'lost', 'returns', 'restored'] as const;
const seeds = Array.from({ length: Number(process.env.DISASTERS ?? 12) }, (_, i) => i + 1);

async function play(seed: number): Promise<void> {
  const witness = new Witness();
  const cluster = await running(`disaster ${seed}`, seed % 3 === 0 ? 5 : 3, (made) => {
    made.observe = (node) => witness.observe(node);
  });
  const disaster = new Disaster(cluster, witness);
  const old = witness.clusterOf.get(cluster.node(1))!;
  for (let step = 0; step < 3; step++) await disaster.load();
  const { heirs, keys } = await disaster.strike(old);
  const metas = new Map(cluster.nodes.map((node) => [node, node.disk.exists(dataDir) && filesIn(node.disk).meta]));
  for (let step = 0; step < 60; step++) {
    await disaster.fault();
    await disaster.load();
  }
  cluster.heal();
  for (const { failure } of cluster.nodes) expect(failure ?? 'none').toMatch(/^none$| stops: /);
  stop(cluster, ...cluster.nodes);
  await cluster.sleep(1_000);
  for (const [node, meta] of metas) if (meta) expect(filesIn(node.disk).meta).toBe(meta);

  // The operator keeps the cluster that has served, and empties all other directories.
  const served = [...disaster.acknowledged.keys()].filter((id) => id !== old);
  expect(served.length).toBeLessThanOrEqual(1);
  const kept = served[0] ?? witness.clusterOf.get(heirs[0]!);
  const isKept = (node: SimNode) => (kept ? witness.clusterOf.get(node) === kept : node === heirs[0]);
  for (const node of cluster.nodes) if (!isKept(node)) lose(cluster, node);
  cluster.startAll();
  await voters(
    cluster,
    cluster.nodes.map(({ id }) => id),
    30_000,
  );
  const expected = ['begun', ...keys, ...(disaster.acknowledged.get(served[0] ?? '') ?? [])];
  for (const node of cluster.nodes)
    expect(await cluster.ask(node, `MGET ${expected.join(' ')}`)).toMatch(/^\["1"(,"1")*\]$/);
  expect(witness.violations).toEqual([]);
  cluster.assertHealthy();
}

describe.each(seeds)('seed %i', (seed) => {
  it('exactly one new cluster serves, with all its data, and no data directory is discarded', () => play(seed));
});
