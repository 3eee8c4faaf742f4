/** The storage on S3, against a real server. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { PART_BYTES } from '../../../src/apps/archive/s3/s3.js';
import { openStorage } from '../../../src/apps/archive/storage.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { startS3 } from './s3-server.js';
import { all, storageContract } from './storage-contract.js';

const folder = temporaryDirectory();
const manyKeys = Array.from({ length: 1_100 }, (_, at) => `${10_000 + at}`);
let server: Awaited<ReturnType<typeof startS3>>;
let cases = 0;

beforeAll(async () => {
  for (const prefix of ['many', 'many-more']) mkdirSync(join(folder, 'bucket', prefix), { recursive: true });
  for (const key of manyKeys) writeFileSync(join(folder, 'bucket/many', key), '');
  writeFileSync(join(folder, 'bucket/many-more/1'), '');
  server = await startS3(folder);
}, 90_000);

beforeEach(() => {
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined);
  for (const [name, value] of Object.entries(server.env)) vi.stubEnv(name, value);
});

afterAll(async () => {
  vi.unstubAllEnvs();
  await server?.stop();
  removeDirectory(folder);
});

const keysIn = async (location: string) => (await all((await openStorage(location)).list(''))).map(({ key }) => key);

describe('a bucket', () => {
  storageContract(() => openStorage(`s3://bucket/case ${cases++}/`), 2 * PART_BYTES + 5);

  it('lists objects across several pages, excluding neighbouring prefixes', async () => {
    expect(await keysIn('s3://bucket/many')).toEqual(manyKeys);
  });

  it('a missing bucket or a wrong secret key gives a clear error', async () => {
    await expect(keysIn('s3://absent/prod')).rejects.toThrow(/^cannot list s3:\/\/absent\/prod: .*NoSuchBucket/);
    vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'wrong');
    await expect(keysIn('s3://bucket/many')).rejects.toThrow('SignatureDoesNotMatch');
  });

  it('credentials are read from an AWS profile', async () => {
    const file = join(folder, 'credentials');
    writeFileSync(file, '[backup]\naws_access_key_id = dummy\naws_secret_access_key = dummy-secret\n');
    for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']) vi.stubEnv(name, undefined);
    vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', file);
    vi.stubEnv('AWS_CONFIG_FILE', join(folder, 'none'));
    vi.stubEnv('AWS_PROFILE', 'backup');
    expect(await keysIn('s3://bucket/many-more')).toEqual(['1']);
  });
});
