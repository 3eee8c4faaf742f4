/**
 * Loads the TLS certificate files. They are read again when they change, so that a certificate, its key or the CAs
 * can be rotated while the program runs. While the new files do not match each other, the previous ones stay in use.
 *
 * New files must also pass a test handshake in each role (client, server) in which the current files pass. So renewing
 * a certificate cannot break new peer links, and a single node can still renew one that is unfit for peer links.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { createSecureContext, type SecureContext } from 'node:tls';
import { describeNonPem, pemText } from '../../base/secret-text.js';
import { BadText } from '../../base/text.js';
import { dateText } from '../date-text.js';
import type { PeerValidator } from '../env.js';
import { holderOf, isIssuedBy, secureOptions, seenByPeers } from './peer-certificate.js';

export interface CredentialFiles {
  /** File with the certificate, followed by its intermediate CA certificates. */
  readonly cert: string;
  readonly key: string;
  /** File with the trusted CA certificates. */
  readonly ca: string;
  /** File with the CAs that sign node certificates. If it is set, the CAs in `ca` are trusted only for clients. */
  readonly peerCa?: string | undefined;
}

/** The contents of the TLS files, and the `SecureContext` built from them. */
export interface LoadedCredentials {
  readonly cert: string;
  readonly key: string;
  /** The CA certificates for both clients and nodes. */
  readonly ca: string;
  /** The CAs that may sign node certificates. Undefined if all may. */
  readonly nodeCas: readonly X509Certificate[] | undefined;
  readonly context: SecureContext;
  /** SHA-256 of the certificate, as `AB:CD:…`. */
  readonly fingerprint: string;
  /** Validity period of the whole chain, in Unix milliseconds. */
  readonly begins: number;
  readonly expires: number;
  /** Name of the CA whose certificate expires first. Undefined if the node's own certificate does. */
  readonly expiringAuthority: string | undefined;
}

/** Thrown if a credential file is missing or invalid. The message names the file. */
export class CredentialError extends Error {}

/** Minimum interval between checks for changed files. */
const CHECK_MS = 1_000;

export class Credentials {
  readonly #files: CredentialFiles;
  readonly #warn: (text: string) => void;
  readonly #inform: (text: string) => void;
  #validatePeer: PeerValidator = ({ fault }) => fault && `the certificate ${fault}`;
  #loadedCredentials: LoadedCredentials;
  /** Fingerprint of the files, to detect a change. */
  #filesStamp: string;
  #checkedAtMs = performance.now();
  /** Wall-clock time at which to retry rejected files, because a certificate becomes valid or expires. */
  #retryAtMs = Number.POSITIVE_INFINITY;
  #isChecking = false;
  /** Incremented by each reload. */
  version = 1;

  /** Throws a CredentialError if the files are invalid. `warn` reports failed reloads, and `inform` successful ones. */
  constructor(files: CredentialFiles, warn: (text: string) => void, inform: (text: string) => void = () => {}) {
    this.#inform = inform;
    this.#files = files;
    this.#warn = warn;
    for (const path of Object.values(files)) checkName(path ?? '');
    this.#filesStamp = stampOf(files);
    this.#loadedCredentials = read(files);
  }

  /** The current credentials. If the files have changed, this starts a reload that takes effect a few ms later. */
  get current(): LoadedCredentials {
    const now = performance.now();
    if (this.#isChecking || now - this.#checkedAtMs < CHECK_MS) return this.#loadedCredentials;
    this.#checkedAtMs = now;
    const stamp = stampOf(this.#files);
    if (stamp === this.#filesStamp && Date.now() < this.#retryAtMs) return this.#loadedCredentials;
    this.#filesStamp = stamp;
    this.#retryAtMs = Number.POSITIVE_INFINITY;
    void this.#reload();
    return this.#loadedCredentials;
  }

  /** Sets the rule by which peers validate this node, and warns if the files in use fail it. */
  async checkWith(validatePeer: PeerValidator): Promise<void> {
    this.#validatePeer = validatePeer;
    this.#warnOf(await this.#faultsOf(this.#loadedCredentials));
  }

  async #reload(): Promise<void> {
    this.#isChecking = true;
    try {
      const next = read(this.#files);
      const startedAt = Date.now();
      const [before, faults] = await Promise.all([this.#faultsOf(this.#loadedCredentials), this.#faultsOf(next)]);
      const worse = faults.find((fault, end) => fault !== undefined && before[end] === undefined);
      if (worse !== undefined) {
        const changes = [next.begins, this.#loadedCredentials.expires].map((ms) => ms + CHECK_MS);
        this.#retryAtMs = Math.min(...changes.filter((ms) => ms > startedAt));
        throw new CredentialError(this.#refusal(worse));
      }
      this.#loadedCredentials = next;
      this.version++;
      this.#inform(`reloaded the certificate in ${this.#files.cert}; it expires on ${dateText(next.expires)}`);
      this.#warnOf(faults);
    } catch (error) {
      this.#warn(`${(error as Error).message}; the certificate read before stays in use`);
    } finally {
      this.#isChecking = false;
    }
  }

  /**
   * Returns why a peer would reject these credentials, if at all: first in the server role, then in the client role.
   */
  async #faultsOf(loaded: LoadedCredentials): Promise<(string | undefined)[]> {
    return (await seenByPeers(loaded)).map(this.#validatePeer);
  }

  #warnOf(faults: readonly (string | undefined)[]): void {
    const fault = faults.find((one) => one !== undefined);
    if (fault !== undefined) this.#warn(this.#refusal(fault));
  }

  #refusal(fault: string): string {
    return `other nodes would refuse ${this.#files.cert}: ${fault}`;
  }
}

/** Fingerprints the files. It uses ctime, which also changes when a file becomes readable. */
function stampOf(files: CredentialFiles): string {
  return [files.cert, files.key, files.ca, files.peerCa ?? files.ca].map(stampOfFile).join(' ');
}

/** Fingerprints one file. A stat error counts as a change, so the reload reports it once. */
function stampOfFile(path: string): string {
  try {
    const { ino, size, ctimeMs } = statSync(path);
    return `${ino}:${size}:${ctimeMs}`;
  } catch (error) {
    return String((error as NodeJS.ErrnoException).code);
  }
}

/** As in OpenSSL, a certificate must begin at the start of a line. Other text in the file is ignored. */
const beginPattern = /^-----BEGIN CERTIFICATE-----/gm;
const certificatePattern = new RegExp(`${beginPattern.source}[\\s\\S]+?-----END CERTIFICATE-----`, 'gm');

function read(paths: CredentialFiles): LoadedCredentials {
  const peerCa = paths.peerCa === undefined ? undefined : readCaCertificates(paths.peerCa);
  const files = { ...readCertAndKey(paths), ca: `${readCaCertificates(paths.ca)}\n${peerCa ?? ''}` };
  const ownCertificate = new X509Certificate(files.cert);
  const chain = chainOf(ownCertificate, certificatesIn(files.ca), certificatesIn(files.cert));
  const first = chain.reduce((a, b) => (expiryOf(b) < expiryOf(a) ? b : a));
  return {
    ...files,
    nodeCas: peerCa === undefined ? undefined : certificatesIn(peerCa),
    context: createSecureContext({ ...files, secureOptions }),
    fingerprint: ownCertificate.fingerprint256,
    begins: Math.max(...chain.map(({ validFrom }) => Date.parse(validFrom))),
    expires: expiryOf(first),
    expiringAuthority: first === ownCertificate ? undefined : holderOf(first),
  };
}

const certificatesIn = (pem: string): X509Certificate[] =>
  pem.match(certificatePattern)?.map((text) => new X509Certificate(text)) ?? [];

const expiryOf = ({ validTo }: X509Certificate): number => Date.parse(validTo);

/**
 * The path from a certificate to its root. Like OpenSSL, it prefers a trusted issuer to an intermediate from the
 * certificate file. If a CA was renewed with the same key, its latest-expiring certificate is used.
 */
function chainOf(
  ownCertificate: X509Certificate,
  trusted: X509Certificate[],
  sent: X509Certificate[],
): X509Certificate[] {
  const issuers = [trusted, sent].flatMap((some) => some.sort((a, b) => expiryOf(b) - expiryOf(a)));
  // Iterating over a Set also visits the issuers that are added during the loop.
  const chain = new Set([ownCertificate]);
  for (const signed of chain) {
    const issuer = issuers.find((one) => isIssuedBy(signed, one));
    if (issuer && !isIssuedBy(signed, signed)) chain.add(issuer);
  }
  return [...chain];
}

/** Reads a certificate and its key. Throws a CredentialError if they are invalid or do not match. */
export function readCertAndKey(paths: Pick<CredentialFiles, 'cert' | 'key'>): Pick<LoadedCredentials, 'cert' | 'key'> {
  // Parse both files explicitly. `createSecureContext` accepts an empty file, or a key of the wrong type, and every
  // handshake would then fail.
  const [cert, certificate] = readPem(paths.cert, 'a certificate', (cert) => {
    createSecureContext({ cert });
    return new X509Certificate(cert);
  });
  const [key, privateKey] = readPem(paths.key, 'a private key without a passphrase', (key) => {
    createSecureContext({ key });
    return createPrivateKey(key);
  });
  if (!certificate.checkPrivateKey(privateKey))
    throw new CredentialError(`${paths.key} is not the key of the certificate in ${paths.cert}`);
  return { cert, key };
}

/** Reads CA certificates. Throws a CredentialError if there are none, or one is damaged. */
export function readCaCertificates(path: string): string {
  const [text] = readPem(path, 'CA certificates', (ca) => {
    // `createSecureContext` silently stops at a damaged certificate, as in a half-written file.
    if (certificatesIn(ca).length !== ca.match(beginPattern)?.length) throw new Error('none, or one is cut off');
    createSecureContext({ ca });
  });
  return text;
}

/** Rejects PEM content passed as a path: error messages print paths, and could leak a private key. */
function checkName(path: string): void {
  if (path.includes('-----BEGIN'))
    throw new CredentialError('TLS needs the names of the files with certificates and key, not their contents');
}

/** Returns the text of a file, and what `parse` makes of it. */
function readPem<T>(path: string, what: string, parse: (text: string) => T): [string, T] {
  checkName(path);
  let text = '';
  try {
    text = pemText(readFileSync(path));
    return [text, parse(text)];
  } catch (error) {
    const { code, syscall } = error as NodeJS.ErrnoException;
    if (syscall)
      throw new CredentialError(`cannot read ${path}: ${code === 'ENOENT' ? 'there is no such file' : code}`);
    const form = error instanceof BadText ? error.message : describeNonPem(text);
    throw new CredentialError(`${path} does not hold ${what} in PEM format${form ? `: ${form}` : ''}`);
  }
}
