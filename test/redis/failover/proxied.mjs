/**
 * Clients with one URL, which write without a pause: `node proxied.mjs PORT`. Each line of the input names a step, and
 * gets a line of JSON. Each INCR has a key of its own, so that one that is lost cannot hide one that counts twice.
 */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { createClient } from 'redis';

const url = `redis://127.0.0.1:${process.argv[2]}`;
const ignore = () => {};
const clients = {
  'ioredis, bare': new Redis(url).on('error', ignore),
  ioredis: new Redis(url, { autoResendUnfulfilledCommands: false }).on('error', ignore),
  'node-redis': await createClient({ url }).on('error', ignore).connect(),
};
const heard = new Set();
const subscriber = new Redis(url).on('error', ignore).on('message', (_, text) => heard.add(text));
await subscriber.subscribe('marks');

let isWriting = true;
const writers = Object.entries(clients).map(([name, client]) => {
  const writes = [];
  const keepWriting = async () => {
    while (isWriting) {
      const write = { key: `${process.pid} ${name} ${writes.length}`, isAcknowledged: false };
      writes.push(write);
      await client.incr(write.key).then(
        () => (write.isAcknowledged = true),
        () => sleep(20),
      );
    }
  };
  return { name, client, writes, ended: Promise.all(Array.from({ length: 4 }, keepWriting)) };
});

/** The ms until a new write is acknowledged, and the idle subscriber has heard a new message. */
async function write({ name, client, writes }) {
  const [since, first] = [performance.now(), writes.length];
  while (!writes.slice(first).some(({ isAcknowledged }) => isAcknowledged)) await sleep(20);
  for (const mark = name + first; !heard.has(mark); await sleep(20)) await client.publish('marks', mark).catch(ignore);
  return performance.now() - since;
}

async function count({ writes, ended }) {
  isWriting = false;
  await ended;
  const counts = (await clients['ioredis, bare'].mget(writes.map(({ key }) => key))).map(Number);
  return {
    lost: counts.filter((n, at) => n === 0 && writes[at].isAcknowledged).length,
    twice: counts.filter((n) => n > 1).length,
  };
}

for await (const step of createInterface({ input: process.stdin })) {
  const results = writers.map(async (writer) => [writer.name, await { write, count }[step](writer)]);
  console.log(JSON.stringify(Object.fromEntries(await Promise.all(results))));
}
process.exit(0);
