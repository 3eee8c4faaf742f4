import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { ioredisOptions, nodeRedisOptions } from '../../../../dist/client/client.js';

const require = createRequire(new URL('../../../redis/', import.meta.url));
const [name, password] = process.argv.slice(2);
const addresses = [8080, 8081, 8082].map((port) => `127.0.0.1:${port}`);
const login = { user: 'app', password };
const report = (error) => console.error(error.message);

const clients = {
  ioredis() {
    const redis = new (require('ioredis').Redis)(ioredisOptions(addresses, login)).on('error', report);
    for (const event of ['connect', 'ready', 'close', 'end']) redis.on(event, () => console.error(event));
    return (n) => redis.rpush(name, n);
  },
  async 'node-redis'() {
    const redis = require('redis').createSentinel(nodeRedisOptions(addresses, login));
    await redis.on('error', report).connect();
    return (n) => redis.rPush(name, `${n}`);
  },
  bullmq() {
    const { Queue, Worker } = require('bullmq');
    const connection = ioredisOptions(addresses, { ...login, queue: true });
    new Worker(name, async ({ data }) => console.log(data), { connection }).on('error', report);
    const queue = new Queue(name, { connection }).on('error', report);
    return (n) => queue.add('job', n).then(() => sleep(200));
  },
};

const push = await clients[name]();
for (let n = 0; ; n++) {
  if (await push(n).catch(report)) console.log(n);
  await sleep(50);
}
