/**
 * Which cluster the node belongs to. A directory that has a bootstrap record belongs to that cluster. Without one, the
 * node takes the first of these ways that applies:
 *
 *     a server for tests                it bootstraps a cluster of one without waiting, and stays alone
 *     a cluster has claimed it before   it asks that cluster to admit it (the note `claim`)
 *     --join                            it asks the nodes at these addresses
 *     --peers with other nodes          it waits for all of them, and they bootstrap a cluster together
 *     node 1                            it bootstraps a cluster of one
 *     any other id                      it asks the default first node, as with --join
 *
 * A node that bootstraps a cluster of one, or asks by default, first waits a moment: a member that knows this node's
 * address may dial it and claim it (cluster-discovery.ts). If another cluster lists the node only after that, the node
 * gives up its own cluster of one, as long as nothing was written to it. Otherwise it keeps the data, and an operator
 * decides.
 */

import { equalBytes, toHex } from '../../../shared/base/bytes.js';
import type { Timer } from '../../../shared/env/env.js';
import { isAddress } from '../../../shared/protocol/address.js';
import {
  aloneReason,
  NodeError,
  type NodeErrorCode,
  notMemberError,
  type PeerAddress,
  StrayClusterError,
} from '../../config/options.js';
import { abandon } from '../../log/recovery/abandon.js';
import type { BootstrapRecord } from '../../log/types.js';
import { type Refusal, refuse } from '../../transport/refusal.js';
import type { Hello } from '../../transport/types.js';
import { addressesToAsk } from '../data-directory.js';
import { warnOfTwoVoters } from '../health/two-voters.js';
import type { ReplicaCore, RunningHost } from '../host.js';
import type { Links } from '../links.js';
import { type BootstrapDependencies, FirstStart, formatPeers } from './bootstrap.js';
import { ClusterDiscovery, type ClusterDiscoveryDependencies } from './cluster-discovery.js';
import { Incarnations, originIn } from './incarnations.js';
import { Joining } from './joining.js';
import { ignoredConflicts, RetriedNote, writeStray } from './notes.js';
import { Rejoining, type RejoiningDependencies } from './rejoining.js';
import type { Roster } from './roster.js';

interface OwnDependencies extends Pick<RunningHost, 'log' | 'options' | 'env' | 'stopping' | 'store' | 'address'> {
  readonly links: Pick<Links, 'dialInitialMembers' | 'onJoined' | 'reopenAsMember'>;
  readonly replica: Pick<ReplicaCore, 'begin' | 'raft' | 'fail'>;
  readonly roster: Pick<Roster, 'members'>;
}

type Dependencies = OwnDependencies & BootstrapDependencies & ClusterDiscoveryDependencies & RejoiningDependencies;

/** How long a new node waits for members that know its address before it bootstraps a cluster of one. */
const bootstrapAloneAfterMs = 1_000;
/**
 * A node that bootstrapped a cluster of one is new for this long. While it is new, it stops if another cluster lists
 * it, so that clients do not write more data where no one expects it.
 */
const newClusterPeriodMs = 600_000;
/**
 * How long a node without `--join` and `--peers` waits to be claimed by a cluster before it asks the default first
 * node, which may belong to another cluster.
 */
const implicitJoinAfterMs = 700;
/** The node gives up if the default first node has not answered after this time. */
const implicitJoinTimeoutMs = 10_000;

export class ClusterChoice {
  /** Resolves when a cluster has admitted this node, or immediately if the node is not joining. */
  readonly settled: Promise<void>;
  readonly firstStart: FirstStart;
  /** Finds out whether other clusters list this node. */
  readonly clusterDiscovery: ClusterDiscovery;
  /** Gets the other members back after a restore or a recovery. */
  readonly rejoining: Rejoining;
  readonly claim: RetriedNote;
  readonly #beganNote: RetriedNote;
  readonly #host: Dependencies;
  #settle: () => void = () => {};
  #joining: Joining | undefined;
  #newPeriodTimer: Timer | undefined;
  #warnedOfStray = false;

  constructor(host: Dependencies) {
    this.#host = host;
    this.claim = new RetriedNote(host, 'claim');
    this.#beganNote = new RetriedNote(host, 'began');
    this.settled = new Promise((resolve) => {
      this.#settle = resolve;
    });
    this.firstStart = new FirstStart(host, this, new Incarnations(host));
    this.clusterDiscovery = new ClusterDiscovery(host, this);
    this.rejoining = new Rejoining(host);
  }

  /**
   * True while this node is asking a cluster to admit it. It then adopts a bootstrap record only if the record is the
   * answer to that request, or lists this data directory.
   */
  get joining(): boolean {
    return this.#joining !== undefined;
  }

  /** Starts the node as a member of its data directory's cluster, or looks for a cluster if it has none. */
  begin(): void {
    if (this.#host.log.bootstrap) {
      this.#scheduleEndOfNewPeriod();
      this.#settle();
      this.#host.replica.begin();
      this.rejoining.begin();
      return;
    }
    if (this.#host.options.staysAlone) {
      this.firstStart.bootstrapAlone();
      return;
    }
    const { dataDir, join, log, peers } = this.#host.options;
    const defaultAddresses = addressesToAsk(this.#host.options);
    const notes = this.claim.read();
    const claim = (peers && peers.length > 1) || join ? [] : notes.filter(isAddress);
    if (!defaultAddresses) this.#settle();
    if (claim.length > 0) {
      const hint = `for a new cluster, start it with another data directory than ${dataDir}`;
      log('info', `a cluster knows this node, and has not let it in yet; ${hint}`, { event: 'join.pending' });
      // Notes written by earlier releases do not contain the cluster id.
      const cluster = notes.find((line) => !isAddress(line));
      this.join(claim, cluster);
    } else if (join) this.join(join);
    else if (defaultAddresses)
      this.#host.env.timers.after(implicitJoinAfterMs, () =>
        this.clusterDiscovery.unlessClaimed(() => this.#joinByDefault(defaultAddresses)),
      );
    else if (peers && peers.length > 1) this.#waitForInitialMembers(peers);
    else
      this.#host.env.timers.after(bootstrapAloneAfterMs, () =>
        this.clusterDiscovery.unlessClaimed(() => this.#bootstrapAlone()),
      );
  }

  #waitForInitialMembers(peers: readonly PeerAddress[]): void {
    const { id, log } = this.#host.options;
    const otherPeers = peers.filter((peer) => peer.id !== id);
    if (peers.length === 2) warnOfTwoVoters(log);
    // Advise against --join: a joining node would wait for this node to bootstrap, while this node waits for the
    // joining node.
    const startHint = 'start each with the same --peers, and none with --join';
    log('info', `waits for all of ${formatPeers(otherPeers)} before the cluster begins; ${startHint}`, {
      event: 'cluster.awaiting-founders',
    });
    this.#host.links.dialInitialMembers(otherPeers);
  }

  #bootstrapAlone(): void {
    this.#beganNote.write(['alone']);
    this.firstStart.bootstrapAlone();
    this.#scheduleEndOfNewPeriod();
  }

  /** Deletes the `began` note once the node has run for `newClusterPeriodMs` without a restart. */
  #scheduleEndOfNewPeriod(): void {
    if (this.#beganNote.read().length === 0) return;
    this.#newPeriodTimer = this.#host.env.timers.after(newClusterPeriodMs, () => this.#beganNote.write([]));
  }

  #joinByDefault(defaultAddresses: readonly string[]): void {
    const { id, log } = this.#host.options;
    log(
      'info',
      `node ${id} has neither --peers nor --join, so it asks ${defaultAddresses.join(', ')}, as with --join`,
      {
        event: 'join.by-default',
      },
    );
    this.join(defaultAddresses, undefined, implicitJoinTimeoutMs);
  }

  /** Asks these members of a cluster to admit this node. For `cluster` and `giveUpMs` see JoinOptions. */
  join(addresses: readonly string[], cluster?: string, giveUpMs?: number): void {
    this.#joining ??= new Joining(this.#host, {
      addresses,
      cluster,
      giveUpMs,
      joined: (bootstrap, members) => this.#onJoined(bootstrap, members),
      refused: (reason, code) => this.#refusedToJoin(reason, code, giveUpMs !== undefined),
    });
  }

  #onJoined(bootstrap: BootstrapRecord, members: readonly PeerAddress[]): void {
    this.#joining = undefined;
    this.#host.links.onJoined(members);
    this.firstStart.onJoined(bootstrap);
  }

  #refusedToJoin(reason: string, code: NodeErrorCode, byDefault: boolean): void {
    const { dataDir } = this.#host.options;
    this.claim.write([]);
    const joinHint = `pass --join with the address of a member, or --peers with all (the data directory ${dataDir} is empty)`;
    this.fail(new NodeError(byDefault ? `${reason}; ${joinHint}` : reason, code));
  }

  /** Called once the bootstrap record is durable, so that the data directory belongs to a cluster. */
  onBootstrapped({ clusterId, members }: BootstrapRecord): void {
    this.#settle();
    // A node that asks to join may turn out to be an initial member.
    this.#joining?.stop();
    this.#joining = undefined;
    this.claim.write([]);
    this.#host.options.log('info', `member of cluster ${toHex(clusterId)}: ${formatPeers(members)}`, {
      event: 'cluster.entered',
      cluster: toHex(clusterId),
    });
    this.#host.env.timers.defer(() => {
      if (this.#host.stopping) return;
      this.#host.links.reopenAsMember();
      // No caller would catch an error here, and it would end the process without a message for the user.
      try {
        this.#host.replica.begin();
      } catch (error) {
        this.fail(error as Error);
      }
    });
  }

  /** Validates a peer's hello. Returns undefined to accept the peer, or the refusal to send it. */
  validateHello(hello: Hello): Refusal | undefined {
    if (this.#host.options.staysAlone) return refuse(aloneReason);
    const refusal = this.firstStart.validateHello(hello);
    this.clusterDiscovery.onHello(hello);
    const own = this.#host.log.bootstrap;
    if (own && hello.bootstrap && !equalBytes(hello.bootstrap.clusterId, own.clusterId))
      this.rejoining.onDialledBy(hello.address);
    return refusal;
  }

  /** Called after a hello from a cluster member that did not say whether it knows this node. */
  onMemberSeen(address: string): void {
    if (!this.#joining) this.clusterDiscovery.onMemberSeen(address);
    else if (this.#host.options.join) this.#joining.onDialledBy(address);
    else this.#joining.addAddress(address);
  }

  /**
   * Called when a different cluster, whose leader is at `address`, lists this node. Most likely this node was started
   * first with the wrong data directory, and bootstrapped its own cluster.
   */
  onListedElsewhere(address: string, cluster: string): void {
    const { env, options, log, store, roster, replica } = this.#host;
    const { id, dataDir, peers } = options;
    // Invited and removed nodes stay in the member list, so a single entry means that this node was always alone.
    const isAlone = roster.members.length === 1;
    // Wait until the whole log is applied, because only then does the store show whether anything was written.
    const isReady = !isAlone || (replica.raft?.role === 'leader' && store.applied === log.lastIndex());
    // A restored node that does not serve yet stops by itself, and leaves no note.
    if (!isReady || log.damaged || this.rejoining.refusesClients) return;
    const conflictText = `the cluster of the node at ${address} (${cluster}) knows node ${id} at ${this.#host.address} with another data directory`;
    const isIntentional = ignoredConflicts(env.disk, dataDir).includes(cluster);
    if (isAlone && !isIntentional && !originIn(store, log.dataDir.identity)) {
      this.#giveUpOwnCluster(conflictText, address, cluster);
      return;
    }
    const isNewCluster = this.#beganNote.read().length > 0;
    // With other nodes in `--peers`, the operator did not want a cluster of one.
    if (!isIntentional && (isNewCluster || (isAlone && peers && peers.length > 1))) {
      const rejoinHint = `to go back to that cluster, start node ${id} with the directory that it had there, or with a new --data-dir if that is lost`;
      const reason = `${conflictText}. What was written since this one began alone is in ${dataDir}: ${rejoinHint}`;
      this.fail(new NodeError(writeStray(env.disk, dataDir, [cluster], reason, 'to keep this one,')));
    } else if (!this.#warnedOfStray) {
      const own = toHex(log.bootstrap!.clusterId);
      const advice = 'Find out which cluster is the right one before you delete anything';
      options.log('warn', `${conflictText}; this one (${own}) goes on with ${dataDir}. ${advice}`, {
        event: 'cluster.other-found',
      });
    }
    this.#warnedOfStray = true;
  }

  #giveUpOwnCluster(conflictText: string, address: string, cluster: string): void {
    const { dataDir } = this.#host.options;
    try {
      this.claim.write([cluster, address]);
      abandon(this.#host.env.disk, dataDir);
    } catch (error) {
      this.fail(error as Error);
      return;
    }
    const consequenceText = 'it gives up its own cluster, and asks to join that one';
    this.fail(new StrayClusterError(`${conflictText}, and nothing was written to this one: ${consequenceText}`));
  }

  /**
   * Stops this node after `source` reported its removal. `isReplaced` is true if another data directory replaced it.
   */
  onRemoved(isReplaced: boolean, source: string): void {
    this.fail(notMemberError(this.#host.options, isReplaced, source));
  }

  /** Stops the node with this error. */
  fail(error: Error): void {
    this.#host.replica.fail(error);
  }

  stop(): void {
    this.#joining?.stop();
    this.#newPeriodTimer?.cancel();
    this.rejoining.stop();
  }
}
