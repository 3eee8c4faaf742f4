/** gRPC by hand on node:http2, for tests that must control the bytes or that do not read. */
import { once } from 'node:events';
import { type ClientHttp2Session, type ClientHttp2Stream, connect, type SecureClientSessionOptions } from 'node:http2';
import { onTestFinished } from 'vitest';
import {
  decodeResponse,
  encodeRequest,
  methodNamed,
  type Response,
} from '../../../../tools/sim/workloads/etcd/client.js';

export function frameOf(message: Uint8Array, flag = 0, length = message.length): Buffer {
  const prefix = Buffer.from([flag, 0, 0, 0, 0]);
  prefix.writeUInt32BE(length, 1);
  return Buffer.concat([prefix, message]);
}

export const requestFrame = (name: string, request: object): Buffer =>
  frameOf(encodeRequest(methodNamed(name), request));

export interface Outcome {
  /** Undefined if the stream was reset. */
  readonly code: number | undefined;
  readonly text: string;
}

/** Passes each message of a stream on, and resolves with its status. */
export async function read(stream: ClientHttp2Stream, onMessage: (bytes: Buffer) => void): Promise<Outcome> {
  let status: Record<string, unknown> = {};
  for (const event of ['response', 'trailers'])
    stream.on(event, (headers) => {
      status = headers;
    });
  let chunks: Buffer[] = [];
  let bytes = 0;
  let needed = 5;
  stream.on('data', (chunk: Buffer) => {
    chunks.push(chunk);
    for (bytes += chunk.length; bytes >= needed; ) {
      const all = chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks);
      needed = 5 + all.readUInt32BE(1);
      chunks = [all];
      if (bytes < needed) return;
      onMessage(all.subarray(5, needed));
      chunks = [all.subarray(needed)];
      bytes -= needed;
      needed = 5;
    }
  });
  if (!stream.destroyed) await new Promise((resolve) => stream.on('close', resolve));
  const { 'grpc-status': code, 'grpc-message': text = '' } = status;
  return { code: code === undefined ? code : Number(code), text: decodeURIComponent(`${text}`) };
}

export class GrpcClient {
  readonly session: ClientHttp2Session;
  readonly connected: Promise<unknown>;

  constructor(url: string, options: SecureClientSessionOptions = {}) {
    this.session = connect(url, { maxSessionMemory: 1_000, ...options }).on('error', () => {});
    this.connected = once(this.session, 'remoteSettings').catch(() => {});
    onTestFinished(() => this.session.destroy());
  }

  open(name: string, headers: object = {}): ClientHttp2Stream {
    const path = `/${methodNamed(name)?.service ?? 'etcdserverpb.Maintenance'}/${name}`;
    const all = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', ...headers };
    return this.session.request(all).on('error', () => {});
  }

  /** Sends these bytes as the whole request. */
  async send(name: string, bytes: Uint8Array, headers?: object): Promise<Outcome & { readonly message?: Buffer }> {
    const messages: Buffer[] = [];
    const outcome = await read(this.open(name, headers).end(bytes), (message) => messages.push(message));
    return { ...outcome, ...(messages[0] && { message: messages[0] }) };
  }

  async call(name: string, request: object = {}, headers?: object): Promise<Response> {
    const { code, text, message } = await this.send(name, requestFrame(name, request), headers);
    if (code !== 0) throw Object.assign(new Error(text), { code });
    return decodeResponse(methodNamed(name), message!);
  }

  /** Resolves when all watchers are created. */
  async watch(...requests: object[]) {
    const stream = this.open('Watch');
    const responses: Response[] = [];
    for (const create_request of requests) stream.write(requestFrame('Watch', { create_request }));
    let ended: Promise<Outcome> | undefined;
    await new Promise<void>((resolve) => {
      ended = read(stream, (bytes) => {
        if (responses.push(decodeResponse(methodNamed('Watch'), bytes)) === requests.length) resolve();
      });
    });
    return { stream, responses, ended: ended! };
  }
}
