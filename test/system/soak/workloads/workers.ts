/** `work` in two clients, with quick jobs, jobs that outlast their claim, and jobs that always fail. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type Db, type Job } from '../../../../src/client/client.js';
import { type Task, timeoutMs, type Workload } from '../task.js';

const claimAfterMs = 4_000;
const deadLetter = { key: 'work/dead', maxDeliveries: 3 };
const options = { group: 'workers', concurrency: 2, claimAfterMs, deadLetter, delete: true, onError: () => {} };

/** `starts` counts the deliveries of each job to any loop. */
async function handle(task: Task, starts: Map<string, number>, entry: Job<string>): Promise<void> {
  const [job, { deliveries }, { required }] = [entry.fields.job!, entry, task.scene];
  const count = (starts.get(job) ?? 0) + 1;
  starts.set(job, count);
  task.expect('no job exceeds maxDeliveries', Math.max(count, deliveries) <= deadLetter.maxDeliveries, job);
  if (job.startsWith('failing')) throw new Error('a job that always fails');
  if (job.startsWith('slow')) {
    await sleep(1.75 * claimAfterMs);
    if (required && required === task.scene.required)
      task.expect('without a fault, a renewed job is not repeated', starts.get(job) === count, job);
  }
  await task.attempt(() => entry.commit((tx) => tx.rpush('work/done', [job])));
}

async function check(task: Task, db: Db, added: readonly string[]): Promise<void> {
  const length = (key: string) => db.command<number>('XLEN', key);
  const isDrained = async () => (await length('work/jobs')) === (await length(deadLetter.key));
  await task.eventually('only the originals of dead letters stay', isDrained);
  const letters = await db.command<[string, string[]][]>('XRANGE', deadLetter.key, '-', '+');
  const dead = letters.map(([, fields]) => fields[fields.indexOf('job') + 1]!);
  const done = await db.lrange('work/done');
  const ended = new Set([...done, ...dead]);
  task.count('dead letters', dead.length);
  task.expect('no job is done or moved twice, or both', ended.size === done.length + dead.length, ended.size);
  for (const job of added) task.expect('each job is done or a dead letter', ended.has(job), job);
}

export const start: Workload = async (task) => {
  const clients = [1, 2].map(() => connect(task.scene.addresses, { timeoutMs }));
  const [added, starts] = [[] as string[], new Map<string, number>()];
  for (const db of clients)
    task.worker((signal) => {
      const worker = db.work('work/jobs', options, (job) => handle(task, starts, job));
      signal.addEventListener('abort', () => void worker.close().catch(() => {}));
      return worker.closed;
    });
  for (const [kind, pauseMs] of Object.entries({ quick: 500, slow: 6_000, failing: 6_000 }))
    task.every(pauseMs, async (n) => {
      await clients[0]!.xadd('work/jobs', { job: `${kind}-${n}` });
      added.push(`${kind}-${n}`);
    });
  return { check: () => check(task, clients[0]!, added), stop: () => Promise.all(clients.map((db) => db.close())) };
};
