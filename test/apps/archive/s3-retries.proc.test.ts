/**
 * How long the storage on S3 repeats a request, and how it gets new keys. Pauses advance a simulated clock. That mock
 * needs a process of its own, because unit tests share their modules.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Permanent } from '../../../src/apps/archive/errors.js';
import { REJECTION_MS } from '../../../src/apps/archive/s3/bucket.js';
import { RETRY_PERIOD_MS } from '../../../src/apps/archive/s3/retries.js';
import { openS3 } from '../../../src/apps/archive/s3/s3.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { type Answer, error, reply, serving } from './s3-mock.js';
import { bytesOf } from './storage-contract.js';

const clock = vi.hoisted(() => ({ ms: 0 }));
vi.mock('node:timers/promises', () => ({
  setTimeout: async (ms: number) => {
    clock.ms += ms;
  },
}));
beforeEach(() => {
  clock.ms = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => clock.ms);
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

const slowDown = reply(503, error('SlowDown'));
const hangUp: Answer = (response) => void response.destroy();
const repeated = (answer: Answer): Answer[] => Array(100).fill(answer);

describe('a request', () => {
  it.each([
    ['SlowDown', slowDown],
    ['broken connections', hangUp],
  ])('retries through a minute of %s, with one warning', async (_, fault) => {
    const answer: Answer = (...args) => (clock.ms < 60_000 ? fault : reply(200, 'content'))(...args);
    const { env } = await serving(reply(200), ...repeated(answer));
    const warn = vi.fn();
    const storage = await openS3('s3://b', env, { warn });
    await storage.delete('first');
    expect(`${await bytesOf(storage.get('k'))}`).toBe('content');
    expect(warn).toHaveBeenCalledOnce();
  });

  it('fails after two minutes', async () => {
    const { storage } = await serving(...repeated(slowDown));
    await expect(storage.put('k', [])).rejects.toThrow('(SlowDown)');
    expect(clock.ms).toBeGreaterThanOrEqual(RETRY_PERIOD_MS);
    expect(clock.ms).toBeLessThan(RETRY_PERIOD_MS + 15_000);
  });

  it('fails soon if the server has never answered', async () => {
    const { storage, requests } = await serving(...repeated(hangUp));
    await expect(storage.delete('k')).rejects.toThrow('127.0.0.1');
    expect(requests).toHaveLength(4);
  });

  it('fails soon if the program is stopping', async () => {
    const { env, requests } = await serving(...repeated(slowDown));
    const storage = await openS3('s3://b', env, { stopping: AbortSignal.abort() });
    await expect(storage.put('k', [])).rejects.toThrow('(SlowDown)');
    expect(requests).toHaveLength(4);
  });
});

describe('rejected credentials', () => {
  it.each([
    [400, 'ExpiredToken'],
    [403, 'InvalidAccessKeyId'],
    [403, 'AccessDenied'],
  ])('credentials from a file are reloaded after the response %i %s', async (status, code) => {
    const folder = temporaryDirectory();
    onTestFinished(() => removeDirectory(folder));
    for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined);
    vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true');
    vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', join(folder, 'credentials'));
    vi.stubEnv('AWS_CONFIG_FILE', join(folder, 'none'));
    const save = (text: string) => writeFileSync(join(folder, 'credentials'), `\ufeff[default]\r\n${text}`);
    const saveKey = (id: string) => save(`aws_access_key_id = ${id}\r\naws_secret_access_key = dummy\r\n`);
    let valid = 'first';
    const answer: Answer = (response, request) =>
      (request.headers.authorization!.includes(`=${valid}/`) ? reply(200) : reply(status, error(code)))(
        response,
        request,
      );
    const { env } = await serving(...repeated(answer));
    saveKey('first');
    const storage = await openS3('s3://b', { AWS_ENDPOINT_URL: env.AWS_ENDPOINT_URL });
    await storage.put('k', []);
    valid = 'second';
    await expect(storage.put('k', [])).rejects.toThrow(code);
    save('aws_acc');
    await expect(storage.put('k', [])).rejects.toThrow(code);
    saveKey('second');
    await Promise.all([storage.put('k', []), bytesOf(storage.get('k'))]);
  });

  it('credentials from the environment cause a permanent error after a minute of rejections', async () => {
    const expired = reply(400, error('ExpiredToken'));
    const { storage } = await serving(expired, reply(200), expired, reply(403, error('AccessDenied')), expired);
    const outcomes: unknown[] = [];
    for (let i = 0; i < 5; i++, clock.ms += REJECTION_MS)
      outcomes.push(await storage.put('k', []).catch((failure) => failure instanceof Permanent));
    expect(outcomes).toEqual([false, undefined, false, false, true]);
  });
});
