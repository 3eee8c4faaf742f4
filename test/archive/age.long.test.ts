/** The programs `age` and `gunzip` alone read what the archive writes, and the other way round. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { seal, unseal } from '../../src/archive/codec.js';
import { readIdentities } from '../../src/archive/encryption.js';
import { removeFolder, temporaryFolder } from '../support/cluster.js';
import { bytesOf } from './storage-contract.js';

const folder = temporaryFolder();
afterAll(() => removeFolder(folder));
const run = (script: string, input?: Buffer): Buffer =>
  execFileSync('bash', ['-eo', 'pipefail', '-c', script], { cwd: folder, input, stdio: 'pipe' });
const recipients = ['first', 'second'].map((key) => `${run(`age-keygen -o ${key}; age-keygen -y ${key}`)}`.trim());
const plain = randomBytes(300_000);

it('age and gunzip read an object, with the key of any recipient', async () => {
  const sealed = await bytesOf(seal([plain], { recipients }));
  for (const key of ['first', 'second']) expect(run(`age -d -i ${key} | gunzip`, sealed).equals(plain)).toBe(true);
});

it('reads what gzip and age have written', async () => {
  const sealed = run(`gzip | age -r ${recipients[0]}`, plain);
  const identities = readIdentities(join(folder, 'first'));
  expect((await bytesOf(unseal([sealed], 'it', { identities }))).equals(plain)).toBe(true);
});
