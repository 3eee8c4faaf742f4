/**
 * Runs the lines of docs/redis.md for ioredis: `node documented.mjs PACKAGE PORT…`. The client that they make writes,
 * and a copy of it subscribes and sends nothing more. Each line of the input names a step, and gets a line of JSON.
 */
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

const [name, ...ports] = process.argv.slice(2);
const { Redis } = await import(name);
const page = readFileSync(new URL('../../../docs/redis.md', import.meta.url), 'utf8');
const snippet = /^(const sentinels = .*?)```/ms.exec(page)[1].replace('8080, 8081, 8082', ports.join());
const AsyncFunction = (async () => {}).constructor;
const redis = await new AsyncFunction('Redis', `${snippet} return redis;`)(Redis);

const subscriber = redis.duplicate();
let closes = 0;
for (const client of [redis, subscriber]) client.on('error', () => {}).on('close', () => closes++);
let heard;
subscriber.on('message', (_, text) => (heard = text));
await subscriber.subscribe(name);

const counts = { sent: 0, acknowledged: 0 };
const steps = {
  /** Ends when a new write is acknowledged, and the subscriber has heard of it. */
  async write() {
    const [mark, since] = [String(counts.sent), performance.now()];
    const once = async () => {
      counts.sent++;
      await redis.incr(name);
      counts.acknowledged++;
      await redis.publish(name, mark);
    };
    while (heard !== mark) {
      once().catch(() => {});
      await sleep(100);
    }
    return performance.now() - since;
  },
  async count() {
    const { acknowledged } = counts;
    return { acknowledged, count: Number(await redis.get(name)), sent: counts.sent };
  },
  /** The longest run that a script can have. */
  async script() {
    // This one starts the thread, which takes seconds on a busy machine.
    await redis.eval('for i = 1, 3e5 do end', 0);
    return { error: await redis.eval('while true do end', 0).catch(({ message }) => message), closes };
  },
};
for await (const step of createInterface({ input: process.stdin })) console.log(JSON.stringify(await steps[step]()));
process.exit(0);
