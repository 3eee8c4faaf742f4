/** The packages of test/redis, connected as the manual advises. */
import { createRequire } from 'node:module';
import { ioredisOptions } from '../../../src/client/client.js';
import type { Task } from './task.js';

export const load = createRequire(new URL('../../redis/package.json', import.meta.url));

/** By default a client that follows the leader, and sends nothing twice. */
export function ioredis(task: Task, options: object = ioredisOptions(task.scene.addresses)) {
  const { Redis } = load('ioredis');
  return new Redis(options).on('error', task.failed);
}

/** A client of one node, which fails commands while it is disconnected. */
export function ioredisAt(task: Task, { port }: { port: number }, retryStrategy = (): number | null => 200) {
  return ioredis(task, { host: '127.0.0.1', port, retryStrategy, maxRetriesPerRequest: 0 });
}

/** For work that depends on the state of its connection. */
export const neverReconnect = () => null;
