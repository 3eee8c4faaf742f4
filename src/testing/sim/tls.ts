/**
 * Simulated TLS. Nothing is encrypted, but the ends exchange certificates before anything else, in a
 * hello that begins like that of TLS:
 *
 *     0x16 0x03 | u16 length | certificate as JSON
 *
 * So a node goes through the same steps as with node:tls, and sees the same facts.
 */
import type { Encryption, Network, Tls } from '../../shared/env/env.js';
import type { SimSocket } from './socket.js';

/** A certificate that every simulated node accepts, unless it has a `fault`. */
export interface SimCertificate {
  readonly holder: string;
  readonly uris: readonly string[];
  readonly hosts: readonly string[];
  readonly fault?: string;
  /** Expiry time in Unix ms. The certificate is accepted even afterwards. Default: the year 2100. */
  readonly expires?: number;
}

export interface SimTls extends Omit<Tls, 'accept' | 'onAccept' | 'fingerprint'> {
  /** The certificate that this end presents, if any. */
  readonly certificate: SimCertificate | undefined;
}

const HEAD = 4;

function helloOf(certificate: SimCertificate | undefined): Uint8Array {
  const text = Buffer.from(JSON.stringify(certificate ?? null));
  return Buffer.concat([Buffer.from([0x16, 0x03, text.length >> 8, text.length & 0xff]), text]);
}

function encryptionOf(peerCertificate: SimCertificate | null): Encryption {
  if (!peerCertificate || peerCertificate.fault) return { certificate: undefined, fault: peerCertificate?.fault };
  const { holder, uris, hosts, expires = Date.UTC(2100, 0) } = peerCertificate;
  const isFor = (host: string): boolean => hosts.includes(host);
  return { certificate: { holder, uris, begins: 0, expires, isOfNodes: true, isFor }, fault: undefined };
}

/** Reads the other end's hello, and then calls `done`. */
function helloReader(socket: SimSocket, done: () => void): (bytes: Uint8Array) => void {
  let receivedBytes = Buffer.alloc(0);
  return (bytes) => {
    receivedBytes = Buffer.concat([receivedBytes, bytes]);
    if (receivedBytes[0] !== 0x16) {
      socket.break('the other side does not speak TLS');
      return;
    }
    if (receivedBytes.length < HEAD) return;
    const end = HEAD + receivedBytes.readUInt16BE(2);
    if (receivedBytes.length < end) return;
    const peerCertificate = JSON.parse(receivedBytes.subarray(HEAD, end).toString()) as SimCertificate | null;
    socket.secure(encryptionOf(peerCertificate), receivedBytes.subarray(end));
    done();
  };
}

/** Adds TLS to a simulated network. */
export function withTls(network: Network, { certificate, ...policy }: SimTls): Network {
  const accept: Tls['accept'] = (acceptedSocket, firstBytes, ready, failed) => {
    const socket = acceptedSocket as SimSocket;
    const receive = helloReader(socket, () => {
      socket.on(undefined);
      socket.write(helloOf(certificate));
      tls.onAccept?.(socket);
      ready(socket);
    });
    const onClose = (): void => failed('the client closed the connection');
    socket.on({ data: receive, end: () => socket.destroy(), drain: () => {}, close: onClose });
    receive(firstBytes);
  };
  const dial: Network['dial'] = (host, port, connected) => {
    if (!policy.dials) return network.dial(host, port, connected);
    const socket = network.dial(host, port, () => {}) as SimSocket;
    socket.greet(helloOf(certificate), helloReader(socket, connected));
    return socket;
  };
  const tls: Tls = { ...policy, fingerprint: '', accept };
  return { ...network, dial, tls };
}
