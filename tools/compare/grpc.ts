/**
 * gRPC for the load generator, as far as `Put` and `Range` of etcd need it: HTTP/2 frames (RFC 9113) written by hand.
 *
 * etcd's own client takes several times the CPU time of an exchange in the other protocols. On the machine that it
 * shares with the servers, that would count against etcd. So this is as light as the rest of the load generator:
 *
 * - The frames of a request are made once. Sending copies them and writes in the numbers of the streams.
 * - Headers are compressed without the table that the two ends would have to keep (RFC 7541 §6.2.2).
 * - It does not read the headers of a reply. A server sends a message only with a good reply (gRPC over HTTP/2,
 *   "Responses"), so a stream that ends without one has failed.
 */

import { runLoad as runAnyLoad } from '../../src/apps/bench/load.js';
import type { CodecHost, LoadCodec } from '../../src/apps/bench/protocols/codec.js';
import type { Protocol } from '../../src/apps/bench/protocols/protocol.js';

const Frame = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, goAway: 7, windowUpdate: 8 } as const;
const END_STREAM = 1;
const ACK = 1;
const END_HEADERS = 4;
const INITIAL_WINDOW_SIZE = 4;
const HEADER = 9;
const MAX_FRAME = 16_384;
const FIRST_WINDOW = 65_535;
const MAX_WINDOW = 2 ** 31 - 1;

function frame(type: number, flags: number, stream: number, payload: Uint8Array): Buffer {
  const bytes = Buffer.alloc(HEADER + payload.length);
  bytes.writeUIntBE(payload.length, 0, 3);
  bytes[3] = type;
  bytes[4] = flags;
  bytes.writeUInt32BE(stream, 5);
  bytes.set(payload, HEADER);
  return bytes;
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Makes this end's window as large as it can be, so that the server never waits for it. */
const maxWindowUpdate = frame(Frame.windowUpdate, 0, 0, uint32(MAX_WINDOW - FIRST_WINDOW));
const connectionPreface = Buffer.concat([
  Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
  frame(Frame.settings, 0, 0, Buffer.concat([Buffer.from([0, INITIAL_WINDOW_SIZE]), uint32(MAX_WINDOW)])),
  maxWindowUpdate,
]);

const headers = { put: headersOf('/etcdserverpb.KV/Put'), range: headersOf('/etcdserverpb.KV/Range') };

/** The header frame of a request, for stream 0. */
function headersOf(path: string): Buffer {
  const text = (value: string) => Buffer.concat([Buffer.from([value.length]), Buffer.from(value)]);
  // The numbers are those of the static table (RFC 7541, appendix A).
  const [methodPost, schemeHttp, hostHeader, pathName, contentType] = [0x83, 0x86, 0x01, 0x04, [0x0f, 0x10]];
  const fields = [
    Buffer.from([methodPost, schemeHttp, pathName]),
    text(path),
    Buffer.from([hostHeader]),
    text('etcd'),
    Buffer.from(contentType),
    text('application/grpc'),
    Buffer.from([0]),
    text('te'),
    text('trailers'),
  ];
  return frame(Frame.headers, END_HEADERS, 0, Buffer.concat(fields));
}

/** Encodes a length-delimited protobuf field. */
function field(number: number, value: string): Buffer {
  const length: number[] = [];
  let rest = value.length;
  for (; rest > 127; rest >>= 7) length.push((rest & 127) | 128);
  return Buffer.concat([Buffer.from([(number << 3) | 2, ...length, rest]), Buffer.from(value, 'latin1')]);
}

function grpcRequest(key: string, value?: string): Buffer {
  const message = value === undefined ? field(1, key) : Buffer.concat([field(1, key), field(2, value)]);
  const body = Buffer.concat([Buffer.from([0]), uint32(message.length), message]);
  const frames = [value === undefined ? headers.range : headers.put];
  for (let i = 0; i < body.length; i += MAX_FRAME) {
    const isLast = i + MAX_FRAME >= body.length;
    frames.push(frame(Frame.data, isLast ? END_STREAM : 0, 0, body.subarray(i, i + MAX_FRAME)));
  }
  return Buffer.concat(frames);
}

/** The server's flow-control windows for the connection and the current stream (RFC 9113 §5.2). */
class Windows {
  connection = FIRST_WINDOW;
  stream = FIRST_WINDOW;
  #initial = FIRST_WINDOW;

  begin(): void {
    this.stream = this.#initial;
  }

  /** Reserves this many bytes in both windows, if they are free. */
  take(bytes: number): boolean {
    if (bytes > this.connection || bytes > this.stream) return false;
    this.connection -= bytes;
    this.stream -= bytes;
    return true;
  }

  setInitial(size: number): void {
    this.stream += size - this.#initial;
    this.#initial = size;
  }
}

class GrpcConnection implements LoadCodec {
  failed = 0;
  readonly #host: CodecHost;
  readonly #windows = new Windows();
  /** Streams whose reply has a message. */
  readonly #answeredStreams = new Set<number>();
  #stream = -1;
  /** Frames that wait for the server's windows. */
  #unsent: Buffer = Buffer.alloc(0);
  /** The beginning of a frame whose end has not arrived. */
  #partial: Buffer = Buffer.alloc(0);
  /** Bytes of messages that are left to skip. */
  #skip = 0;
  #received = 0;

  constructor(host: CodecHost) {
    this.#host = host;
    host.write(connectionPreface);
  }

  send(requests: Buffer): void {
    const frames = Buffer.from(requests);
    this.#unsent = this.#unsent.length === 0 ? frames : Buffer.concat([this.#unsent, frames]);
    this.#flush();
  }

  /** Sends the frames that fit the windows of the server, with the numbers of their streams. */
  #flush(): void {
    const frames = this.#unsent;
    let end = 0;
    while (end < frames.length) {
      const length = frames.readUIntBE(end, 3);
      if (frames[end + 3] === Frame.headers) {
        this.#stream += 2;
        this.#windows.begin();
      } else if (!this.#windows.take(length)) break;
      frames.writeUInt32BE(this.#stream, end + 5);
      end += HEADER + length;
    }
    this.#unsent = frames.subarray(end);
    if (end > 0) this.#host.write(frames.subarray(0, end));
  }

  receive(bytes: Buffer, length: number): number {
    let good = 0;
    this.failed = 0;
    let [from, at, end] = [bytes, 0, length];
    if (this.#partial.length > 0) {
      from = Buffer.concat([this.#partial, bytes.subarray(0, length)]);
      end = from.length;
      this.#partial = Buffer.alloc(0);
    }
    while (at < end) {
      if (this.#skip > 0) {
        const step = Math.min(this.#skip, end - at);
        this.#skip -= step;
        at += step;
        continue;
      }
      const size = end - at < HEADER ? 0 : from.readUIntBE(at, 3);
      const isData = end - at >= HEADER && from[at + 3] === Frame.data;
      if (end - at < HEADER || (!isData && end - at < HEADER + size)) {
        this.#partial = Buffer.from(from.subarray(at, end));
        break;
      }
      if (isData) this.#message(from.readUInt32BE(at + 5), size);
      else good += this.#frame(from, at, size);
      at += HEADER + (isData ? 0 : size);
    }
    return good;
  }

  #message(stream: number, size: number): void {
    this.#answeredStreams.add(stream);
    this.#skip = size;
    this.#received += size;
    if (this.#received < MAX_WINDOW / 2) return;
    this.#host.write(frame(Frame.windowUpdate, 0, 0, uint32(this.#received)));
    this.#received = 0;
  }

  /** Handles a complete frame. Returns 1 if it ends a successful reply. */
  #frame(bytes: Buffer, at: number, size: number): number {
    const [type, flags, stream] = [bytes[at + 3]!, bytes[at + 4]!, bytes.readUInt32BE(at + 5)];
    const payload = bytes.subarray(at + HEADER, at + HEADER + size);
    if (type === Frame.headers) return flags & END_STREAM ? this.#reply(stream) : 0;
    if (type === Frame.reset) return this.#reply(stream);
    if (type === Frame.ping && !(flags & ACK)) this.#host.write(frame(Frame.ping, ACK, 0, payload));
    if (type === Frame.settings && !(flags & ACK)) this.#settings(payload);
    if (type === Frame.windowUpdate) this.#onWindowUpdate(stream, payload.readUInt32BE(0));
    if (type === Frame.goAway) this.#host.error(`etcd closed the connection: ${payload.toString('latin1', 8)}`);
    return 0;
  }

  #reply(stream: number): number {
    if (this.#answeredStreams.delete(stream)) return 1;
    this.failed++;
    this.#host.error('etcd refused a request');
    return 0;
  }

  #settings(payload: Buffer): void {
    for (let i = 0; i + 6 <= payload.length; i += 6) {
      if (payload.readUInt16BE(i) === INITIAL_WINDOW_SIZE) this.#windows.setInitial(payload.readUInt32BE(i + 2));
    }
    this.#host.write(frame(Frame.settings, ACK, 0, new Uint8Array()));
    this.#flush();
  }

  #onWindowUpdate(stream: number, bytes: number): void {
    if (stream === 0) this.#windows.connection += bytes;
    else if (stream === this.#stream) this.#windows.stream += bytes;
    this.#flush();
  }
}

export const grpc: Protocol = { request: grpcRequest, Codec: GrpcConnection };

/** With these options, a load process calls the `runLoad` below. */
export const grpcOptions = { module: import.meta.url };
export const runLoad: typeof runAnyLoad = (options, ...rest) => runAnyLoad({ ...options, protocol: grpc }, ...rest);
