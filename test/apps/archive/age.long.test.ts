/** The programs `age` and `gunzip` alone read what the archive writes, and the other way round. */
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { readIdentities } from '../../../src/apps/archive/age-keys.js';
import { seal, unseal } from '../../../src/apps/archive/codec.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { bytesOf } from './storage-contract.js';

const folder = temporaryDirectory();
afterAll(() => removeDirectory(folder));
const run = (script: string, input?: Buffer): Buffer =>
  execFileSync('bash', ['-eo', 'pipefail', '-c', script], { cwd: folder, input, stdio: 'pipe' });
const recipients = ['first', 'second'].map((key) => `${run(`age-keygen -o ${key}; age-keygen -y ${key}`)}`.trim());
const plain = randomBytes(300_000);

it('the age and gunzip tools can read an archive object, with the key of any recipient', async () => {
  const sealed = await bytesOf(seal([plain], { recipients }));
  for (const key of ['first', 'second']) expect(run(`age -d -i ${key} | gunzip`, sealed).equals(plain)).toBe(true);
});

it('reads an object written by the gzip and age tools', async () => {
  const sealed = run(`gzip | age -r ${recipients[0]}`, plain);
  const identities = readIdentities(join(folder, 'first'));
  expect((await bytesOf(unseal([sealed], 'it', { identities }))).equals(plain)).toBe(true);
});

it('reads the output of age --armor, and explains the error for a file encrypted to an SSH key', async () => {
  const identities = readIdentities(join(folder, 'first'));
  const read = (script: string) => bytesOf(unseal([run(script, plain)], 'it', { identities }));
  expect((await read(`gzip | age -a -r ${recipients[0]}`)).equals(plain)).toBe(true);
  const key = Buffer.from(generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }).x!, 'base64url');
  const blob = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), key]).toString('base64');
  await expect(read(`age -r 'ssh-ed25519 ${blob}'`)).rejects.toThrow('it is encrypted with an SSH key');
});
