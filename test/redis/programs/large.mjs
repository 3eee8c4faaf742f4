/**
 * Large requests of BullMQ and Bull, each beside a producer and a worker on the same queue:
 *
 *     large.mjs ADDRESS[,ADDRESS…] [CASE[=SIZE]…]
 *
 * Several addresses are a cluster, of which a follower is asked; one is a `redis-server`. A case without a size has its
 * full size, and all run if none is named. Each must succeed at its first call and without an election. It prints a
 * line of JSON: its time, and the longest waits of another client, in ms.
 *
 * The full sizes take minutes and leave their queues behind, so give them a cluster of their own; on a busy machine,
 * raise its `--script-timeout`. `node scripts/packages.mjs test/redis` installs the packages. For a comparison, start
 * `redis-server` with `--appendonly yes --appendfsync always --busy-reply-threshold 600000`.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Worker as Thread } from 'node:worker_threads';
import Bull from 'bull';
import { FlowProducer, Job, Queue, QueueEvents, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { addOldJobs } from './old-jobs.mjs';

const MIB = 1024 ** 2;
/** The size of each job's data or result, in the cases whose size is a sum of bytes. */
const partBytes = 100_000;
/** A worker cannot renew its locks during a large request, which takes long on a busy machine, on Redis too. */
const lockDuration = 300_000;
/** The most producer jobs that may await a reply. Without a bound, a busy machine never catches up. */
const maxAdding = 100;

const nodes = process.argv[2].split(',').map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});
const isCluster = nodes.length > 1;

async function statusOf(node) {
  const socket = connect(node);
  socket.write('STATUS\n');
  const [line] = await once(createInterface({ input: socket }), 'line');
  socket.destroy();
  return JSON.parse(line);
}

const statuses = async () => (isCluster ? Promise.all(nodes.map(statusOf)) : []);
const terms = async () => (await statuses()).map(({ term }) => term);
const connection = nodes[isCluster ? (await statuses()).findIndex(({ role }) => role === 'follower') : 0];
const redis = new Redis(connection);

const text = (bytes) => randomBytes(bytes / 2).toString('hex');
const times = (count, make) => Array.from({ length: count }, (_, at) => make(at));

/** One case's queue, with all that has to be closed after it. */
class Trial {
  #opened = [];
  errors = [];

  constructor(name) {
    this.name = `${name}-${text(8)}`;
    this.prefix = `bull:${this.name}:`;
    this.queue = this.open(new Queue(this.name, { connection }));
  }

  open(closable) {
    this.#opened.push(closable.on('error', (error) => this.errors.push(error.message)));
    return closable;
  }

  worker(processor, options) {
    const common = { connection, skipStalledCheck: true, lockDuration };
    return this.open(new Worker(this.name, processor, { ...common, ...options }));
  }

  fill(state, count, data) {
    return addOldJobs(redis, this.prefix, state, count, data);
  }

  /** Checks a sample of the jobs that `fill` made. A worker takes the first ones. */
  async expectRemoved(count) {
    const keys = times(100, (at) => `${this.prefix}old-${count - Math.floor((at * count) / 200)}`);
    assert.equal(await redis.exists(keys), 0);
  }

  /** Times `action` beside 100 new jobs a second and a worker. */
  async measure(action, { worker = this.worker(() => sleep(5)), add = () => this.queue.add('small', {}) } = {}) {
    await worker.waitUntilReady?.();
    const adding = new Set();
    const producer = setInterval(() => {
      if (adding.size >= maxAdding) return;
      const added = add().catch((error) => this.errors.push(error.message));
      adding.add(added);
      void added.then(() => adding.delete(added));
    }, 10);
    const probe = new Thread(new URL('./large-probe.mjs', import.meta.url), { workerData: connection });
    try {
      await once(probe, 'message');
      const began = performance.now();
      const result = await action();
      const ms = Math.round(performance.now() - began);
      probe.postMessage('stop');
      this.figures = { ms, ...(await once(probe, 'message'))[0] };
      return result;
    } finally {
      clearInterval(producer);
      await Promise.all([...adding, probe.terminate()]);
    }
  }

  async close() {
    for (const closable of this.#opened.reverse()) await closable.close();
  }
}

/** Resolves with the arguments of the first such event that passes the test. */
const eventOf = (emitter, name, passes) =>
  new Promise((resolve) => emitter.on(name, (...args) => passes(...args) && resolve(args)));

/** Resolves with the result of the job that has this name. Rejects if any job fails. */
const resultOf = (worker, name) =>
  Promise.race([
    eventOf(worker, 'completed', (job) => job.name === name).then(([, result]) => result),
    once(worker, 'failed').then(([, error]) => Promise.reject(error)),
  ]);

async function program(...args) {
  const main = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url));
  return (await promisify(execFile)(process.execPath, [main, ...args], { maxBuffer: 1024 * MIB })).stdout;
}

async function drain(trial, count) {
  await trial.fill('wait', count);
  await trial.measure(() => trial.queue.drain());
  await trial.expectRemoved(count);
}

async function clean(trial, count) {
  await trial.fill('completed', count);
  const removed = await trial.measure(() => trial.queue.clean(3_600_000, 0));
  assert.equal(removed.length, count);
  await trial.expectRemoved(count);
}

async function removeOnComplete(trial, count) {
  await trial.fill('completed', count);
  const worker = trial.worker(() => sleep(5));
  const late = () => trial.queue.add('late', {}, { removeOnComplete: { count: 1000 } });
  await trial.measure(() => Promise.all([resultOf(worker, 'late'), late()]), { worker });
  assert.equal(await redis.zcount(`${trial.prefix}completed`, 0, count - 1000), 0);
  await trial.expectRemoved(count - 1000);
}

async function obliterate(trial, count) {
  await trial.fill('completed', count);
  await trial.measure(() => trial.queue.obliterate({ force: true }));
  await trial.expectRemoved(count);
  // The job that was active is gone too, which its worker reports.
  await trial.close();
  trial.errors = trial.errors.filter((message) => !/^Missing (key|lock) for job/.test(message));
}

async function stalled(trial, count) {
  await trial.fill('active', count);
  const checker = trial.worker(() => {}, { autorun: false, skipStalledCheck: false });
  let left = count;
  const back = eventOf(checker, 'stalled', () => --left === 0);
  const failed = once(checker, 'error').then(([error]) => Promise.reject(error));
  await trial.measure(() => Promise.race([checker.startStalledCheckTimer().then(() => back), failed]));
  assert.ok((await trial.queue.getActiveCount()) <= 1);
}

async function flow(trial, count) {
  const flows = trial.open(new FlowProducer({ connection }));
  const children = times(count, (at) => ({ name: 'child', queueName: trial.name, data: { at } }));
  const { job } = await trial.measure(() => flows.add({ name: 'parent', queueName: trial.name, children }));
  const { processed, unprocessed } = await job.getDependenciesCount();
  assert.equal(processed + unprocessed, count);
}

async function getJobs(trial, bytes) {
  const [count, data] = [bytes / partBytes, text(partBytes)];
  await trial.fill('completed', count, JSON.stringify(data));
  const jobs = await trial.measure(() => trial.queue.getJobs(['completed']));
  assert.equal(jobs.filter((job) => job.data === data).length, count);
}

async function getChildrenValues(trial, bytes) {
  const [count, value] = [bytes / partBytes, text(partBytes)];
  const parent = await trial.queue.add('parent', {}, { delay: 3_600_000 });
  for (let at = 0; at < count; at++)
    await redis.hset(`${trial.prefix}${parent.id}:processed`, `${trial.prefix}child-${at}`, JSON.stringify(value));
  const values = await trial.measure(() => parent.getChildrenValues());
  assert.equal(Object.values(values).filter((one) => one === value).length, count);
}

async function queueEvents(trial, bytes) {
  const value = text(partBytes);
  let left = bytes / partBytes;
  const fields = (at) => ['event', 'completed', 'jobId', `old-${at}`, 'returnvalue', JSON.stringify(value)];
  for (let at = 0; at < left; at++) await redis.xadd(`${trial.prefix}events`, '*', ...fields(at));
  const events = trial.open(new QueueEvents(trial.name, { connection, lastEventId: '0', autorun: false }));
  const heard = eventOf(events, 'completed', ({ returnvalue }) => returnvalue === value && --left === 0);
  const failed = once(events, 'error').then(([error]) => Promise.reject(error));
  await trial.measure(() => Promise.race([heard, failed, events.run()]));
}

async function largeJob(trial, bytes) {
  const [data, result] = [text(bytes), text(bytes)];
  const worker = trial.worker(async (job) => (job.data === data ? result : sleep(5)));
  const both = () => Promise.all([trial.queue.add('large', data), resultOf(worker, 'large')]);
  const [{ id }] = await trial.measure(both, { worker });
  const job = await Job.fromId(trial.queue, id);
  assert.ok(job.data === data && job.returnvalue === result && job.attemptsMade === 1);
}

async function addBulk(trial, count) {
  const queue = trial.open(new Bull(`${trial.name}-bull`, { redis: connection, settings: { lockDuration } }));
  void queue.process(() => sleep(5));
  const bulk = times(count, (at) => ({ data: { at } }));
  const jobs = await trial.measure(() => queue.addBulk(bulk), { worker: queue, add: () => queue.add({}) });
  assert.equal(new Set(jobs.map(({ id }) => Number(id)).filter(Number.isInteger)).size, count);
  assert.deepEqual((await queue.getJob(jobs.at(-1).id)).data, { at: count - 1 });
}

async function string(trial, bytes) {
  const [key, value] = [`${trial.name}:string`, randomBytes(bytes)];
  assert.ok(value.equals(await trial.measure(() => redis.set(key, value).then(() => redis.getBuffer(key)))));
  await redis.del(key);
}

/** Saves and verifies a backup, then moves a string out and in again. */
async function backup(trial, bytes) {
  const [key, value] = [`${trial.name}:string`, randomBytes(bytes)];
  const folder = await mkdtemp(join(tmpdir(), 'distributed-large-'));
  const [saved, exported] = [join(folder, 'backup'), join(folder, 'keys.jsonl')];
  const at = ['--at', `${connection.host}:${connection.port}`];
  await redis.set(key, value);
  const steps = async () => {
    await program('backup', 'save', saved, ...at);
    await program('backup', 'verify', saved);
    await writeFile(exported, await program('export', key, ...at));
    await redis.del(key);
    await program('import', exported, ...at);
  };
  await trial.measure(steps).finally(() => rm(folder, { recursive: true }));
  assert.ok(value.equals(await redis.getBuffer(key)));
  await redis.del(key);
}

/** Each with its full size: jobs, or bytes. */
const cases = new Map([
  [string, 64 * MIB],
  ...(isCluster ? [[backup, 64 * MIB]] : []),
  [largeJob, 32 * MIB],
  [getJobs, 100e6],
  [getChildrenValues, 100e6],
  [queueEvents, 100e6],
  [flow, 20_000],
  [addBulk, 50_000],
  [stalled, 20_000],
  [drain, 300_000],
  [clean, 300_000],
  [removeOnComplete, 300_000],
  [obliterate, 300_000],
]);

const named = process.argv.slice(3);
for (const word of named.length > 0 ? named : Array.from(cases.keys(), ({ name }) => name)) {
  const [name, given] = word.split('=');
  const [run, fullSize] = [...cases].find(([one]) => one.name === name) ?? assert.fail(`there is no case ${name}`);
  const [trial, size, before] = [new Trial(name), Number(given ?? fullSize), await terms()];
  await run(trial, size);
  await trial.close();
  console.log(JSON.stringify({ name, size, ...trial.figures }));
  assert.deepEqual({ errors: trial.errors, terms: await terms() }, { errors: [], terms: before });
}
redis.disconnect();
