/** Test servers that stop with their test, and connections to them. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { Client } from '../../src/client/client.js';
import { startTestServer, type TestServer } from '../../src/test-server/test-server.js';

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

/** What redis-cli prints for a command. */
export const redis = async ({ url }: { readonly url: string }, ...args: readonly string[]): Promise<string> =>
  (await run('redis-cli', ['-u', url, ...args])).stdout.trim();
