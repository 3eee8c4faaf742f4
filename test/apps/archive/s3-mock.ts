/** A server on loopback that answers the requests for S3 as a test says. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { onTestFinished } from 'vitest';
import { openS3 } from '../../../src/apps/archive/s3/s3.js';

export type Answer = (response: ServerResponse, request: IncomingMessage) => void;

export const reply =
  (status: number, body = '', headers = {}): Answer =>
  (response) =>
    void response.writeHead(status, headers).end(body);
export const error = (code: string): string =>
  `<Error><Code>${code}</Code><Message>It &quot;fails&#34;.</Message></Error>`;

/** Each request gets the next answer. */
export async function serving(...answers: Answer[]) {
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
