// BullMQ: `job-queue.mjs ann bob` adds jobs, and `job-queue.mjs` works on them. First: npm install bullmq ioredis
import { Queue, Worker } from 'bullmq';
import { ioredisOptions } from 'distributed/client';

// With these options the client finds the next leader by itself, and commands wait for it.
const connection = ioredisOptions(process.env.DISTRIBUTED_ADDRESSES || '127.0.0.1:8080', { queue: true });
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
