/** Scripts, and EXECs that the kernel cannot execute alone, are one atomic step, whatever writes beside them. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster } from '../support/cluster.js';
import { request } from './fixtures.js';
import { RespConnection } from './play.js';
import { allCommands } from './server.js';

let cluster: Cluster;
let connections: readonly RespConnection[];

beforeAll(async () => {
  cluster = await Cluster.start({ steady: true, args: ['--request-timeout', '60s'] });
  await allCommands(cluster.nodes[0]!);
  connections = Array.from({ length: 6 }, (_, i) => new RespConnection(cluster.nodes[i % 3]!.port));
});
afterAll(async () => {
  for (const connection of connections ?? []) connection.close();
  await cluster?.stop();
});

/** Sends commands together, and returns the last reply. */
async function ask(connection: RespConnection, ...commands: readonly (readonly string[])[]): Promise<string> {
  connection.send(Buffer.concat(commands.map((command) => request(...command))));
  let last = '';
  for (const _ of commands) last = await connection.reply();
  return last;
}

const script = "redis.call('set', KEYS[1], redis.call('get', KEYS[1]) + 1)";
/** Each adds 1 to a key, in a way of its own. False: another client was faster. */
const ways: Readonly<Record<string, (client: RespConnection, key: string) => Promise<boolean>>> = {
  plain: async (client, key) => (await ask(client, ['INCR', key])).startsWith(':'),
  script: async (client, key) => (await ask(client, ['EVAL', script, '1', key])) !== '',
  'with a message': async (client, key) =>
    /^\*2\r\n:\d+\r\n:0/.test(await ask(client, ['MULTI'], ['INCR', key], ['PUBLISH', 'news', key], ['EXEC'])),
  renamed: async (client, key) =>
    /^\*3\r\n:\d+\r\n\+OK\r\n\+OK/.test(
      await ask(client, ['MULTI'], ['INCR', key], ['RENAME', key, `${key}:`], ['RENAME', `${key}:`, key], ['EXEC']),
    ),
  'all keys': async (client, key) =>
    /^\*2\r\n:3\r\n:\d+/.test(await ask(client, ['MULTI'], ['DBSIZE'], ['INCR', key], ['EXEC'])),
  watched: async (client, key) => {
    const value = Number((await ask(client, ['WATCH', key], ['GET', key])).split('\r\n')[1]);
    const last = Math.random() < 0.5 ? ['COPY', key, key] : ['TIME'];
    return (await ask(client, ['MULTI'], ['SET', key, String(value + 1)], last, ['EXEC'])).startsWith('*2');
  },
};

it('concurrent scripts and EXECs lose no update to a shared key', async () => {
  const keys = ['a', 'b', 'c'];
  await ask(connections[0]!, ['MSET', 'a', '0', 'b', '0', 'c', '0']);
  const done = new Map(Object.keys(ways).map((way) => [way, 0]));
  const work = connections.map(async (client, i) => {
    for (let round = 0; round < 15; round++) {
      const way = Object.keys(ways)[(i + round) % done.size]!;
      if (await ways[way]!(client, keys[(i * 7 + round) % 3]!)) done.set(way, done.get(way)! + 1);
    }
  });
  await Promise.all(work);
  const values = (await ask(connections[0]!, ['MGET', ...keys])).match(/(?<=\n)\d+(?=\r)/g)!.map(Number);
  const sum = (of: Iterable<number>): number => [...of].reduce((total, n) => total + n, 0);
  expect(sum(values)).toBe(sum(done.values()));
  // Without WATCH no EXEC fails for a conflict.
  for (const [way, count] of done) if (way !== 'watched') expect(count, way).toBe(15);
});

it('scripts on all nodes make progress while other clients keep writing the same key', async () => {
  await ask(connections[0]!, ['SET', 'hot', '0']);
  let isOver = false;
  let others = 0;
  const writers = connections.slice(0, 3).map(async (client) => {
    while (!isOver) {
      await ask(client, ...Array.from({ length: 5 }, () => ['INCR', 'hot']));
      others += 5;
    }
  });
  const scripts = connections.slice(3).map(async (client) => {
    for (let i = 0; i < 5; i++) expect(await ask(client, ['EVAL', script, '1', 'hot'])).toBe('$-1\r\n');
  });
  await Promise.all(scripts);
  isOver = true;
  await Promise.all(writers);
  expect(await ask(connections[0]!, ['INCRBY', 'hot', '0'])).toBe(`:${others + 15}\r\n`);
});

it('an EXEC writes and publishes nothing if a watched key has changed', async () => {
  const [mine, other, subscriber] = connections as [RespConnection, RespConnection, RespConnection];
  await ask(subscriber, ['SUBSCRIBE', 'news']);
  for (const last of [['TIME'], ['RENAME', 'w', 'v'], ['DBSIZE']]) {
    await ask(mine, ['SET', 'w', '0'], ['WATCH', 'w']);
    await ask(other, ['SET', 'w', '1']);
    const queued = [['MULTI'], ['SET', 'w', '2'], ['PUBLISH', 'news', 'done'], last, ['EXEC']];
    expect(await ask(mine, ...queued), last[0]).toBe('*-1\r\n');
    expect(await ask(other, ['GET', 'w'])).toBe('$1\r\n1\r\n');
    expect(await ask(mine, ['WATCH', 'w'], ...queued), last[0]).toMatch(/^\*3\r\n\+OK\r\n:1\r\n/);
    expect(await subscriber.reply()).toContain('done');
  }
});

it('a RESP3 client gets RESP3 types even if the leader ran its script', async () => {
  const clients = Array.from({ length: 6 }, (_, i) => new RespConnection(cluster.nodes[i % 3]!.port));
  const typed = ['EVAL', "redis.call('incr', KEYS[1]) return {double = 1.5}", '1', 'typed'];
  const work = clients.map(async (client) => {
    await ask(client, ['HELLO', '3']);
    for (let i = 0; i < 20; i++) expect(await ask(client, ['INCR', 'typed'], typed)).toBe(',1.5\r\n');
    client.close();
  });
  await Promise.all(work);
});

it('PUBLISH in a script returns the subscriber count of all nodes, and sends the message once', async () => {
  const subscribers = cluster.nodes.map(({ port }) => new RespConnection(port));
  for (const subscriber of subscribers) await ask(subscriber, ['SUBSCRIBE', 'count'], ['PSUBSCRIBE', 'cou*']);
  expect(await ask(connections[0]!, ['EVAL', "return redis.call('publish', 'count', 'once')", '0'])).toBe(':6\r\n');
  for (const subscriber of subscribers) {
    expect((await subscriber.reply()) + (await subscriber.reply())).toMatch(/once.*once/s);
    expect(await ask(subscriber, ['PING'])).toContain('pong');
    subscriber.close();
  }
});

it('aborts a script that returns an infinitely nested reply', { tags: ['slow'] }, async () => {
  const endless = 'local t = {} t[1], t[2] = t, t return t';
  expect(await ask(connections[0]!, ['EVAL', endless, '0'])).toMatch(/^-ERR (reply of more|the script took)/);
});

// Replies of Redis.
it.each([
  ["local n = 0 for i = 1, 20 do n = n + #('x'):rep(1e7) end return n", /^:200000000\r/],
  ['local function f(n) return n == 0 and 0 or 1 + f(n - 1) end return f(15000)', /^:15000\r/],
  ['local function f() return 1 + f() end return select(2, pcall(f))', /\nuser_script:1: stack overflow\r/],
])('a script has enough steps and stack for %s', async (source, reply) => {
  expect(await ask(connections[0]!, ['EVAL', source, '0'])).toMatch(reply);
});
