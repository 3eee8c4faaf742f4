/** The interface `Network` over node:net. */
import { connect, createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { ListenError, type Listener, type Network, type Socket } from './env.js';
import { type NameResolver, systemNames } from './names.js';
import { RealSocket } from './real-socket.js';
import type { RealTls } from './tls/real-tls.js';

/** Length of the listen backlog. */
const BACKLOG = 1024;

/**
 * Returns the address to bind. `localhost` may resolve to ::1 first, and a server that listens there is not reachable
 * at 127.0.0.1. Clients that use the name try both addresses.
 *
 * Without a host, Node.js listens on `::` for IPv4 and IPv6, or on 0.0.0.0 if the kernel has no IPv6. So `::` works on
 * every machine.
 */
export function bindAddress(host: string): string | undefined {
  if (host === '::') return undefined;
  return host === 'localhost' ? '127.0.0.1' : host;
}

function listen(host: string, port: number, accept: (socket: Socket) => void): Promise<Listener> {
  return new Promise((resolve, reject) => {
    const server = createServer(
      { allowHalfOpen: true, noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 },
      (socket) => {
        accept(new RealSocket(socket, hostPort(socket.remoteAddress ?? 'closed', socket.remotePort ?? 0)));
      },
    );
    server.once('error', (error: NodeJS.ErrnoException) => reject(listenError(host, port, error)));
    server.listen({ host: bindAddress(host), port, backlog: BACKLOG }, () => {
      // A failed accept (no descriptors left) affects only that one connection. Its client sees it closed and connects
      // again.
      server.on('error', () => {});
      const address = server.address();
      const boundPort = typeof address === 'object' && address !== null ? address.port : port;
      resolve({ port: boundPort, close: () => void server.close() });
    });
  });
}

function dial(
  names: NameResolver,
  tls: RealTls | undefined,
  host: string,
  port: number,
  connected: () => void,
): Socket {
  const options = {
    host,
    port,
    lookup: names.lookup,
    allowHalfOpen: true,
    noDelay: true,
    keepAlive: true,
    keepAliveInitialDelay: 30_000,
  };
  const remote = hostPort(host, port);
  if (tls?.dials) return tls.connect(options, remote, connected);
  const socket = connect(options);
  socket.once('connect', connected);
  return new RealSocket(socket, remote);
}

function listenError(host: string, port: number, error: NodeJS.ErrnoException): ListenError {
  const where = hostPort(host, port);
  if (error.code === 'EADDRINUSE') return new ListenError('taken', `${where} is in use already; choose another port`);
  return new ListenError('other', `cannot listen on ${where}: ${error.message}`);
}

/** Formats `host:port`, with an IPv6 address in brackets and an IPv4-mapped address as plain IPv4. */
function hostPort(host: string, port: number): string {
  const unmappedHost = host.startsWith('::ffff:') ? host.slice(7) : host;
  return unmappedHost.includes(':') ? `[${unmappedHost}]:${port}` : `${unmappedHost}:${port}`;
}

function isOwnAddress(host: string): boolean {
  // Strip the brackets of an IPv6 address, and the interface suffix of a link-local address.
  const address = host.replace(/^\[|(%.*)?\]$/g, '');
  return address.startsWith('127.') || address === '::1' || hasInterfaceAddress(address);
}

export function hasInterfaceAddress(address: string): boolean {
  try {
    return Object.values(networkInterfaces()).some((list) => list?.some((own) => own.address === address));
  } catch {
    // A sandbox may forbid listing the interfaces. Loopback still works there.
    return false;
  }
}

/** The network of this machine. */
export function realNetwork(names = systemNames, tls?: RealTls): Network {
  return { listen, dial: (host, port, connected) => dial(names, tls, host, port, connected), isOwnAddress, tls };
}
