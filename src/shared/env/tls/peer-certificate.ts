/** Extracts a peer's identity from its TLS certificate, and checks how peers would see this node's own. */
import { constants, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { Duplex } from 'node:stream';
import { connect, createServer, type DetailedPeerCertificate, type TLSSocket } from 'node:tls';
import type { Certificate, Encryption } from '../env.js';
import { faultOfCertificate } from '../reasons.js';

/** Maximum number of a peer's chain certificates to consider, since each costs signature checks. */
const MAX_CHAIN_LENGTH = 10;
/**
 * A client may not resume a session: its certificate would not be checked again, and may have expired since. Neither
 * end may renegotiate (TLS 1.2): that costs a whole handshake, and no limit on connections would count it.
 */
export const secureOptions = constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION;
/** A server completes the handshake with any certificate, so that it can tell a client what is wrong with it. */
export const serverOptions = { secureOptions, requestCert: true, rejectUnauthorized: false } as const;

/**
 * Returns the peer's identity. `nodeCas` lists the CAs that may sign node certificates; undefined allows all.
 *
 * This avoids `getPeerX509Certificate()`: in Node.js 20 and 22 it leaks each further certificate that was sent.
 */
export function encryptionOf(socket: TLSSocket, nodeCas: readonly X509Certificate[] | undefined): Encryption {
  const peerCertificate = socket.getPeerCertificate(socket.authorized && nodeCas !== undefined);
  if (!peerCertificate?.raw) return { certificate: undefined, fault: undefined };
  if (!socket.authorized) return { certificate: undefined, fault: faultOfCode(socket.authorizationError) };
  const found = new X509Certificate(peerCertificate.raw);
  const commonName: unknown = peerCertificate.subject?.CN;
  const certificate: Certificate = {
    holder: holderOf(found),
    commonName: typeof commonName === 'string' ? commonName : undefined,
    uris: urisIn(found.subjectAltName ?? ''),
    begins: Date.parse(found.validFrom),
    expires: Date.parse(found.validTo),
    isOfNodes:
      nodeCas === undefined || chainsTo(nodeCas, found, issuersOf(peerCertificate as DetailedPeerCertificate), socket),
    isFor: (host) => (isIP(host) ? found.checkIP(host) : found.checkHost(host, { subject: 'never' })) !== undefined,
  };
  return { certificate, fault: undefined };
}

/** Lists the issuer chain. Node.js lists a root as its own issuer, and matches names without checking signatures. */
function issuersOf<T extends { readonly issuerCertificate?: T | undefined }>(certificate: T | undefined): T[] {
  const issuers = new Set<T>();
  for (let next = certificate?.issuerCertificate; next && !issuers.has(next); next = next.issuerCertificate)
    issuers.add(next);
  return [...issuers];
}

/** Cached results for certificates whose chain was sent out of order, by CA list and then by fingerprint. */
const unorderedChainResults = new WeakMap<readonly X509Certificate[], Map<string, boolean>>();

/**
 * Whether a verified certificate comes from these CAs. If its chain was sent out of order, Node.js may list it
 * only in part. Only `getPeerX509Certificate()` returns the rest. It leaks memory, so it is called once per such
 * certificate.
 */
function chainsTo(
  caCertificates: readonly X509Certificate[],
  found: X509Certificate,
  listedIssuers: readonly DetailedPeerCertificate[],
  socket: TLSSocket,
): boolean {
  const parsed = listedIssuers.slice(0, MAX_CHAIN_LENGTH).map(({ raw }) => new X509Certificate(raw));
  if (isSignedBy(caCertificates, found, parsed)) return true;
  if (listedIssuers.at(-1)?.issuerCertificate) return false;
  const verdicts = unorderedChainResults.get(caCertificates) ?? new Map<string, boolean>();
  const verdict =
    verdicts.get(found.fingerprint256) ??
    isSignedBy(caCertificates, found, issuersOf(socket.getPeerX509Certificate()).slice(0, MAX_CHAIN_LENGTH));
  unorderedChainResults.set(caCertificates, verdicts.set(found.fingerprint256, verdict));
  return verdict;
}

export const isIssuedBy = (signed: X509Certificate, signer: X509Certificate): boolean =>
  signed.checkIssued(signer) && signed.verify(signer.publicKey);

/** The name of a certificate's holder, for messages. */
export const holderOf = ({ subject, subjectAltName }: X509Certificate): string =>
  /^CN=(.*)$/m.exec(subject ?? '')?.[1] ?? subjectAltName ?? 'without a name';

/**
 * Whether one of the CAs signed the certificate, directly or through intermediates. The peer may have sent arbitrary
 * certificates, so each link must be signed by a CA certificate.
 */
function isSignedBy(
  caCertificates: readonly X509Certificate[],
  certificate: X509Certificate,
  sentCertificates: readonly X509Certificate[],
): boolean {
  // Iterating over a Set also visits the issuers that are added during the loop.
  const reachedCertificates = new Set([certificate]);
  for (const signed of reachedCertificates) {
    const signs = (signer: X509Certificate) => isIssuedBy(signed, signer);
    if (caCertificates.some(signs)) return true;
    for (const signer of sentCertificates) if (signer.ca && signs(signer)) reachedCertificates.add(signer);
  }
  return false;
}

/**
 * The URIs in a list of names such as `DNS:a, URI:b`. Node.js writes a name that holds a comma or a quote as a JSON
 * string, so such a name cannot be mistaken for two names.
 */
export function urisIn(names: string): string[] {
  const found = names.match(/(?:[^,"]|"(?:[^"\\]|\\.)*")+/g) ?? [];
  return found.map((name) => name.trim()).flatMap((name) => (name.startsWith('URI:') ? [name.slice(4)] : []));
}

/** The URIs that a certificate in PEM format names. */
export const urisOf = (cert: string): string[] => urisIn(new X509Certificate(cert).subjectAltName ?? '');

/** Describes an OpenSSL verification error, as a phrase that follows the certificate's name. */
function faultOfCode(code: Error | string | undefined): string {
  const text = code instanceof Error ? code.message : String(code);
  return faultOfCertificate(text) ?? `is not accepted (${text})`;
}

/** A node's PEM texts, and the CAs that may sign node certificates. */
interface OwnCredentials {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
  readonly nodeCas: readonly X509Certificate[] | undefined;
}

/**
 * Runs a handshake in memory between two ends with these files, so that OpenSSL applies every rule that it applies at
 * a peer. Returns what a peer learns when it dials this node, and when it accepts a connection from this node.
 */
export async function seenByPeers({ cert, key, ca, nodeCas }: OwnCredentials): Promise<readonly Encryption[]> {
  const pipeTo = (other: () => Duplex): Duplex =>
    new Duplex({
      read() {},
      write(bytes: Buffer, _, done) {
        other().push(bytes);
        done();
      },
    });
  const dialling: Duplex = pipeTo(() => accepting);
  const accepting: Duplex = pipeTo(() => dialling);
  try {
    const server = createServer({ cert, key, ca, ...serverOptions });
    const client = connect({
      cert,
      key,
      ca,
      socket: dialling,
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
    });
    return await Promise.all([
      new Promise<Encryption>((resolve, reject) => {
        client.on('error', reject).once('secureConnect', () => resolve(encryptionOf(client, nodeCas)));
      }),
      new Promise<Encryption>((resolve, reject) => {
        server.on('tlsClientError', reject).once('secureConnection', (socket) => {
          resolve(encryptionOf(socket.on('error', reject), nodeCas));
        });
        server.emit('connection', accepting);
      }),
    ]);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const failed = { certificate: undefined, fault: `fails in a TLS handshake (${code ?? message})` };
    return [failed, failed];
  } finally {
    dialling.destroy();
    accepting.destroy();
  }
}
