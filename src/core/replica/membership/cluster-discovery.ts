/**
 * Finds out which cluster a node belongs to when only other nodes know. It asks them for their list of members
 * (src/shared/protocol/cluster.ts).
 *
 * ## Concept
 *
 * - A member of a cluster dials a node that has an empty directory and was given no cluster. That cluster may list the
 *   node: with a directory that it lost, or with this one if it crashed while it was being admitted. The node asks each
 *   such member until it has a cluster, or asks to join one.
 * - A member of another cluster dials a node that is a cluster of one. The other cluster may list the node: it lost its
 *   directory and was started before the others. It then gives up its own cluster (`onListedElsewhere`).
 * - A member with a newer record of the members dials or refuses the only voter of the same cluster. Only this voter
 *   could have admitted the new members, so its directory is a copy from before that, and writes that it acknowledged
 *   now would be lost. It stops, and refuses to start until an operator decides (notes.ts).
 * - A member meets a cluster that was restored or recovered from its own (lineage.ts). It stops in the same way,
 *   because the old members could otherwise serve alongside the restored cluster.
 * - A member refuses another member. The refused one may have been removed without learning of it, because the leader
 *   sends no log to removed nodes.
 *
 * ## Invariants
 *
 * - A node bootstraps no cluster, and joins none by default, until every node that dialled it has said that it does not
 *   know it. Otherwise it could acknowledge writes that its own cluster never sees.
 * - Nor does it do so after a cluster has claimed it, even after a restart (notes.ts): that cluster may have no
 *   majority to admit it yet.
 * - A node gives up its own cluster only for one whose leader lists the node, and only if nothing was ever written to
 *   its own cluster and it never invited another node.
 * - A node asks each address one question at a time, and repeats it after a pause until the answer decides.
 */

import { equalBytes, toHex } from '../../../shared/base/bytes.js';
import { parseAddress } from '../../../shared/protocol/address.js';
import type { ClusterStatus } from '../../../shared/protocol/cluster.js';
import { hostFlags, NodeError } from '../../config/options.js';
import type { Hello } from '../../transport/types.js';
import type { RunningHost } from '../host.js';
import { askStatus } from './ask.js';
import { isSuccessorOf } from './lineage.js';
import { findMember, listsAllFormer } from './members.js';
import type { Moves } from './moves.js';
import { ignoredConflicts, type RetriedNote, writeStray } from './notes.js';
import type { Roster } from './roster.js';

export interface ClusterDiscoveryDependencies
  extends Pick<RunningHost, 'log' | 'stopping' | 'options' | 'env' | 'address'> {
  readonly moves: Pick<Moves, 'locate'>;
  readonly roster: Pick<Roster, 'asOf' | 'isSoleVoter' | 'peers' | 'own' | 'isRemoved' | 'members'>;
}

/** How long to wait for an answer. */
const queryTimeoutMs = 5_000;
/** The pause before querying the same node again. */
const queryIntervalMs = 1_000;

/** The callbacks through which discovery acts on the answers. */
interface DiscoveryActions {
  readonly joining: boolean;
  readonly claim: RetriedNote;
  join(addresses: readonly string[], cluster?: string): void;
  onListedElsewhere(address: string, cluster: string): void;
  onRemoved(isReplaced: boolean, source: string): void;
  fail(error: Error): void;
}

export class ClusterDiscovery {
  readonly #host: ClusterDiscoveryDependencies;
  readonly #choice: DiscoveryActions;
  /**
   * Addresses of members that dialled this node before it had a cluster. True once the member has said that it does not
   * know this node.
   */
  readonly #callers = new Map<string, boolean>();
  /** Members of other clusters that this node is asking whether their cluster lists it. */
  readonly #foreignPeers = new Set<string>();
  /** Members that this node is asking why they refused it, or what newer members they know. */
  readonly #refusingPeers = new Set<string>();
  /** What this node does once it is clear that no cluster claims it. */
  #onUnclaimed: (() => void) | undefined;

  constructor(host: ClusterDiscoveryDependencies, choice: DiscoveryActions) {
    this.#host = host;
    this.#choice = choice;
  }

  /** This node has no cluster yet, and is not asking to join one. */
  get #hasNoCluster(): boolean {
    const { log, stopping } = this.#host;
    return !log.bootstrap && !this.#choice.joining && !stopping;
  }

  get #identity(): string {
    return toHex(this.#host.log.dataDir.identity);
  }

  /** Calls `goOn` once every member that dialled this node has confirmed that its cluster does not list this node. */
  unlessClaimed(goOn: () => void): void {
    if (!this.#hasNoCluster) return;
    if ([...this.#callers.values()].every((isStranger) => isStranger)) goOn();
    else this.#onUnclaimed = goOn;
  }

  /**
   * Called when a cluster member has dialled or refused this node. If it has no cluster yet, it queries that member.
   */
  onMemberSeen(address: string): void {
    if (!this.#hasNoCluster || this.#callers.has(address)) return;
    this.#callers.set(address, false);
    this.#askWhetherListed(address);
  }

  #askWhetherListed(address: string, hasWarned = false): void {
    if (!this.#hasNoCluster) return;
    this.#ask(address, (status, failure) => {
      if (!this.#hasNoCluster) return;
      const claim = status && this.#claimOf(status);
      if (claim === 'member') {
        const otherMembers = status!.members.filter(
          ({ id, kind }) => id !== this.#host.options.id && kind !== 'removed',
        );
        this.claimed(address, [address, ...otherMembers.map((member) => member.address)], status!.cluster!);
        return;
      }
      if (!status && !hasWarned) {
        const hint = 'if that node is gone for good, restart this one';
        this.#host.options.log(
          'warn',
          `another node contacted this one, but has not confirmed whether this one is a member of its cluster: ${failure}; ${hint}`,
          { event: 'cluster.caller-silent', address },
        );
      }
      const goOn = (): void => {
        this.#host.env.timers.after(queryIntervalMs, () => this.#askWhetherListed(address, hasWarned || !status));
        this.#callers.set(address, claim === 'none');
        if (this.#onUnclaimed) this.unlessClaimed(this.#onUnclaimed);
      };
      const known = status && this.#otherAddress(status);
      if (known) this.#checkAddressAlias(address, known, goOn);
      else goOn();
    });
  }

  /**
   * Checks whether the address that the cluster has for this id is an alias of this node's own address (localhost for
   * 127.0.0.1). If this node itself answers there, it has lost its data directory.
   */
  #checkAddressAlias(address: string, known: string, goOn: () => void): void {
    this.#ask(known, (statusAtAlias) => {
      if (!this.#hasNoCluster) return;
      if (statusAtAlias?.folder === this.#identity) this.#failForOtherAddress(address, known);
      else goOn();
    });
  }

  /** The address that the cluster has for this node's id, if it lists no member at this node's own address. */
  #otherAddress({ cluster, members }: ClusterStatus): string | undefined {
    const activeMembers = members.filter(({ kind }) => kind !== 'removed');
    if (!cluster || activeMembers.some(({ address }) => address === this.#host.address)) return undefined;
    return activeMembers.find(({ id }) => id === this.#host.options.id)?.address;
  }

  #failForOtherAddress(address: string, known: string): void {
    const { id, dataDir } = this.#host.options;
    const { host, port } = parseAddress(known);
    const remedies = [
      `to take its place, start this one with --port ${port} ${hostFlags(host, this.#host.env.network.tls?.isRequired)}`,
      `if it is another node, start it with another --id`,
    ];
    const problemText = `node ${id} is a member at ${known}, as the node at ${address} says, whose cluster has no member at ${this.#host.address}`;
    this.#choice.fail(new NodeError(`${problemText}; ${dataDir} is empty: ${remedies.join('; ')}`));
  }

  /**
   * How the cluster lists this node. An `initial` member is about to receive the bootstrap record from the others,
   * which may need its vote to admit any node.
   */
  #claimOf({ cluster, members }: ClusterStatus): 'none' | 'initial' | 'member' {
    const { options, address, log } = this.#host;
    const listedMember = members.find((member) => member.id === options.id && member.address === address);
    if (!cluster || !listedMember || listedMember.kind === 'removed') return 'none';
    // A voter with a damaged directory had the bootstrap record and lost it. That record may be older than the voter
    // and not list it, so the voter must ask to join.
    return listedMember.identity === this.#identity && listedMember.kind === 'voter' && !log.damaged
      ? 'initial'
      : 'member';
  }

  /** Asks to join the cluster of the node at `address`, which lists this node but has not admitted it yet. */
  claimed(address: string, members: readonly string[], cluster: string): void {
    if (!this.#hasNoCluster) return;
    const { options } = this.#host;
    const known = `the cluster of the node at ${address} knows node ${options.id} at ${this.#host.address}`;
    options.log(
      'warn',
      `the data directory is new, but ${known}: its directory was lost or replaced; this one asks to take its place`,
      { event: 'folder.replaced', unavailable: true },
    );
    this.#choice.claim.write([cluster, ...members]);
    this.#choice.join(members, cluster);
  }

  /** Called after a hello from a member of another cluster. Checks whether that cluster lists this node. */
  foreign(address: string): void {
    if (this.#foreignPeers.has(address)) return;
    this.#foreignPeers.add(address);
    this.#ask(address, (status) => {
      if (this.#host.stopping) return;
      this.#host.env.timers.after(queryIntervalMs, () => this.#foreignPeers.delete(address));
      if (status && this.#stopsForSuccessor(address, status)) return;
      // Only the leader's committed record counts: other members may have missed the removal of this node.
      if (status?.committed && status.leader === status.id && this.#claimOf(status) === 'member')
        this.#choice.onListedElsewhere(address, status.cluster!);
    });
  }

  /** Called when a member has refused this node. Finds out why. */
  onRefused(address: string): void {
    this.onMemberSeen(address);
    if (this.#host.log.bootstrap) this.#investigateRefusalOnce(address);
  }

  /**
   * If this node is the only voter, investigates a peer with a newer members record, which only this node could have
   * written.
   */
  onHello({ address, bootstrap, members }: Pick<Hello, 'address' | 'bootstrap' | 'members'>): void {
    const { log, roster } = this.#host;
    const isSameCluster = bootstrap && log.bootstrap && equalBytes(bootstrap.clusterId, log.bootstrap.clusterId);
    if (isSameCluster && members > roster.asOf && roster.isSoleVoter) this.#investigateRefusalOnce(address);
  }

  #investigateRefusalOnce(address: string): void {
    if (this.#refusingPeers.has(address)) return;
    this.#refusingPeers.add(address);
    this.#investigateRefusal(address);
  }

  #investigateRefusal(address: string): void {
    if (this.#host.stopping) return;
    this.#ask(address, (status) => {
      if (this.#host.stopping) return;
      const { log, roster, env } = this.#host;
      const isOtherCluster = status?.cluster && status.cluster !== toHex(log.bootstrap!.clusterId);
      if (status && this.#stopsForSuccessor(address, status)) return;
      if (status && !isOtherCluster && this.#isOldCopy(status)) {
        this.#stopOldCopy(address, status.members);
        return;
      }
      // Keep asking if the peer's member list is uncommitted or older than ours, because it proves nothing yet.
      const isInconclusive = !isOtherCluster && (!status?.committed || status.asOf < roster.asOf);
      // Keep asking: another cluster at a member's address may yet turn out to be this cluster's successor.
      if (isInconclusive || (isOtherCluster && roster.peers.some((peer) => peer.address === address))) {
        env.timers.after(queryIntervalMs, () => this.#investigateRefusal(address));
        return;
      }
      this.#refusingPeers.delete(address);
      if (!isOtherCluster && (roster.own || roster.isRemoved)) this.#checkRemoved(address, status!);
    });
  }

  /** Stops this node if the node at `address` is a voter in a cluster that was restored from this node's cluster. */
  #stopsForSuccessor(address: string, { id: peerId, cluster, members, tentative }: ClusterStatus): boolean {
    const { env, options, log } = this.#host;
    const { id, dataDir } = options;
    if (!cluster || !isSuccessorOf(cluster, toHex(log.bootstrap!.clusterId))) return false;
    // Trust only voters, because a learner does not know whether its cluster is still tentative.
    if (tentative || !members.some((member) => member.id === peerId && member.kind === 'voter')) return false;
    if (ignoredConflicts(env.disk, dataDir).includes(cluster)) return false;
    const problemText = `the cluster of the node at ${address} (${cluster}) was restored or recovered from this one`;
    const rejoinHint = `${dataDir} is unchanged, and may hold writes that are not there; to join, start it with a new --data-dir`;
    const goOn = 'to keep the old cluster instead, stop the new one for good,';
    const reason = writeStray(env.disk, dataDir, [cluster], `node ${id} stops: ${problemText}; ${rejoinHint}`, goOn);
    this.#choice.fail(new NodeError(reason, 'no-place'));
    return true;
  }

  /**
   * Whether the other nodes list voters that only this node can have admitted, which means that its directory is an old
   * copy. An uncommitted record may never take effect. But each new voter was a learner first, by a committed entry,
   * so a voter that is missing from this node's record is proof even then, unless this node's record was full and
   * dropped former members.
   */
  #isOldCopy({ asOf, committed, members }: ClusterStatus): boolean {
    const { log, roster, options, env } = this.#host;
    if (log.damaged || !roster.isSoleVoter || asOf <= roster.asOf) return false;
    const ignoredIdentities = ignoredConflicts(env.disk, options.dataDir);
    const voters = this.#otherVoters(members).filter(({ identity }) => !ignoredIdentities.includes(identity));
    return voters.some(({ id }) => committed || (listsAllFormer(roster.members) && !findMember(roster.members, id)));
  }

  #otherVoters(members: ClusterStatus['members']): ClusterStatus['members'] {
    return members.filter(({ id, kind }) => id !== this.#host.options.id && kind === 'voter');
  }

  #stopOldCopy(address: string, members: ClusterStatus['members']): void {
    const { env, options } = this.#host;
    const { id, dataDir } = options;
    const why = `${dataDir} is an old copy, from before others joined the cluster, as the node at ${address} says`;
    const rejoinHint = `to go back to them, start it with the newest copy of its directory, or with a new --data-dir`;
    const goOn = 'to go on with this copy and without them, stop them for good,';
    const otherVoterIdentities = this.#otherVoters(members).map(({ identity }) => identity);
    const reason = `node ${id} stops: ${why}; ${rejoinHint}`;
    this.#choice.fail(new NodeError(writeStray(env.disk, dataDir, otherVoterIdentities, reason, goOn), 'no-place'));
  }

  #checkRemoved(address: string, { members }: ClusterStatus): void {
    const { id } = this.#host.options;
    const listedMember = members.find((member) => member.id === id);
    const takesPart = listedMember !== undefined && listedMember.kind !== 'removed' && listedMember.kind !== 'invited';
    if (takesPart && listedMember.identity === this.#identity) {
      const { options, roster } = this.#host;
      if (options.moved || [this.#host.address, roster.own?.address].includes(listedMember.address)) return;
      const problemText = `it has moved to ${listedMember.address}, as the node at ${address} says, so ${options.dataDir} is an old copy`;
      const advice = 'if that process is gone, start this one with --moved';
      this.#choice.fail(new NodeError(`node ${id} stops: ${problemText}; ${advice}`, 'no-place'));
      return;
    }
    const rejoinHint =
      listedMember?.kind === 'invited' ? '; it is invited to come back with an empty data directory' : '';
    this.#choice.onRemoved(takesPart, `, as the node at ${address} says${rejoinHint}`);
  }

  /**
   * Asks the peers how many voters there are, because this node's member list may be outdated. Reports the newest
   * committed count among peers that have a leader, or 0 if none answers.
   */
  countVoters(done: (voters: number) => void): void {
    const { roster, log, moves } = this.#host;
    const peers = moves.locate(roster.peers);
    const cluster = toHex(log.bootstrap!.clusterId);
    let unansweredCount = peers.length;
    let newestStatus: ClusterStatus | undefined;
    if (unansweredCount === 0) done(0);
    for (const { address } of peers)
      this.#ask(address, (status) => {
        const isAuthoritative = status?.cluster === cluster && status.leader && status.committed;
        if (isAuthoritative && status.asOf >= (newestStatus?.asOf ?? 0)) newestStatus = status;
        if (--unansweredCount === 0) done(newestStatus?.members.filter(({ kind }) => kind === 'voter').length ?? 0);
      });
  }

  #ask(address: string, onStatus: Parameters<typeof askStatus>[3]): void {
    askStatus(this.#host.env, address, queryTimeoutMs, onStatus);
  }
}
