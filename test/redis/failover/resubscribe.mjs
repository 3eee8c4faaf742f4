/**
 * Breaks the connections of a client at awkward moments: `node resubscribe.mjs VERSION FORM CASE PORT`. FORM is
 * `createIoredis`, `ioredisOptions` or `queue`. It is a program of its own, because an error can end it, and for Bun.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { createIoredis, ioredisOptions } from '../../../dist/client/client.js';

const [version, form, name, port] = process.argv.slice(2);
const { Redis } = await import(version);
const address = `127.0.0.1:${port}`;
const open = () =>
  form === 'createIoredis'
    ? createIoredis(Redis, address)
    : new Redis(ioredisOptions(address, { queue: form === 'queue' }));
const [publisher, original] = [open(), open()];
const overrides = {
  'no retries and no ready check': { maxRetriesPerRequest: 0, enableReadyCheck: false },
  'an announcement, without retries': { maxRetriesPerRequest: 0 },
};
const subscriber = original.duplicate(overrides[name]).on('error', () => {});
const heard = new Set();
subscriber.on('message', (channel) => heard.add(channel)).on('pmessage', (pattern) => heard.add(pattern));

const next = (event) => new Promise((resolve) => subscriber.once(event, resolve));
const outcomeOf = (reply) => reply.then(String, (error) => error.message);
const reset = () => subscriber.stream.destroy();
// INFO ends the handshake. On `+switch-master`, the failover detector half-closes the connection, so the reply arrives.
const announce = () => subscriber.connector.failoverDetector.disconnect();

/** Calls `interrupt` when the next command of this name has been sent, and resolves when the connection has closed. */
function after(method, interrupt) {
  return new Promise((resolve) => {
    subscriber[method] = (...args) => {
      delete subscriber[method];
      process.nextTick(interrupt);
      resolve(next('close'));
      return subscriber[method](...args);
    };
  });
}

/** Breaks the connection, and the next one after `method`. Returns the outcome of what `meanwhile` sends in between. */
async function twice(method, interrupt, meanwhile = async () => 'nothing') {
  reset();
  await next('close');
  const outcome = outcomeOf(meanwhile());
  await after(method, interrupt);
  return outcome;
}

/** Breaks the connection when a write has been executed, and its reply is still unread. */
async function unansweredWrite() {
  await publisher.del('count');
  subscriber.stream.pause();
  const write = outcomeOf(subscriber.incr('count'));
  const subscribed = subscriber.subscribe('news');
  while (!(await publisher.get('count'))) await sleep(10);
  reset();
  await subscribed;
  return `${await write}; counted ${await publisher.get('count')}`;
}

const cases = {
  'an announcement': () => twice('info', announce),
  'an announcement, without retries': () => twice('info', announce),
  'a reset': () => twice('subscribe', reset),
  'no retries and no ready check': () => twice('subscribe', reset),
  'a reset, with a waiting PING': () => twice('subscribe', reset, () => subscriber.ping()),
  'a reset, with a waiting SUBSCRIBE': () => twice('subscribe', reset, () => subscriber.subscribe('more')),
  'a reset, with a waiting UNSUBSCRIBE': () => twice('subscribe', reset, () => subscriber.unsubscribe('news')),
  'a reset in the handshake, with a waiting SUBSCRIBE': () => twice('info', reset, () => subscriber.subscribe('more')),
  async 'an announcement during the lookup'() {
    while (!subscriber.connector.failoverDetector) await sleep(10);
    const [{ client: sentinel }] = subscriber.connector.failoverDetector.sentinels;
    reset();
    await next('connecting');
    sentinel.emit('message', '+switch-master', `mymaster 127.0.0.1 1 127.0.0.1 ${port}`);
    return Promise.race([next('ready').then(() => 'ready'), next('end').then(() => 'ended')]);
  },
  async 'a write of another client'() {
    await original.ping();
    original.stream.pause();
    const write = outcomeOf(original.set('written', port));
    original.stream.destroy();
    return `${await write}; ${await original.ping()}`;
  },
  async 'a later UNSUBSCRIBE'() {
    await twice('subscribe', reset);
    return outcomeOf(subscriber.unsubscribe('news'));
  },
  async 'half of the replies to a SUBSCRIBE'() {
    const { stream } = subscriber;
    stream.pause();
    const reply = outcomeOf(subscriber.subscribe('news', 'more'));
    const kind = subscriber.condition.protocol === 3 ? '>' : '*';
    stream.emit('data', Buffer.from(`${kind}3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:2\r\n`));
    reset();
    return reply;
  },
  async 'an unanswered write'() {
    await twice('subscribe', reset);
    await Promise.all([subscriber.unsubscribe('news'), subscriber.punsubscribe('n*')]);
    return unansweredWrite();
  },
  async 'the end of the client'() {
    await twice('subscribe', () => {
      reset();
      subscriber.disconnect();
    });
    return outcomeOf(subscriber.ping());
  },
};

await subscriber.subscribe('news');
await subscriber.psubscribe('n*');
const outcome = await cases[name]();
if (subscriber.status !== 'end') {
  if (subscriber.status !== 'ready') await next('ready');
  // Replies and messages arrive in order, so nothing is on its way after the last one.
  await subscriber.subscribe('last');
  for (const channel of ['news', 'more', 'last']) await publisher.publish(channel, 'hello');
  while (!heard.delete('last')) await sleep(10);
}
console.log(JSON.stringify({ outcome, heard: [...heard].sort() }));
process.exit(0);
