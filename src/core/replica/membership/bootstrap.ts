/**
 * How a node with an empty data directory becomes part of a cluster, and how it validates each peer's hello until then.
 * Once the directory belongs to a cluster, roster.ts decides which peers to accept.
 *
 * A node makes the identity of its directory durable before it sends its first hello. When all members of `--peers`
 * have said that they are empty, the one with the lowest id makes the bootstrap record durable (cluster id; id, address
 * and directory identity of every member), and from then on sends it in its hellos. An empty node whose identity is in
 * the record adopts it durably before it votes, from any node that has it, at any time.
 *
 * Invariants: a directory has at most one bootstrap record, which never changes. A node without one neither votes nor
 * acknowledges entries. If a bootstrap record lists a node's address with another directory identity, that node has
 * lost its directory, and with it its votes and acknowledgements. If it simply rejoined, a majority could forget a
 * committed write. So it asks to be replaced instead (joining.ts).
 */

import { equalBytes, toHex } from '../../../shared/base/bytes.js';
import type { PeerAddress } from '../../config/options.js';
import type { BootstrapRecord } from '../../log/types.js';
import { type Refusal, refuse, refuseForNow } from '../../transport/refusal.js';
import type { Hello } from '../../transport/types.js';
import type { RunningHost } from '../host.js';
import type { ClusterDiscovery } from './cluster-discovery.js';
import { type Incarnation, type Incarnations, originIn } from './incarnations.js';
import type { Roster } from './roster.js';

export interface BootstrapDependencies extends Pick<RunningHost, 'store' | 'log' | 'options' | 'address' | 'env'> {
  readonly roster: Pick<Roster, 'validateHello'>;
}

/** The callbacks through which `FirstStart` acts on what peers report. */
interface BootstrapActions {
  readonly joining: boolean;
  readonly clusterDiscovery: Pick<ClusterDiscovery, 'foreign' | 'claimed'>;
  onMemberSeen(address: string): void;
  onBootstrapped(bootstrap: BootstrapRecord): void;
  fail(error: Error): void;
}

export class FirstStart {
  readonly #host: BootstrapDependencies;
  readonly #choice: BootstrapActions;
  /** The newest incarnation of each directory whose hello this node accepted. */
  readonly #incarnations: Pick<Incarnations, 'get' | 'set'>;
  /** Members that said that they are empty, and the directory identity of each. */
  readonly #emptyPeers = new Map<number, Uint8Array>();

  constructor(host: BootstrapDependencies, choice: BootstrapActions, incarnations: Pick<Incarnations, 'get' | 'set'>) {
    this.#host = host;
    this.#choice = choice;
    this.#incarnations = incarnations;
  }

  /** Returns undefined to accept the peer, or the refusal to send it. */
  validateHello(hello: Hello): Refusal | undefined {
    const refusal = this.#validateIncarnation(hello) ?? this.#validateMembership(hello);
    if (refusal === undefined) this.#recordIncarnation(hello);
    return refusal;
  }

  #recordIncarnation({ identity, starts, nonce }: Hello): void {
    const knownIncarnation = this.#incarnations.get(toHex(identity));
    if (knownIncarnation?.starts !== starts || knownIncarnation.nonce !== nonce)
      this.#incarnations.set(toHex(identity), { starts, nonce });
  }

  #validateIncarnation(hello: Hello): Refusal | undefined {
    // `#incarnations` knows a directory from its first accepted hello; the store also knows directories that never
    // linked to this node.
    return (
      this.#refuseIfOlder(hello, this.#incarnations.get(toHex(hello.identity))) ??
      this.#refuseIfOlder(hello, originIn(this.#host.store, hello.identity))
    );
  }

  #refuseIfOlder(hello: Hello, knownIncarnation: Incarnation | undefined): Refusal | undefined {
    if (
      !knownIncarnation ||
      hello.starts > knownIncarnation.starts ||
      (hello.starts === knownIncarnation.starts && hello.nonce === knownIncarnation.nonce)
    )
      return undefined;
    const remedy = 'start it with the newest copy or, if the others serve, with an empty directory';
    return refuse(
      `node ${hello.id} was started ${knownIncarnation.starts} times, and this one says ${hello.starts}: an old copy of its directory, or a second process with a copy of it; ${remedy}`,
    );
  }

  #validateMembership(hello: Hello): Refusal | undefined {
    if (this.#host.log.bootstrap) {
      const isInOtherCluster =
        hello.bootstrap && !equalBytes(hello.bootstrap.clusterId, this.#host.log.bootstrap.clusterId);
      if (isInOtherCluster) this.#choice.clusterDiscovery.foreign(hello.address);
      return this.#host.roster.validateHello(hello);
    }
    if (this.#choice.joining) {
      // This node may be an initial member that crashed before it stored the bootstrap record. Adopt the record,
      // because the other members may need this node's vote.
      if (hello.bootstrap && this.#isInitialMember(hello.bootstrap)) return this.#adopt(hello.bootstrap, hello);
      if (hello.bootstrap) this.#choice.onMemberSeen(hello.address);
      return refuseForNow(`node ${this.#host.options.id} has asked to join the cluster, and waits for the answer`);
    }
    if (hello.bootstrap) return this.#adopt(hello.bootstrap, hello);
    return this.#noteEmpty(hello);
  }

  /**
   * Whether the bootstrap record lists this data directory. False for a damaged directory, which may have had the
   * record before and been removed from the cluster since.
   */
  #isInitialMember({ members }: BootstrapRecord): boolean {
    const { options, log } = this.#host;
    return (
      !log.damaged && members.some((one) => one.id === options.id && equalBytes(one.identity, log.dataDir.identity))
    );
  }

  /** Handles a bootstrap record that a member has sent to this empty node, and adopts it if it lists this node. */
  #adopt(bootstrap: BootstrapRecord, hello: Hello): Refusal | undefined {
    const { options, address, log } = this.#host;
    const { id } = options;
    const ids = new Set(bootstrap.members.map((m) => m.id));
    if (ids.size !== bootstrap.members.length || ids.has(0))
      return refuse(
        `the bootstrap record of node ${hello.id} lists ids twice, or 0: ${formatPeers(bootstrap.members)}`,
      );
    const listedMember = bootstrap.members.find((m) => m.id === id);
    if (listedMember && equalBytes(listedMember.identity, log.dataDir.identity)) {
      return this.#makeDurable(bootstrap) ? undefined : refuse(`node ${id} could not write the bootstrap record`);
    }
    if (listedMember?.address === address || bootstrap.members.some((m) => m.address === address)) {
      const members = [hello.address, ...bootstrap.members.map((m) => m.address)];
      this.#choice.clusterDiscovery.claimed(hello.address, members, toHex(bootstrap.clusterId));
    } else this.#choice.onMemberSeen(hello.address);
    return refuseForNow(`node ${id} is not a member of the cluster of node ${hello.id}, as far as it knows`);
  }

  #noteEmpty(hello: Hello): Refusal | undefined {
    const { id, peers } = this.#host.options;
    if (!peers) return refuse(`node ${id} is a cluster of one; start it with --peers to make it a member`);
    if (!samePeers(peers, hello.peers))
      return refuse(
        `node ${hello.id} was started with other --peers (${formatPeers(hello.peers)}) than node ${id} (${formatPeers(peers)})`,
      );
    this.#emptyPeers.set(hello.id, hello.identity);
    this.#bootstrapIfComplete(peers);
    return undefined;
  }

  #bootstrapIfComplete(peers: readonly PeerAddress[]): void {
    const { options, log } = this.#host;
    const { id } = options;
    if (log.damaged || peers.some((p) => p.id < id)) return;
    if (!peers.every((p) => p.id === id || this.#emptyPeers.has(p.id))) return;
    this.#bootstrapCluster(
      peers.map((p) => ({
        id: p.id,
        address: p.address,
        identity: p.id === id ? log.dataDir.identity : this.#emptyPeers.get(p.id)!,
      })),
    );
  }

  /** Forgets that a disconnected member was empty, because it may come back with another data directory. */
  forget(id: number): void {
    this.#emptyPeers.delete(id);
  }

  /** Bootstraps a cluster of one, unless this node has learned in the meantime that it belongs to another cluster. */
  bootstrapAlone(): void {
    const { options, address, log } = this.#host;
    const { id } = options;
    // A damaged directory without a bootstrap record has lost it, and already belongs to a cluster.
    if (this.#host.log.bootstrap || this.#choice.joining || log.damaged) return;
    this.#bootstrapCluster([{ id, address, identity: log.dataDir.identity }]);
  }

  #bootstrapCluster(members: BootstrapRecord['members']): void {
    const bootstrap: BootstrapRecord = {
      clusterId: this.#host.env.random.bytes(16),
      members: [...members].sort((a, b) => a.id - b.id),
    };
    this.#makeDurable(bootstrap);
  }

  /** Persists the bootstrap record of the cluster that has admitted this node. */
  onJoined(bootstrap: BootstrapRecord): void {
    if (!this.#host.log.bootstrap) this.#makeDurable(bootstrap);
  }

  #makeDurable(bootstrap: BootstrapRecord): boolean {
    try {
      this.#host.log.found(bootstrap);
    } catch (error) {
      this.#choice.fail(error as Error);
      return false;
    }
    this.#choice.onBootstrapped(bootstrap);
    return true;
  }
}

/** `1=127.0.0.1:8080,2=…`, the format of --peers. */
export function formatPeers(peers: readonly PeerAddress[]): string {
  return peers.map((p) => `${p.id}=${p.address}`).join(',');
}

export function samePeers(a: readonly PeerAddress[], b: readonly PeerAddress[]): boolean {
  const formatSorted = (peers: readonly PeerAddress[]) => formatPeers([...peers].sort((x, y) => x.id - y.id));
  return formatSorted(a) === formatSorted(b);
}
