/** An application that works beside one slow client: a lock, a BullMQ queue, and replies of ordinary size. */
import { deepStrictEqual, ok } from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/client.js';
import { until } from '../../support/cluster.js';
import { load } from '../soak/packages.js';
import { type Ports, withClient } from './cases.js';
import { bulk, MIB, resp, TcpClient, times } from './clients.js';

/** Longer than a request may wait for slow readers, so a bystander that waits costs the slow client its connection. */
const durationMs = 16_000;
/** The worker renews a job's lock after half of this. A job whose renewal is late runs again. */
const jobLockMs = 10_000;

type StartSlow = (client: TcpClient) => Promise<unknown>;

export const slowClients: readonly (readonly [name: string, start: StartSlow])[] = [
  [
    'a reader of 30 MiB at 300 kB/s',
    (client) => {
      client.crawl(resp('LRANGE', 'list', '0', '239'));
      return until('the first bytes of the reply', 60_000, () => client.receivedBytes > 0);
    },
  ],
  [
    'a sender of 9 MiB at 300 kB/s',
    async (client) => client.crawl(`*3\r\n$9\r\nSISMEMBER\r\n$4\r\nnone\r\n$${9 * MIB}\r\n`, Buffer.alloc(MIB, 'v')),
  ],
];

async function runQueue({ tcp }: Ports, isOver: () => boolean): Promise<void> {
  const { Queue, Worker } = load('bullmq');
  const connection = { host: '127.0.0.1', port: tcp };
  const runs = new Map<string, number>();
  const errors: string[] = [];
  let [added, completed] = [0, 0];
  const queue = new Queue('bystander', { connection, defaultJobOptions: { removeOnComplete: true } });
  const work = async ({ id, name }: { id: string; name: string }): Promise<void> => {
    runs.set(id, (runs.get(id) ?? 0) + 1);
    if (name === 'slow') await sleep(1.2 * jobLockMs);
  };
  const worker = new Worker('bystander', work, {
    connection,
    concurrency: 8,
    lockDuration: jobLockMs,
    stalledInterval: 1_000,
  });
  worker.on('error', (error: Error) => errors.push(error.message)).on('completed', () => completed++);
  try {
    for (let jobs = times(2, () => ({ name: 'slow', data: '' })); !isOver(); await sleep(1_000)) {
      jobs.push(...times(added === 0 ? 300 : 10, () => ({ name: 'tiny', data: '' })));
      jobs.push(...times(6, () => ({ name: 'large', data: 'v'.repeat(200_000) })));
      added += (await queue.addBulk(jobs)).length;
      jobs = [];
      await until('the short jobs', 60_000, () => completed >= added - 2);
    }
    await until('the slow jobs', 60_000, () => completed >= added);
  } finally {
    await Promise.all([worker.close(), queue.close()]);
  }
  deepStrictEqual(
    { errors, jobs: runs.size, runs: new Set(runs.values()) },
    { errors: [], jobs: added, runs: new Set([1]) },
  );
}

async function holdLock({ tcp }: Ports, isOver: () => boolean): Promise<void> {
  const db = await connect(`127.0.0.1:${tcp}`);
  try {
    const lock = await db.lock('bystander', { ttlMs: jobLockMs });
    await until('the end', 60_000, isOver);
    ok(!lock.signal.aborted, 'the lock was lost');
    await lock.release();
  } finally {
    await db.close();
  }
}

const readOrdinary = ({ tcp }: Ports, isOver: () => boolean): Promise<void> =>
  withClient(tcp, async (client) => {
    for (; !isOver(); await sleep(500)) {
      await client.ask(resp('GET', '2MiB'), bulk(2 * MIB));
      await client.ask(resp('LRANGE', 'list', '0', '1'), resp(MIB / 8, MIB / 8));
    }
  });

/** Rejects if a bystander fails, a job runs twice, or the slow client is refused or disconnected. */
export async function besideSlowClient(ports: Ports, start: StartSlow): Promise<void> {
  const slow = new TcpClient(ports.tcp, Buffer.alloc(30_000));
  try {
    await start(slow);
    const [endsAt, receivedBytes] = [performance.now() + durationMs, slow.receivedBytes];
    const isOver = (): boolean => performance.now() > endsAt;
    await Promise.all([runQueue, holdLock, readOrdinary].map((bystander) => bystander(ports, isOver)));
    ok(!slow.isClosed && (receivedBytes > 0 || slow.receivedBytes === 0), 'the slow client has lost its request');
  } finally {
    slow.close();
  }
}
