/**
 * Commands over HTTP (`--rest-port`), in the form of Upstash's REST API. Only a node with that port loads this
 * directory.
 *
 * Concept: the listener is a client of its own node. Each HTTP connection has one link in the process, which bears the
 * client's address and is logged in with its token. So permissions, backpressure, metrics, MONITOR and the slow log
 * need no second path.
 *
 * Invariants: a link serves one request at a time, and gets no command that leaves state behind. A token is checked
 * directly before its commands run. A fault gets a status and a JSON `error`, because Upstash's client repeats a
 * request whose connection breaks.
 */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { requestBytesOf } from '../../execution/commands/limits.js';
import { descriptors } from '../../shared/env/descriptors.js';
import type { Listener, Socket, Timer } from '../../shared/env/env.js';
import { openPort } from '../server/extra-ports.js';
import type { NodeRuntime } from '../server/main.js';
import { readBody } from './body.js';
import { HttpConnection } from './connection.js';
import {
  badRequest,
  HttpError,
  keepAliveSeconds,
  maxCommandBytes,
  maxPipelined,
  stopping,
  unknownOutcome,
} from './limits.js';
import { Pacer } from './pacer.js';
import { batchKindOf, parseCall } from './requests.js';
import { respond } from './response-writer.js';
import { answer } from './responses.js';
import { Session } from './session.js';
import { endWatch, mustReconnect } from './watch.js';

const methods = ['GET', 'POST', 'PUT', 'HEAD'];

export class RestServer {
  readonly #runtime: NodeRuntime;
  readonly #takesAnyHost: boolean;
  /** Used only as an HTTP parser: it is handed connections and never listens. */
  readonly #http = createServer({ keepAliveTimeout: keepAliveSeconds * 1_000, requireHostHeader: false });
  readonly #clients = new Set<HttpConnection>();
  readonly #excessClients = new Set<HttpConnection>();
  readonly #pacer: Pacer;
  /** Runs while there are clients. */
  #ticker: Timer | undefined;

  /** Listens until the node ends. If the port cannot be opened, stops the node and rejects with a NodeError. */
  static async open(runtime: NodeRuntime, isInsecure: boolean): Promise<RestServer> {
    const server = new RestServer(runtime, isInsecure);
    const listener = await openPort(runtime, '--rest-port', runtime.options.restPort!, (socket) =>
      server.#accept(socket),
    );
    runtime.whenClosed(() => server.#close(listener));
    return server;
  }

  private constructor(runtime: NodeRuntime, takesAnyHost: boolean) {
    this.#runtime = runtime;
    this.#takesAnyHost = takesAnyHost;
    this.#pacer = new Pacer(() => runtime.node.replica.now());
    // Otherwise node:http drops the pending responses when a client closes its sending side.
    Object.assign(this.#http, { httpAllowHalfOpen: true });
    this.#http.on('request', (request, response) => this.#enqueue(request, response));
    this.#http.on('clientError', (error, client) => (client as HttpConnection).refuse(parseError(error)));
  }

  #accept(socket: Socket): void {
    const { env, node } = this.#runtime;
    this.#pacer.onAccept();
    const isAdmitted = node.connections.admitExternal();
    if (!isAdmitted && this.#excessClients.size >= descriptors.refusedHttpClients) return void socket.destroy();
    const client = new HttpConnection(socket, env.network.tls, node.connections.memory, this.#pacer);
    if (!isAdmitted) this.#excessClients.add(client);
    if (this.#clients.add(client).size === 1) this.#ticker = env.timers.every(1_000, () => this.#tick());
    client.on('close', () => {
      if (!this.#excessClients.delete(client)) node.connections.releaseExternal();
      this.#clients.delete(client);
      if (this.#clients.size === 0) this.#ticker!.cancel();
    });
    this.#http.emit('connection', client);
  }

  #tick(): void {
    for (const client of this.#clients) client.tick();
  }

  #enqueue(request: IncomingMessage, response: ServerResponse): void {
    const client = request.socket as unknown as HttpConnection;
    const { requests } = client;
    response.on('finish', () => {
      client.releaseBody();
      client.enter(client.writable ? 'idle' : 'closing');
      requests.shift();
      requests[0]?.();
    });
    requests.push(() => void this.#serve(client, request, response));
    if (requests.length === 1) requests[0]!();
    else if (requests.length > maxPipelined) client.destroy();
  }

  async #serve(client: HttpConnection, request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (!client.writable) return;
    try {
      if (this.#excessClients.has(client))
        throw new HttpError(503, 'ERR max number of clients reached; try another node');
      if (!methods.includes(request.method!)) throw new HttpError(405, `ERR the methods are ${methods.join(', ')}`);
      if (!client.session?.serves(request.headers)) await this.#logIn(client, request);
      client.enter('receiving');
      const maxBytes = batchKindOf(request.url!) ? requestBytesOf(this.#runtime.node.executor.limits) : maxCommandBytes;
      const body = await readBody(client, request, maxBytes);
      if (!client.writable) return;
      client.enter('running');
      client.session!.check();
      await answer(client, response, parseCall(request.method!, request.url!, body));
    } catch (error) {
      const failure = error instanceof HttpError ? error : unknownOutcome(`its reply failed: ${error}`);
      const { status, json } = failure;
      if (response.headersSent) return void client.destroy();
      // Close the connection after any error but a 400: the body may be unread, or the session not logged in.
      if (status !== 400) response.setHeader('Connection', 'close');
      if (status === 401) response.setHeader('WWW-Authenticate', 'Bearer');
      if (status === 405) response.setHeader('Allow', methods.join(', '));
      if (mustReconnect(request, failure)) endWatch(client, response, failure);
      else respond(client, response, status, json);
    }
  }

  async #logIn(client: HttpConnection, { headers }: IncomingMessage): Promise<void> {
    if (this.#runtime.stopping) throw stopping();
    client.session?.link.destroy();
    client.session = new Session(this.#runtime, client.socket, headers);
    client.enter('receiving');
    await client.session.logIn(this.#takesAnyHost);
  }

  /** Stops listening, and gives the clients' last responses a moment to be sent. The node has closed all links. */
  #close(listener: Listener): void {
    listener.close();
    this.#runtime.env.timers.defer(() => {
      for (const client of this.#clients) {
        if (client.phase !== 'sending') client.refuse(stopping());
        client.enter('closing');
      }
    });
  }

  /** Drops all connections, as the end of the process would. */
  destroy(): void {
    for (const client of this.#clients) client.destroy();
  }
}

function parseError({ code }: NodeJS.ErrnoException): HttpError {
  if (code === 'HPE_HEADER_OVERFLOW')
    return new HttpError(431, 'ERR the URL and the headers are too long; send the command in the body');
  if (code === 'HPE_INVALID_URL') return badRequest('the URL has an invalid character; percent-encode it');
  return badRequest('this is not valid HTTP/1.1; Redis clients use the port of --port');
}
