/**
 * TLS over node:tls, on connections that are accepted and dialled without it.
 *
 * This file always checks the certificate of the other end: a trusted authority must have signed it, and it must be in
 * force. The caller checks the names in it.
 */
import { constants, X509Certificate } from 'node:crypto';
import { isIP, type Socket as NetSocket, type TcpNetConnectOpts } from 'node:net';
import { connect, createServer, type Server, type TLSSocket } from 'node:tls';
import type { Credentials } from './credentials.js';
import type { Certificate, Encryption, Socket, Tls } from './env.js';
import { RealSocket } from './real-socket.js';
import { faultOfCertificate } from './reasons.js';

/** A client that takes longer than this for the handshake is disconnected. */
const HANDSHAKE_MS = 10_000;
/** Of the certificates that follow that of the other end, only so many count: each costs checks of signatures. */
const MOST_SENT = 10;
/** A client may not resume a session: its certificate would not be checked again, and may have expired since. */
const secureOptions = constants.SSL_OP_NO_TICKET;

interface Handshake {
  readonly remote: string;
  readonly ready: (socket: Socket) => void;
  isOver: boolean;
  fault: string;
}

export type TlsPolicy = Pick<Tls, 'dials' | 'isRequired' | 'asksClients'>;

export class RealTls implements Tls {
  readonly dials: boolean;
  readonly isRequired: boolean;
  readonly asksClients: boolean;
  readonly #credentials: Credentials;
  readonly #handshakeMs: number;
  /** It listens nowhere, but runs the handshakes of the connections that it is given. */
  readonly #server: Server;
  #version: number;
  readonly #handshakes = new Map<string, Handshake>();

  constructor(credentials: Credentials, { dials, isRequired, asksClients }: TlsPolicy, handshakeMs = HANDSHAKE_MS) {
    this.#handshakeMs = handshakeMs;
    this.dials = dials;
    this.isRequired = isRequired;
    this.asksClients = asksClients;
    this.#credentials = credentials;
    this.#version = credentials.version;
    const { cert, key, ca } = credentials.current;
    const options = { cert, key, ca, secureOptions, requestCert: true, rejectUnauthorized: false };
    this.#server = createServer({ ...options, allowHalfOpen: true, handshakeTimeout: handshakeMs });
    this.#server.on('secureConnection', (socket) => this.#secured(socket));
    this.#server.on('tlsClientError', (error, socket) => {
      const handshake = this.#handshakes.get(nameOf(socket));
      if (handshake) handshake.fault = this.#explain(error);
      socket.destroy();
    });
  }

  get fingerprint(): string {
    return this.#credentials.current.fingerprint;
  }

  get expires(): number {
    return this.#credentials.current.expires;
  }

  accept(socket: Socket, first: Uint8Array, ready: (socket: Socket) => void, failed: (why: string) => void): void {
    if (!(socket instanceof RealSocket)) throw new Error('TLS needs a socket of this network');
    const { cert, key, ca } = this.#credentials.current;
    if (this.#version !== this.#credentials.version) {
      this.#version = this.#credentials.version;
      this.#server.setSecureContext({ cert, key, ca, secureOptions });
    }
    const raw = socket.release(first);
    // A client that ends its side before the handshake is over has gone. `#secured` allows it again.
    raw.allowHalfOpen = false;
    const name = nameOf(raw);
    const handshake = { remote: socket.remote, ready, isOver: false, fault: 'the client closed the connection' };
    this.#handshakes.set(name, handshake);
    raw.once('close', () => {
      if (this.#handshakes.get(name) === handshake) this.#handshakes.delete(name);
      if (!handshake.isOver) failed(handshake.fault);
    });
    this.#server.emit('connection', raw);
  }

  #secured(socket: TLSSocket): void {
    const name = nameOf(socket);
    const handshake = this.#handshakes.get(name);
    this.#handshakes.delete(name);
    if (!handshake) {
      socket.destroy();
      return;
    }
    handshake.isOver = true;
    socket.allowHalfOpen = true;
    handshake.ready(new RealSocket(socket, handshake.remote, this.#encryptionOf(socket)));
  }

  #encryptionOf(socket: TLSSocket): Encryption {
    return encryptionOf(socket, this.#credentials.current.ofNodes);
  }

  #explain(error: Error & { readonly code?: string }): string {
    if (error.code === 'ERR_TLS_HANDSHAKE_TIMEOUT') return `no TLS handshake within ${this.#handshakeMs / 1000} s`;
    if (error.code === 'ECONNRESET') return 'the client closed the connection during the TLS handshake';
    return `the TLS handshake failed: ${error.code ?? error.message}`;
  }

  /**
   * Dials with TLS. It passes no socket to node:tls: if a name has several addresses, node:net takes a new handle for
   * each, and node:tls would go on with the first one, which ends the process.
   */
  connect(options: TcpNetConnectOpts & { readonly host: string }, remote: string, connected: () => void): Socket {
    const { host } = options;
    const socket = connect({
      ...options,
      secureContext: this.#credentials.current.context,
      // A name tells a server with several certificates which one is wanted. An address must not be sent (RFC 6066).
      ...(isIP(host) ? {} : { servername: host }),
      checkServerIdentity: () => undefined,
    });
    socket.once('connect', () => socket.setNoDelay(true).setKeepAlive(true, options.keepAliveInitialDelay));
    const dialled = new RealSocket(socket, remote);
    socket.once('secureConnect', () => {
      dialled.encryption = this.#encryptionOf(socket);
      connected();
    });
    return dialled;
  }
}

/** Tells apart the connections that exist at the same time, except those whose client is gone already. */
function nameOf({ remoteAddress, remotePort, localAddress }: NetSocket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}

/** `ofNodes`: the authorities that sign the certificates of nodes; undefined: all do. */
function encryptionOf(socket: TLSSocket, ofNodes: readonly X509Certificate[] | undefined): Encryption {
  const found = socket.getPeerX509Certificate();
  if (!found) return { certificate: undefined, fault: undefined };
  if (!socket.authorized) return { certificate: undefined, fault: faultOfCode(socket.authorizationError) };
  const certificate: Certificate = {
    holder: /^CN=(.*)$/m.exec(found.subject ?? '')?.[1] ?? found.subjectAltName ?? 'without a name',
    uris: urisIn(found.subjectAltName ?? ''),
    isOfNodes: ofNodes === undefined || isSignedBy(ofNodes, found),
    isFor: (host) => (isIP(host) ? found.checkIP(host) : found.checkHost(host, { subject: 'never' })) !== undefined,
  };
  return { certificate, fault: undefined };
}

/**
 * Whether one of the authorities has signed a certificate, or one between it and the root. `issuerCertificate` is only
 * the next one that the other end has sent, which may be any. So each step needs a signature of an authority.
 */
function isSignedBy(authorities: readonly X509Certificate[], certificate: X509Certificate): boolean {
  const sent: X509Certificate[] = [];
  for (let next = certificate.issuerCertificate; next && sent.length < MOST_SENT; next = next.issuerCertificate)
    sent.push(next);
  // The loop also visits what it adds.
  const reached = new Set([certificate]);
  for (const signed of reached) {
    const signs = (signer: X509Certificate) => signed.checkIssued(signer) && signed.verify(signer.publicKey);
    if (authorities.some(signs)) return true;
    for (const signer of sent) if (signer.ca && signs(signer)) reached.add(signer);
  }
  return false;
}

/**
 * The URIs in a list of names such as `DNS:a, URI:b`. Node.js writes a name that holds a comma or a quote as a JSON
 * string, so such a name cannot pass for two.
 */
export function urisIn(names: string): string[] {
  const found = names.match(/(?:[^,"]|"(?:[^"\\]|\\.)*")+/g) ?? [];
  return found.map((name) => name.trim()).flatMap((name) => (name.startsWith('URI:') ? [name.slice(4)] : []));
}

/** The URIs that a certificate in PEM format names. */
export const urisOf = (cert: string): string[] => urisIn(new X509Certificate(cert).subjectAltName ?? '');

/** What is wrong with a certificate, to follow its name in a sentence. `code` is the one of OpenSSL. */
function faultOfCode(code: Error | string | undefined): string {
  const text = code instanceof Error ? code.message : String(code);
  return faultOfCertificate(text) ?? `is not accepted (${text})`;
}
