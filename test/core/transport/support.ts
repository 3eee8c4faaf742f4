/** Messages, records and a link in memory, for the tests of the transport. */

import { RECORD_HEADER_BYTES, writeRecordHeader } from '../../../src/core/log/record.js';
import type { Entry } from '../../../src/core/raft/types.js';
import { MessageReader } from '../../../src/core/transport/codec.js';
import { FrameKind, FrameReader, type FrameWriter } from '../../../src/core/transport/frame.js';
import type { Hello, PeerMessage } from '../../../src/core/transport/types.js';
import type { Socket, SocketHandlers } from '../../../src/shared/env/env.js';
import { plainCrc32c } from '../log/crc32c.js';

export const identity = (byte: number): Uint8Array => new Uint8Array(16).fill(byte);

function entry(index: number, term: number, payloadBytes: number): Entry {
  const bytes = new Uint8Array(RECORD_HEADER_BYTES + payloadBytes);
  for (let at = RECORD_HEADER_BYTES; at < bytes.length; at++) bytes[at] = index * 31 + at;
  const payloadCrc = plainCrc32c(bytes.subarray(RECORD_HEADER_BYTES));
  writeRecordHeader(bytes, { index, term, logTime: 5, wall: 6, type: 1 }, payloadCrc, plainCrc32c);
  return { index, term, bytes };
}

export function append(prevIndex: number, payloads: readonly number[], term = 7): PeerMessage {
  const entries = payloads.map((bytes, at) => entry(prevIndex + 1 + at, Math.max(1, term - 2), bytes));
  return { type: 'append', from: 2, to: 1, term, prevIndex, prevTerm: 1, commit: prevIndex, entries };
}

export function forward(sequence: number, payloadBytes: number): PeerMessage {
  const record = new Uint8Array(RECORD_HEADER_BYTES + payloadBytes);
  for (let at = RECORD_HEADER_BYTES; at < record.length; at++) record[at] = sequence + at * 7;
  const payloadCrc = plainCrc32c(record.subarray(RECORD_HEADER_BYTES));
  return { type: 'forward', from: 2, to: 1, term: 7, sequence, record, payloadCrc };
}

export function offer(index: number, metaBytes: number): PeerMessage {
  const meta = Uint8Array.from({ length: metaBytes }, (_, at) => at * 11);
  const info = { index, term: 2, logTime: 2 ** 41, stateHash: '0123456789abcdef', size: 2 ** 33, count: 2 ** 34, meta };
  return { type: 'snapshotOffer', from: 2, to: 1, term: 7, index, key: plainCrc32c(meta), info };
}

export function chunk(offset: number, length: number): PeerMessage {
  const bytes = Uint8Array.from({ length }, (_, at) => offset + at * 13);
  return { type: 'snapshotChunk', from: 2, to: 1, term: 7, index: 9, key: 77, offset, crc: plainCrc32c(bytes), bytes };
}

function request(type: 'peerRequest' | 'peerResponse', id: number, length: number): PeerMessage {
  const bytes = Uint8Array.from({ length }, (_, at) => id + at * 17);
  return { type, from: 2, to: 1, term: 7, id, crc: plainCrc32c(bytes), bytes };
}

/** One message of each type, with the extreme values of its fields. */
export function allMessages(): PeerMessage[] {
  const link = { from: 2, to: 1 } as const;
  const big = Number.MAX_SAFE_INTEGER;
  return [
    { type: 'vote', ...link, term: 3, pre: true, lastIndex: 2 ** 32, lastTerm: 1, transfer: false },
    { type: 'vote', ...link, term: big, pre: false, lastIndex: big, lastTerm: big, transfer: true },
    { type: 'voteResponse', ...link, term: 0, pre: false, granted: true },
    append(100, [0, 1, 500]),
    append(0, []),
    { type: 'appendResponse', ...link, term: 3, ok: true, index: 5, hintTerm: 0, refused: 0, abstains: 0 },
    { type: 'appendResponse', ...link, term: 3, ok: false, index: 0, hintTerm: 2, refused: 70_000, abstains: 2 ** 31 },
    { type: 'heartbeat', ...link, term: 3, commit: 12, round: 255, isNotice: false },
    { type: 'heartbeat', ...link, term: 3, commit: 13, round: 255, isNotice: true },
    { type: 'heartbeatResponse', ...link, term: 3, round: 0, abstains: 0 },
    { type: 'heartbeatResponse', ...link, term: 3, round: big, abstains: 7 },
    { type: 'heartbeatResponse', ...link, term: 3, round: 1, abstains: 0, overtook: true },
    { type: 'readIndex', ...link, term: 3, id: 1 },
    { type: 'readIndex', ...link, term: 3, id: 2, confirms: true },
    { type: 'readIndexResponse', ...link, term: 3, id: 1, index: -1 },
    { type: 'readIndexResponse', ...link, term: 3, id: 2 ** 33, index: big },
    { type: 'readIndexResponse', ...link, term: 3, id: 1, index: 7, logTime: 300 },
    { type: 'timeoutNow', ...link, term: 3 },
    { type: 'cleared', ...link, term: 3, index: big, repair: 2 ** 31 },
    { type: 'freeSpace', ...link, term: 3, holds: 0, freeSpace: { entryBytes: 0, deletionBytes: 2 ** 25 } },
    { type: 'freeSpace', ...link, term: 3, holds: 2e9, freeSpace: { entryBytes: 1, deletionBytes: 2 }, arenaLimit: 3 },
    { type: 'state', ...link, term: 3, index: big, hash: '0123456789abcdef' },
    { type: 'rebuild', ...link, term: 3, least: big },
    forward(1, 0),
    forward(big, 200),
    offer(70_000, 88),
    { type: 'snapshotRequest', ...link, term: 3, index: 1, key: 0, offset: 0 },
    { type: 'snapshotRequest', ...link, term: big, index: big, key: 2 ** 32 - 1, offset: big },
    chunk(0, 1),
    chunk(2 ** 40, 300),
    request('peerRequest', 1, 5),
    request('peerResponse', big, 300),
    { type: 'snapshotDone', ...link, term: 3, index: 1, key: 7, ok: true },
    { type: 'snapshotDone', ...link, term: 3, index: big, key: 2 ** 32 - 1, ok: false },
  ];
}

export function helloOf(id: number, fields: Partial<Hello> = {}): Hello {
  return {
    protocol: 1,
    id,
    address: `node${id}:8080`,
    identity: identity(id),
    starts: 3,
    nonce: 0xffff_fff0 + id,
    bootstrap: undefined,
    peers: [],
    members: 0,
    versions: { oldest: 1, newest: 1 },
    ...fields,
  };
}

/** A socket that keeps what is written to it, and drains on request. */
export class MemorySocket implements Socket {
  readonly remote = 'memory:1';
  readonly written: Uint8Array[] = [];
  queued = 0;
  handlers: SocketHandlers | undefined;

  write(bytes: Uint8Array): void {
    this.written.push(bytes);
    this.queued += bytes.length;
  }
  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    this.write(Buffer.from(bytes.subarray(start, end)));
  }

  writeLatin1(): void {}
  pause(): void {}
  resume(): void {}
  end(): void {}
  destroy(): void {}
  on(handlers: SocketHandlers): void {
    this.handlers = handlers;
  }

  /** Everything that was written and not yet taken. */
  take(): Uint8Array {
    this.queued = 0;
    return Buffer.concat(this.written.splice(0));
  }
}

/** The bytes that a writer has not sent yet. */
export function writtenBy(writer: FrameWriter): Uint8Array {
  const socket = new MemorySocket();
  writer.sendTo(socket);
  return socket.take();
}

export type Delivered = PeerMessage | { readonly type: 'hello'; readonly hello: Hello } | { readonly type: string };

/** The receiving side of a link from node 2 to node 1. It accepts all kinds of frames, without a greeting. */
export class Receiver {
  readonly delivered: Delivered[] = [];
  readonly #reader: FrameReader;

  constructor(greeting: Uint8Array, maxMessageBytes = 67_108_864) {
    const messages = new MessageReader(plainCrc32c, 1, {
      hello: (hello) => this.delivered.push({ type: 'hello', hello }),
      refusal: ({ reason, isTemporary }) =>
        this.delivered.push({ type: `${isTemporary ? 'temporary ' : ''}refusal ${reason}` }),
      ping: () => this.delivered.push({ type: 'ping' }),
      pong: () => this.delivered.push({ type: 'pong' }),
      message: (message) => this.delivered.push(message),
    });
    messages.from = 2;
    const kinds = new Set<number>(Object.values(FrameKind));
    const receiver = {
      accepts: (kind: number) => kinds.has(kind),
      begin: messages.begin.bind(messages),
    };
    this.#reader = new FrameReader(plainCrc32c, receiver, maxMessageBytes);
    this.#reader.push(greeting);
  }

  push(bytes: Uint8Array): this {
    this.#reader.push(bytes);
    return this;
  }
}

/** Messages as text, which is quicker to compare than arrays of bytes. */
export function texts(messages: readonly Delivered[]): string[] {
  const plain = (_: string, value: unknown): unknown =>
    value instanceof Uint8Array ? Buffer.from(value).toString('base64') : value;
  // The fields in alphabetical order.
  const byName = (message: Delivered) =>
    Object.entries(message)
      .filter(([, value]) => value !== undefined)
      .sort(([a], [b]) => (a < b ? -1 : 1));
  return messages.map((message) => JSON.stringify(byName(message), plain));
}
