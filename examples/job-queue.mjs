// BullMQ: `job-queue.mjs ann bob` adds jobs, and `job-queue.mjs` works on them. First: npm install bullmq ioredis
import { Queue, Worker } from 'bullmq';

// Each node is a sentinel too, so the client finds the next leader by itself.
const sentinels = (process.env.DISTRIBUTED_ADDRESSES ?? '127.0.0.1:8080').split(',').map((address) => {
  const { hostname, port } = new URL(`redis://${address}`);
  return { host: hostname, port: Number(port) };
});
// A frozen leader closes no connection, and does not answer as a sentinel either.
const failover = { sentinels, name: 'mymaster', failoverDetector: true, sentinelCommandTimeout: 1_000 };
const pause = () => 100;
// Commands wait for the next connection. With a limit, a long outage would fail jobs that have run.
const retries = { retryStrategy: pause, sentinelRetryStrategy: pause, maxRetriesPerRequest: null };
const connection = { ...failover, ...retries };
const names = process.argv.slice(2);

if (names.length > 0) {
  const queue = new Queue('mail', { connection });
  for (const name of names) {
    // The client sends a command again after a fail-over. With an id, the job is added once.
    await queue.add('welcome', { name }, { jobId: `welcome-${name}`, attempts: 3 });
    console.log(`added the job for ${name}; it is on the disks of a majority`);
  }
  await queue.close();
} else {
  const worker = new Worker('mail', async (job) => console.log(`welcome, ${job.data.name}`), { connection });
  worker.on('error', (error) => console.error(String(error)));
  process.once('SIGTERM', () => worker.close());
}
