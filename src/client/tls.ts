/** Client-side TLS: how connections are encrypted and node certificates are verified. */
import { connect, isIP, type Socket, type TcpNetConnectOpts } from 'node:net';
import {
  type ConnectionOptions,
  checkServerIdentity,
  connect as connectTls,
  createSecureContext,
  type SecureContext,
} from 'node:tls';
import { describeNonPem, pemText } from '../shared/base/secret-text.js';

/** TLS settings. Certificates and keys are the contents of PEM files, as text or bytes. */
export interface TlsOptions {
  /** The CAs that may have signed a node's certificate. Default: those that Node.js knows. */
  readonly ca?: string | Uint8Array | undefined;
  /** The client's own certificate and its key, for nodes that ask for one. */
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  /** The name for which the node's certificate was issued, if that is not the host in its address. */
  readonly serverName?: string | undefined;
  /** SHA-256 of the node's certificate, as `AB:CD:…`. With it, no CA is needed. */
  readonly fingerprint?: string | undefined;
}

let defaultOptions: TlsOptions | undefined;

/** Encrypts all connections of this process whose address has no options of its own. */
export function useTls(options: TlsOptions | undefined): void {
  defaultOptions = options;
}

export const defaultTls = (): TlsOptions | undefined => defaultOptions;

/** The TLS options for an address, or undefined for an unencrypted connection. */
export const tlsFor = ({ host, port, tls }: Target): TlsOptions | undefined =>
  tls ?? defaultOptions ?? lookUpNodeTls(host, port);

interface Target {
  readonly host: string;
  readonly port: number;
  readonly tls?: TlsOptions | undefined;
}

let lookUpNodeTls: (host: string, port: number) => TlsOptions | undefined = () => undefined;

/** Registers a lookup of per-node TLS options, used when neither the address nor `useTls` provides any. */
export function setNodeTlsLookup(find: (host: string, port: number) => TlsOptions | undefined): void {
  lookUpNodeTls = find;
}

/** Begins to connect to a node. The connection is open when the socket emits `opens`. */
export function dial(
  target: Target,
  options: Omit<TcpNetConnectOpts, 'host' | 'port'> = {},
  { tls }: { readonly tls?: TlsOptions | undefined } = { tls: tlsFor(target) },
): { readonly socket: Socket; readonly opens: 'connect' | 'secureConnect' } {
  const { host, port } = target;
  if (tls === undefined) return { socket: connect({ ...options, host, port }), opens: 'connect' };
  const { noDelay, keepAlive, keepAliveInitialDelay, ...rest } = options;
  // Let node:tls create the socket. A node:net socket changes its handle if a host name has several addresses, which
  // makes node:tls crash the process.
  const socket = connectTls({ ...rest, ...settings(host, tls), host, port });
  const { fingerprint } = tls;
  if (fingerprint !== undefined)
    socket.once('secureConnect', () => {
      if (socket.getPeerCertificate().fingerprint256 !== fingerprint)
        socket.destroy(new Error('this is not the node whose data folder is here'));
    });
  socket.once('connect', () => socket.setNoDelay(noDelay === true).setKeepAlive(keepAlive, keepAliveInitialDelay));
  return { socket, opens: 'secureConnect' };
}

function settings(host: string, tls: TlsOptions): ConnectionOptions {
  const { serverName = host, fingerprint } = tls;
  return {
    secureContext: contextOf(tls),
    ...(fingerprint === undefined ? {} : { rejectUnauthorized: false }),
    ...identityCheck(serverName),
  };
}

/** The options of node:tls that accept only a certificate for this name. */
export function identityCheck(serverName: string): Pick<ConnectionOptions, 'servername' | 'checkServerIdentity'> {
  return {
    // SNI must not contain an IP address (RFC 6066 §3).
    ...(isIP(serverName) ? {} : { servername: serverName }),
    checkServerIdentity: (_, certificate) => checkServerIdentity(serverName, certificate),
  };
}

interface CachedContext extends Pick<TlsOptions, 'ca' | 'cert' | 'key'> {
  readonly context: SecureContext;
}

/** Cache by options: parsing certificates takes longer than connecting. */
const contextCache = new WeakMap<TlsOptions, CachedContext>();

/** Returns the cached secure context for these options. Throws if their certificates are invalid. */
export function contextOf(tls: TlsOptions): SecureContext {
  if (typeof tls !== 'object')
    throw new TypeError("tls is an object such as { ca }; {} trusts the system's authorities");
  const { ca, cert, key } = tls;
  const cachedContext = contextCache.get(tls);
  if (cachedContext && cachedContext.ca === ca && cachedContext.cert === cert && cachedContext.key === key)
    return cachedContext.context;
  const context = createSecureContext(pemTexts(tls));
  contextCache.set(tls, { ca, cert, key, context });
  return context;
}

/** Matches a certificate or unencrypted key anywhere in a PEM file, which may also hold other blocks. */
const usableBlock = /^-----BEGIN [A-Z\d ]*(CERTIFICATE|(?<!ENCRYPTED |OPENSSH )PRIVATE KEY)-----[ \t]*\n(?!Proc-Type)/m;

/** Returns the CA, certificate and key as PEM. Throws for any other content; Node.js silently ignores such a CA. */
export function pemTexts(tls: TlsOptions): { ca?: string; cert?: string; key?: string } {
  const texts: { ca?: string; cert?: string; key?: string } = {};
  for (const part of ['ca', 'cert', 'key'] as const) {
    const content = tls[part];
    if (content === undefined) continue;
    try {
      const text = pemText(typeof content === 'string' ? content : Buffer.from(content));
      if (!usableBlock.test(text)) throw new Error(describeNonPem(text) ?? 'it has no certificate or key');
      texts[part] = text;
    } catch (error) {
      throw new TypeError(`the TLS ${part} is no usable PEM: ${(error as Error).message}`);
    }
  }
  return texts;
}
