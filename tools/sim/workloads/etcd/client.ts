/** A client of etcd's API in the simulation. It calls the services of one node without HTTP/2, after a short delay. */
import type { Wire } from '../../../../src/node/etcd/call.js';
import type { Status } from '../../../../src/node/etcd/errors.js';
import { EtcdServer } from '../../../../src/node/etcd/etcd.js';
import type { Input } from '../../../../src/node/etcd/input.js';
import { types } from '../../../../src/node/etcd/messages.js';
import { type Method, methods } from '../../../../src/node/etcd/methods.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';

export interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly create_revision: number;
  readonly mod_revision: number;
  readonly version: number;
  readonly lease: number;
}

export interface Event {
  readonly type: 'PUT' | 'DELETE';
  readonly kv: KeyValue;
  readonly prev_kv: KeyValue | null;
}

/** The fields of all responses. Bytes are Latin-1 text. */
export interface Response {
  readonly header: { readonly revision: number };
  readonly kvs: readonly KeyValue[];
  readonly prev_kvs: readonly KeyValue[];
  readonly prev_kv: KeyValue | null;
  readonly count: number;
  readonly more: boolean;
  readonly range_response: Response;
  readonly deleted: number;
  readonly succeeded: boolean;
  readonly responses: readonly Readonly<Record<`response_${'range' | 'put' | 'delete_range' | 'txn'}`, Response>>[];
  readonly events: readonly Event[];
  readonly watch_id: number;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly fragment: boolean;
  readonly compact_revision: number;
  readonly cancel_reason: string;
  readonly TTL: number;
  readonly keys: readonly string[];
  readonly leases: readonly { readonly ID: number }[];
  readonly token: string;
  readonly key: string;
  readonly kv: KeyValue;
  readonly leader: object;
}

export class EtcdError extends Error {
  readonly code: number;

  constructor({ code, text }: Status) {
    super(text);
    this.code = code;
  }
}

/** The error of a call whose node has ended, or has not answered in time. */
export const broken: Status = { code: 14, text: 'the connection is broken' };
const delayMs = 1;
const byteFields = new Set(['key', 'range_end', 'value']);

function mapped(value: unknown, convert: (leaf: unknown, name: string) => unknown, name = ''): unknown {
  if (Array.isArray(value)) return value.map((one) => mapped(one, convert, name));
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return convert(value, name);
  return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, mapped(one, convert, field)]));
}

export function encodeRequest({ request: type }: Method, request: object): Buffer {
  const isBytes = (name: string) => byteFields.has(name) || (name === 'name' && type !== types.AuthenticateRequest);
  const withBytes = mapped(request, (leaf, name) => (isBytes(name) ? Buffer.from(`${leaf}`, 'latin1') : leaf));
  return Buffer.from(type.encode(type.fromObject(withBytes as object)).finish());
}

export function decodeResponse({ response: type }: Method, bytes: Uint8Array): Response {
  const plain = type.toObject(type.decode(bytes), { longs: Number, enums: String, defaults: true, arrays: true });
  return mapped(plain, (leaf) =>
    leaf instanceof Uint8Array ? Buffer.from(leaf).toString('latin1') : leaf,
  ) as Response;
}

export const methodNamed = (name: string): Method => methods.find((method) => method.name === name)!;

export function etcdServerOf({ running }: SimNode): EtcdServer | undefined {
  const node = (running as NodeRuntime | undefined)?.node;
  return node && ((node.etcd as EtcdServer | undefined) ?? new EtcdServer(node));
}

export interface Handlers {
  message(response: Response): void;
  end(error: Status | undefined): void;
}

export class EtcdStream {
  readonly #client: EtcdClient;
  readonly #method: Method;
  #handlers: Handlers | undefined;
  #input: Input | undefined;
  /** The lengths of the messages that the node has begun to send, and their bytes so far. */
  readonly #lengths: number[] = [];
  #received: Uint8Array[] = [];
  #receivedBytes = 0;
  #isPaused = false;
  #resumeWriting: (() => void) | undefined;
  readonly #life: number;

  constructor(client: EtcdClient, method: Method, handlers: Handlers) {
    this.#client = client;
    this.#method = method;
    this.#handlers = handlers;
    this.#life = client.node.host.life;
    const services = etcdServerOf(client.node);
    if (!services) this.#toClient(() => this.#end(broken));
    else
      this.#toNode(() => {
        this.#input = services.begin(method, this.#wire());
      });
  }

  #toNode(action: () => void): void {
    const { host } = this.#client.node;
    if (host.life === this.#life && this.#client.node.running) host.timers.after(delayMs, action);
  }

  #toClient(action: () => void): void {
    this.#client.cluster.clients.timers.after(delayMs, action);
  }

  #wire(): Wire {
    const { peer, token, needsLeader } = this.#client;
    const close = (error: Status | undefined): void => {
      this.#toClient(() => this.#end(error));
      this.#toNode(() => this.#input?.call.close());
    };
    return {
      peer,
      token,
      needsLeader,
      frame: (message) => {
        this.#lengths.push(message.reduce((sum, { length }) => sum + length, 0));
        return message;
      },
      write: (bytes, done) => {
        this.#resumeWriting = () => {
          this.#resumeWriting = undefined;
          this.#toClient(() => this.#receive(bytes));
          this.#toNode(done);
        };
        if (!this.#isPaused) this.#resumeWriting();
      },
      end: (error, lastBytes) => {
        if (lastBytes) this.#toClient(() => this.#receive(lastBytes));
        close(error);
      },
      abort: () => close({ code: 13, text: 'the node has reset the stream' }),
    };
  }

  #receive(bytes: Uint8Array): void {
    this.#received.push(bytes);
    this.#receivedBytes += bytes.length;
    while (this.#receivedBytes >= (this.#lengths[0] ?? Number.POSITIVE_INFINITY)) {
      const all = this.#received.length === 1 ? this.#received[0]! : Buffer.concat(this.#received);
      const length = this.#lengths.shift()!;
      this.#received = [all.subarray(length)];
      this.#receivedBytes -= length;
      this.#handlers?.message(decodeResponse(this.#method, all.subarray(0, length)));
    }
  }

  #end(error: Status | undefined): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    handlers?.end(error);
  }

  send(request: object): void {
    const bytes = encodeRequest(this.#method, request);
    this.#toNode(() => {
      const input = this.#input;
      const take = (): void => input!.take(bytes);
      if (input?.takesInput && input.expect(bytes.length, take)) take();
    });
  }

  /** A paused client does not read. */
  setPaused(isPaused: boolean): void {
    this.#isPaused = isPaused;
    if (!isPaused) this.#resumeWriting?.();
  }

  close(): void {
    this.#handlers = undefined;
    this.#toNode(() => this.#input?.call.close());
  }
}

export class EtcdClient {
  readonly cluster: SimCluster;
  readonly node: SimNode;
  readonly peer = { remote: 'clients:2379', calls: 0, readBytes: 0, isKnown: false, destroy() {} };
  token: string | undefined;
  needsLeader = false;
  timeoutMs = 15_000;

  constructor(cluster: SimCluster, node: SimNode) {
    this.cluster = cluster;
    this.node = node;
  }

  open(name: string, handlers: Handlers): EtcdStream {
    return new EtcdStream(this, methodNamed(name), handlers);
  }

  /** Resolves with the first response. Rejects with an EtcdError. */
  call(name: string, request: object = {}): Promise<Response> {
    return new Promise((resolve, reject) => {
      const settle = (outcome: Response | EtcdError): void => {
        timer.cancel();
        stream.close();
        if (outcome instanceof EtcdError) reject(outcome);
        else resolve(outcome);
      };
      const timer = this.cluster.clients.timers.after(this.timeoutMs, () => settle(new EtcdError(broken)));
      const stream = this.open(name, { message: settle, end: (error) => settle(new EtcdError(error ?? broken)) });
      stream.send(request);
    });
  }
}
