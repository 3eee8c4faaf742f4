/** The thread of the HTTP listener (probes.ts). It serves four paths, and nothing that changes the node. */
import { createServer, type IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { parentPort, workerData } from 'node:worker_threads';
import { descriptors } from '../../shared/env/descriptors.js';
import { bindAddress } from '../../shared/env/real-network.js';
import { realClock, realTimers } from '../../shared/env/real-time.js';
import { contentType, exposition } from './exposition.js';
import type { Answer, FromListener, ListenerData, ToListener } from './messages.js';
import { NodeLink } from './node-link.js';

/** Limit on pending requests per connection. Node.js keeps reading while they wait, and each takes memory. */
const maxUnanswered = 16;

const { host, port } = workerData as ListenerData;
const post = (message: FromListener): void => parentPort!.postMessage(message);
const node = new NodeLink({ clock: realClock, timers: realTimers }, (question) => post({ type: 'question', question }));
parentPort!.on('message', (message: ToListener) => node.receive(message));

type Reply = readonly [status: number, body: string, headers?: Readonly<Record<string, string>>];

const toReply = ({ obstacle }: Answer): Reply => (obstacle === undefined ? [200, 'ok\n'] : [503, `${obstacle}\n`]);

async function metrics(): Promise<Reply> {
  const answer = await node.ask('metrics');
  return answer.metrics ? [200, await exposition(answer.metrics), { 'content-type': contentType }] : toReply(answer);
}

const paths = new Map<string, () => Promise<Reply>>([
  ['/livez', async () => toReply(node.alive())],
  ['/readyz', async () => toReply(await node.ask('ready'))],
  ['/leaderz', async () => toReply(await node.ask('leader'))],
  ['/metrics', metrics],
]);

async function replyTo({ url = '', method }: IncomingMessage): Promise<Reply> {
  const serve = paths.get(url.split('?')[0]!);
  if (!serve) return [404, `this port has only ${[...paths.keys()].join(', ')}\n`];
  return method === 'GET' || method === 'HEAD' ? serve() : [405, 'use GET\n', { allow: 'GET, HEAD' }];
}

const unanswered = new WeakMap<Socket, number>();

const server = createServer(async (request, response) => {
  const { socket } = request;
  unanswered.set(socket, (unanswered.get(socket) ?? 0) + 1);
  if (unanswered.get(socket)! > maxUnanswered) return void socket.destroy();
  response.once('finish', () => unanswered.set(socket, unanswered.get(socket)! - 1));
  const [status, body, headers] = await replyTo(request);
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8', 'cache-control': 'no-store', ...headers });
  response.end(body);
});

// Evict the oldest connection: if idle ones could lock out a probe, a healthy node would be killed.
const sockets = new Set<Socket>();
server.on('connection', (socket) => {
  sockets.add(socket.once('close', () => sockets.delete(socket)));
  if (sockets.size <= descriptors.probes) return;
  const [oldest] = sockets;
  sockets.delete(oldest!.destroy());
});

server.on('error', ({ code, message }: NodeJS.ErrnoException) => {
  // Ignore errors once listening: a failed accept loses only that connection.
  if (server.listening) return;
  const refusal =
    code === 'EADDRINUSE'
      ? `port ${port} on ${host} is in use by another process; choose another with --http-port`
      : `cannot listen for HTTP on port ${port} of ${host} (${code ?? message}); check --http-host and --http-port`;
  post({ type: 'opened', refusal });
});
server.listen({ host: bindAddress(host), port }, () => post({ type: 'opened' }));
