/**
 * A false `--moved` under the simulation's faults of network and processes: a clone of a directory runs beside its
 * original, and both take writes. CLONE_SEEDS sets the number of seeds.
 */
import { expect, it } from 'vitest';
import type { NodeObserver } from '../../../../src/core/config/observer.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { SeededRandom } from '../../../../src/testing/sim/random.js';
import { networkFaults } from '../../../../tools/sim/faults/network.js';
import { processFaults } from '../../../../tools/sim/faults/process.js';
import { Stage } from '../../../../tools/sim/stage.js';
import { idleObserver } from '../../../support/observer.js';
import { copyOf, movedAmong, startAgain } from './moving.js';

const seeds = Number(process.env.CLONE_SEEDS ?? 30);
const faults = [...networkFaults, ...processFaults];
/** The errors with which an original or a clone may stop. */
const displaced = /still answers at|has moved to|lacks entries/;

class Trial {
  readonly cluster: SimCluster;
  readonly errors: string[] = [];
  readonly acknowledged: string[] = [];
  /** The processes that have had a Raft, by their machines. */
  readonly began = new Set<string>();
  readonly #random: SeededRandom;
  readonly #stage: Stage;
  readonly #choices = new Map<string, string>();
  #writes = 0;

  constructor(seed: number) {
    const random = new SeededRandom(`${seed}/clone`);
    this.#random = random;
    this.cluster = new SimCluster(seed, Array(random.pick([3, 3, 5])).fill('js'), { requestTimeoutMs: 1_000 });
    const fail = (error: Error) => void this.errors.push(error.message);
    this.#stage = new Stage({ cluster: this.cluster, random, maxDrift: 0.2, tell: () => {}, fail });
    this.cluster.observe = (node) => this.#observer(node);
  }

  #once(what: string, value: string): void {
    const before = this.#choices.get(what) ?? value;
    if (before !== value) this.errors.push(`${what}: ${before}, and ${value}`);
    this.#choices.set(what, value);
  }

  /** A vote for itself counts when the node leads by it. */
  #observer(node: SimNode): NodeObserver {
    const { name } = node.host;
    return {
      ...idleObserver,
      began: () => void this.began.add(name),
      ready: (raft, { messages }) => {
        const voted = (term: number) => this.#once(`the process that voted as node ${node.id} in term ${term}`, name);
        for (const one of messages) if (one.type === 'voteResponse' && one.granted && !one.pre) voted(one.term);
        this.#stage.leaders[raft.role === 'leader' ? 'add' : 'delete'](node);
        if (raft.role !== 'leader') return;
        voted(raft.term);
        this.#once(`the leader of term ${raft.term}`, name);
      },
      applied: (store) => {
        const { applied, stateHash } = store.stats();
        this.#once(`the state after entry ${applied}`, stateHash);
      },
    };
  }

  /** One fault, with writes to all these nodes. */
  async #disturb(nodes: readonly SimNode[]): Promise<void> {
    const heal = this.#random.pick(faults).inject(this.#stage, this.#random);
    for (let rounds = this.#random.integer(1, 8); rounds > 0; rounds--) {
      for (const node of nodes) {
        const [client, key] = [this.cluster.client(node), `key${this.#writes++}`];
        client.send(`SET ${key} 1`, (reply) => {
          if (reply === 'OK') this.acknowledged.push(key);
          client.close();
        });
      }
      await this.cluster.sleep(this.#random.between(100, 700));
    }
    heal?.();
  }

  /** Returns whether the clone voted while its original ran. */
  async run(): Promise<boolean> {
    const { cluster } = this;
    const random = this.#random;
    cluster.startAll();
    await cluster.leader();
    await cluster.sleep(1_000);
    const original = random.pick(cluster.nodes);
    const others = cluster.nodes.filter((node) => node !== original);
    const clone = copyOf(cluster, original, 'clone');
    const flags = movedAmong([...others, clone]);
    for (const node of [original, clone]) this.#stage.allowFailure(node, displaced);
    if (random.chance(0.7)) await this.#disturb(cluster.nodes);
    cluster.start(clone, flags);
    for (let step = 0; step < 8; step++) {
      if (step === 0 || random.chance(0.4)) this.#split(original, clone, others);
      if (clone.failure || random.chance(0.15)) startAgain(cluster, clone, flags);
      await this.#disturb([...cluster.nodes, clone]);
    }
    const wasBeside = this.began.has('clone');
    this.#stage.hold(original, 'gone');
    this.#stage.crash(original, 'kill');
    cluster.heal();
    // The original may have been started more often than the clone, which is refused until it has caught up.
    for (let starts = 0; starts < 40 && (await cluster.ask(clone, 'SET settled 1')) !== 'OK'; starts++) {
      startAgain(cluster, clone, flags);
      await cluster.sleep(4_000);
    }
    for (const node of [...others, clone]) await this.#expectAllWrites(node);
    return wasBeside;
  }

  /** Each other member reaches the original, the clone or both. */
  #split(original: SimNode, clone: SimNode, others: readonly SimNode[]): void {
    const { network } = this.cluster.world;
    network.heal();
    const share = this.#random.pick([0, 0, 0.5]);
    const near = others.filter(() => this.#random.chance(share)).map(({ host }) => host);
    const far = others.map(({ host }) => host).filter((host) => !near.includes(host));
    network.partition([original.host], [clone.host, ...far]);
    if (this.#random.chance(0.7)) network.partition(near, [clone.host, ...far]);
  }

  async #expectAllWrites(node: SimNode): Promise<void> {
    const client = this.cluster.client(node);
    for (const key of this.acknowledged)
      expect(await client.ask(`GET ${key}`), `${key} at ${node.host.name}`).toBe('"1"');
    client.close();
  }
}

it('a cloned node and its original never both vote, and no write is lost', { timeout: 600_000 }, async () => {
  let [beside, acknowledged] = [0, 0];
  for (let seed = 1; seed <= seeds; seed++) {
    const trial = new Trial(seed);
    if (await trial.run().catch((error: Error) => expect.fail(`seed ${seed}: ${trial.errors} ${error.message}`)))
      beside++;
    expect(trial.errors, `seed ${seed}`).toEqual([]);
    acknowledged += trial.acknowledged.length;
  }
  expect(beside).toBeGreaterThan(seeds / 3);
  expect(acknowledged).toBeGreaterThan(seeds * 5);
});
