/**
 * The state that faults and workloads share: the cluster, its damaged disks, and the nodes that must stay down.
 *
 * ## The limit of damage
 *
 * A fault may do only what the product promises to survive. Crashes, pauses and cuts may affect all nodes at once,
 * because acknowledged data is on disk. But only a minority of the disks may be damaged or have lost acknowledged data
 * at any time, and a node that has forgotten its promises never returns under its identity. `mayDamage` tells whether
 * another disk may be damaged.
 */
import type { NodeObserver } from '../../src/core/config/observer.js';
import type { CrashMode } from '../../src/shared/env/sim-disk.js';
import type { SimCluster, SimNode } from '../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../src/testing/sim/random.js';
import type { World } from '../../src/testing/sim/world.js';

/** The range of the time after which a node that stopped because of a fault starts again, in ms. */
const reviveMs = [200, 1_500] as const;
const errorGraceMs = 6_000;
/** All ids of members are below this. */
export const dataDirNumbers = 100_000;

interface StageOptions {
  readonly cluster: SimCluster;
  readonly random: SeededRandom;
  /** The maximum clock drift, as a fraction of elapsed time. */
  readonly maxDrift: number;
  /** Receives each trace line: the part of the simulation that it is about, and the event. */
  readonly tell: (subject: string, what: string) => void;
  /** Called when the run has failed. */
  readonly fail: (error: Error) => void;
}

export class Stage {
  readonly cluster: SimCluster;
  readonly tell: StageOptions['tell'];
  readonly fail: StageOptions['fail'];
  readonly maxDrift: number;
  /** The number of faults that took effect, by kind. */
  readonly counts: Record<string, number> = {};
  /** The probabilities that clients misbehave. Faults set them. */
  readonly rude = { vanishInCommit: 0, idleInTransaction: 0 };
  /** The nodes that led at their last report. */
  readonly leaders = new Set<SimNode>();
  /** Called when a node's disk has forgotten what it acknowledged. */
  onLost: (node: SimNode) => void = () => {};
  /** Called when the log of a follower ends inside a chain of entries. A fault sets it. */
  onHalfAChain: (() => void) | undefined;
  /** Called before a node goes down, for whatever reason. */
  readonly onCrash = new Set<(node: SimNode) => void>();
  readonly #random: SeededRandom;
  /** For each node: the reasons why it must stay down. */
  readonly #holds = new Map<SimNode, Set<string>>();
  /** For each node: patterns of errors with which it may stop, because of a fault. */
  readonly #allowedFailures = new Map<SimNode, Set<RegExp>>();
  readonly #damaged = new Set<SimNode>();
  readonly #lost = new Set<SimNode>();
  /** For each id of a member: the number of new directories that it has had. */
  readonly #dataDirs = new Map<number, number>();
  /** The members whose new directory has no vote yet, each with a function to call when it has. */
  readonly #renewing = new Map<SimNode, () => void>();
  /** Observers that replace the checkers for a node that does not act as a member. */
  readonly #observers = new Map<SimNode, NodeObserver>();
  /** For each member process (`id life`), the other members' processes to which it has had a link. */
  readonly #linkedProcesses = new Map<string, Set<string>>();
  readonly #pendingFaults = new Set<{ what: string }>();
  #lastForeignId = dataDirNumbers;
  #hasEnded = false;

  constructor({ cluster, random, maxDrift, tell, fail }: StageOptions) {
    this.cluster = cluster;
    this.maxDrift = maxDrift;
    this.#random = random;
    this.tell = tell;
    this.fail = fail;
    cluster.onFailure = (node) => this.#onNodeFailure(node);
    cluster.onLine = (node, level, text) => {
      this.#recordLink(node, text);
      if (text.startsWith('internal error')) fail(new Error(`${this.nameOf(node)} logged an ${text}`));
      if (level !== 'debug') tell(this.nameOf(node), `${level === 'info' ? '' : `${level}: `}${text}`);
    };
  }

  nameOf(node: SimNode): string {
    return this.nodes.includes(node) ? `node ${node.id}` : node.host.name;
  }

  get world(): World {
    return this.cluster.world;
  }

  get nodes(): readonly SimNode[] {
    return this.cluster.nodes;
  }

  /** The members that can return, and so take part at the end. */
  get members(): SimNode[] {
    return this.nodes.filter((node) => !this.#lost.has(node));
  }

  count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }

  // Crashing and restarting nodes

  crash(node: SimNode, mode: CrashMode): void {
    if (!node.host.up) return;
    for (const act of [...this.onCrash]) act(node);
    this.cluster.crash(node, mode);
  }

  /** Starts a node, unless it runs or must stay down. */
  revive(node: SimNode): void {
    if (node.host.up || (this.#holds.get(node)?.size ?? 0) > 0 || this.#lost.has(node)) return;
    node.host.restart();
    this.cluster.start(node);
  }

  /** Keeps a node down after its next crash, until `releaseHold` with the same reason. */
  hold(node: SimNode, why: string): void {
    const holds = this.#holds.get(node) ?? new Set();
    this.#holds.set(node, holds.add(why));
  }

  releaseHold(node: SimNode, why: string): void {
    this.#holds.get(node)?.delete(why);
  }

  /**
   * Allows a node to stop with an error that matches the pattern. The returned function ends that, after a short delay.
   */
  allowFailure(node: SimNode, pattern: RegExp): () => void {
    const excuses = this.#allowedFailures.get(node) ?? new Set();
    this.#allowedFailures.set(node, excuses.add(pattern));
    // The error of a node may arrive a little later than the end of the fault.
    return () => void this.world.schedule(errorGraceMs, undefined, 'no excuse', () => excuses.delete(pattern));
  }

  #onNodeFailure(node: SimNode): void {
    const text = node.failure ?? '';
    const first = text.split('\n')[0]!;
    const excused = [...(this.#allowedFailures.get(node) ?? [])].some((pattern) => pattern.test(text));
    if (!excused) {
      this.fail(new Error(`${this.nameOf(node)} stopped by itself: ${text}`));
      return;
    }
    this.tell(this.nameOf(node), `stopped: ${first}`);
    this.count('stopped by itself');
    if (!this.nodes.includes(node)) return;
    this.world.schedule(0, undefined, 'bury', () => {
      this.crash(node, 'kill');
      this.#reviveLater(node);
    });
  }

  #reviveLater(node: SimNode): void {
    const { life } = node.host;
    this.world.schedule(this.#random.between(...reviveMs), undefined, 'revive', () => {
      if (node.host.life === life) this.revive(node);
    });
  }

  // Damage

  get #maxDamaged(): number {
    return Math.floor((this.nodes.length - 1) / 2);
  }

  /** The number of disks that are damaged or have lost data. */
  get damagedCount(): number {
    return new Set([...this.#damaged, ...this.#lost]).size;
  }

  /** Whether the disk of this node may be damaged now. */
  mayDamage(node: SimNode): boolean {
    const damagedCount = new Set([...this.#damaged, ...this.#lost, node]);
    return (
      !this.#hasEnded && !this.#damaged.has(node) && !this.#lost.has(node) && damagedCount.size <= this.#maxDamaged
    );
  }

  damage(node: SimNode): void {
    this.#damaged.add(node);
  }

  repaired(node: SimNode): void {
    this.#damaged.delete(node);
  }

  /** Records that a member restarts with an empty data directory. Calls `done` once it is a committed voter again. */
  renew(node: SimNode, done: () => void): void {
    this.#dataDirs.set(node.id, (this.#dataDirs.get(node.id) ?? 0) + 1);
    this.#renewing.set(node, done);
  }

  /** Called when the node is a voter in a committed membership. */
  onBecameVoter(node: SimNode): void {
    this.#renewing.get(node)?.();
    this.#renewing.delete(node);
  }

  /** The id by which the checkers know the present directory of a member. A new directory has a new id. */
  dataDirOf(id: number): number {
    return id + dataDirNumbers * (this.#dataDirs.get(id) ?? 0);
  }

  /**
   * The id by which the checkers know a node. A node that is no member gets a new id at each start, which has no vote.
   */
  checkerIdOf(node: SimNode): number {
    return this.nodes.includes(node) ? this.dataDirOf(node.id) : --this.#lastForeignId;
  }

  /** Marks a node as permanently lost, because its disk has forgotten acknowledged data. */
  lose(node: SimNode): void {
    this.#lost.add(node);
    this.onLost(node);
    this.tell(`node ${node.id}`, 'has a disk that forgot what it promised, and does not come back');
  }

  isLost(node: SimNode): boolean {
    return this.#lost.has(node);
  }

  /** Replaces the checkers with an observer from the node's next start. Passing undefined restores them. */
  watch(node: SimNode, observer: NodeObserver | undefined): void {
    if (observer) this.#observers.set(node, observer);
    else this.#observers.delete(node);
  }

  observerOf(node: SimNode): NodeObserver | undefined {
    return this.#observers.get(node);
  }

  /** The leaders whose membership is joint. */
  readonly joint = new Set<SimNode>();

  /** Makes the end of the run wait for a fault that takes effect later. The returned function ends the wait. */
  await(what: string): () => void {
    const token = { what };
    this.#pendingFaults.add(token);
    return () => void this.#pendingFaults.delete(token);
  }

  /** The faults for which the end of the run waits. */
  get awaited(): string[] {
    return [...this.#pendingFaults].map(({ what }) => what);
  }

  /** Allows no further damage. */
  end(): void {
    this.#hasEnded = true;
  }

  /** Whether the two members have had a link since both last started. */
  hasMet(one: SimNode, other: SimNode): boolean {
    return this.#linkedProcesses.get(`${one.id} ${one.host.life}`)?.has(`${other.id} ${other.host.life}`) ?? false;
  }

  #recordLink(node: SimNode, text: string): void {
    const linked = /^linked to node (\d+)/.exec(text)?.[1];
    const other = linked === undefined ? undefined : this.nodes[Number(linked) - 1];
    if (other === undefined || !this.nodes.includes(node)) return;
    const key = `${node.id} ${node.host.life}`;
    const met = this.#linkedProcesses.get(key) ?? new Set();
    this.#linkedProcesses.set(key, met.add(`${other.id} ${other.host.life}`));
  }

  leads(node: SimNode): boolean {
    return node.host.up && this.leaders.has(node);
  }

  // Choices that faults make

  running(random: SeededRandom): SimNode | undefined {
    const up = this.nodes.filter((node) => node.host.state === 'running');
    return up.length > 0 ? random.pick(up) : undefined;
  }

  other(random: SeededRandom, node: SimNode): SimNode | undefined {
    const rest = this.nodes.filter((each) => each !== node);
    return rest.length > 0 ? random.pick(rest) : undefined;
  }
}
