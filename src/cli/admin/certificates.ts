/**
 * Creates a cluster's CA and the certificates that it signs.
 *
 * Keys use the P-256 curve, whose handshakes are much cheaper than RSA's.
 *
 * Each certificate identifies its signing key. An old and a new CA have the same name, so when both are trusted,
 * OpenSSL would otherwise try only the first.
 */
import { webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type JsonGeneralNames,
  KeyUsageFlags,
  KeyUsagesExtension,
  PemConverter,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';

/** A certificate and its key, both in PEM format. */
export interface CertificateAndKey {
  readonly cert: string;
  readonly key: string;
}

export interface CertificateSubject {
  readonly name: string;
  /** Host names, IP addresses and URIs for which the certificate is issued. */
  readonly names: readonly string[];
  readonly days: number;
}

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const dayMs = 86_400_000;
/** Certificates are backdated by this much to allow for clock skew. */
const backdateMs = 300_000;

const newKeys = (): Promise<webcrypto.CryptoKeyPair> =>
  webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);

const validity = (days: number) => ({
  notBefore: new Date(Date.now() - backdateMs),
  notAfter: new Date(Date.now() + days * dayMs),
});

async function keyText(key: webcrypto.CryptoKey): Promise<string> {
  return `${PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', key), 'PRIVATE KEY')}\n`;
}

const distinguishedName = (name: string) => [{ CN: [name] }];

export async function makeCa(name: string, days: number): Promise<CertificateAndKey> {
  const keys = await newKeys();
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: distinguishedName(name),
    keys,
    signingAlgorithm: algorithm,
    ...validity(days),
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { cert: `${certificate.toString('pem')}\n`, key: await keyText(keys.privateKey) };
}

/** Creates a key and a certificate signed by `ca`, valid for both server and client authentication. */
export async function issue(
  ca: CertificateAndKey,
  { name, names, days }: CertificateSubject,
): Promise<CertificateAndKey> {
  const signer = new X509Certificate(ca.cert);
  const der = PemConverter.decodeFirst(ca.key);
  const keys = await newKeys();
  const certificate = await X509CertificateGenerator.create({
    subject: distinguishedName(name),
    issuer: signer.subject,
    signingKey: await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign']),
    publicKey: keys.publicKey,
    signingAlgorithm: algorithm,
    ...validity(days),
    extensions: [
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
      new SubjectAlternativeNameExtension(names.map(generalName)),
      await AuthorityKeyIdentifierExtension.create(signer.publicKey),
    ],
  });
  return { cert: `${certificate.toString('pem')}\n`, key: await keyText(keys.privateKey) };
}

function generalName(value: string): JsonGeneralNames[number] {
  if (value.includes('://')) return { type: 'url', value };
  return { type: isIP(value) ? 'ip' : 'dns', value };
}
