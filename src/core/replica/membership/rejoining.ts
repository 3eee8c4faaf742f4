/**
 * How a restored or recovered node gets the other members back, and why it never serves beside another cluster.
 *
 * ## Concept
 *
 * The node is a cluster of one, and its directory has the note `restored`. It knows of other nodes only from its flags:
 * those in `--peers`, else those in `--join`, else the default first node. It keeps asking each for its status.
 *
 * - It invites the nodes in `--peers`. Empty ones dial it, find themselves listed, and ask to join
 *   (cluster-discovery.ts).
 * - A node without flags dials no one, and would bootstrap a cluster of its own. So this node invites and dials it. If
 *   it has bootstrapped one already and nothing was written there, it gives that up (cluster-choice.ts).
 *
 *     new ─▶ alone: has served as the only voter ─▶ joined: has other voters ─▶ no note: all are known
 *
 * ## Invariants
 *
 * - While the node *withholds* service, it takes no write and gives no read index, neither to its own clients nor to
 *   learners. Nor does it answer GET key STALE, or hand out a reader (src/node/embed/thread.ts). It withholds until it
 *   has asked all nodes once, and until a majority of `--peers` are voters.
 * - Learners become voters only in a step that makes this majority. So the node leads for as long as it withholds.
 * - Of several directories that were restored for the same `--peers`, at most one serves: majorities overlap, and a
 *   directory belongs to one cluster.
 * - While it withholds, it stops if a node that it asks, or one that dials it, stays in another cluster.
 */

import { toHex } from '../../../shared/base/bytes.js';
import type { Timer } from '../../../shared/env/env.js';
import { isAddress } from '../../../shared/protocol/address.js';
import type { ClusterStatus } from '../../../shared/protocol/cluster.js';
import { NodeError, type PeerAddress } from '../../config/options.js';
import { addressesToAsk } from '../data-directory.js';
import type { ReplicaCore, RunningHost } from '../host.js';
import type { Links } from '../links.js';
import { askStatus } from './ask.js';
import { formatPeers } from './bootstrap.js';
import { addGoal, type Changes } from './changes.js';
import { areSiblings, isSuccessorOf } from './lineage.js';
import { findMember, isVoter, Kind, type Members } from './members.js';
import { RetriedNote } from './notes.js';
import type { Roster } from './roster.js';

export interface RejoiningDependencies
  extends Pick<RunningHost, 'stopping' | 'log' | 'store' | 'options' | 'env' | 'address'> {
  readonly links: Pick<Links, 'connectSoon'>;
  readonly replica: Pick<ReplicaCore, 'guard' | 'raft' | 'wake' | 'fail'> & { readonly changes: Pick<Changes, 'add'> };
  readonly roster: Pick<Roster, 'members' | 'isSoleVoter'>;
}

/** The polling interval, well below the time after which an empty node bootstraps a cluster of one. */
const checkMs = 250;
const queryTimeoutMs = 2_000;
/** How long to wait for members of another cluster that lists this node's address to dial this node. */
const incomingDialWaitMs = 1_000;
/**
 * How long a contacted node may stay in another cluster, so that a member of the old cluster has time to stop by
 * itself.
 */
const conflictGraceMs = 1_500;

/** What this node knows of the node at an address. */
interface Contact {
  /** `caller`: a member of another cluster that has dialled this node. */
  readonly source: 'peers' | 'join' | 'default' | 'caller';
  isAsking?: boolean;
  /** True if the last status query found no other cluster at this address. */
  isClear?: boolean;
  conflictSince?: number | undefined;
  isReported?: boolean;
}

export class Rejoining {
  readonly #host: RejoiningDependencies;
  readonly #file: RetriedNote;
  /** The lines of the `restored` note, or an empty list if there is no such note. */
  #noteLines: readonly string[];
  readonly #contacts = new Map<string, Contact>();
  /** The addresses of the nodes to invite, by id, and the ids of those that this node must dial. */
  readonly #invitees = new Map<number, string>();
  readonly #idsToDial = new Set<number>();
  #isInviting = false;
  #startedAt = 0;
  #timer: Timer | undefined;

  constructor(host: RejoiningDependencies) {
    this.#host = host;
    this.#file = new RetriedNote(host, 'restored');
    this.#noteLines = host.log.bootstrap ? this.#file.read() : [];
    host.store.refuseStaleReads(this.refusesClients);
  }

  get #phase(): string | undefined {
    return this.#noteLines[0];
  }

  get #cluster(): string {
    return toHex(this.#host.log.bootstrap!.clusterId);
  }

  get #otherPeers(): readonly PeerAddress[] {
    const { id, peers = [] } = this.#host.options;
    return peers.filter((peer) => peer.id !== id);
  }

  /** Whether the node still withholds service from clients. */
  get refusesClients(): boolean {
    return this.#phase === 'new' || (this.#phase === 'alone' && this.#otherPeers.length > 0);
  }

  /**
   * Whether the cluster was restored from a backup and has never served. The restore may be only a drill, so the old
   * cluster does not have to stop.
   */
  get isTentative(): boolean {
    return this.#phase === 'new' && this.#noteLines[1] === 'backup';
  }

  /** The invited nodes that do not dial this one by themselves. */
  get toDial(): readonly PeerAddress[] {
    return this.#host.roster.members.filter(({ id, kind }) => kind === Kind.invited && this.#idsToDial.has(id));
  }

  /** Whether a promotion of learners that results in the members `next` is allowed. */
  mayPromote(next: Members): boolean {
    if (!this.refusesClients) return true;
    const { peers } = this.#host.options;
    if (!peers) return false;
    const voters = next.filter((member) => isVoter(member) && peers.some(({ id }) => id === member.id));
    return this.#hasNoConflicts && voters.length > peers.length / 2;
  }

  get #hasNoConflicts(): boolean {
    const hasWaitedForDials = this.#host.env.clock.monotonic() - this.#startedAt >= incomingDialWaitMs;
    return hasWaitedForDials && [...this.#contacts.values()].every(({ isClear }) => isClear);
  }

  begin(): void {
    if (this.#phase === undefined) return;
    const { env, options, address: ownAddress, replica } = this.#host;
    for (const { id, address } of this.#otherPeers) {
      this.#invitees.set(id, address);
      this.#contacts.set(address, { source: 'peers' });
    }
    for (const address of addressesToAsk(options) ?? [])
      if (address !== ownAddress) this.#contacts.set(address, { source: options.join ? 'join' : 'default' });
    if (this.refusesClients && this.#otherPeers.length > 0) {
      const startHint = `start ${formatPeers(this.#otherPeers)} with empty data directories`;
      options.log('info', `serves no client until a majority of --peers has joined; ${startHint}`, {
        event: 'restore.waiting',
        unavailable: true,
      });
    }
    this.#startedAt = env.clock.monotonic();
    this.#timer = env.timers.every(checkMs, () => replica.guard(() => this.#tick()));
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Called when a member of another cluster has dialled this node. */
  onDialledBy(address: string): void {
    if (this.refusesClients && !this.#contacts.has(address)) this.#contacts.set(address, { source: 'caller' });
  }

  #tick(): void {
    const { roster, replica } = this.#host;
    const hasOtherVoters = !roster.isSoleVoter && replica.raft?.membership.committed === true;
    if (hasOtherVoters && this.#phase !== 'joined') this.#enter('joined');
    else if (this.#phase === 'new' && this.#otherPeers.length === 0 && this.#hasNoConflicts) this.#enter('alone');
    for (const [address, contact] of this.#contacts) {
      if (!this.refusesClients && (contact.source === 'peers' || contact.source === 'caller'))
        this.#contacts.delete(address);
      else if (!contact.isAsking) this.#ask(address, contact);
    }
    const missingInvitee = [...this.#invitees].find(([id, address]) => {
      const member = findMember(roster.members, id);
      return !member || (member.kind === Kind.invited && member.address !== address);
    });
    if (missingInvitee) this.#invite(...missingInvitee);
    else if (this.#phase === 'joined' && this.#contacts.size === 0) {
      this.#write([]);
      this.stop();
    }
  }

  #enter(phase: 'alone' | 'joined'): void {
    const { options, replica } = this.#host;
    if (this.refusesClients)
      options.log('info', `cluster ${this.#cluster} begins to serve`, {
        event: 'restore.serving',
        cluster: this.#cluster,
      });
    this.#write([phase, ...this.#noteLines.slice(1)]);
    replica.wake();
  }

  #write(note: readonly string[]): void {
    this.#noteLines = note;
    this.#host.store.refuseStaleReads(this.refusesClients);
    this.#file.write(note);
  }

  #invite(id: number, address: string): void {
    const { replica, options } = this.#host;
    if (this.#isInviting || replica.raft?.role !== 'leader') return;
    this.#isInviting = true;
    replica.changes.add(addGoal(id, address), (outcome) => {
      this.#isInviting = false;
      if (outcome.ok || outcome.again) return;
      this.#invitees.delete(id);
      options.log('warn', `cannot invite node ${id} at ${address}: ${outcome.error}`, {
        event: 'restore.invitation-failed',
        peer: id,
      });
    });
  }

  #ask(address: string, contact: Contact): void {
    contact.isAsking = true;
    askStatus(this.#host.env, address, queryTimeoutMs, (status) => {
      contact.isAsking = false;
      if (this.#timer) this.#host.replica.guard(() => this.#onStatus(address, contact, status));
    });
  }

  #onStatus(address: string, contact: Contact, status: ClusterStatus | undefined): void {
    const isInOtherCluster = status !== undefined && status.cluster !== null && status.cluster !== this.#cluster;
    contact.isClear = !isInOtherCluster;
    if (status?.cluster === this.#cluster) this.#contacts.delete(address);
    else if (status && this.#mayDial(contact, status)) this.#inviteAndDial(address, contact, status);
    if (isInOtherCluster && !status.blank) this.#onConflict(address, contact, status);
    else contact.conflictSince = undefined;
  }

  /**
   * Whether to dial a node, which tells it that this cluster lists it. That can stop a cluster with data
   * (cluster-choice.ts), so such a node is dialled only if it started after this cluster, at an address meant for this
   * cluster.
   */
  #mayDial({ source }: Contact, { id, cluster, blank, members }: ClusterStatus): boolean {
    if (source === 'caller' || id === this.#host.options.id) return false;
    if (cluster === null || blank) return true;
    if (this.refusesClients || members.length > 1 || isSuccessorOf(this.#cluster, cluster)) return false;
    return source === 'join' || areSiblings(this.#cluster, cluster);
  }

  #inviteAndDial(address: string, { source }: Contact, status: ClusterStatus): void {
    // Invite the node under the address that it announces, which may differ from the address that we dialled.
    if (source !== 'peers') this.#invitees.set(status.id, isAddress(status.address) ? status.address : address);
    this.#idsToDial.add(status.id);
    this.#host.links.connectSoon();
  }

  #onConflict(address: string, contact: Contact, { id, cluster }: ClusterStatus): void {
    const { env, options, replica } = this.#host;
    const now = env.clock.monotonic();
    contact.conflictSince ??= now;
    if (contact.isReported || now - contact.conflictSince < conflictGraceMs) return;
    const conflictText = `node ${id} at ${address} belongs to another cluster (${cluster}) than this restored one (${this.#cluster})`;
    const advice =
      'restore or recover one directory only, and start the other nodes after it, with empty data directories';
    const standaloneHint =
      'to run this one apart from them, pass --peers with only itself, at an address that they do not know';
    contact.isReported = true;
    if (this.refusesClients)
      replica.fail(
        new NodeError(`node ${options.id} stops: ${conflictText}; ${advice}; ${standaloneHint}`, 'no-place'),
      );
    else options.log('warn', `${conflictText}; ${advice}`, { event: 'restore.other-cluster', peer: id });
  }
}
