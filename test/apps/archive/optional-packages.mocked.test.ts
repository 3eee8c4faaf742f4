/** Without its optional packages, the archive fails and says what to install. */
import { expect, it, vi } from 'vitest';
import { seal } from '../../../src/apps/archive/codec.js';
import { credentialSource } from '../../../src/apps/archive/s3/credentials.js';

vi.mock('age-encryption', () => Promise.reject(new Error('absent')));
vi.mock('@aws-sdk/credential-provider-node', () => Promise.reject(new Error('absent')));

it('fails before any output if the encryption package is missing', async () => {
  await expect(seal([Buffer.from('secret')], { recipients: ['age1'] }).next()).rejects.toThrow('age-encryption');
});

it('requires credentials in the environment if the AWS SDK is missing', async () => {
  await expect(credentialSource({})).rejects.toThrow(/set AWS_ACCESS_KEY_ID.*npm install @aws-sdk/);
});
