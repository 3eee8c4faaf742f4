/** The storage on S3, against a server that fails as the test says. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { bucketUrl } from '../../src/archive/s3/bucket.js';
import { openS3, PART_BYTES } from '../../src/archive/s3/s3.js';
import { all, bytesOf } from './storage-contract.js';

type Answer = (response: ServerResponse, request: IncomingMessage) => void;

const reply =
  (status: number, body = '', headers = {}): Answer =>
  (response) =>
    void response.writeHead(status, headers).end(body);
const error = (code: string): string => `<Error><Code>${code}</Code><Message>It &quot;fails&#34;.</Message></Error>`;

/** Each request gets the next answer. */
async function serving(...answers: Answer[]) {
  const requests: string[] = [];
  const server = createServer((request, response) => {
    requests.push(`${request.method} ${request.url}`);
    request.resume().on('end', () => (answers.shift() ?? reply(400))(response, request));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  const AWS_ENDPOINT_URL = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const env = { AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID: 'dummy', AWS_SECRET_ACCESS_KEY: 'dummy' };
  return { storage: await openS3('s3://b/p', env), requests, env };
}

it('repeats a request after a transient failure, and no other', async () => {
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

it('aborts an upload whose end fails with the status 200', async () => {
  const part = reply(200, '', { etag: '"1"' });
  const { storage, requests } = await serving(reply(200, '<UploadId>u</UploadId>'), part, part, reply(200, error('X')));
  await expect(storage.put('k', [Buffer.alloc(PART_BYTES + 1)])).rejects.toThrow(/^cannot write s3:\/\/b\/p\/k: .*X/);
  expect(requests.slice(3)).toEqual(['POST /b/p/k?uploadId=u', 'DELETE /b/p/k?uploadId=u']);
});

it('names the right region, and does not take a web page for an empty bucket', async () => {
  const { storage } = await serving(reply(301, '', { 'x-amz-bucket-region': 'eu-west-1' }), reply(200, '<html>'));
  await expect(all(storage.list(''))).rejects.toThrow('set AWS_REGION=eu-west-1');
  await expect(all(storage.list(''))).rejects.toThrow('does not answer as S3 does');
});

it('refuses a bad location without showing it', async () => {
  const { env } = await serving();
  for (const location of ['s3://', 's3://id:hidden@b/p', 's3://b/../hidden'])
    await expect(openS3(location, env)).rejects.toThrow(/^name a bucket as (?!.*hidden)/);
});

it('forms the address of a bucket', () => {
  expect(bucketUrl('b', { AWS_REGION: 'eu-west-1' })).toBe('https://b.s3.eu-west-1.amazonaws.com/');
  expect(bucketUrl('a.b', {})).toBe('https://s3.us-east-1.amazonaws.com/a.b/');
  expect(() => bucketUrl('b', { AWS_ENDPOINT_URL: 'localhost:9000' })).toThrow('must be like https://HOST');
});
