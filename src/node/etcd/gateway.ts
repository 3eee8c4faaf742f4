/**
 * etcd's JSON gateway, which Patroni uses: `POST /v3/kv/put` and so on, `/version`, and probes of health.
 * A call has one request, and a stream answers with a line for each response.
 */
import { type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Readable, Writable } from 'node:stream';
import { Code, refusal } from '../../execution/commands/etcd/errors.js';
import type { Failure } from '../../execution/commands/replies/reply.js';
import type { Timers } from '../../shared/env/env.js';
import type { Peer, Wire } from './call.js';
import { malformed, type Status, statusOf, tooLarge, unserved } from './errors.js';
import type { EtcdServer } from './etcd.js';
import type { Input } from './input.js';
import { fromJson, toJson } from './json.js';
import { jsonPieces, maxWholeBytes } from './json-stream.js';
import { maxLoginBytes, maxMessageBytes, maxStreamedBytes } from './limits.js';
import { etcdVersion } from './members.js';
import { lengthOf, type Pieces } from './messages.js';
import { type Method, methods } from './methods.js';

/** What the requests and responses of HTTP/1.1 and HTTP/2 have in common. */
type HttpRequest = Readable & Pick<IncomingMessage, 'headers' | 'httpVersionMajor' | 'method' | 'socket' | 'url'>;

interface HttpResponse extends Writable {
  readonly req: Readable;
  readonly headersSent: boolean;
  statusCode: number;
  setHeader(name: string, value: string): void;
}

const methodsByPath = new Map(
  methods.flatMap((method) =>
    method.paths.flatMap((path) => [`/v3/${path}`, `/v3beta/${path}`].map((one) => [one, method] as const)),
  ),
);

const httpStatuses: Readonly<Record<number, number>> = {
  [Code.invalidArgument]: 400,
  [Code.notFound]: 404,
  [Code.permissionDenied]: 403,
  [Code.resourceExhausted]: 429,
  [Code.failedPrecondition]: 400,
  [Code.outOfRange]: 400,
  [Code.unimplemented]: 501,
  [Code.unavailable]: 503,
  [Code.unauthenticated]: 401,
};

/** A browser names the origin of every POST, and no page has the origin of this port. */
const fromPage = refusal('permissionDenied', 'web pages may not use this port');

const lineOf = (value: object): Buffer => Buffer.from(`${JSON.stringify(value)}\n`);

class JsonWire implements Wire {
  readonly peer: Peer;
  readonly token: string | undefined;
  readonly needsLeader: boolean;
  readonly #response: HttpResponse;
  readonly #method: Method | undefined;
  readonly #timers: Timers;

  constructor(
    { headers }: HttpRequest,
    response: HttpResponse,
    method: Method | undefined,
    peer: Peer,
    timers: Timers,
  ) {
    this.#timers = timers;
    this.#response = response;
    this.#method = method;
    this.peer = peer;
    this.token = headers.authorization || undefined;
    this.needsLeader = headers['grpc-metadata-hasleader'] === 'true';
  }

  frame(message: Pieces): Pieces | Generator<Uint8Array> {
    const { response: type, open } = this.#method!;
    const [before, after] = open ? ['{"result":', '}\n'] : ['', '\n'];
    if (lengthOf(message) > maxWholeBytes) return jsonPieces(type, message, before, after);
    return [Buffer.from(before + toJson(type, message) + after)];
  }

  write(bytes: Uint8Array, done: () => void): void {
    // A quick reader takes each piece at once, and the conversion of the next would then keep all other work waiting.
    this.#response.write(bytes, () => this.#timers.defer(done));
  }

  end(error: Status | undefined, lastBytes?: Uint8Array): void {
    const response = this.#response;
    if (!error) return void response.end(lastBytes);
    const { code, text } = error;
    const status = httpStatuses[code] ?? 500;
    if (!response.headersSent) response.statusCode = status;
    const ofStream = {
      error: { grpc_code: code, http_code: status, message: text, http_status: STATUS_CODES[status] },
    };
    response.end(lineOf(this.#method?.open ? ofStream : { error: text, code, message: text }));
    response.req.resume();
  }

  abort(): void {
    this.#response.destroy();
  }
}

function readRequest(request: HttpRequest, { request: type, open, isOpen }: Method, input: Input): void {
  // Base64 has four characters for three bytes.
  const maxBytes = open ? maxStreamedBytes : isOpen ? maxLoginBytes : (3 * maxMessageBytes) / 2;
  const isChunked = request.headers['transfer-encoding'] !== undefined || request.httpVersionMajor === 2;
  const length = Number(request.headers['content-length'] ?? (isChunked ? maxBytes : 0));
  if (length > maxBytes) return void input.call.end(tooLarge);
  const read = (): void => {
    const body = Buffer.allocUnsafe(length);
    let filled = 0;
    request.on('data', (chunk: Buffer) => {
      input.progress(chunk.length);
      if (filled + chunk.length > length) input.call.end(tooLarge);
      filled += chunk.copy(body, filled);
    });
    request.on('end', () => {
      if (!input.takesInput) return;
      try {
        input.take(fromJson(type, body.toString('utf8', 0, filled) || '{}'));
      } catch (error) {
        input.call.end(malformed('invalidArgument', error));
      }
      input.endInput();
    });
  };
  if (input.expect(length, read)) read();
}

export function serveJson(etcd: EtcdServer, request: HttpRequest, response: HttpResponse, peer: Peer): void {
  const [path, query] = request.url!.split('?') as [string, string?];
  const method = methodsByPath.get(path);
  const wire = new JsonWire(request, response, method, peer, etcd.node.env.timers);
  response.setHeader('Content-Type', 'application/json');
  try {
    if (request.headers.origin !== undefined) throw fromPage;
    etcd.parts.auth.checkEncryption(peer);
    if (!['/version', '/health', '/livez', '/readyz'].includes(path) && (!method || request.method !== 'POST'))
      throw unserved(`${request.method} ${path}`, 'notFound');
  } catch (error) {
    return void wire.end(statusOf(error as Failure));
  }
  if (method) {
    const input = etcd.begin(method, wire);
    const close = (): void => input.call.close();
    // A response that waits behind another on its connection gets no event of its own.
    request.socket.once('close', close);
    response.on('close', () => {
      request.socket.off('close', close);
      close();
    });
    readRequest(request, method, input);
  } else if (path === '/version') wire.end(undefined, lineOf({ etcdserver: etcdVersion, etcdcluster: '3.5.0' }));
  else if (path === '/livez') wire.end(undefined, Buffer.from('ok\n'));
  else {
    const parameters = new URLSearchParams(query);
    const isReadiness = path === '/readyz';
    // As in etcd, a full store is ready, because it serves reads and deletions.
    const excluded = isReadiness ? ['NOSPACE'] : parameters.getAll('exclude');
    void etcd.fault(excluded, !isReadiness && parameters.get('serializable') === 'true').then((reason) => {
      response.statusCode = reason ? 503 : 200;
      wire.end(undefined, isReadiness && !reason ? Buffer.from('ok\n') : lineOf({ health: `${!reason}`, reason }));
    });
  }
}
