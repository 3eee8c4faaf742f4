/**
 * The messages of a link, and the fields of their control parts. A message does not name its sender and receiver,
 * because the link determines them. The fields are, in this order:
 *
 * ```
 * hello             protocol, id, address, identity, starts, nonce, bootstrap or nil, peers, members,
 *                   oldest and newest version, movedAt (default: undefined)
 *                   bootstrap: cluster id, members (each: id, address, identity); peers: each id, address
 * refusal           reason, isTemporary (default: false; refusal.ts)
 * ping pong         (none)
 * vote              term, pre, lastIndex, lastTerm, transfer
 * voteResponse      term, pre, granted, and the estimate's term, logTime, wall and now (default: undefined)
 * append            term, prevIndex, prevTerm, commit, count; raw: the records
 * appendResponse    term, ok, index, hintTerm, refused, abstains
 * heartbeat         term, commit, round, isNotice (default: false)
 * heartbeatResponse term, round, abstains, overtook (default: false)
 * readIndex         term, id, confirms (default: false)
 * readIndexResponse term, id, index, logTime (default: undefined)
 * timeoutNow        term
 * cleared           term, index, repair
 * freeSpace         term, two unused booleans, holds, entryBytes, deletionBytes, arenaLimit (default: undefined)
 * state             term, index, hash
 * rebuild           term, least
 * forward           term, sequence, payloadCrc; raw: the payload (without the free space for the header)
 * snapshotOffer     term, index, key, term of the snapshot, logTime, stateHash, size, count;
 *                   raw: the host's bytes, whose CRC32C is the key
 * snapshotRequest   term, index, key, offset
 * snapshotChunk     term, index, key, offset, crc; raw: the content
 * snapshotDone      term, index, key, ok
 * peerRequest       term, id, crc; raw: the request
 * peerResponse      term, id, crc; raw: the reply
 * ```
 *
 * During an upgrade of a cluster, older and newer versions of the program exchange messages. So a new field must come
 * last and have a default, and a reader ignores fields after those that it knows. Every other change needs another
 * PROTOCOL_VERSION. That includes a field that an older version must not ignore. A new kind of message may go only to
 * members that support it, which a data version guarantees (src/core/replica/membership/versions.ts).
 */
import { RECORD_HEADER_BYTES } from '../log/record.js';
import type { BootstrapRecord, Crc32c } from '../log/types.js';
import type { Entry, MessageBase, NodeId } from '../raft/types.js';
import { BytesBody, PayloadBody, RecordsBody } from './bodies.js';
import {
  ControlError,
  decodeControl,
  encodeControl,
  type Field,
  type Fields,
  type Packed,
  packControl,
} from './control.js';
import { type Body, FrameError, FrameKind } from './frame.js';
import { type Refusal, readRefusal } from './refusal.js';
import { type Hello, MAX_CHUNK_BYTES, MAX_META_BYTES, MAX_PEER_REQUEST_BYTES, type PeerMessage } from './types.js';

/** Length in bytes of the identity of a data directory or a cluster. */
const IDENTITY_BYTES = 16;
const MAX_NODE_ID = 65_535;
const MAX_U32 = 4_294_967_295;
const MAX_ADDRESS_CHARS = 300;
const STATE_HASH_CHARS = 16;
const NO_ENTRIES: readonly Entry[] = [];
const NO_RECORD = new Uint8Array(0);

/** Encodes the control part of a message. The result is valid until the next call. */
export function packMessage(message: PeerMessage): Packed {
  return packControl(messageFields(message));
}

/**
 * Returns buffer number `piece` of a message's raw bytes, without copying. An append has one buffer per record; other
 * messages have a single buffer. A forwarded record still includes its header space (see `firstOffset`).
 */
export function pieceOf(message: PeerMessage, piece: number): Uint8Array {
  if (message.type === 'append') return message.entries[piece]!.bytes;
  if (message.type === 'forward') return message.record;
  if (message.type === 'snapshotChunk' || message.type === 'peerRequest' || message.type === 'peerResponse')
    return message.bytes;
  if (message.type === 'snapshotOffer') return message.info.meta;
  throw new Error(`a ${message.type} has no raw bytes`);
}

/** Offset of the first raw byte in a message's first buffer (see `pieceOf`). */
export function firstOffset(message: PeerMessage): number {
  return message.type === 'forward' ? RECORD_HEADER_BYTES : 0;
}

export function rawBytes(message: PeerMessage): number {
  if (message.type === 'forward') return message.record.length - RECORD_HEADER_BYTES;
  if (message.type === 'snapshotChunk' || message.type === 'peerRequest' || message.type === 'peerResponse')
    return message.bytes.length;
  if (message.type === 'snapshotOffer') return message.info.meta.length;
  if (message.type !== 'append') return 0;
  let totalRawBytes = 0;
  for (let i = 0; i < message.entries.length; i++) totalRawBytes += message.entries[i]!.bytes.length;
  return totalRawBytes;
}

/** Reads the next field of a message. */
type Read = (fields: Fields) => number | boolean | string;
const number: Read = (f) => f.integer();
const positiveInteger: Read = (f) => f.integer(1);
const u32: Read = (f) => f.integer(0, MAX_U32);
const boolean: Read = (f) => f.boolean();
const snapshotIdFields = { index: positiveInteger, key: u32 };

/** The message types on the hot path, which `frequentFields` and `readFrequent` handle field by field. */
type FrequentType =
  | 'append'
  | 'appendResponse'
  | 'forward'
  | 'heartbeat'
  | 'heartbeatResponse'
  | 'readIndex'
  | 'readIndexResponse';
type RareType = Exclude<PeerMessage['type'], FrequentType>;
type Names<M> = { readonly [field in keyof Omit<M, keyof MessageBase | 'type'>]?: Read };
/** The required fields of each infrequent message type, in wire order after the term. Excludes raw bytes. */
const layouts: { readonly [type in RareType]: Names<Extract<PeerMessage, { readonly type: type }>> } = {
  vote: { pre: boolean, lastIndex: number, lastTerm: number, transfer: boolean },
  voteResponse: { pre: boolean, granted: boolean },
  timeoutNow: {},
  cleared: { index: number, repair: positiveInteger },
  freeSpace: {},
  state: { index: positiveInteger, hash: (f) => stateHash(f, 3) },
  rebuild: { least: number },
  snapshotOffer: snapshotIdFields,
  snapshotRequest: { ...snapshotIdFields, offset: number },
  snapshotChunk: { ...snapshotIdFields, offset: number, crc: u32 },
  snapshotDone: { ...snapshotIdFields, ok: boolean },
  peerRequest: { id: positiveInteger, crc: u32 },
  peerResponse: { id: positiveInteger, crc: u32 },
};
/** `layouts` as arrays, for iteration. */
const fieldsByType = Object.fromEntries(
  Object.entries(layouts).map(([type, layout]) => [type, Object.entries(layout)]),
);
/** Maps each frame kind to its message type. */
const typeByKind = new Map<FrameKind, string>(Object.entries(FrameKind).map(([type, kind]) => [kind, type]));

function messageFields(m: PeerMessage): Field[] {
  return frequentFields(m) ?? rareFields(m);
}

/**
 * Lists the fields of a hot-path message. Written by hand, like `readFrequent`, because a generic loop cost 8 % more
 * CPU per command. Fields with their defaults are omitted.
 */
function frequentFields(m: PeerMessage): Field[] | undefined {
  switch (m.type) {
    case 'append':
      return [m.term, m.prevIndex, m.prevTerm, m.commit, m.entries.length];
    case 'appendResponse':
      return [m.term, m.ok, m.index, m.hintTerm, m.refused, m.abstains];
    case 'forward':
      return [m.term, m.sequence, m.payloadCrc >>> 0];
    case 'heartbeat':
      return m.isNotice ? [m.term, m.commit, m.round, true] : [m.term, m.commit, m.round];
    case 'heartbeatResponse':
      return m.overtook ? [m.term, m.round, m.abstains, true] : [m.term, m.round, m.abstains];
    case 'readIndex':
      return m.confirms ? [m.term, m.id, true] : [m.term, m.id];
    case 'readIndexResponse':
      return m.logTime === undefined ? [m.term, m.id, m.index] : [m.term, m.id, m.index, m.logTime];
    default:
      return undefined;
  }
}

function rareFields(message: PeerMessage): Field[] {
  const values = message as unknown as Readonly<Record<string, Field>>;
  const fields: Field[] = [message.term];
  for (const [name, read] of fieldsByType[message.type]!) {
    const value = values[name];
    fields.push(read === u32 ? (value as number) >>> 0 : value);
  }
  if (message.type === 'snapshotOffer') {
    const { term, logTime, stateHash, size, count } = message.info;
    fields.push(term, logTime, stateHash, size, count);
  } else if (message.type === 'freeSpace') {
    const { holds, freeSpace, arenaLimit } = message;
    fields.push(true, true, holds, freeSpace.entryBytes, freeSpace.deletionBytes);
    if (arenaLimit) fields.push(arenaLimit);
  } else if (message.type === 'voteResponse' && message.estimate) {
    const { term, logTime, wall, now } = message.estimate;
    fields.push(term, logTime, wall, now);
  }
  return fields;
}

/** Encodes the control part of a hello. */
export function encodeHello(hello: Hello): Uint8Array {
  const { bootstrap } = hello;
  const members = bootstrap?.members.map((member) => [member.id, member.address, member.identity]);
  const peers = hello.peers.map((peer) => [peer.id, peer.address]);
  return encodeControl([
    hello.protocol,
    hello.id,
    hello.address,
    hello.identity,
    hello.starts,
    hello.nonce >>> 0,
    bootstrap && members ? [bootstrap.clusterId, members] : undefined,
    peers,
    hello.members,
    hello.versions.oldest,
    hello.versions.newest,
    ...(hello.movedAt ? [hello.movedAt] : []),
  ]);
}

function readHello(fields: Fields): Hello {
  return {
    protocol: fields.integer(0, MAX_U32),
    id: fields.integer(1, MAX_NODE_ID),
    address: fields.address(MAX_ADDRESS_CHARS),
    identity: fields.bytes(IDENTITY_BYTES),
    starts: fields.integer(0, MAX_U32),
    nonce: fields.integer(0, MAX_U32),
    bootstrap: readBootstrap(fields.optionalArray()),
    peers: fields.list((peer) => ({ id: peer.integer(1, MAX_NODE_ID), address: peer.address(MAX_ADDRESS_CHARS) })),
    members: fields.integer(),
    versions: { oldest: fields.integer(1), newest: fields.integer(1) },
    ...(fields.more ? { movedAt: fields.integer(1, MAX_U32) } : {}),
  };
}

function readBootstrap(fields: Fields | undefined): BootstrapRecord | undefined {
  if (fields === undefined) return undefined;
  return {
    clusterId: fields.bytes(IDENTITY_BYTES),
    members: fields.list((member) => ({
      id: member.integer(1, MAX_NODE_ID),
      address: member.address(MAX_ADDRESS_CHARS),
      identity: member.bytes(IDENTITY_BYTES),
    })),
  };
}

/**
 * Maximum raw bytes that a message of this kind may have. Appends and forwards are limited only by MAX_MESSAGE_BYTES.
 */
function maxRawBytes(kind: FrameKind): number {
  if (kind === FrameKind.append || kind === FrameKind.forward) return Number.POSITIVE_INFINITY;
  if (kind === FrameKind.snapshotChunk) return MAX_CHUNK_BYTES;
  if (kind === FrameKind.peerRequest || kind === FrameKind.peerResponse) return MAX_PEER_REQUEST_BYTES;
  return kind === FrameKind.snapshotOffer ? MAX_META_BYTES : 0;
}

function stateHash(fields: Fields, field: number): string {
  const hash = fields.text(STATE_HASH_CHARS);
  if (!/^[0-9a-f]{16}$/.test(hash)) throw new ControlError(`field ${field} is not a state hash`);
  return hash;
}

/** Callbacks for the decoded frames and messages of a link. */
export interface LinkReceiver {
  hello(hello: Hello): void;
  refusal(refusal: Refusal): void;
  ping(): void;
  pong(): void;
  message(message: PeerMessage): void;
}

/** Decodes the messages of one link. */
export class MessageReader {
  readonly #crc32c: Crc32c;
  readonly #ownId: NodeId;
  readonly #receiver: LinkReceiver;
  readonly #onBodyComplete: (message: PeerMessage) => void;
  /** Whether a message with raw bytes has begun but is not complete yet. */
  #isBodyArriving = false;
  /** The node at the other end; 0 until this node has accepted its hello. */
  from: NodeId = 0;

  constructor(crc32c: Crc32c, to: NodeId, receiver: LinkReceiver) {
    this.#crc32c = crc32c;
    this.#ownId = to;
    this.#receiver = receiver;
    this.#onBodyComplete = (message) => {
      this.#isBodyArriving = false;
      receiver.message(message);
    };
  }

  /** See `FrameReceiver.begin`. A message with a body is delivered when the body is complete. */
  begin(kind: FrameKind, bytes: Uint8Array, at: number, end: number, totalRawBytes: number): Body | undefined {
    if (totalRawBytes > maxRawBytes(kind))
      throw new FrameError('malformed', 'a message has more raw bytes than its kind allows');
    if (kind === FrameKind.ping || kind === FrameKind.pong) {
      if (at < end) throw new ControlError('a control part in a message that has none');
      if (kind === FrameKind.ping) this.#receiver.ping();
      else this.#receiver.pong();
      return undefined;
    }
    const fields = decodeControl(bytes, at, end);
    if (kind === FrameKind.hello) {
      this.#receiver.hello(readHello(fields));
      return undefined;
    }
    if (kind === FrameKind.refusal) {
      this.#receiver.refusal(readRefusal(fields));
      return undefined;
    }
    if (totalRawBytes > 0) this.#isBodyArriving = true;
    return this.#receive(this.#read(kind, fields), fields, totalRawBytes);
  }

  /** Decodes the required fields of a message of this kind. */
  #read(kind: FrameKind, fields: Fields): PeerMessage {
    const term = fields.integer();
    const frequentMessage = this.#readFrequent(kind, fields, term);
    if (frequentMessage !== undefined) return frequentMessage;
    const type = typeByKind.get(kind) ?? '';
    const layout = fieldsByType[type];
    if (layout === undefined) throw new FrameError('malformed', `message of kind ${kind}`);
    const message: Record<string, unknown> = { type, from: this.from, to: this.#ownId, term };
    for (const [name, read] of layout) message[name] = read(fields);
    return message as unknown as PeerMessage;
  }

  /** Decodes a hot-path message (see `frequentFields`). Returns undefined for other kinds. */
  #readFrequent(kind: FrameKind, f: Fields, term: number): PeerMessage | undefined {
    const { from } = this;
    const to = this.#ownId;
    switch (kind) {
      case FrameKind.append: {
        const [prevIndex, prevTerm, commit] = [f.integer(), f.integer(), f.integer()];
        return { type: 'append', from, to, term, prevIndex, prevTerm, commit, entries: NO_ENTRIES };
      }
      case FrameKind.appendResponse: {
        const [ok, index, hintTerm] = [f.boolean(), f.integer(), f.integer()];
        return {
          type: 'appendResponse',
          from,
          to,
          term,
          ok,
          index,
          hintTerm,
          refused: f.integer(),
          abstains: f.integer(),
        };
      }
      case FrameKind.forward: {
        const [sequence, payloadCrc] = [f.integer(1), f.integer(0, MAX_U32)];
        return { type: 'forward', from, to, term, sequence, payloadCrc, record: NO_RECORD };
      }
      case FrameKind.heartbeat: {
        const [commit, round] = [f.integer(), f.integer()];
        return { type: 'heartbeat', from, to, term, commit, round, isNotice: f.more && f.boolean() };
      }
      case FrameKind.heartbeatResponse:
        return { type: 'heartbeatResponse', from, to, term, round: f.integer(), abstains: f.integer() };
      case FrameKind.readIndex:
        return { type: 'readIndex', from, to, term, id: f.integer(), confirms: f.more ? f.boolean() : undefined };
      case FrameKind.readIndexResponse: {
        const [id, index] = [f.integer(), f.integer(-1)];
        return { type: 'readIndexResponse', from, to, term, id, index, logTime: f.more ? f.integer() : undefined };
      }
      default:
        return undefined;
    }
  }

  /**
   * Decodes a message's remaining fields and delivers it. If raw bytes follow, returns the `Body` that receives them
   * instead.
   */
  #receive(message: PeerMessage, f: Fields, totalRawBytes: number): Body | undefined {
    switch (message.type) {
      case 'append':
        return new RecordsBody(this.#crc32c, message, f.integer(0, totalRawBytes), totalRawBytes, this.#onBodyComplete);
      case 'forward':
        return new PayloadBody(this.#crc32c, message, totalRawBytes, this.#onBodyComplete);
      case 'snapshotOffer': {
        const [term, logTime, hash] = [f.integer(1), f.integer(), stateHash(f, 6)];
        const info = { index: message.index, term, logTime, stateHash: hash, size: f.integer(), count: f.integer() };
        return new BytesBody(this.#crc32c, message.key, totalRawBytes, (meta) =>
          this.#onBodyComplete({ ...message, info: { ...info, meta } }),
        );
      }
      case 'snapshotChunk':
      case 'peerRequest':
      case 'peerResponse':
        return new BytesBody(this.#crc32c, message.crc, totalRawBytes, (bytes) =>
          this.#onBodyComplete({ ...message, bytes }),
        );
      default:
        this.#receiver.message(this.#withOptionalFields(message, f));
        return undefined;
    }
  }

  /** Decodes a message's optional trailing fields, and sets `overtook` on a heartbeat that overtook a large message. */
  #withOptionalFields(message: PeerMessage, f: Fields): PeerMessage {
    if (message.type === 'heartbeat' && this.#isBodyArriving) return { ...message, overtook: true };
    if (message.type === 'freeSpace') {
      f.boolean();
      f.boolean();
      const holds = f.integer();
      const freeSpace = { entryBytes: f.integer(), deletionBytes: f.integer() };
      return { ...message, holds, freeSpace, ...(f.more && { arenaLimit: f.integer() }) };
    }
    if (!f.more) return message;
    if (message.type === 'voteResponse')
      return { ...message, estimate: { term: f.integer(), logTime: f.integer(), wall: f.integer(), now: f.integer() } };
    return message.type === 'heartbeatResponse' && f.boolean() ? { ...message, overtook: true } : message;
  }
}
