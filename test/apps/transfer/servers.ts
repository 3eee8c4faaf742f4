/** A real Redis and a real node for the tests of one file. Both are empty when a test begins. */

import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach } from 'vitest';
import { Redis } from '../../../src/apps/transfer/redis.js';
import { Failure, type RespValue } from '../../../src/shared/protocol/resp-client.js';
import { spawnRedis } from '../../redis/redis-server.js';
import { freePort, NodePlace, removeDirectory, runProgram, temporaryDirectory } from '../../support/cluster.js';

/** Sends command lines, and resolves with the last reply. Arguments are bytes as Latin-1 text. */
export type Send = (...lines: string[]) => Promise<RespValue>;

export async function send(port: number, lines: readonly string[]): Promise<RespValue> {
  const server = await Redis.open({ host: '127.0.0.1', port });
  const replies = await server.ask(lines.map((line) => line.split(' '))).finally(() => server.close());
  for (const reply of replies) if (reply instanceof Failure) throw new Error(reply.text);
  return replies.at(-1)!;
}

/** Resolves with the function that stops it. */
export async function startRedis(port: number, folder: string, ...args: string[]): Promise<() => void> {
  return (await spawnRedis(port, folder, args)).stop;
}

export async function useServers() {
  const folder = temporaryDirectory();
  const node = new NodePlace({ id: 1, port: await freePort(), directory: join(folder, 'node') });
  const port = await freePort();
  const redis: Send = (...lines) => send(port, lines);
  const own: Send = (...lines) => send(node.port, lines);
  let stop = (): void => {};
  beforeAll(async () => {
    [stop] = await Promise.all([startRedis(port, folder), node.start()]);
  });
  beforeEach(async () => void (await Promise.all([redis('FLUSHALL'), own('FLUSHALL')])));
  afterAll(async () => {
    stop();
    await node.kill();
    removeDirectory(folder);
  });
  const run = (...args: string[]) => runProgram([...args, '--at', node.address]);
  return { folder, node, port, url: `redis://127.0.0.1:${port}`, redis, own, run };
}

export const numbers = (count: number, word = (n: number): string => `${n}`): string =>
  Array.from({ length: count }, (_, i) => word(i)).join(' ');
