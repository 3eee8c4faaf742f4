/** New certificate files are checked as a peer would check them, before they replace those in use. */
import { writeFileSync } from 'node:fs';
import {
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  X509Certificate,
} from '@peculiar/x509';
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { CertificateAndKey } from '../../../src/cli/admin/certificates.js';
import { Credentials } from '../../../src/shared/env/tls/credentials.js';
import { caBelow, certificateOf, customCertificate, filesOf, issuer } from '../../support/certificates.js';
import { Cluster, until } from '../../support/cluster.js';

const dayMs = 86_400_000;
const own = await certificateOf(issuer, { names: ['distributed://node/1'] });
const root = await caBelow(undefined, 'a root');
const serverAuth = new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth]);
const clientAuth = new ExtendedKeyUsageExtension([ExtendedKeyUsage.clientAuth]);
const leaf = (options: Parameters<typeof customCertificate>[2], signer = issuer) =>
  customCertificate(signer, 'leaf', options);
const chained = (first: CertificateAndKey, ...rest: CertificateAndKey[]): CertificateAndKey => ({
  key: first.key,
  cert: [first, ...rest].map(({ cert }) => cert).join(''),
});
const expiryOf = ({ cert }: CertificateAndKey): number => new X509Certificate(cert).notAfter.getTime();

afterEach(() => void vi.restoreAllMocks());

function open(first: CertificateAndKey, trusted = issuer) {
  const files = filesOf(trusted, first);
  const lines: string[] = [];
  const log = (level: string) => (text: string) => void lines.push(`${level} ${text}`);
  const credentials = new Credentials(files, log('warn'), log('info'));
  let ms = 1e9;
  /** Makes the credentials check their files now, however recently they last did. */
  const look = (): string => {
    ms += 2_000;
    const now = vi.spyOn(performance, 'now').mockReturnValue(ms);
    const { cert } = credentials.current;
    now.mockRestore();
    return cert;
  };
  /** Replaces the files, and waits for the verdict. */
  const rotate = async (next: CertificateAndKey, ca = trusted): Promise<string[]> => {
    writeFileSync(files.cert, next.cert);
    writeFileSync(files.key, next.key);
    writeFileSync(files.ca, ca.cert);
    look();
    await until('a line in the log', 20_000, () => lines.length > 0);
    return lines.splice(0);
  };
  return { credentials, look, rotate, lines };
}

describe('a new certificate', () => {
  it('is used, with a line in the log', async () => {
    const { rotate, look } = open(own);
    const next = await leaf({});
    expect(await rotate(next)).toEqual([expect.stringMatching(/^info reloaded the certificate in .* expires on 20/)]);
    expect(look()).toBe(next.cert);
  });

  const belowServerOnly = async (): Promise<CertificateAndKey> => {
    const between = await caBelow(root, 'for servers', { extensions: [serverAuth] });
    return chained(await leaf({}, between), between);
  };
  const belowPathLimit = async (): Promise<CertificateAndKey> => {
    const between = await caBelow(issuer, 'too deep');
    return chained(await leaf({}, between), between);
  };

  it.each<[string, () => Promise<CertificateAndKey>, string]>([
    ['lacks clientAuth', () => leaf({ extensions: [serverAuth] }), 'clientAuth'],
    ['lacks serverAuth', () => leaf({ extensions: [clientAuth] }), 'serverAuth'],
    ['has an authority that lacks clientAuth', belowServerOnly, 'clientAuth'],
    ['may not sign', () => leaf({ extensions: [new KeyUsagesExtension(KeyUsageFlags.cRLSign)] }), 'key usage'],
    ['has expired', () => certificateOf(issuer, { days: -0.001 }), 'has expired'],
    ['is not valid yet', () => leaf({ notBefore: new Date(Date.now() + dayMs) }), 'is not valid yet'],
    ['lacks its intermediate', async () => leaf({}, await caBelow(root, 'between')), 'not trusted here'],
    ['has a longer chain than its root allows', belowPathLimit, 'PATH_LENGTH_EXCEEDED'],
  ])('is not used if it %s', async (_, make, reason) => {
    const { rotate, look } = open(own, chained(issuer, root));
    const line = new RegExp(`^warn other nodes would refuse .*${reason}.*; the certificate read before stays in use$`);
    expect(await rotate(await make())).toEqual([expect.stringMatching(line)]);
    expect(look()).toBe(own.cert);
  });

  it('is not used if --tls-ca holds its intermediate without the root, and the warning says so', async () => {
    const between = await caBelow(root, 'between');
    const { rotate } = open(own);
    const next = await leaf({}, between);
    for (const sent of [next, chained(next, between)])
      expect(await rotate(sent, between)).toEqual([expect.stringContaining('whose root is missing from --tls-ca')]);
    expect(await rotate(next, chained(between, root))).toEqual([expect.stringMatching(/^info reloaded/)]);
  });

  it('is checked again when its validity period starts', async () => {
    const { rotate, look, lines } = open(own);
    await rotate(await leaf({ notBefore: new Date(Date.now() + 3_600_000) }));
    const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 3_700_000);
    look();
    now.mockRestore();
    // The clock of OpenSSL has not moved, so the second verdict is the same.
    await until('a second verdict', 20_000, () => lines.length > 0);
    expect(lines).toEqual([expect.stringContaining('is not valid yet')]);
  });

  it('is accepted with a warning if the current certificate has the same defect, as may happen on a single node', async () => {
    const { rotate, look } = open(await leaf({ extensions: [serverAuth] }));
    const next = await leaf({ extensions: [serverAuth] });
    expect(await rotate(next)).toEqual([
      expect.stringMatching(/^info reloaded/),
      expect.stringContaining('clientAuth'),
    ]);
    expect(await rotate(await certificateOf(issuer, { days: -0.001 }))).toEqual([expect.stringMatching(/^warn/)]);
    expect(look()).toBe(next.cert);
  });
});

describe('the expiry of a certificate', () => {
  const inDays = (days: number) => ({ notAfter: new Date(Date.now() + days * dayMs) });

  it.each<[string | undefined, number, number, number]>([
    ['root', 2, 3, 4],
    ['between', 3, 2, 4],
    [undefined, 3, 4, 2],
  ])('is the earliest expiry in the certificate chain (expiring CA: %s)', async (expiringAuthority, ...days) => {
    const top = await caBelow(undefined, 'root', inDays(days[0]));
    const between = await caBelow(top, 'between', inDays(days[1]));
    const last = await leaf(inDays(days[2]), between);
    const unrelated = await caBelow(undefined, 'root', inDays(1));
    const { credentials } = open(chained(last, between), chained(unrelated, top));
    const expires = Math.min(...[top, between, last].map(expiryOf));
    expect(credentials.current).toMatchObject({ expires, expiringAuthority });
  });
});

it('a certificate for another node or host causes a warning at startup, and is refused on rotation', async () => {
  const between = await caBelow(root, 'between');
  const files = filesOf(between, await certificateOf(between, { names: ['127.0.0.1'] }));
  const args = ['--tls-cert', files.cert, '--tls-key', files.key, '--tls-ca', files.ca];
  const cluster = await Cluster.start({ size: 1, idle: true, args });
  try {
    const node = cluster.node(1);
    await node.start();
    const logged = (text: RegExp) => until(`${text} in the log`, 20_000, () => text.test(node.run!.stderr));
    await logged(/warn +other nodes would refuse .* whose root is missing from --tls-ca\n/);
    writeFileSync(files.ca, between.cert + root.cert);
    await logged(/info +reloaded the certificate/);
    for (const [at, name] of ['distributed://node/2', 'elsewhere.test'].entries()) {
      const { cert, key } = await certificateOf(between, { name: `wrong ${at}`, names: [name] });
      writeFileSync(files.cert, cert);
      writeFileSync(files.key, key);
      await logged(new RegExp(`wrong ${at} is not for node 1 at 127.0.0.1; the certificate read before stays in use`));
    }
  } finally {
    await cluster.stop();
  }
});
