/**
 * Adds TLS to accepted and outgoing connections, using node:tls.
 *
 * This file always checks the certificate of the other end: a trusted CA must have signed it, and it must be within its
 * validity period. The caller checks the names in it.
 */
import { isIP, type Socket as NetSocket, type TcpNetConnectOpts } from 'node:net';
import { connect, createServer, type Server, type TLSSocket } from 'node:tls';
import type { Encryption, PeerValidator, Socket, Tls } from '../env.js';
import { RealSocket } from '../real-socket.js';
import type { Credentials } from './credentials.js';
import { encryptionOf, secureOptions, serverOptions } from './peer-certificate.js';

/** A client that takes longer than this for the handshake is disconnected. */
const HANDSHAKE_MS = 10_000;

interface Handshake {
  readonly remote: string;
  readonly ready: (socket: Socket) => void;
  isOver: boolean;
  fault: string;
}

export type TlsPolicy = Pick<Tls, 'dials' | 'isRequired' | 'asksClients'>;

export class RealTls implements Tls {
  onAccept: Tls['onAccept'];
  readonly dials: boolean;
  readonly isRequired: boolean;
  readonly asksClients: boolean;
  readonly #credentials: Credentials;
  readonly #handshakeMs: number;
  /** One server for each list of protocols. They do not listen, but run the handshakes of the given connections. */
  readonly #servers = new Map<readonly string[] | undefined, Server>();
  #version: number;
  readonly #handshakes = new Map<string, Handshake>();

  constructor(credentials: Credentials, { dials, isRequired, asksClients }: TlsPolicy, handshakeMs = HANDSHAKE_MS) {
    this.#handshakeMs = handshakeMs;
    this.dials = dials;
    this.isRequired = isRequired;
    this.asksClients = asksClients;
    this.#credentials = credentials;
    this.#version = credentials.version;
  }

  #serverFor(protocols: readonly string[] | undefined): Server {
    const { cert, key, ca } = this.#credentials.current;
    if (this.#version !== this.#credentials.version) {
      this.#version = this.#credentials.version;
      for (const server of this.#servers.values()) server.setSecureContext({ cert, key, ca, secureOptions });
    }
    const known = this.#servers.get(protocols);
    if (known) return known;
    const server = createServer({
      cert,
      key,
      ca,
      ...serverOptions,
      ALPNProtocols: protocols && [...protocols],
      allowHalfOpen: true,
      handshakeTimeout: this.#handshakeMs,
    });
    server.on('secureConnection', (socket) => this.#onSecured(socket));
    server.on('tlsClientError', (error, socket) => {
      const handshake = this.#handshakes.get(connectionKey(socket));
      if (handshake) handshake.fault = this.#explain(error);
      socket.destroy();
    });
    this.#servers.set(protocols, server);
    return server;
  }

  get fingerprint(): string {
    return this.#credentials.current.fingerprint;
  }

  get nodeCa(): string {
    const { nodeCas, ca } = this.#credentials.current;
    return nodeCas?.join('') ?? ca;
  }

  get expires(): number {
    return this.#credentials.current.expires;
  }

  get expiringAuthority(): string | undefined {
    return this.#credentials.current.expiringAuthority;
  }

  checkOwn(validatePeer: PeerValidator): void {
    void this.#credentials.checkWith(validatePeer);
  }

  accept(
    socket: Socket,
    first: Uint8Array,
    ready: (socket: Socket) => void,
    failed: (why: string) => void,
    protocols?: readonly string[],
  ): void {
    if (!(socket instanceof RealSocket)) throw new Error('TLS needs a socket of this network');
    const raw = socket.release(first);
    // A FIN during the handshake means that the client is gone. `#onSecured` allows half-open connections again.
    raw.allowHalfOpen = false;
    const name = connectionKey(raw);
    const handshake = { remote: socket.remote, ready, isOver: false, fault: 'the client closed the connection' };
    this.#handshakes.set(name, handshake);
    raw.once('close', () => {
      if (this.#handshakes.get(name) === handshake) this.#handshakes.delete(name);
      if (!handshake.isOver) failed(handshake.fault);
    });
    this.#serverFor(protocols).emit('connection', raw);
  }

  #onSecured(socket: TLSSocket): void {
    const name = connectionKey(socket);
    const handshake = this.#handshakes.get(name);
    this.#handshakes.delete(name);
    if (!handshake) {
      socket.destroy();
      return;
    }
    handshake.isOver = true;
    socket.allowHalfOpen = true;
    const encryptedSocket = new RealSocket(socket, handshake.remote, this.#encryptionOf(socket));
    this.onAccept?.(encryptedSocket);
    handshake.ready(encryptedSocket);
  }

  #encryptionOf(socket: TLSSocket): Encryption {
    return encryptionOf(socket, this.#credentials.current.nodeCas);
  }

  #explain(error: Error & { readonly code?: string }): string {
    if (error.code === 'ERR_TLS_HANDSHAKE_TIMEOUT') return `no TLS handshake within ${this.#handshakeMs / 1000} s`;
    if (error.code === 'ECONNRESET') return 'the client closed the connection during the TLS handshake';
    return `the TLS handshake failed: ${error.code ?? error.message}`;
  }

  /**
   * Dials with TLS, letting node:tls create the socket. Passing in a socket would crash the process if a name has
   * several addresses: node:net creates a handle per address, but node:tls keeps using the first.
   */
  connect(options: TcpNetConnectOpts & { readonly host: string }, remote: string, connected: () => void): Socket {
    const { host } = options;
    const socket = connect({
      ...options,
      secureContext: this.#credentials.current.context,
      // Send the host name for SNI. RFC 6066 forbids sending an IP address.
      ...(isIP(host) ? {} : { servername: host }),
      checkServerIdentity: () => undefined,
    });
    socket.once('connect', () => socket.setNoDelay(true).setKeepAlive(true, options.keepAliveInitialDelay));
    const outgoingSocket = new RealSocket(socket, remote);
    socket.once('secureConnect', () => {
      outgoingSocket.encryption = this.#encryptionOf(socket);
      connected();
    });
    return outgoingSocket;
  }
}

/** A key that is unique among live connections. Connections that have already closed may share one. */
function connectionKey({ remoteAddress, remotePort, localAddress }: NetSocket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
