/**
 * The links to the other members: which peers the node dials, how it presents itself, which peers it accepts, and what
 * its log says of links that come and go.
 *
 * A link that was made before the node belonged to a cluster was validated without the bootstrap record. So the node
 * closes all links when it has that record (`reopenAsMember`), and accepts none in the short time until then.
 */

import type { Wait } from '../../shared/base/waits.js';
import type { Encryption, Socket } from '../../shared/env/env.js';
import type { PeerAddress } from '../config/options.js';
import type { NodeId, VoteRequest } from '../raft/types.js';
import type { VersionRange } from '../store/store.js';
import { type Refusal, refuseForNow } from '../transport/refusal.js';
import { createTransport } from '../transport/transport.js';
import type { Hello, PeerMessage, Transport } from '../transport/types.js';
import type { ReplicaCore, RunningHost } from './host.js';
import { validateCertificate } from './membership/certificates.js';
import { pendingAddress, takesPart } from './membership/members.js';
import { isMoved, type Moves } from './membership/moves.js';
import { hasNote, RetriedNote } from './membership/notes.js';
import type { Roster } from './membership/roster.js';

interface Dependencies
  extends Pick<RunningHost, 'log' | 'env' | 'options' | 'stopping' | 'store' | 'address' | 'nonce'> {
  readonly arrival: { permits(request: VoteRequest): boolean } | undefined;
  readonly choice: {
    readonly rejoining: { readonly toDial: readonly PeerAddress[]; readonly refusesClients: boolean };
    validateHello(hello: Hello): Refusal | undefined;
    readonly clusterDiscovery: { onRefused(address: string): void };
    readonly firstStart: { forget(id: number): void };
  };
  readonly moves: Pick<Moves, 'locate' | 'movedAt' | 'validateHello' | 'onHelloAccepted'>;
  readonly replica: Pick<ReplicaCore, 'receive' | 'link'> & {
    readonly versions: { readonly announced: VersionRange; validateHello(hello: Hello): Refusal | undefined };
  };
  readonly roster: Pick<Roster, 'members' | 'peers' | 'own' | 'asOf'>;
}

export class Links {
  /** How often a link to a peer has come up or was lost. */
  changes = 0;
  readonly #host: Dependencies;
  readonly #othersNote: RetriedNote;
  #transport: Transport;
  /** Whether the node already had its bootstrap record when it opened these links. */
  #isMember: boolean;
  /** The members listed in the answer to this node's join request. They are dialled until the log has a member list. */
  #membersAtJoin: readonly PeerAddress[] = [];
  #isConnectScheduled = false;
  /** The last reason for a refusal by each address, so that the log reports it once. Cleared when a link comes up. */
  readonly #refusals = new Map<string, string>();
  /** The hello of each peer when its link last came up. */
  readonly #hellos = new Map<NodeId, Hello>();

  constructor(host: Dependencies) {
    this.#host = host;
    this.#othersNote = new RetriedNote(host, 'others');
    this.#isMember = host.log.bootstrap !== undefined;
    this.#transport = this.#open();
  }

  send(message: PeerMessage): void {
    if (this.#isAllowed(message)) this.#transport.send(message);
  }
  flush(): void {
    this.#transport.flush();
  }
  isUp(peer: NodeId): boolean {
    return this.#transport.isUp(peer);
  }
  isStopped(peer: NodeId): boolean {
    return this.#transport.isStopped(peer);
  }
  roundTripTo(peer: NodeId): Wait | undefined {
    return this.#transport.roundTripTo(peer);
  }
  accept(socket: Socket, firstBytes: Uint8Array): void {
    this.#transport.accept(socket, firstBytes);
  }
  review(): void {
    this.#transport.review();
  }
  close(): void {
    this.#transport.close();
  }

  /** The hellos of the peers to which a link is up. */
  get up(): Hello[] {
    return [...this.#hellos.values()].filter(({ id }) => this.isUp(id));
  }

  #isAllowed(message: PeerMessage): boolean {
    return message.type !== 'vote' || (this.#host.arrival?.permits(message) ?? true);
  }

  /** Dials the nodes with which this one is to bootstrap a cluster. */
  dialInitialMembers(initialMembers: readonly PeerAddress[]): void {
    this.#transport.connect(initialMembers);
  }

  /** Schedules connecting to the current members, after pending I/O has been handled. */
  connectSoon(): void {
    if (this.#isConnectScheduled) return;
    this.#isConnectScheduled = true;
    this.#host.env.timers.defer(() => {
      this.#isConnectScheduled = false;
      const { env, options, log, roster, stopping } = this.#host;
      if (stopping || !log.bootstrap) return;
      this.#transport.connect(this.#peers());
      const hasOtherMembers = roster.members.some((member) => member.id !== options.id && takesPart(member));
      const isNoteOutdated =
        this.#othersNote.isPending || hasOtherMembers !== hasNote(env.disk, options.dataDir, 'others');
      // Never delete the `others` note while the log is damaged, because the member list may be incomplete.
      if (isNoteOutdated && (hasOtherMembers || !log.damaged)) this.#othersNote.write(hasOtherMembers ? ['yes'] : []);
    });
  }

  #peers(): readonly PeerAddress[] {
    const { options, roster, moves, choice } = this.#host;
    const known = roster.peers;
    const isNew = ({ id }: PeerAddress): boolean => id !== options.id && known.every((peer) => peer.id !== id);
    // A restored node also dials the nodes that it invites to its new cluster (membership/rejoining.ts). Their
    // addresses come from its flags and are current, so they bypass `moves.locate`.
    if (roster.own) return [...moves.locate(known), ...choice.rejoining.toDial.filter(isNew)];
    return moves.locate([...known, ...this.#membersAtJoin.filter(isNew)]);
  }

  /** Records the members of the cluster that has just admitted this node. */
  onJoined(members: readonly PeerAddress[]): void {
    this.#membersAtJoin = members;
  }

  /** Called when the node becomes a member. Closes all links, as they were validated without the bootstrap record. */
  reopenAsMember(): void {
    this.#isMember = true;
    this.#transport.close();
    this.#transport = this.#open();
  }

  #open(): Transport {
    const { options, env, store } = this.#host;
    return createTransport({
      id: options.id,
      env,
      crc32c: store.crc32c,
      handlers: {
        hello: () => this.#hello(),
        validateHello: (hello, encryption) =>
          this.#validateCertificate(hello, encryption) ?? this.#validateHello(hello),
        refused: (peer, address, refusal) => this.#onRefused(peer, address, refusal),
        linked: (hello) => this.#onLinked(hello),
        lost: (hello, why) => this.#onLost(hello, why),
        message: (message) => {
          if (this.#isAllowed(message)) this.#host.replica.receive(message);
        },
        log: options.log,
      },
    });
  }

  #hello(): Hello {
    const { options, address, log, replica, roster, moves, nonce } = this.#host;
    return {
      protocol: 1,
      id: options.id,
      address,
      identity: log.dataDir.identity,
      starts: log.vote.starts,
      nonce,
      bootstrap: this.#isMember ? log.bootstrap : undefined,
      peers: options.peers ?? [],
      members: roster.asOf,
      versions: replica.versions.announced,
      movedAt: moves.movedAt,
    };
  }

  /**
   * Checks a peer's certificate against its recorded address. The address in its hello is trusted only if the peer has
   * moved. If this node has moved, it uses the address at which it found the peer.
   */
  #validateCertificate(hello: Hello, encryption: Encryption | undefined): Refusal | undefined {
    const { id, address } = hello;
    const { env, options, roster, moves } = this.#host;
    const members = roster.members.filter((member) => takesPart(member) && member.address !== pendingAddress);
    const listedPeers = [...(options.moved ? moves.locate(members) : []), ...members, ...(options.peers ?? [])];
    const known = isMoved(hello) ? undefined : listedPeers.find((peer) => peer.id === id);
    return validateCertificate(env.network.tls, encryption, id, known?.address ?? address);
  }

  #validateHello(hello: Hello): Refusal | undefined {
    const { options, address, log, roster, moves, choice, replica } = this.#host;
    if (log.bootstrap && !this.#isMember) return refuseForNow(`node ${options.id} is about to begin`);
    const refusal = moves.validateHello(hello) ?? choice.validateHello(hello) ?? replica.versions.validateHello(hello);
    if (refusal === undefined) {
      moves.onHelloAccepted(hello);
      return undefined;
    }
    // Detect an empty peer that is waiting to bootstrap a cluster which has already started. It needs a hint to join.
    const missedBootstrap =
      log.bootstrap && !hello.bootstrap && roster.members.every((member) => member.id !== hello.id);
    // Omit the hint on a restored node, which is about to invite the peer.
    if (!missedBootstrap || choice.rejoining.refusesClients) return refusal;
    return {
      ...refusal,
      reason: `${refusal.reason}; to let it in, start it with --join ${address} instead of --peers`,
    };
  }

  #onRefused(peer: NodeId | undefined, address: string, { reason, isTemporary }: Refusal): void {
    const isRepeatedRefusal = this.#refusals.get(address) === reason;
    this.#refusals.set(address, reason);
    const from = peer ? `node ${peer} at ${address}` : address;
    this.#host.options.log(isRepeatedRefusal || isTemporary ? 'debug' : 'warn', `refused by ${from}: ${reason}`, {
      event: 'link.refused',
      remote: from,
    });
    if (!isTemporary) this.#host.choice.clusterDiscovery.onRefused(address);
  }

  #onLinked(hello: Hello): void {
    this.changes++;
    const { id, bootstrap } = hello;
    this.#hellos.set(id, hello);
    // Recheck all links, because the process that this moved peer replaces may still be connected.
    if (isMoved(hello)) this.review();
    this.#host.options.log(bootstrap && this.#isMember ? 'info' : 'debug', `linked to node ${id}`, {
      event: 'link.established',
      peer: id,
    });
    this.#refusals.clear();
    this.#host.replica.link(id, true);
  }

  #onLost({ id, bootstrap }: Hello, why: string): void {
    this.changes++;
    // Log at debug level during bootstrap, when every member reconnects on purpose.
    this.#host.options.log(bootstrap && this.#isMember ? 'warn' : 'debug', `lost the link to node ${id}: ${why}`, {
      event: 'link.lost',
      peer: id,
      reason: why,
    });
    this.#host.choice.firstStart.forget(id);
    this.#host.replica.link(id, false);
  }
}
