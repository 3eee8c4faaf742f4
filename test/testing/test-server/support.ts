/** Test servers that stop with their test, and connections to them. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { Client } from '../../../src/client/client.js';
import { startTestServer, type TestServer } from '../../../src/testing/test-server/test-server.js';
import { request } from '../../redis/fixtures.js';
import { RespConnection } from '../../redis/play.js';
import { elementsOf } from '../../redis/replies.js';

export const run = promisify(execFile);

export async function started(...options: Parameters<typeof startTestServer>): Promise<TestServer> {
  const server = await startTestServer(...options);
  onTestFinished(server.stop);
  return server;
}

export async function clientOf(address: string): Promise<Client> {
  const client = await Client.connect(address);
  onTestFinished(() => client.close());
  return client;
}

/** A reply without its RESP framing, with one line for each element. */
function textOf(reply: string): string {
  if (reply[0] === '*') return elementsOf(reply).map(textOf).join('\n');
  return reply.slice(reply[0] === '$' ? reply.indexOf('\n') + 1 : 1, -2);
}

/** Sends a command on a new connection. Unlike `redis`, it needs no other program. */
export async function ask({ url }: TestServer, ...args: readonly string[]): Promise<string> {
  const connection = new RespConnection(Number(new URL(url).port));
  connection.send(request(...args));
  return textOf(await connection.reply().finally(() => connection.close()));
}

/** What redis-cli prints for a command. */
export const redis = async ({ url }: { readonly url: string }, ...args: readonly string[]): Promise<string> =>
  (await run('redis-cli', ['-u', url, ...args])).stdout.trim();
