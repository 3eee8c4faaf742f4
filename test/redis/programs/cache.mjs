/**
 * Writes to the cache `pages/` from 50 clients, beside BullMQ, sessions and an election:
 *
 *     cache.mjs ADDRESS,ADDRESS… BYTES
 *
 * It prints a line after each tenth of the bytes, and fails if a client gets OOM, or a job, session or lock is lost.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { connect, ioredisOptions } from '../../../dist/client/client.js';

const addresses = process.argv[2].split(',');
const totalBytes = Number(process.argv[3]);
const connection = ioredisOptions(addresses, { queue: true });
const refusals = [];

function noteError({ message }) {
  if (/OOM|out-of-memory/.test(message)) refusals.push(message);
}

/** Repeats an idempotent write that a change of leader has failed. */
async function persist(write) {
  for (; ; await sleep(50)) {
    try {
      return await write();
    } catch (error) {
      if (!/^(UNKNOWN|TRYAGAIN|CLUSTERDOWN)/.test(error.message)) throw error;
    }
  }
}

const [small, field, large] = [8_000, 1_500, 3 * 1024 ** 2].map((bytes) => Buffer.alloc(bytes, 'v'));
let [writes, writtenBytes, tenths] = [0, 0, 0];

async function writeToCache(redis) {
  while (writtenBytes < totalBytes) {
    const n = ++writes;
    const value = n % 1_001 === 0 ? large : small;
    const isHash = n % 4 === 0;
    const fields = { a: field, b: field, c: field, d: field };
    await persist(() => (isHash ? redis.hset(`pages/${n}`, fields) : redis.set(`pages/${n}`, value)));
    writtenBytes += isHash ? 4 * field.length : value.length;
    while (tenths < Math.min(10, Math.floor((10 * writtenBytes) / totalBytes))) console.log(++tenths);
  }
}

const db = await connect(addresses);
const leadership = await db.election('pages/scheduler', { ttlMs: 60_000 }).campaign('me');
const done = new Set();
const queue = new Queue('mail', { connection }).on('error', noteError);
const options = { connection, concurrency: 10, lockDuration: 10_000, stalledInterval: 2_000, maxStalledCount: 100 };
const worker = new Worker('mail', async ({ id }) => void done.add(id), options).on('error', noteError);
const [sessions, ...writers] = Array.from({ length: 51 }, () => new Redis(connection).on('error', noteError));

let added = 0;
async function addDurableData() {
  for (; writtenBytes < totalBytes; added++, await sleep(20)) {
    await persist(() => queue.add('send', {}, { jobId: `job${added}` }));
    await persist(() => sessions.set(`session/${added}`, 'ada', 'EX', 3_600));
  }
}

await Promise.all([addDurableData(), ...writers.map(writeToCache)]);
for (const deadline = Date.now() + 120_000; done.size < added && Date.now() < deadline; ) await sleep(100);
assert.ok(added > 5);
assert.equal(done.size, added);
assert.equal((await sessions.keys('session/*')).length, added);
assert.equal((await sessions.keys('pages/scheduler*')).length, 1);
assert.ok(leadership.held);
assert.deepEqual(refusals, []);
await Promise.all([worker.close(), queue.close(), db.close()]);
for (const redis of [sessions, ...writers]) redis.disconnect();
