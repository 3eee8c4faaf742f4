/**
 * Adds and processes jobs with a package, set up as docs/guides/job-queue.md says:  queues.mjs PACKAGE ADDRESS…
 *
 * For each line of input it prints one, once a job has been added and completed since. At the end of its input it waits
 * for the remaining jobs, and prints what it has seen, as JSON.
 */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { run as evaluate } from './snippets.mjs';

const [name, ...addresses] = process.argv.slice(2);
const ports = addresses.map((address) => address.split(':')[1]);
const documented = (variable, options) => evaluate('docs/guides/job-queue.md', variable, { ports, ...options });
const connection = await documented('connection');
/** BullMQ and Bull count an error of the command that completes a job, such as TRYAGAIN, as a failed attempt. */
const defaultJobOptions = { attempts: 100 };
const lockMs = 4_000;
/** The timeout for each step. */
const timeoutMs = 60_000;
const maxBacklog = 100;

/** How often each feature was seen to work. A resent command may cause errors, which are counted by their text. */
const seen = {};
const errors = {};
const note = (feature) => (seen[feature] = (seen[feature] ?? 0) + 1);
const noteError = ({ message }) => {
  const text = message.replace(/\d+/g, 'N').slice(0, 100);
  errors[text] = (errors[text] ?? 0) + 1;
};
const watched = (emitter) => emitter.on('error', noteError);

/** Repeats a step of the set-up after an error: a busy machine may change its leader at any time. */
const surely = (step) => step().catch((error) => sleep(100, noteError(error)).then(() => surely(step)));

/** The ids of the jobs whose processor has returned. */
const ran = new Set();
const failedOnce = new Set();

async function work(id, { kind, notBefore, children }) {
  if (kind === 'retry' && !failedOnce.has(id)) {
    failedOnce.add(id);
    throw new Error('the first attempt fails');
  }
  const isEarly = Date.now() < notBefore || children?.some((child) => !ran.has(child));
  note(isEarly ? 'too early' : kind);
  ran.add(id);
}

/** A processor that never returns, and a promise that it has begun. */
function hanging() {
  let began;
  const hasBegun = new Promise((resolve) => (began = resolve));
  return { hasBegun, processor: () => new Promise(() => began()) };
}

const delayMs = 200;
const dataOf = (kind) => ({ kind, notBefore: kind === 'delay' ? Date.now() + delayMs : 0 });
const optionsOf = { delay: { delay: delayMs }, priority: { priority: 3 }, retry: { attempts: 100, backoff: 50 } };

const withReason = (state, job) => (state === 'failed' ? `failed: ${job.failedReason}` : state);

/** Each has `kinds` of jobs, `add`, which resolves with the ids that it has added, and `stateOf`. */
const packages = {
  async bullmq() {
    const { FlowProducer, Queue, QueueEvents, Worker } = await import('bullmq');
    const [jobs, limited] = ['jobs', 'limited'].map((queue) =>
      watched(new Queue(queue, { connection, defaultJobOptions })),
    );
    const flows = watched(new FlowProducer({ connection }));
    const events = watched(new QueueEvents('jobs', { connection, lastEventId: '0' }));
    events.on('completed', () => note('event')).on('stalled', () => note('stalled event'));
    const settings = { connection, lockDuration: lockMs, stalledInterval: lockMs, maxStalledCount: 100 };
    await surely(() => jobs.add('job', dataOf('stalled'), { jobId: 'abandoned' }));
    const { hasBegun, processor } = hanging();
    const crashing = watched(new Worker('jobs', processor, settings));
    await hasBegun;
    await crashing.close(true);
    const run = (job) => work(job.id, job.data);
    // Two workers stay with a node each, so `getWorkers` has to ask another node.
    const { sentinels, ...rest } = connection;
    const pinned = sentinels.slice(1).map((node) => ({ ...settings, connection: { ...node, ...rest } }));
    for (const options of [settings, ...pinned])
      await watched(new Worker('jobs', run, { ...options, concurrency: 5 })).waitUntilReady();
    watched(new Worker('limited', run, { ...settings, limiter: { max: 2, duration: 100 } }));
    while ((await jobs.getWorkers()).length !== 3) await sleep(100);
    note('workers');
    await surely(() => jobs.upsertJobScheduler('every', { every: 1_000 }, { data: dataOf('scheduler') }));
    return {
      kinds: ['plain', 'delay', 'priority', 'retry', 'limited', 'flow'],
      async add(kind, jobId) {
        const queue = kind === 'limited' ? limited : jobs;
        if (kind !== 'flow') return [(await queue.add('job', dataOf(kind), { jobId, ...optionsOf[kind] })).id];
        const ids = [`${jobId}a`, `${jobId}b`];
        const job = (id, data) => ({ name: 'job', queueName: 'jobs', data, opts: { ...defaultJobOptions, jobId: id } });
        await flows.add({
          ...job(jobId, { kind, children: ids }),
          children: ids.map((id) => job(id, dataOf('plain'))),
        });
        return [jobId, ...ids];
      },
      async stateOf(id) {
        const job = await (id.startsWith('limited') ? limited : jobs).getJob(id);
        return withReason(await job?.getState(), job);
      },
    };
  },

  async bull() {
    const { default: Bull } = await import('bull');
    const settings = { lockDuration: lockMs, lockRenewTime: lockMs / 2, stalledInterval: lockMs, maxStalledCount: 100 };
    const open = (options) => watched(new Bull('jobs', { prefix: 'old', settings, ...options }));
    const createClient = await documented('createClient');
    const jobs = open({ createClient, limiter: { max: 20, duration: 100 }, defaultJobOptions });
    // With clients of its own, which `disconnect` ends.
    const crashing = open({ redis: connection });
    jobs.on('global:completed', () => note('event'));
    await surely(() => jobs.add(dataOf('stalled'), { jobId: 'abandoned' }));
    const { hasBegun, processor } = hanging();
    crashing.process(processor).catch(noteError);
    await hasBegun;
    await crashing.disconnect();
    jobs.process(5, (job) => work(job.id, job.data)).catch(noteError);
    await surely(() => jobs.add(dataOf('scheduler'), { repeat: { every: 1_000 } }));
    return {
      kinds: ['plain', 'delay', 'priority', 'retry'],
      add: async (kind, jobId) => [(await jobs.add(dataOf(kind), { jobId, ...optionsOf[kind] })).id],
      async stateOf(id) {
        const job = await jobs.getJob(id);
        return withReason(await job?.getState(), job);
      },
    };
  },

  // Its own client knows one node. With `retry_unfulfilled_commands` it resends one command, and forgets the others.
  async 'bee-queue'() {
    const { default: Bee } = await import('bee-queue');
    const redis = await documented('redis', { ports: ports.slice(1) });
    const settings = { redis, stallInterval: lockMs, activateDelayedJobs: true, delayedDebounce: 50 };
    const [jobs, crashing] = [0, 1].map(() => watched(new Bee('jobs', { ...settings, nearTermWindow: lockMs })));
    jobs.on('job succeeded', () => note('event'));
    await surely(() => jobs.createJob(dataOf('stalled')).setId('abandoned').save());
    const { hasBegun, processor } = hanging();
    crashing.process(processor);
    await hasBegun;
    await crashing.close(1).catch(() => {});
    jobs.process(5, (job) => work(job.id, job.data));
    // With an interval of its own, a check that fails is an unhandled rejection.
    setInterval(() => jobs.checkStalledJobs().catch(noteError), lockMs);
    return {
      kinds: ['plain', 'delay', 'retry'],
      async add(kind, id) {
        const data = dataOf(kind);
        const job = jobs.createJob(data).setId(id);
        if (kind === 'retry') job.retries(100).backoff('fixed', 50);
        await (kind === 'delay' ? job.delayUntil(data.notBefore) : job).save();
        return [id];
      },
      async stateOf(id) {
        const job = await jobs.getJob(id);
        return (await job?.isInSet('succeeded')) ? 'completed' : job?.status;
      },
    };
  },
};

async function inTime(what, step) {
  const timer = setTimeout(() => {
    throw new Error(`${name} has waited too long for ${what}: ${JSON.stringify({ seen, errors })}`);
  }, timeoutMs);
  return step().finally(() => clearTimeout(timer));
}

const { kinds, add, stateOf } = await inTime('its start', packages[name]);
const acknowledged = ['abandoned'];
let isAdding = true;

async function produce() {
  for (let n = 0; isAdding; n++) {
    const kind = kinds[n % kinds.length];
    await add(kind, `${kind}-${n}`).then((ids) => acknowledged.push(...ids), noteError);
    // On a busy machine, adding is faster than working. A new job must not wait behind an ever longer queue.
    do await sleep(25);
    while (isAdding && acknowledged.filter((id) => !ran.has(id)).length > maxBacklog);
  }
}

const producing = produce();
for await (const _ of createInterface({ input: process.stdin })) {
  const before = acknowledged.length;
  await inTime('a new job', async () => {
    while (!acknowledged.slice(before + 1).some((id) => ran.has(id))) await sleep(10);
  });
  console.log('{}');
}
isAdding = false;
await producing;
let open = acknowledged.map((id) => ({ id }));
const lookUp = async ({ id }) => ({ id, hasRun: ran.has(id), state: (await stateOf(id).catch(String)) ?? 'absent' });
for (const until = Date.now() + timeoutMs; open.length > 0 && Date.now() < until; await sleep(200))
  open = (await Promise.all(open.map(lookUp))).filter(({ hasRun, state }) => !hasRun || state !== 'completed');
console.log(JSON.stringify({ acknowledged: acknowledged.length, open, seen, errors }));
process.exit(0);
