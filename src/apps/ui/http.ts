/**
 * The HTTP server, and its defences against other users of the machine and other sites in the browser.
 *
 * - The token is the first part of every path. A cookie would go to all other ports of the machine too.
 * - The Host must be this server's, which defeats DNS rebinding. An Origin must be the page's own.
 * - The page may load and contact nothing but this server, may not be framed, and sends no referrer.
 */
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { WebSocket } from 'ws';
import type { Problem } from './api.js';
import { messageOf, sentence, UiError } from './problem.js';

const host = '127.0.0.1';
/** Enough for the largest key and value with every byte escaped. */
const maxBodyBytes = 8 * 1024 ** 2;
const maxConnections = 256;

const headers = new Map([
  [
    'content-security-policy',
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; " +
      "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  ],
  ['referrer-policy', 'no-referrer'],
  ['x-content-type-options', 'nosniff'],
  ['cross-origin-opener-policy', 'same-origin'],
  ['cross-origin-resource-policy', 'same-origin'],
  ['cache-control', 'no-store'],
]);

const pageFiles = [
  ['', 'index.html', 'text/html'],
  ['page.js', 'page.js', 'text/javascript'],
  ['page.css', 'page.css', 'text/css'],
  ['licenses.md', 'licenses.md', 'text/plain'],
] as const;

const statuses: Readonly<Record<Problem['code'], number>> = {
  invalid: 400,
  denied: 403,
  conflict: 409,
  refused: 422,
  unknown: 502,
  unreachable: 503,
};

export interface Routes {
  events(socket: WebSocket): void;
  request(name: string, body: unknown): Promise<object>;
}

export interface HttpServer {
  /** The address of the page, with the token. */
  readonly url: string;
  close(): void;
}

const digest = (text: string): Buffer => createHash('sha256').update(text).digest();

export async function listen(port: number, routes: Routes): Promise<HttpServer> {
  const files = readPage();
  const token = randomBytes(24).toString('base64url');
  const server = createServer((request, response) => {
    for (const [name, value] of headers) response.setHeader(name, value);
    const [givenToken = '', ...rest] = segmentsOf(request);
    const refusal = refusalOf(request, givenToken, token);
    const path = rest.join('/');
    const file = files.get(path);
    if (refusal) send(response.setHeader('connection', 'close'), 403, 'text/plain', `${refusal}\n`);
    else if (rest.length === 0) response.writeHead(308, { location: `/${token}/` }).end();
    else if (request.method === 'GET' && file) send(response, 200, file.type, file.bytes);
    else void serveApi(request, response, path, routes).catch((error: unknown) => sendProblem(response, error));
  });
  const sockets = await acceptSockets(server, token);
  sockets.on('connection', (socket) => routes.events(socket.on('error', () => socket.terminate())));
  server.maxConnections = maxConnections;
  await once(server.listen(port, host), 'listening').catch((error: NodeJS.ErrnoException) => {
    const reason = error.code === 'EADDRINUSE' ? 'it is in use' : error.message;
    throw new Error(`cannot serve the page on port ${port}: ${reason}; choose another port`);
  });
  return {
    url: `http://${host}:${(server.address() as AddressInfo).port}/${token}/`,
    close() {
      for (const socket of sockets.clients) socket.terminate();
      server.close().closeAllConnections();
    },
  };
}

const segmentsOf = ({ url }: IncomingMessage): string[] => url!.split('?')[0]!.split('/').slice(1);

/** A browser has only six HTTP connections to a server for all its tabs, but WebSockets do not count among them. */
async function acceptSockets(server: Server, token: string) {
  // Otherwise `ws` loads native addons where they are installed.
  Object.assign(process.env, { WS_NO_BUFFER_UTIL: '1', WS_NO_UTF_8_VALIDATE: '1' });
  const { WebSocketServer } = await import('ws');
  const sockets = new WebSocketServer({
    server,
    maxPayload: maxBodyBytes,
    verifyClient: ({ req }, done) => {
      const [givenToken = '', ...rest] = segmentsOf(req);
      done(!refusalOf(req, givenToken, token) && rest.join('/') === 'api/events', 403);
    },
  });
  // `ws` repeats the errors of the HTTP server, which `listen` reports.
  return sockets.on('error', () => {});
}

function readPage(): Map<string, { type: string; bytes: Buffer }> {
  try {
    const read = (name: string) => readFileSync(new URL(`page/${name}`, import.meta.url));
    return new Map(pageFiles.map(([path, name, type]) => [path, { type, bytes: read(name) }]));
  } catch (error) {
    throw new Error(`this installation has no web page (${messageOf(error)}); install the package from its tarball`);
  }
}

function refusalOf({ headers, socket }: IncomingMessage, givenToken: string, token: string): string | undefined {
  // A browser leaves out the default port.
  const port = socket.localPort === 80 ? '' : `:${socket.localPort}`;
  if (headers.host !== host + port && headers.host !== `localhost${port}`)
    return `This server answers only as ${host}${port}.`;
  if (headers.origin !== undefined && headers.origin !== `http://${headers.host}`)
    return 'This server answers only its own page.';
  // Digests have the same length, so the comparison takes the same time for every guess.
  if (!timingSafeEqual(digest(givenToken), digest(token)))
    return 'This address lacks the token. Open the address that the command has printed; each start has a new one.';
  return undefined;
}

async function serveApi(request: IncomingMessage, response: ServerResponse, path: string, routes: Routes) {
  if (request.method === 'POST' && path.startsWith('api/')) {
    const reply = await routes.request(path.slice('api/'.length), await readJson(request));
    send(response, 200, 'application/json', JSON.stringify(reply));
  } else send(response, 404, 'text/plain', 'There is no such page.\n');
}

/** Parses a JSON body. An oversized one is drained and discarded, so that the browser receives the error. */
async function readJson(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length <= maxBodyBytes) chunks.push(chunk);
  }
  if (length > maxBodyBytes) throw new UiError('invalid', 'The request is too large. A value may have 1 MiB.');
  try {
    return JSON.parse(Buffer.concat(chunks).toString());
  } catch {
    throw new UiError('invalid', 'The request is not JSON.');
  }
}

function sendProblem(response: ServerResponse, error: unknown): void {
  const problem: Problem =
    error instanceof UiError
      ? { code: error.code, error: error.message }
      : { code: 'refused', error: sentence(messageOf(error)) };
  if (response.headersSent) response.destroy();
  else send(response, statuses[problem.code], 'application/json', JSON.stringify(problem));
}

function send(response: ServerResponse, status: number, type: string, body: string | Buffer): void {
  response.writeHead(status, { 'content-type': `${type}; charset=utf-8` }).end(body);
}
