/** Certificates for tests. All files of a test run share one CA. */
import { webcrypto } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  BasicConstraintsExtension,
  type Extension,
  PemConverter,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { type CertificateAndKey, type CertificateSubject, issue, makeCa } from '../../src/cli/admin/certificates.js';
import { type CredentialFiles, Credentials } from '../../src/shared/env/tls/credentials.js';
import { RealTls, type TlsPolicy } from '../../src/shared/env/tls/real-tls.js';

const directory = mkdtempSync(join(tmpdir(), 'distributed-certificates-'));
process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
let files = 0;

export const issuer = await makeCa('the authority of the tests', 1);

export const certificateOf = (
  signer: CertificateAndKey,
  { name = 'test', names = [], days = 1 }: Partial<CertificateSubject>,
): Promise<CertificateAndKey> => issue(signer, { name, names, days });

interface Custom {
  readonly notBefore?: Date;
  readonly notAfter?: Date;
  readonly extensions?: readonly Extension[];
}

/** A CA that may sign others, as the ones of companies do. `signer`: undefined for a root. */
export function caBelow(
  signer: CertificateAndKey | undefined,
  name: string,
  custom: Custom = {},
): Promise<CertificateAndKey> {
  const extensions = [new BasicConstraintsExtension(true, undefined, true), ...(custom.extensions ?? [])];
  return customCertificate(signer, name, { ...custom, extensions });
}

/** A certificate that `distributed cert` would not make. */
export async function customCertificate(
  signer: CertificateAndKey | undefined,
  name: string,
  custom: Custom,
): Promise<CertificateAndKey> {
  const { subtle } = webcrypto;
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const { publicKey, privateKey } = await subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const key = `${PemConverter.encode(await subtle.exportKey('pkcs8', privateKey), 'PRIVATE KEY')}\n`;
  const certificate = await X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: signer ? new X509Certificate(signer.cert).subject : `CN=${name}`,
    signingKey: await subtle.importKey('pkcs8', PemConverter.decodeFirst(signer?.key ?? key), algorithm, false, [
      'sign',
    ]),
    publicKey,
    signingAlgorithm: algorithm,
    notBefore: new Date(Date.now() - 300_000),
    ...custom,
    extensions: [...(custom.extensions ?? []), await SubjectKeyIdentifierExtension.create(publicKey)],
  });
  return { cert: `${certificate.toString('pem')}\n`, key };
}

/** Writes a certificate, its key and the trusted CAs to files. */
export function filesOf(trusted: CertificateAndKey, { cert, key }: CertificateAndKey): CredentialFiles {
  const paths = ['cert', 'key', 'ca'].map((kind) => join(directory, `${++files}.${kind}`)) as [string, string, string];
  [cert, key, trusted.cert].forEach((text, at) => {
    writeFileSync(paths[at]!, text);
  });
  return { cert: paths[0], key: paths[1], ca: paths[2] };
}

export const everything: TlsPolicy = { dials: true, isRequired: true, asksClients: true };

export function tlsOf(trusted: CertificateAndKey, own: CertificateAndKey, policy = everything): RealTls {
  const warn = (text: string): void => {
    throw new Error(text);
  };
  return new RealTls(new Credentials(filesOf(trusted, own), warn), policy);
}
