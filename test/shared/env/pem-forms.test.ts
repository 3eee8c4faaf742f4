/** Nodes and clients read certificates and keys as people save them, or name the form that they cannot read. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { contextOf, pemTexts } from '../../../src/client/tls.js';
import { readCaCertificates, readCertAndKey } from '../../../src/shared/env/tls/credentials.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { savedForms, unmarkedForms } from '../../support/saved-forms.js';

const folder = temporaryDirectory();
afterAll(() => removeDirectory(folder));
const openssl = (args: string): Buffer => execFileSync('openssl', args.split(' '), { cwd: folder, stdio: 'pipe' });
openssl('req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=a -keyout key -out cert');
const [cert, key] = ['cert', 'key'].map((name) => readFileSync(join(folder, name), 'utf8')) as [string, string];

function saved(name: string, content: string | Buffer): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

it.each(Object.entries(savedForms))('reads PEM files that are %s', (_, save) => {
  const own = readCertAndKey({ cert: saved('c', save(cert)), key: saved('k', save(key)) });
  const ofClient = pemTexts({ ca: save(cert), key: save(key) });
  const texts = [own.cert, own.key, readCaCertificates(join(folder, 'c')), ofClient.ca!, ofClient.key!];
  expect(texts.map((text) => text.trim())).toEqual([cert, key, cert, cert, key].map((text) => text.trim()));
});

it.each([
  ['cert', 'DER', openssl('x509 -in cert -outform der')],
  ['key', 'DER', openssl('pkey -in key -outform der')],
  ['cert', 'PKCS #12', openssl('pkcs12 -export -in cert -inkey key -passout pass:x')],
  ['cert', 'PKCS #7', openssl('crl2pkcs7 -nocrl -certfile cert')],
  ['cert', 'certificate request', openssl('req -new -key key -subj /CN=a')],
  ['key', 'passphrase', openssl('pkey -in key -aes128 -passout pass:words')],
  ['key', 'passphrase', openssl('ec -in key -aes128 -passout pass:words')],
  ['key', 'public key', openssl('pkey -in key -pubout')],
  ['key', 'base64', Buffer.from(Buffer.from(key).toString('base64'))],
  ['key', 'line breaks', Buffer.from(key.replaceAll('\n', '\\n'))],
  ['cert', 'indented', Buffer.from(cert.replace(/^(?=.)/gm, '    '))],
  ['cert', 'indented', Buffer.from(cert + cert.replace(/^(?=.)/gm, '\t'))],
  ['cert', 'follows -----END', Buffer.from(cert.trim() + cert)],
  ['cert', 'not UTF-8', Buffer.from('Zo\xeb\n', 'latin1')],
  ['key', 'without a byte-order mark', unmarkedForms['UTF-16LE']!(key)],
  ['cert', 'empty', Buffer.of()],
  ['cert', 'line breaks', Buffer.from(cert.replaceAll('\n', ' '))],
])('the error for a %s that is not PEM names its actual format: %s', (part, form, content) => {
  const paths = { cert: join(folder, 'cert'), key: join(folder, 'key'), [part]: saved('other', content) };
  expect(() => readCertAndKey(paths)).toThrow(new RegExp(`other does not hold .* in PEM format: it.*${form}`));
  expect(() => contextOf({ [part === 'cert' ? 'ca' : 'key']: content })).toThrow(form);
});

it('reads a PEM file with a comment in Latin-1', () => {
  const content = Buffer.from(`# Zo\xeb\n${cert}`, 'latin1');
  for (const text of [pemTexts({ ca: content }).ca, readCaCertificates(saved('latin', content))])
    expect(text).toContain(cert.trim());
});

it('the error names a CA file that is cut short, or has other text', () => {
  expect(() => readCaCertificates(saved('cut', cert + cert.slice(0, 200)))).toThrow('it is cut short');
  expect(() => contextOf({ ca: '404 Not Found' })).toThrow('it has no certificate');
});
