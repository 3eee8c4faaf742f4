/**
 * Tracks members that have moved to new addresses. arrival.ts is the side of a node that was started with `--moved`.
 *
 * ## Concept
 *
 * A member is identified by its data directory, not its address. A moved node announces the move in its hello. A peer
 * that accepts it dials the new address from then on, and the leader records the addresses of all moved nodes that it
 * has reached, in one entry (changes.ts).
 *
 * A copy of a directory has the identity of its original, and the original may still run. So accepting a moved node
 * *fences* the process at the old address.
 *
 * ## Invariants
 *
 * - No process replaces one that still answers this node, with `--moved` or without.
 * - A node that has accepted a moved member refuses that directory at the address which it left, also after a restart
 *   (the note `left`), unless it has moved back. Counting starts would not do: a restarted original
 *   overtakes its copy.
 * - Only a hello with `--moved` changes a recorded address of a cluster with several members.
 * - A node with `--moved` dials no address merely because its directory had recorded it.
 */

import { equalBytes, toHex } from '../../../shared/base/bytes.js';
import type { PeerAddress } from '../../config/options.js';
import { type Refusal, refuse, refuseForNow } from '../../transport/refusal.js';
import type { Hello } from '../../transport/types.js';
import type { RunningHost } from '../host.js';
import { findMember, type Member, pendingAddress, takesPart } from './members.js';
import { RetriedNote, readNote } from './notes.js';
import type { Roster } from './roster.js';

interface Dependencies extends Pick<RunningHost, 'stopping' | 'env' | 'options' | 'log' | 'address'> {
  readonly links: { readonly up: Hello[]; connectSoon(): void };
  readonly roster: Pick<Roster, 'members' | 'asOf' | 'own'>;
}

/** The address at which a member was found. Valid while its address in the members record equals `recorded`. */
interface Sighting {
  readonly address: string;
  readonly recorded: string | undefined;
}

/** The peer runs with `--moved`. */
export const isMoved = ({ movedAt, starts }: Hello): boolean => movedAt === starts;

export class Moves {
  readonly #host: Dependencies;
  readonly #sightings = new Map<number, Sighting>();
  /** Maps each moved data directory's identity to its former address, and its start count at the time of the move. */
  readonly #formerAddresses = new Map<string, { readonly address: string; readonly movedAt: number }>();
  readonly #leftNote: RetriedNote;
  /** The start count at this node's last move, for its hello; 0 if it has never moved. */
  readonly movedAt: number;

  constructor(host: Dependencies) {
    this.#host = host;
    this.#leftNote = new RetriedNote(host, 'left');
    const { env, options, log } = host;
    this.movedAt = options.moved ? log.vote.starts : Number(readNote(env.disk, options.dataDir, 'moved')[0]) >>> 0;
    for (const line of readNote(env.disk, options.dataDir, 'left')) {
      const [identity, address = '', movedAt] = line.split(' ');
      this.#formerAddresses.set(identity!, { address, movedAt: Number(movedAt) });
    }
  }

  #memberOf({ id, identity }: Hello): Member | undefined {
    const member = findMember(this.#host.roster.members, id);
    return member && takesPart(member) && equalBytes(member.identity, identity) ? member : undefined;
  }

  /**
   * Refuses a peer that uses a member's data directory identity but is a copy, or the process left behind by a move.
   */
  validateHello(hello: Hello): Refusal | undefined {
    const { id, address, identity, starts, movedAt = 0 } = hello;
    const member = this.#memberOf(hello);
    if (member === undefined || member.address === pendingAddress) return undefined;
    const { links, roster } = this.#host;
    if (!isMoved(hello)) {
      const advice = 'if that process is gone, start this one with --moved';
      if (address !== member.address && hello.members <= roster.asOf)
        return refuse(`the cluster knows node ${id} at ${member.address}, not at ${address}; ${advice}`);
      const formerAddress = this.#formerAddresses.get(toHex(identity));
      if (formerAddress?.address === address && movedAt < formerAddress.movedAt)
        return refuse(`node ${id} has moved away from ${address}; ${advice}`);
    }
    const linkedPeer = links.up.find((peer) => peer.id === id && equalBytes(peer.identity, identity));
    if (linkedPeer === undefined || linkedPeer.starts >= starts) return undefined;
    return refuseForNow(
      `node ${id} still answers at ${linkedPeer.address}; a copy of its directory cannot take its place`,
    );
  }

  /** Updates a peer's known address after its hello was accepted. */
  onHelloAccepted(hello: Hello): void {
    const { id, address } = hello;
    if (isMoved(hello)) {
      this.#fence(hello);
      this.recordSighting({ id, address });
    } else if (!this.#host.options.moved) {
      if (this.#sightings.delete(id)) this.#host.links.connectSoon();
    } else if (!this.hasFound(id)) this.recordSighting({ id, address });
  }

  #fence(hello: Hello): void {
    const dataDirId = toHex(hello.identity);
    const recorded = this.#memberOf(hello)?.address ?? hello.address;
    if (recorded === hello.address || this.#formerAddresses.get(dataDirId)?.movedAt === hello.starts) return;
    this.#formerAddresses.set(dataDirId, { address: recorded, movedAt: hello.starts });
    const lines = [...this.#formerAddresses].map(
      ([identity, { address, movedAt }]) => `${identity} ${address} ${movedAt}`,
    );
    this.#leftNote.write(lines);
  }

  /** Records that a member answers at this address. */
  recordSighting({ id, address }: PeerAddress): void {
    const recorded = findMember(this.#host.roster.members, id)?.address;
    const previousSighting = this.#sightings.get(id);
    this.#sightings.set(id, { address, recorded });
    if (previousSighting?.address !== address || previousSighting.recorded !== recorded) this.#host.links.connectSoon();
  }

  hasFound(id: number): boolean {
    return this.#sightings.has(id);
  }

  /** Returns the addresses at which to dial these peers. Omits a peer whose address another member has taken over. */
  locate(peers: readonly PeerAddress[]): PeerAddress[] {
    const { options, roster, address: ownAddress } = this.#host;
    const sightedAddresses = new Map<number, string>();
    for (const [id, { address, recorded }] of this.#sightings)
      if (recorded === findMember(roster.members, id)?.address) sightedAddresses.set(id, address);
    const takenAddresses = new Set([
      ...(options.moved ? [ownAddress] : []),
      ...peers.map(({ id }) => sightedAddresses.get(id)),
    ]);
    return peers.flatMap(({ id, address }) => {
      if (sightedAddresses.has(id)) return [{ id, address: sightedAddresses.get(id)! }];
      return takenAddresses.has(address) || (options.moved && !this.hasFound(id)) ? [] : [{ id, address }];
    });
  }

  /** The reachable moved members, including this node, whose new addresses are not yet in the members record. */
  get unrecorded(): PeerAddress[] {
    const { options, address, links, roster } = this.#host;
    const movedPeers: PeerAddress[] = links.up.filter((hello) => isMoved(hello) && this.#memberOf(hello));
    if (options.moved && roster.own) movedPeers.push({ id: options.id, address });
    return movedPeers.filter((one) => findMember(roster.members, one.id)!.address !== one.address);
  }
}
