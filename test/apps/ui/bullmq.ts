/** The real BullMQ, from the packages of test/redis. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { assertPackages } from '../../support/packages.js';
import { root } from '../../support/sources.js';

interface Queue {
  addBulk(jobs: readonly { name: string; data?: object; opts: object }[]): Promise<unknown>;
  promoteJobs(): Promise<void>;
  pause(): Promise<void>;
  obliterate(options: { force: boolean }): Promise<void>;
  close(): Promise<void>;
}

interface Worker {
  getNextJob(token: string): Promise<Record<'moveToCompleted' | 'moveToFailed', (...args: unknown[]) => Promise<void>>>;
  close(force: boolean): Promise<void>;
}

let library: { Queue: new (...args: unknown[]) => Queue; Worker: new (...args: unknown[]) => Worker } | undefined;

/** A queue with a job for each of these options. It closes with the test. */
export async function queueWith(
  address: string,
  name: string,
  jobs: readonly object[],
  { prefix = 'bull', db = 0 } = {},
) {
  if (!library) assertPackages('test/redis');
  library ??= createRequire(join(root, 'test/redis/package.json'))('bullmq');
  const [host, port] = address.split(':');
  const options = { prefix, connection: { host, port: Number(port), db } };
  const queue = new library!.Queue(name, options);
  onTestFinished(() => queue.close());
  for (let at = 0; at < jobs.length; at += 500)
    await queue.addBulk(jobs.slice(at, at + 500).map((opts) => ({ name: 'job', opts })));
  const worker = (): Worker => {
    const opened = new library!.Worker(name, null, options);
    onTestFinished(() => opened.close(true));
    return opened;
  };
  return { queue, worker };
}
