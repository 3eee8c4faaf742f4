/** Requests to the port for commands over HTTP. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import http, { type IncomingMessage } from 'node:http';
import https, { type RequestOptions } from 'node:https';
import { text } from 'node:stream/consumers';
import { expect } from 'vitest';

export const bearer = (token: string) => ({ headers: { authorization: `Bearer ${token}` } });
export const newSecret = (): string => randomBytes(32).toString('hex');
export const failure = (status: number, error: RegExp) => ({ status, body: { error: expect.stringMatching(error) } });
export const result = (value: unknown) => ({ status: 200, body: { result: value } });

/** An array is sent as JSON. */
export async function open(url: string, body?: unknown, options: RequestOptions = {}): Promise<IncomingMessage> {
  const headers = { ...bearer('test').headers, ...options.headers };
  const request = (url.startsWith('https') ? https : http).request(url, { method: 'POST', ...options, headers });
  request.on('error', () => {}).end(Array.isArray(body) ? JSON.stringify(body) : body);
  return (await once(request, 'response'))[0];
}

export async function call(...request: Parameters<typeof open>) {
  const response = await open(...request);
  return { status: response.statusCode, body: JSON.parse(await text(response)) };
}
