/**
 * Runs the documented connections in JavaScript (snippets.mjs): `node documented.mjs FAULT GROUP PORT…`. The first port
 * is that of the node that is going to be `killed` or `frozen`. GROUP is `redis`, `redis-5` or `others`. With CA and
 * PASSWORD in the environment, it runs the connections with TLS instead.
 * Each line of the input names a step, and gets a line of JSON.
 *
 * The failing node is the `first` address of a snippet, which clients ask first. Clients that stay with their first
 * address, or listen only to that one, also run with the failing node as the `last`.
 */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { files, read, run, snippet, statementsOf } from './snippets.mjs';

// The sentinel client of node-redis 5 logs errors. Standard output is for the answers.
const answer = console.log;
console.log = console.error;

const [fault, group, ...ports] = process.argv.slice(2);
const { CA: ca, PASSWORD: password } = process.env;
const timeoutMs = 120_000;
const ignore = () => {};

// A probe uses what `make` returns. Its `write` adds one to its `count`, if it has one. `hasSeen` says whether an idle
// subscriber or worker has got the mark of a write.

async function counter(make, key) {
  const client = await make();
  return {
    write: () => (client.increment ? client.increment(key) : client.incr(key)),
    count: () => client.get(key),
  };
}

/** The subscriber is a client of its own, because a command that fails would make it look for the leader. */
async function counterAndSubscriber(make, key, version) {
  const [client, subscriber] = [await make(), await make()];
  // Only `createIoredis` lets a subscriber resend its subscription by itself (resubscribe.mjs).
  if (version === 'ioredis-5' && !subscriber.isCluster && !subscriber.options.sentinels)
    Object.assign(subscriber.options, await run('docs/reference/redis.md', 'resend', { ports }));
  let heard;
  const hear = (text) => (heard = text);
  for (const one of [client, subscriber]) one.on('error', ignore);
  if (subscriber.sSubscribe) await subscriber.subscribe(key, hear);
  else await subscriber.on('message', (_, text) => hear(text)).subscribe(key);
  return {
    write: () => client.incr(key),
    count: () => client.get(key),
    publish: (mark) => client.publish(key, mark),
    hasSeen: (mark) => heard === mark,
  };
}

/** `Client` has one connection for life, so the program makes another. */
function shortLived(make, key) {
  const once = async (method) => {
    const client = await make();
    return client[method](key).finally(() => client.close());
  };
  return { write: () => once('incr'), count: () => once('get') };
}

/** `open` gets a function for the data of finished jobs, and returns one that adds a job. */
const jobs = (open) => async (make) => {
  const done = new Set();
  const add = await open(await make(), ({ data }) => void done.add(data.name));
  return { write: (name) => add({ name }), hasSeen: (mark) => done.has(mark) };
};

const bullmq = jobs(async (made, finished) => {
  const { Queue, Worker } = await import('bullmq');
  const options = { connection: made.opts.connection };
  const queue = made instanceof Queue ? made : new Queue(made.name, options);
  const worker = made instanceof Worker ? made : new Worker(made.name, async () => {}, options);
  worker.on('error', ignore).on('completed', finished);
  queue.on('error', ignore);
  return (data) => queue.add('job', data);
});

const bull = jobs((queue, finished) => {
  queue.on('error', ignore).process(async (job) => finished(job));
  return (data) => queue.add(data);
});

const bee = jobs((queue, finished) => {
  queue.on('error', ignore).process(async (job) => finished(job));
  return (data) => queue.createJob(data).save();
});

const always = ['killed', 'frozen'];
const [ioredis, nodeRedis] = [
  ['ioredis', 'ioredis-5'],
  ['redis', 'redis-5'],
];

/**
 * The first kind whose pattern matches a declaration says how to use it, after which faults of the leader the docs
 * promise that it leaves, and with which packages. A client that leaves after none stays with its first address.
 */
const kinds = [
  [/= connect\(/, counter, always],
  [/= await Client\.connect\(/, shortLived, []],
  // Without its offline queue, a client refuses commands until it has connected.
  [/= createIoredis\(.*enableOfflineQueue: false/s, counter, always, ioredis],
  [/= createIoredis\(/, counterAndSubscriber, always, ioredis],
  [/= new Cluster\(/, counterAndSubscriber, always, ioredis],
  [/= new Redis\(/, counterAndSubscriber, [], ioredis],
  [/= createSentinel\(/, counterAndSubscriber, always, nodeRedis],
  [/= createCluster\(.*topologyRefresh/, counterAndSubscriber, ['killed'], ['redis']],
  [/= createCluster\(/, counter, ['killed'], ['redis-4', 'redis-5']],
  [/= createClient\(/, counterAndSubscriber, [], [...nodeRedis, 'redis-4']],
  [/= await GlideClusterClient\.createClient\(/, counter, ['killed']],
  [/= await GlideClient\.createClient\(/, counter, []],
  [/= new (Worker|Queue)\('mail'/, bullmq, always],
  [/= new Bull\(/, bull, always],
  [/= new Bee\(/, bee, []],
];

/** A call that connects, in a block of any language or in prose. `connect(addresses, options)` is a signature. */
const connecting =
  /(new (Redis(?!Store)\S*?|Cluster|Queue|Bull|Bee)|create(Client|Cluster|Sentinel|Ioredis))\(.+|\b(Worker|connect)\(['[].+/g;

/** The calls in the docs that no snippet runs. */
function untested() {
  return files.flatMap((file) => {
    const tested = statementsOf(file).filter(({ code }) => kinds.some(([pattern]) => pattern.test(code)));
    const code = tested.map(({ name }) => snippet(file, name)).join('\n');
    const calls = (read(file).match(connecting) ?? []).map((call) => call.replace(/ \/\/.*/, ''));
    return calls.filter((call) => !code.includes(call)).map((call) => `${file}: ${call}`);
  });
}

/**
 * Waits until the failover detector of an ioredis client has subscribed. It gives that up if the handshake takes a
 * second, as it would while the next snippet loads its packages.
 */
async function withDetector(client) {
  if (!client.options?.failoverDetector) return client;
  const isSubscribed = () =>
    client.connector.failoverDetector?.sentinels.every((sentinel) => sentinel.client.condition?.subscriber);
  for (const since = performance.now(); !isSubscribed(); await sleep(10)) {
    if (performance.now() - since < 5_000) continue;
    client.disconnect();
    throw new Error('the failover detector has not subscribed');
  }
  return client;
}

function casesOf(file, { name, code }) {
  const [, probe, leaves, versions = ['']] = kinds.find(([pattern]) => pattern.test(code)) ?? [];
  if (!probe || snippet(file, name).includes('certs/ca.pem') !== (ca !== undefined)) return [];
  const places = leaves.length === 0 || code.includes('createSentinel') ? ['first', 'last'] : ['first'];
  const isInGroup = (version) => (nodeRedis.includes(version) ? version : 'others') === group;
  return versions.filter(isInGroup).flatMap((version) =>
    places.map((place) => {
      const title = [file, name, version, place].filter(Boolean).join(' ');
      // A key, and a name that BullMQ accepts for a queue.
      const key = `${fault}-${title.replace(/\W/g, '-')}`;
      const edit = (text) => text.replace("'mail'", `'${key}'`);
      const options = { ports: place === 'first' ? ports : ports.toReversed(), version, edit, ca, password };
      const goesOn = leaves.includes(fault) || (leaves.length === 0 && place === 'last');
      const make = () => run(file, name, options).then(withDetector);
      return { title, goesOn, open: () => probe(make, `app:${key}`, version) };
    }),
  );
}

/** Repeats an attempt, as a program does: a busy machine may change its leader at any time. */
async function surely(attempt) {
  for (const since = performance.now(); ; await sleep(100)) {
    try {
      return await attempt();
    } catch (error) {
      if (error instanceof ReferenceError || performance.now() - since > timeoutMs) throw error;
    }
  }
}

const clients = [];

/** One after the other, because a busy process would miss the timeouts of their handshakes. */
async function start() {
  for (const { open, ...rest } of files.flatMap((file) => statementsOf(file).flatMap((one) => casesOf(file, one))))
    clients.push({ ...rest, ...(await surely(open)), sent: 0, acknowledged: 0 });
  return each(clients, wentOn);
}

/** Resolves with the ms until a new write is acknowledged and seen. Each write has to settle. */
async function wentOn(client) {
  const [mark, since] = [String(client.sent), performance.now()];
  let [isWritten, lastError] = [false, 'none'];
  const isDone = () => isWritten && client.hasSeen?.(mark) !== false;
  const write = async () => {
    client.sent++;
    await client.write(mark);
    client.acknowledged++;
    isWritten = true;
    await client.publish?.(mark);
  };
  const keepWriting = async () => {
    while (!isDone()) {
      await write().catch((error) => (lastError = error));
      for (let i = 0; i < 10 && !isDone(); i++) await sleep(50);
    }
    return Math.round(performance.now() - since);
  };
  const failure = () => `${isWritten ? 'not seen' : 'not written'}; last error: ${lastError}`;
  return Promise.race([keepWriting(), sleep(timeoutMs).then(failure)]);
}

/** Whether the counter has each acknowledged write, and none twice. */
async function counted(client) {
  if (!client.count) return true;
  const { acknowledged } = client;
  const count = Number(await surely(client.count));
  return (acknowledged <= count && count <= client.sent) || `${count} is not in ${acknowledged}…${client.sent}`;
}

const each = async (some, use) =>
  Object.fromEntries(await Promise.all(some.map(async (client) => [client.title, await use(client)])));
const steps = {
  untested,
  start,
  write: () => each(clients, wentOn),
  /** Only those that do not wait for the failed node. */
  leave: () =>
    each(
      clients.filter(({ goesOn }) => goesOn),
      wentOn,
    ),
  count: () => each(clients, counted),
};
for await (const step of createInterface({ input: process.stdin })) answer(JSON.stringify(await steps[step]()));
process.exit(0);
