/** The storage on S3, against a server that fails as the test says. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { openS3, PART_BYTES } from '../../../src/apps/archive/s3/s3.js';
import { bucketUrl } from '../../../src/apps/archive/s3/settings.js';
import { type Answer, error, reply, serving } from './s3-mock.js';
import { all, bytesOf } from './storage-contract.js';

it('retries a request only after a transient failure', async () => {
  const hangUp: Answer = (response) => void response.destroy();
  const { storage, requests } = await serving(reply(503), hangUp, reply(200), reply(403, error('AccessDenied')));
  await storage.put('k', [Buffer.from('x')]);
  await expect(storage.delete('k')).rejects.toThrow('cannot delete s3://b/p/k: It "fails" (AccessDenied)');
  expect(requests).toEqual(['PUT /b/p/k', 'PUT /b/p/k', 'PUT /b/p/k', 'DELETE /b/p/k']);
});

it('continues a download where its connection broke', async () => {
  const { storage } = await serving(
    (response) => void response.writeHead(200, { 'content-length': 6 }).write('abc', () => response.socket!.end()),
    (response, { headers }) => {
      const from = Number(/\d+/.exec(headers.range ?? '0')![0]);
      response.writeHead(from > 0 ? 206 : 200).end('abcdef'.slice(from));
    },
  );
  expect(`${await bytesOf(storage.get('k'))}`).toBe('abcdef');
});

it('aborts a multipart upload whose completion returns an error with status 200', async () => {
  const part = reply(200, '', { etag: '"1"' });
  const { storage, requests } = await serving(reply(200, '<UploadId>u</UploadId>'), part, part, reply(200, error('X')));
  await expect(storage.put('k', [Buffer.alloc(PART_BYTES + 1)])).rejects.toThrow(/^cannot write s3:\/\/b\/p\/k: .*X/);
  expect(requests.slice(3)).toEqual(['POST /b/p/k?uploadId=u', 'DELETE /b/p/k?uploadId=u']);
});

it('suggests the right region after a redirect, and does not mistake a web page for an empty bucket', async () => {
  const { storage } = await serving(reply(301, '', { 'x-amz-bucket-region': 'eu-west-1' }), reply(200, '<html>'));
  await expect(all(storage.list(''))).rejects.toThrow('set AWS_REGION=eu-west-1');
  await expect(all(storage.list(''))).rejects.toThrow('does not answer as S3 does');
});

it('refuses an invalid S3 URL without printing it', async () => {
  const { env } = await serving();
  for (const location of ['s3://', 's3://id:hidden@b/p', 's3://b/../hidden'])
    await expect(openS3(location, env)).rejects.toThrow(/^name a bucket as (?!.*hidden)/);
});

it('builds the URL of a bucket', () => {
  expect(bucketUrl('b', { AWS_REGION: 'eu-west-1' })).toBe('https://b.s3.eu-west-1.amazonaws.com/');
  expect(bucketUrl('a.b', {})).toBe('https://s3.us-east-1.amazonaws.com/a.b/');
  expect(() => bucketUrl('b', { AWS_ENDPOINT_URL: 'localhost:9000' })).toThrow('must be like https://HOST');
});

it('yields each page of a listing before it asks for the next', async () => {
  const page = (key: string, more: string) =>
    reply(200, `<ListBucketResult><Contents><Key>p/${key}</Key><Size>1</Size></Contents>${more}</ListBucketResult>`);
  const more = '<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>';
  const { storage, requests } = await serving(page('b', more), page('a', ''));
  const seen: string[] = [];
  for await (const { key } of storage.list('')) seen.push(`${key} after ${requests.length}`);
  expect(seen).toEqual(['b after 1', 'a after 2']);
});

it.each([
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY',
  'AWS_SESSION_TOKEN',
  'AWS_REGION',
  'AWS_DEFAULT_REGION',
  'AWS_ENDPOINT_URL',
] as const)('trims whitespace from %s, and does not print a rejected value', async (name) => {
  const signed: string[] = [];
  const note: Answer = (response, { headers }) => {
    signed.push(`${headers.authorization} ${headers['x-amz-security-token']}`);
    response.end();
  };
  const { env } = await serving(note, note);
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const value = name === 'AWS_ENDPOINT_URL' ? env[name] : 'hidden';
  for (const given of [value, `\ufeff${value} \r\n`])
    await (await openS3('s3://b', { ...env, [name]: given })).delete('k');
  expect(signed[1]).toBe(signed[0]);
  if (name !== 'AWS_SECRET_ACCESS_KEY')
    await expect(openS3('s3://b', { ...env, [name]: `${value}\nhidden` })).rejects.toThrow(
      new RegExp(`^${name} (?!.*hidden)`, 's'),
    );
});
