/**
 * Links between the nodes of a cluster.
 *
 * ## Concept
 *
 * Every node dials every peer. It sends its own messages on the link that it dialled, and only receives on links that
 * it accepted. So two nodes never have to agree on *the* link between them, and each direction fails and recovers by
 * itself. Peers connect to the same port as clients. Their first bytes (`PEER_MAGIC`) cannot begin a command, and the
 * node passes such a socket to `accept`.
 *
 * A link begins with an exchange of hellos, the dialler's first. Each side validates the other's hello: the protocol
 * version, the id, and whatever the node's `validateHello` checks. A side that refuses says why before it closes the
 * link. Only after both hellos is the link up. A connected socket alone proves nothing, because the operating system
 * accepts connections even for a stopped process.
 *
 *     wire.ts      one socket: frames in, frames out        outbound.ts, inbound.ts   the states of the two sides
 *     frame.ts     the format of a frame, reader, writer    queue.ts                  outgoing messages, in two classes
 *     control.ts   msgpack parts, verified                  codec.ts, bodies.ts       messages and their entries
 *     refusal.ts   why a node refuses a peer
 *
 * ## Invariants
 *
 * - A message arrives whole, once, unchanged and in the order of its class on the link, or not at all. The transport
 *   never repeats a message; Raft does.
 * - Entries travel as the bytes that their origin encoded, and the receiver verifies the CRCs of each.
 * - Outgoing queues are bounded, and so is the memory that one incoming message can claim, before and after the hello.
 * - Invalid input closes the link on which it arrived, with one line in the log, and has no other effect.
 *
 * ## Caveats
 *
 * - Pings tell a dead link from a quiet one. The peer answers on the same socket, and 2 s without any bytes close the
 *   link.
 * - No message can overtake bytes in the system's own socket buffers: on a slow network a heartbeat may wait for them.
 * - Without TLS, any program that can reach the port and knows the cluster id can act as a member.
 */
import type { Wait } from '../../shared/base/waits.js';
import type { Socket, Timer } from '../../shared/env/env.js';
import type { NodeId } from '../raft/types.js';
import { PEER_MAGIC, PROTOCOL_VERSION } from './frame.js';
import { Inbound } from './inbound.js';
import { Outbound } from './outbound.js';
import type { PeerMessage, Transport } from './types.js';
import { Complaints, type LinkContext, PING_MS, type TransportOptions } from './wire.js';

export { PEER_MAGIC, PROTOCOL_VERSION };

/**
 * Creates the transport of node `id`. It calls handlers from socket events, from timers and from `accept`, never from
 * `connect`, `send`, `flush` or `close`. During `review` it calls only `validateHello`, `log` and, for a link that
 * ends, `lost`. If a handler throws, the transport logs the error and closes the link that the call was about.
 */
export function createTransport(options: TransportOptions): Transport {
  return new Links(options);
}

class Links implements Transport {
  readonly #context: LinkContext;
  readonly #outbound = new Map<NodeId, Outbound>();
  /** The values of `#outbound` as an array, because `flush` scans them constantly and a Map iterator would allocate. */
  #outboundList: readonly Outbound[] = [];
  /** `#acceptedLinks` holds all inbound links. `#inbound` holds those with an accepted hello, keyed by peer. */
  readonly #acceptedLinks = new Set<Inbound>();
  readonly #inbound = new Map<NodeId, Inbound>();
  readonly #pingTimer: Timer;
  #closed = false;

  constructor({ id, env, crc32c, handlers }: TransportOptions) {
    const complaints = new Complaints(handlers.log.bind(handlers));
    this.#context = { id, env, crc32c, handlers, complaints };
    this.#pingTimer = env.timers.every(PING_MS, () => this.#tick());
  }

  /**
   * Sets the list of peers: dials new peers and closes links to unlisted peers. Throws if an address is not
   * `host:port`.
   */
  connect(peers: readonly { readonly id: NodeId; readonly address: string }[]): void {
    const otherPeers = peers.filter((peer) => peer.id !== this.#context.id);
    const links = otherPeers.map(({ id, address }) => {
      const existingLink = this.#outbound.get(id);
      return existingLink?.address === address ? existingLink : new Outbound(this.#context, id, address);
    });
    const staleLinks = [...this.#outbound.values()].filter((link) => !links.includes(link));
    for (const link of staleLinks) link.close();
    const newLinks = links.filter((link) => this.#outbound.get(link.peer) !== link);
    this.#outbound.clear();
    for (const link of links) this.#outbound.set(link.peer, link);
    this.#outboundList = links;
    for (const link of newLinks) link.dial();
  }

  review(): void {
    for (const link of [...this.#outbound.values()]) link.review();
    for (const link of [...this.#inbound.values()]) link.review();
  }

  send(message: PeerMessage): void {
    this.#outbound.get(message.to)?.send(message);
  }

  flush(): void {
    for (let i = 0; i < this.#outboundList.length; i++) this.#outboundList[i]!.flush();
  }

  isStopped(peer: NodeId): boolean {
    return this.#outbound.get(peer)?.isStopped ?? false;
  }

  isUp(peer: NodeId): boolean {
    return this.#outbound.get(peer)?.up ?? false;
  }

  roundTripTo(peer: NodeId): Wait | undefined {
    return this.#outbound.get(peer)?.roundTrip;
  }

  accept(socket: Socket, firstBytes: Uint8Array): void {
    if (this.#closed) {
      socket.destroy();
      return;
    }
    const link = new Inbound(this.#context, socket, {
      up: (newLink) => this.#replaceInbound(newLink),
      down: (closedLink) => this.#forgetInbound(closedLink),
    });
    this.#acceptedLinks.add(link);
    link.receive(firstBytes);
  }

  close(): void {
    this.#closed = true;
    this.#pingTimer.cancel();
    for (const link of this.#outbound.values()) link.close();
    for (const link of this.#acceptedLinks) link.close();
    this.#outbound.clear();
    this.#outboundList = [];
    this.#acceptedLinks.clear();
    this.#inbound.clear();
  }

  /** Drops a peer's older link: the peer has redialled, so that link is dead even if this side has not noticed. */
  #replaceInbound(newLink: Inbound): void {
    const olderLink = this.#inbound.get(newLink.peer);
    this.#inbound.set(newLink.peer, newLink);
    olderLink?.drop('the peer has dialled again');
  }

  #forgetInbound(link: Inbound): void {
    this.#acceptedLinks.delete(link);
    if (this.#inbound.get(link.peer) === link) this.#inbound.delete(link.peer);
  }

  #tick(): void {
    for (const link of this.#outbound.values()) link.tick();
    for (const link of this.#inbound.values()) link.tick();
  }
}
