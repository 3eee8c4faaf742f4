/**
 * After a restart of their node, all clients log in at the same moment, while others try passwords.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createSecureContext, type TLSSocket } from 'node:tls';
import { afterAll, afterEach, beforeAll } from 'vitest';
import '../../support/encrypted.js';
import { sendAcl } from '../../../src/cli/admin/user.js';
import { Cluster, type ClusterOptions, type NodePlace } from '../../support/cluster.js';

const users = Array.from({ length: 20 }, (_, i) => ({ name: `user${i}`, password: `password ${i}` }));
const crowd = 1_000;
const tokens = Array.from({ length: crowd }, () => randomBytes(32).toString('hex'));
/** Connections that try passwords. */
const thieves = 50;

// The clients share the processors with the node, so they check no certificate, and take the curve that OpenSSL itself
// would choose. Some machines are set up to prefer P-384, which takes three times as long.
const options = { secureContext: createSecureContext({ ecdhCurve: 'X25519' }), rejectUnauthorized: false };

let cluster: Cluster;
let node: NodePlace;
const sockets: TLSSocket[] = [];

async function start(clusterOptions: ClusterOptions): Promise<void> {
  cluster = await Cluster.start(clusterOptions);
  node = cluster.node(3);
  const at = [{ host: '127.0.0.1', port: cluster.node(1).port }];
  for (const [i, { name, password }] of users.entries()) {
    const own = tokens.filter((_, at) => at % users.length === i).map((token) => `>${token}`);
    await sendAcl(at, 'SETUSER', name, 'on', `>${password}`, ...own, `~${name}:*`, '+@all', '-@admin');
  }
  await sendAcl(at, 'SETUSER', 'other', 'on', '>other', '~*', '+@all');
}

export function disconnectAll(): void {
  for (const socket of sockets.splice(0)) socket.destroy();
}

/** Gives the calling file a cluster with TLS and users. */
export function useCluster(clusterOptions: ClusterOptions = {}): void {
  beforeAll(() => start(clusterOptions));
  afterEach(disconnectAll);
  afterAll(() => cluster?.stop());
}

/** Opens a connection from each address, with at most `atOnce` handshakes in progress. */
async function open(
  port: number,
  localAddresses: readonly string[],
  atOnce = localAddresses.length,
): Promise<TLSSocket[]> {
  const opened: TLSSocket[] = [];
  for (let at = 0; at < localAddresses.length; at += atOnce) {
    const some = localAddresses.slice(at, at + atOnce).map((address) => {
      // Linux uses 127.0.0.1 by itself. To name it costs a `bind`, whose search for a port takes longer than the
      // handshake once earlier rounds have left 7,000 ports in TIME_WAIT.
      const localAddress = address === '127.0.0.1' ? undefined : address;
      const to = { host: '127.0.0.1', port, localAddress, ...options };
      return connect(to);
    });
    opened.push(...some);
    sockets.push(...some);
    await Promise.all(some.map((socket) => once(socket, 'secureConnect')));
  }
  return opened;
}

/** Sends a line, and passes each reply on. */
function send(socket: TLSSocket, line: string, answered: (reply: string) => void): void {
  socket.setEncoding('utf8').on('data', answered);
  socket.on('error', (error) => answered(error.message));
  socket.write(line);
}

/** Tries one password after the other. */
function steal(socket: TLSSocket, name: string): void {
  let tries = 0;
  const next = (): string => `AUTH ${name} "wrong ${++tries}"\n`;
  send(socket, next(), () => void (socket.writable && socket.write(next())));
}

export const passwordOf = (i: number): string => users[i % users.length]!.password;
export const tokenOf = (i: number): string => tokens[i]!;

/** Returns the distinct replies. */
async function logIn(clients: readonly TLSSocket[], secretOf: (i: number) => string): Promise<string[]> {
  const replies = clients.map((socket, i) => {
    const line = `AUTH ${users[i % users.length]!.name} "${secretOf(i)}"\n`;
    return new Promise<string>((resolve) => send(socket, line, resolve));
  });
  return [...new Set(await Promise.all(replies))];
}

/** Stops the restarted node, whose password checks would disturb. Then all clients log in at another local server. */
export async function reconnectElsewhere(port: number) {
  await node.kill();
  const began = performance.now();
  const replies = await logIn(await open(port, Array(crowd).fill('127.0.0.1')), tokenOf);
  return { replies, ms: performance.now() - began };
}

export async function reconnect(secretOf: (i: number) => string, handshakesAtOnce: number) {
  await node.kill();
  await node.start();
  await cluster.settled();
  // Half of them come from the address of the clients, the others try the passwords of the clients.
  const near = await open(node.port, Array(thieves).fill('127.0.0.1'));
  const far = await open(node.port, Array(thieves).fill('127.0.0.2'));
  const began = performance.now();
  const clients = await open(node.port, Array(crowd).fill('127.0.0.1'), handshakesAtOnce);
  for (let i = 0; i < thieves; i++) {
    steal(near[i]!, 'other');
    steal(far[i]!, users[i % users.length]!.name);
  }
  return { replies: await logIn(clients, secretOf), ms: performance.now() - began, node };
}
