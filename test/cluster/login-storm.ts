/**
 * After a restart of their node, all clients log in at the same moment, while others try passwords. The importing file
 * gets a cluster with TLS.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createSecureContext, type TLSSocket } from 'node:tls';
import { afterAll, beforeAll } from 'vitest';
import '../support/encrypted.js';
import { sendAcl } from '../../src/cli/admin/user.js';
import { Cluster, type NodePlace } from '../support/cluster.js';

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

beforeAll(async () => {
  cluster = await Cluster.start();
  node = cluster.node(3);
  const at = [{ host: '127.0.0.1', port: cluster.node(1).port }];
  for (const [i, { name, password }] of users.entries()) {
    const own = tokens.filter((_, at) => at % users.length === i).map((token) => `>${token}`);
    await sendAcl(at, 'SETUSER', name, 'on', `>${password}`, ...own, `~${name}:*`, '+@all', '-@admin');
  }
  await sendAcl(at, 'SETUSER', 'other', 'on', '>other', '~*', '+@all');
});
afterAll(async () => {
  for (const socket of sockets) socket.destroy();
  await cluster?.stop();
});

/** Opens a connection from each address, with at most `atOnce` handshakes in progress. */
async function open(localAddresses: readonly string[], atOnce = localAddresses.length): Promise<TLSSocket[]> {
  const opened: TLSSocket[] = [];
  for (let at = 0; at < localAddresses.length; at += atOnce) {
    const some = localAddresses.slice(at, at + atOnce).map((localAddress) => {
      const to = { host: '127.0.0.1', port: node.port, localAddress, ...options };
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

export const logins = [
  ['of 20 users', (i: number) => users[i % users.length]!.password],
  ['with tokens of their own', (i: number) => tokens[i]!],
] as const;

export async function reconnect(secretOf: (i: number) => string, handshakesAtOnce: number) {
  for (const socket of sockets.splice(0)) socket.destroy();
  await node.kill();
  await node.start();
  await cluster.settled();
  // Half of them come from the address of the clients, the others try the passwords of the clients.
  const near = await open(Array(thieves).fill('127.0.0.1'));
  const far = await open(Array(thieves).fill('127.0.0.2'));
  const began = performance.now();
  const clients = await open(Array(crowd).fill('127.0.0.1'), handshakesAtOnce);
  for (let i = 0; i < thieves; i++) {
    steal(near[i]!, 'other');
    steal(far[i]!, users[i % users.length]!.name);
  }
  const replies = await Promise.all(
    clients.map((socket, i) => {
      const line = `AUTH ${users[i % users.length]!.name} "${secretOf(i)}"\n`;
      return new Promise<string>((resolve) => send(socket, line, resolve));
    }),
  );
  return { replies: [...new Set(replies)], ms: performance.now() - began };
}
