/** Keys of age and encrypted backups are read in each form that the usual tools write, or the error names the form. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { armor, Encrypter, generateIdentity, identityToRecipient } from 'age-encryption';
import { afterAll, describe, expect, it } from 'vitest';
import { readIdentities, recipientsIn } from '../../../src/apps/archive/age-keys.js';
import { seal, unseal } from '../../../src/apps/archive/codec.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { savedForms, unmarkedForms } from '../../support/saved-forms.js';
import { bytesOf } from './storage-contract.js';

const folder = temporaryDirectory();
afterAll(() => removeDirectory(folder));
const identity = await generateIdentity();
const recipient = await identityToRecipient(identity);
const plain = randomBytes(5_000);
const armored = armor.encode(await bytesOf(seal([plain], { recipients: [recipient] })));
const read = (...pieces: Uint8Array[]) => bytesOf(unseal(pieces, 'it', { identities: [identity] }));

function identitiesIn(content: string | Buffer): string[] {
  writeFileSync(join(folder, 'key'), content);
  return readIdentities(join(folder, 'key'));
}

describe.each(Object.entries(savedForms))('in a file saved as %s', (_, save) => {
  it('an age identity can be read', () => {
    for (const text of [identity, `# public key: ${recipient}\n${identity}`, `  KEY="${identity}" `])
      expect(identitiesIn(save(`${text}\n`))).toEqual([identity]);
  });

  it('ASCII armor is read, however it is split', async () => {
    const bytes = save(armored);
    const pieces = Array.from({ length: Math.ceil(bytes.length / 7) }, (_, at) => bytes.subarray(7 * at, 7 * at + 7));
    expect([await read(bytes), await read(...pieces)]).toEqual([plain, plain]);
    await expect(read(bytes.subarray(0, -200))).rejects.toThrow(/^it is damaged or truncated/);
  });
});

it.each(
  Object.entries(unmarkedForms),
)('refuses a key and armor in %s without a byte-order mark', async (name, save) => {
  expect(() => identitiesIn(save(identity))).toThrow('without a byte-order mark');
  await expect(read(save(armored))).rejects.toThrow(`iconv -f ${name}`);
});

it.each([
  [armored, 'it is encrypted'],
  [Buffer.from(armor.decode(armored)), 'it is encrypted'],
  [`${recipient}\n`, 'only a public key'],
  ['AGE-PLUGIN-YUBIKEY-1HIDDEN\n', 'plugin'],
  ['-----BEGIN OPENSSH PRIVATE KEY-----\nHIDDEN\n', 'SSH'],
  [Buffer.from(identity).toString('base64'), 'base64'],
  [`# ${identity}\n`, 'no line begins'],
])('the error describes the format of unusable identity file %#', (content, form) => {
  expect(() => identitiesIn(content)).toThrow(new RegExp(`^(?!.*(HIDDEN|KEY-1)).*${form}`));
});

it('parses recipients from a file, and rejects an empty file instead of skipping encryption', () => {
  const values = [`\ufeff${recipient}\r`, `# ops\r\n${recipient}\r\n\r\n ${recipient}`, `Public key: ${recipient}`];
  expect(recipientsIn(values)).toEqual(Array(4).fill(recipient));
  expect(() => recipientsIn(['# none\n'])).toThrow('is empty');
  expect(() => recipientsIn(['ssh-ed25519 AAAA'])).toThrow('SSH key');
  expect(() => recipientsIn(['age1yubikey1qqq'])).toThrow('plugin');
});

it("explains the error for a passphrase-encrypted file or another tool's format", async () => {
  const encrypter = new Encrypter();
  encrypter.setPassphrase('words');
  encrypter.setScryptWorkFactor(2);
  await expect(read(await encrypter.encrypt(plain))).rejects.toThrow('encrypted with a passphrase');
  await expect(read(Buffer.from('28b52ffd00', 'hex'))).rejects.toThrow('zstd -dc');
  await expect(read(Buffer.from('Salted__12345678'))).rejects.toThrow('OpenSSL');
  await expect(read(Buffer.from('8c0d0409', 'hex'))).rejects.toThrow('gpg -d');
  await expect(read(Buffer.from('\ufeffDISTRIBUTED\r\n', 'utf16le'))).rejects.toThrow('PowerShell');
});
