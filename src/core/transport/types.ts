/** The interface between the node and its peers. `transport.ts` explains frames, hello and flow control. */

import type { Wait } from '../../shared/base/waits.js';
import type { Encryption, Socket } from '../../shared/env/env.js';
import type { LogEvent } from '../../shared/env/log-event.js';
import type { BootstrapRecord, SnapshotInfo } from '../log/types.js';
import type { Message, MessageBase, NodeId, ReadIndexResponse, VoteResponse } from '../raft/types.js';
import type { Origin, VersionRange } from '../store/store.js';
import type { Refusal } from './refusal.js';

/** The term and the times of a member's last entry, and its log time carried forward by the member's clock. */
export interface TimeEstimate {
  readonly term: number;
  readonly logTime: number;
  /** The leader's wall clock in that entry; 0: not known. */
  readonly wall: number;
  readonly now: number;
}
interface TimedVoteResponse extends VoteResponse {
  readonly estimate?: TimeEstimate | undefined;
}
export interface TimedReadIndexResponse extends ReadIndexResponse {
  /** The leader's log time in ms. */
  readonly logTime?: number | undefined;
}
/** Raft's messages, with the times that replicas add for each other. */
export type TimedMessage =
  | Exclude<Message, VoteResponse | ReadIndexResponse>
  | TimedVoteResponse
  | TimedReadIndexResponse;

/**
 * An entry on its way from the node that received its commands to the leader. The record has no header yet. `term` is
 * the term of the leader known to the sender. A node that does not lead this term drops the entry, and the sender
 * repeats it when it learns of another leader.
 */
export interface Forward extends MessageBase {
  readonly type: 'forward';
  readonly sequence: number;
  /** RECORD_HEADER_BYTES of free space, then the payload, whose CRC the receiver verifies. */
  readonly record: Uint8Array;
  readonly payloadCrc: number;
}

/** Size limits for one snapshot chunk, and for a snapshot's metadata (`SnapshotInfo.meta`). */
export const MAX_CHUNK_BYTES = 262_144;
export const MAX_META_BYTES = 65_535;

/**
 * Common fields of the snapshot transfer messages. The leader offers a snapshot; the receiver requests it chunk by
 * chunk and then reports the result. `index` and `key` (the CRC32C of the snapshot's metadata) identify the snapshot.
 * `term` is the sending leader's term.
 */
interface SnapshotMessageBase extends MessageBase {
  readonly index: number;
  readonly key: number;
}
/** Sent by the leader to offer a snapshot that the receiver needs. */
export interface SnapshotOffer extends SnapshotMessageBase {
  readonly type: 'snapshotOffer';
  readonly info: SnapshotInfo;
}
/** Requests the next chunk: the content from `offset` on. */
export interface SnapshotRequest extends SnapshotMessageBase {
  readonly type: 'snapshotRequest';
  readonly offset: number;
}
/** A non-empty chunk of the snapshot, starting at `offset`. The receiver verifies its CRC. */
export interface SnapshotChunk extends SnapshotMessageBase {
  readonly type: 'snapshotChunk';
  readonly offset: number;
  readonly crc: number;
  readonly bytes: Uint8Array;
}
/**
 * Ends a snapshot transfer. `ok` means that the follower has everything up to `index` on disk; false means that it
 * cannot accept the snapshot now.
 */
export interface SnapshotDone extends SnapshotMessageBase {
  readonly type: 'snapshotDone';
  readonly ok: boolean;
}
export type SnapshotMessage = SnapshotOffer | SnapshotRequest | SnapshotChunk | SnapshotDone;
/** Maximum log record sizes, in bytes, that the free disk space allows. */
export interface EntrySpace {
  /** The largest entry with client commands, or 0 if none is accepted. */
  readonly entryBytes: number;
  /** The largest entry that only deletes. */
  readonly deletionBytes: number;
}
/** Reports how much disk space and memory there is for client writes. */
export interface SpaceNotice extends MessageBase {
  readonly type: 'freeSpace';
  /**
   * Logical bytes that the sender's memory can hold (src/core/replica/health/capacity.ts), or 0 if that is unknown or
   * memory is far from full.
   */
  readonly holds: number;
  /** The highest memory limit that the sender's arenas allow. Undefined if it has no arenas. */
  readonly arenaLimit?: number | undefined;
  /** The disk space of a majority if the sender is the leader, otherwise the sender's own disk space. */
  readonly freeSpace: EntrySpace;
}
/** The sender's state hash (16 hexadecimal digits) after the entry `index`. */
interface StateNotice extends MessageBase {
  readonly type: 'state';
  readonly index: number;
  readonly hash: string;
}
/**
 * Sent by a node whose state has diverged, to request a snapshot that ends at index `least` or later. If `least` is 0,
 * it only requests the receiver's latest state hash.
 */
export interface RebuildRequest extends MessageBase {
  readonly type: 'rebuild';
  readonly least: number;
}
/** Maximum bytes of a peer request or its response. */
export const MAX_PEER_REQUEST_BYTES = 8_388_608;

/**
 * A request to another node on behalf of a client command (src/core/replica/peers/peer-requests.ts). Requests and
 * responses need data version 2.
 */
export interface PeerRequest extends MessageBase {
  readonly type: 'peerRequest';
  readonly id: number;
  /** CRC32C of `bytes`, which is never empty. The receiver verifies it. */
  readonly crc: number;
  readonly bytes: Uint8Array;
}
export interface PeerResponse extends Omit<PeerRequest, 'type'> {
  readonly type: 'peerResponse';
}
export type PeerMessage =
  | TimedMessage
  | Forward
  | SnapshotMessage
  | SpaceNotice
  | StateNotice
  | RebuildRequest
  | PeerRequest
  | PeerResponse;

/** The self-description that each side sends when a link opens. */
export interface Hello extends Origin {
  /** Version of the peer protocol: 1. */
  readonly protocol: number;
  readonly id: NodeId;
  /** The address host:port at which peers and clients reach this node. */
  readonly address: string;
  /** The cluster's bootstrap record. Undefined until the data directory belongs to a cluster. */
  readonly bootstrap: BootstrapRecord | undefined;
  /**
   * Id and address of each member according to this node's own --peers. They must be equal on all nodes before they
   * bootstrap a cluster.
   */
  readonly peers: readonly { readonly id: NodeId; readonly address: string }[];
  /** Index of the entry with the newest member list that this node knows; 0: the list in the bootstrap record. */
  readonly members: number;
  /** The data versions that this node supports, capped by `--max-data-version`. */
  readonly versions: VersionRange;
  /**
   * The start counter at the node's last address change. Equals `starts` if the node was started with `--moved`, and is
   * 0 or absent if the node never moved.
   */
  readonly movedAt?: number;
}

export interface TransportHandlers {
  /** Returns the hello for the next link. Called for each new link. */
  hello(): Hello;
  /** Validates a peer's hello, and its certificate under TLS. Returns the refusal to send, or undefined to accept. */
  validateHello(hello: Hello, encryption: Encryption | undefined): Refusal | undefined;
  /**
   * Called when a peer refuses this node's hello. An identical refusal is reported again only after the link has been
   * up.
   */
  refused(peer: NodeId | undefined, address: string, refusal: Refusal): void;
  /** Called when the outbound link to a peer is up. */
  linked(hello: Hello): void;
  /** Called when the outbound link to a peer goes down. Queued messages are lost. */
  lost(hello: Hello, why: string): void;
  message(message: PeerMessage): void;
  log(level: 'debug' | 'info' | 'warn', text: string, event: LogEvent): void;
}

export interface Transport {
  /**
   * Dials these peers, and closes links to peers that are not listed. A failed attempt is repeated after 50 ms at
   * first, and then at least every 300 ms.
   */
  connect(peers: readonly { readonly id: NodeId; readonly address: string }[]): void;
  /** Revalidates every connected peer's hello. A peer that now fails gets the refusal, and its link is closed. */
  review(): void;
  /**
   * Queues a message, which leaves with the next `flush`. The message is dropped silently if the link is down or the
   * queue of its class is full (32 MiB for entries and snapshots, 1 MiB for the rest): Raft repeats what it needs.
   */
  send(message: PeerMessage): void;
  /** Ends the loop iteration: sends the queued messages in as few writes as possible. */
  flush(): void;
  isUp(peer: NodeId): boolean;
  /** The round trips of the recent pings to a peer, while its link is up. */
  roundTripTo(peer: NodeId): Wait | undefined;
  /** Whether the peer's process is known not to run. A silent peer may be running. */
  isStopped(peer: NodeId): boolean;
  /** Takes over an accepted socket of a peer. `first`: the bytes that were already read from it. */
  accept(socket: Socket, first: Uint8Array): void;
  close(): void;
}
