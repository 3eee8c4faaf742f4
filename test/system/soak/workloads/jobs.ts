/** BullMQ. A fault may make a job run twice, but the queue's stream of events must show one end for it. */
import { ioredisOptions } from '../../../../src/client/client.js';
import { ioredis, load } from '../packages.js';
import { pick, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const { Queue, Worker } = load('bullmq');
  const connection = ioredisOptions(task.scene.addresses, { queue: true });
  const queue = new Queue('mail', { connection }).on('error', task.failed);
  const options = { connection, concurrency: 4, lockDuration: 8_000, stalledInterval: 3_000, maxStalledCount: 100 };
  /** For each job, the period between two faults in which it last ran. */
  const periods = new Map<string, unknown>();
  async function run({ id }: { id: string }): Promise<void> {
    const period = task.scene.required;
    task.count('runs');
    if (period) task.expect('no job runs twice outside faults', periods.get(id) !== period, id);
    periods.set(id, period);
  }
  const newWorker = () => new Worker('mail', run, options).on('error', task.failed);
  let worker = newWorker();
  // An idle worker still writes, when it looks for stalled jobs.
  const timer = setInterval(() => {
    if (task.scene.phase === 'quiet') worker.close().catch(task.failed);
    else if (worker.closing) worker = newWorker();
  }, 200);
  const redis = ioredis(task);
  const [accepted, ended] = [[] as string[], new Set<string>()];
  let cursor = '0-0';

  async function readEvents(): Promise<void> {
    for (const [id, [, event, , job]] of await redis.xrange('bull:mail:events', `(${cursor}`, '+')) {
      cursor = id;
      if (event !== 'completed') continue;
      task.expect('no job ends twice', !ended.has(job), job);
      ended.add(job);
    }
  }

  task.every(100, async (n) => {
    const jobId = `job-${n}`;
    await queue.add('send', { n }, { jobId, delay: pick([0, 0, 500]), attempts: 100, removeOnComplete: 1_000 });
    accepted.push(jobId);
    task.count('accepted');
  });
  task.every(2_000, readEvents);
  return {
    check: () =>
      task.eventually('every accepted job ends', () => readEvents().then(() => accepted.every((id) => ended.has(id)))),
    stop() {
      clearInterval(timer);
      return Promise.all([worker.close(), queue.close(), redis.disconnect()]);
    },
  };
};
