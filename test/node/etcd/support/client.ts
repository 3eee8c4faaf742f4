/** A client of etcd's API that shares no code with the server: grpc-js with etcd's .proto files, and plain HTTP. */
import { EventEmitter, once } from 'node:events';
import { join } from 'node:path';
import { hangMs } from '../../../support/cluster.js';
import { loadPackage, packagesDirectory } from './programs.js';

/** A message as in the JSON gateway: bytes are Base64, and 64-bit integers are decimal strings. */
export type Message = { readonly [field: string]: unknown };

interface Method {
  readonly path: string;
  requestSerialize(message: Message): Buffer;
  responseDeserialize(bytes: Buffer): Message;
}

interface Metadata {
  set(name: string, value: string): void;
}

interface Status {
  readonly code: number;
  readonly details: string;
}

interface Duplex extends EventEmitter {
  write(message: Message): void;
  cancel(): void;
}

type Codec = [path: string, encode: Method['requestSerialize'], decode: Method['responseDeserialize']];

interface Channel {
  makeUnaryRequest(
    ...args: [...Codec, Message, Metadata, { deadline: number }, (error: Status | null, reply: Message) => void]
  ): void;
  makeBidiStreamRequest(...args: [...Codec, Metadata]): Duplex;
  close(): void;
}

const grpc = loadPackage<{
  Client: new (address: string, credentials: unknown, options: object) => Channel;
  Metadata: new () => Metadata;
  credentials: { createInsecure(): unknown };
}>('@grpc/grpc-js');

const services = loadPackage<{
  loadSync(path: string, options: object): Record<string, Record<string, Method>>;
}>('@grpc/proto-loader').loadSync(join(packagesDirectory, 'node_modules/etcd3/proto/rpc.proto'), {
  keepCase: true,
  longs: String,
  bytes: String,
  defaults: true,
});

/** The served calls, with their paths in the JSON gateway. */
export const gatewayPaths = {
  'KV/Range': 'kv/range',
  'KV/Put': 'kv/put',
  'KV/DeleteRange': 'kv/deleterange',
  'KV/Txn': 'kv/txn',
  'KV/Compact': 'kv/compaction',
  'Watch/Watch': 'watch',
  'Lease/LeaseGrant': 'lease/grant',
  'Lease/LeaseRevoke': 'lease/revoke',
  'Lease/LeaseKeepAlive': 'lease/keepalive',
  'Lease/LeaseTimeToLive': 'lease/timetolive',
  'Lease/LeaseLeases': 'lease/leases',
  // The .proto files lack these two services, so they are called only as JSON.
  'Lock/Lock': 'lock/lock',
  'Lock/Unlock': 'lock/unlock',
  'Election/Campaign': 'election/campaign',
  'Election/Proclaim': 'election/proclaim',
  'Election/Resign': 'election/resign',
  'Election/Leader': 'election/leader',
  'Cluster/MemberList': 'cluster/member/list',
  'Maintenance/Status': 'maintenance/status',
  'Maintenance/Alarm': 'maintenance/alarm',
  'Maintenance/Defragment': 'maintenance/defragment',
  'Auth/Authenticate': 'auth/authenticate',
  'Auth/AuthStatus': 'auth/status',
} as const;
export type Call = keyof typeof gatewayPaths;

function codecOf(call: Call): Codec {
  const [service, name] = call.split('/');
  const method = services[`etcdserverpb.${service}`]![name!]!;
  return [method.path, method.requestSerialize, method.responseDeserialize];
}

function metadataOf(token: string | undefined): Metadata {
  const metadata = new grpc.Metadata();
  if (token !== undefined) metadata.set('token', token);
  return metadata;
}

const failureOf = ({ code, details }: Status): Message => ({ failure: { code, details } });

/** Reads a reply of the gateway. etcd's own builds repeat a failure's `message` as `error`, and Debian's do not. */
export async function replyOf(response: Response): Promise<Message> {
  const body = (await response.json()) as Message;
  if (response.ok) return body;
  return { failure: { status: response.status, error: body.message, ...body } };
}

/** Both directions of a streaming call. Its failure arrives as a last message. */
export class Stream {
  readonly #received: Message[] = [];
  readonly #arrivals = new EventEmitter();
  readonly write: (message: Message) => void;
  readonly close: () => void;

  constructor(write: (message: Message) => void, close: () => void) {
    this.write = write;
    this.close = close;
  }

  add(message: Message): void {
    this.#received.push(message);
    this.#arrivals.emit('message');
  }

  /** Returns undefined if no message arrives in time. */
  async poll(timeoutMs: number): Promise<Message | undefined> {
    if (this.#received.length === 0)
      await once(this.#arrivals, 'message', { signal: AbortSignal.timeout(timeoutMs) }).catch(() => {});
    return this.#received.shift();
  }

  async next(): Promise<Message> {
    return (await this.poll(hangMs)) ?? { failure: 'no message' };
  }
}

export class Client {
  readonly address: string;
  readonly #channel: Channel;

  constructor(address: string) {
    this.address = address;
    const options = { 'grpc.max_receive_message_length': -1, 'grpc.enable_http_proxy': 0 };
    this.#channel = new grpc.Client(address, grpc.credentials.createInsecure(), options);
  }

  /** Resolves with the reply, or with `{ failure }`. */
  async call(call: Call, request: Message, token?: string): Promise<Message> {
    if (call === 'Lease/LeaseKeepAlive') {
      const stream = this.stream(call, token);
      stream.write(request);
      return await stream.next().finally(stream.close);
    }
    const options = { deadline: Date.now() + hangMs };
    return await new Promise((resolve) => {
      const done = (error: Status | null, reply: Message) => resolve(error ? failureOf(error) : reply);
      this.#channel.makeUnaryRequest(...codecOf(call), request, metadataOf(token), options, done);
    });
  }

  stream(call: Call, token?: string): Stream {
    const duplex = this.#channel.makeBidiStreamRequest(...codecOf(call), metadataOf(token));
    const stream = new Stream(duplex.write.bind(duplex), duplex.cancel.bind(duplex));
    duplex.on('data', (message: Message) => stream.add(message));
    duplex.on('error', (error: Status) => stream.add(failureOf(error)));
    return stream;
  }

  /** Sends a body to the JSON gateway. */
  fetch(path: string, body: string, token?: string): Promise<Response> {
    const headers: Record<string, string> = token === undefined ? {} : { authorization: token };
    const signal = AbortSignal.timeout(hangMs);
    return fetch(`http://${this.address}/v3/${path}`, { method: 'POST', headers, body, signal });
  }

  /** Like `call`, through the JSON gateway. */
  async post(call: Call, request: Message, token?: string): Promise<Message> {
    return await replyOf(await this.fetch(gatewayPaths[call], JSON.stringify(request), token));
  }

  close(): void {
    this.#channel.close();
  }
}
