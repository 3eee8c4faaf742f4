/**
 * Long scripts of BullMQ on a queue without a worker: `long-scripts.mjs PORT…`. Each line of the input is a step with
 * the port to ask and a size, such as `clean 8080 2000`, and gets a line of JSON. A failed check ends the program.
 */
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue } from 'bullmq';
import { Redis } from 'ioredis';
import { addOldJobs } from './old-jobs.mjs';

const name = 'backlog';
const prefix = `bull:${name}:`;
const ignore = () => {};

/** A client waits while its node is down, and then sends its commands again. */
function clientOf(port) {
  const options = { host: '127.0.0.1', port: Number(port), maxRetriesPerRequest: null, retryStrategy: () => 100 };
  const redis = new Redis(options).on('error', ignore);
  const control = new Redis(options).on('error', ignore);
  return { redis, control, queue: new Queue(name, { connection: redis }).on('error', ignore) };
}

const clients = new Map(process.argv.slice(2).map((port) => [port, clientOf(port)]));

/** Contention, a change of leader, or the fixed time limits of release 0.3, which a busy machine reaches. */
const transient =
  /^(TRYAGAIN|CLUSTERDOWN|UNKNOWN) |took more than (5000 ms|\d+ ms in all of its runs); nothing was done/;

/** Repeats an action after transient errors. */
async function surely(action, onError = ignore) {
  for (; ; await sleep(50)) {
    try {
      return await action();
    } catch (error) {
      if (!transient.test(error.message)) throw error;
      onError();
    }
  }
}

/** The ids of the acknowledged jobs that no script may remove. */
const recent = [];

async function addRecent({ queue }) {
  const jobId = `recent-${recent.length}`;
  await surely(() => queue.add('recent', {}, { jobId }));
  recent.push(jobId);
}

const oldJobsLeft = ({ redis }, count) =>
  surely(() => redis.exists(Array.from({ length: count }, (_, at) => `${prefix}old-${at + 1}`)));

/**
 * Whether `SCRIPT KILL` ends the action, which shows that its script runs on a thread. A released node shows that in no
 * other way.
 */
async function canBeKilled({ control }, action) {
  let outcome;
  void action().then(
    () => (outcome = 'done'),
    ({ message }) => (outcome = message),
  );
  while (outcome === undefined) await Promise.all([control.script('KILL').catch(ignore), sleep(10)]);
  return outcome.includes('ended by SCRIPT KILL');
}

const steps = {
  /**
   * Removes old jobs from the list to which a client of another node adds. Below data version 8 the script may conflict
   * each time, so that client stops at the first error.
   */
  async clean(client, count) {
    const other = [...clients.values()].findLast((one) => one !== client);
    await surely(() => addOldJobs(client.redis, prefix, 'wait', count));
    const clean = () => client.queue.clean(3_600_000, 0, 'wait');
    const isLong = await canBeKilled(client, clean);
    let isAdding = true;
    const stopAdding = () => (isAdding = false);
    const add = async () => {
      for (; isAdding; await sleep(50)) await addRecent(other);
    };
    await Promise.all([surely(clean, stopAdding).then(stopAdding), add()]);
    assert.equal(await oldJobsLeft(other, count), 0);
    assert.deepEqual(await surely(() => other.redis.lrange(`${prefix}wait`, 0, -1)), recent.toReversed());
    return { isLong };
  },

  /** Must succeed on the first call. It also removes the recent jobs. */
  async drain(client, count) {
    await addOldJobs(client.redis, prefix, 'wait', count);
    await client.queue.drain();
    recent.length = 0;
    return { left: await oldJobsLeft(client, count) };
  },

  /** Adds a job with this many bytes of data, and reads it back. */
  async add({ queue }, bytes) {
    const data = 'x'.repeat(bytes);
    const { id } = await queue.add('large', data, { delay: 3_600_000 });
    return { isStored: (await queue.getJob(id)).data === data };
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [step, port, size] = line.split(' ');
  console.log(JSON.stringify(await steps[step](clients.get(port), Number(size))));
}
process.exit(0);
