/**
 * Interrupts the reconnection of a subscriber with `ioredisOptions`:
 * `node resubscribe.mjs VERSION INTERRUPTION PORT`. It is a program of its own, because ioredis 5 can end it with an
 * unhandled rejection.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { run } from './snippets.mjs';

const [version, interruption, port] = process.argv.slice(2);
const open = (name) => run('docs/reference/redis.md', name, { ports: [port], version });
const [publisher, subscriber] = [await open('redis'), (await open('redis')).duplicate()];
const result = { isInterrupted: false, heard: undefined };
subscriber.on('error', () => {}).on('message', (_, text) => (result.heard = text));
await subscriber.subscribe('news');

/** Calls `interrupt` directly after the next command of this name. */
function after(method, interrupt) {
  subscriber[method] = (...args) => {
    delete subscriber[method];
    const reply = subscriber[method](...args);
    interrupt();
    result.isInterrupted = true;
    return reply;
  };
}

// INFO ends the handshake. On `+switch-master`, the failover detector half-closes the connection, so the reply arrives.
if (interruption === 'announcement') after('info', () => subscriber.connector.failoverDetector.disconnect());
else if (interruption === 'reset') after('subscribe', () => subscriber.stream.destroy());
else {
  // The connection breaks when it has resubscribed, and a write is unanswered. That must not be sent again.
  await publisher.del('count');
  subscriber.once('ready', async () => {
    await subscriber.ping();
    await subscriber.unsubscribe();
    subscriber.stream.pause();
    const write = subscriber.incr('count').then(String, () => 'rejected');
    while (!(await publisher.get('count'))) await sleep(10);
    subscriber.stream.destroy();
    result.isInterrupted = (await write) === 'rejected' && (await publisher.get('count')) === '1';
    await subscriber.subscribe('news');
  });
}
subscriber.stream.destroy();
await once(subscriber, 'close');
while (interruption === 'write' && !result.isInterrupted && performance.now() < 30_000) await sleep(50);
for (const since = performance.now(); !result.heard && performance.now() - since < 30_000; await sleep(50))
  await publisher.publish('news', 'hello');
console.log(JSON.stringify(result));
process.exit(0);
