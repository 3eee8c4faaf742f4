/**
 * The built program on real processes, each feature once. The tests share one cluster, and use different keys. Other
 * files test the features in depth.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../dist/client/client.js';
import { Reader, startNode } from '../dist/node/embed/embed.js';
import { Served } from './apps/ui/served.js';
import { request } from './redis/fixtures.js';
import { RespConnection } from './redis/play.js';
import { Cluster, freePort, runProgram, until } from './support/cluster.js';

let cluster: Cluster;
let httpPort: number;

beforeAll(async () => {
  httpPort = await freePort();
  const args = (id: number) => ['--request-timeout', '60s', ...(id === 1 ? ['--http-port', `${httpPort}`] : [])];
  cluster = await Cluster.start({ steady: true, args });
  await until('the newest data version', 60_000, async () => (await redis(3)('HSET', 'ready', 'a', '1'))[0] === ':');
});
afterAll(() => cluster.stop());

/** Sends each command on a new connection to a node, and returns the reply in RESP. */
const redis =
  (id: number) =>
  (...words: readonly string[]): Promise<string> => {
    const connection = new RespConnection(cluster.node(id).port);
    connection.send(request(...words));
    return connection.reply().finally(() => connection.close());
  };

function database(on = cluster) {
  const db = connect(on.nodes.map(({ address }) => address).join(','));
  onTestFinished(() => db.close());
  return db;
}

/** Runs the program, which has to succeed. Returns its output. */
async function distributed(args: readonly string[], input = ''): Promise<string> {
  const { code, stdout, stderr } = await runProgram(args, { input, deadlineMs: 120_000 });
  expect(code, stderr).toBe(0);
  return stdout;
}

it('the CLI runs a transaction on one follower, and the other one reads it', async () => {
  await distributed(['cli', cluster.node(2).address], 'BEGIN\nSET cli/a 1\nSET cli/b 2\nCOMMIT\n');
  expect(await redis(3)('MGET', 'cli/a', 'cli/b')).toBe('*2\r\n$1\r\n1\r\n$1\r\n2\r\n');
});

it('a script wakes a blocked client of another node', async () => {
  const popped = redis(2)('BLPOP', 'jobs', '0');
  await until('the client is blocked', 60_000, async () => (await redis(2)('INFO')).includes('blocked_clients:1'));
  expect(await redis(3)('EVAL', "return redis.call('RPUSH', KEYS[1], 'job')", '1', 'jobs')).toBe(':1\r\n');
  expect(await popped).toBe('*2\r\n$4\r\njobs\r\n$3\r\njob\r\n');
});

it('a long script runs on a thread', async () => {
  const source = "local n = 0 for i = 1, 3e6 do n = n + 1 end return redis.call('INCRBY', KEYS[1], n)";
  expect(await redis(2)('EVAL', source, '1', 'sum')).toBe(':3000000\r\n');
});

it('a message reaches a subscriber of another node', async () => {
  const subscriber = new RespConnection(cluster.node(2).port);
  onTestFinished(() => subscriber.close());
  subscriber.send(request('SUBSCRIBE', 'news'));
  await subscriber.reply();
  await redis(3)('PUBLISH', 'news', 'hello');
  expect(await subscriber.reply()).toBe('*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$5\r\nhello\r\n');
});

it('a watch sees a write that was fenced by a lock', async () => {
  const db = database();
  await db.withLock('report', { ttlMs: 60_000 }, (lock) => db.set('reports/1', 'done', { fence: lock }));
  for await (const event of db.watch('reports/')) {
    if (event.type === 'reset') continue;
    expect(event).toMatchObject({ key: 'reports/1', value: 'done' });
    break;
  }
});

it('a node serves its metrics, and `ui` serves the page', async () => {
  expect(await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text()).toContain('# TYPE distributed_');
  const served = await Served.start(['ui', '--at', cluster.node(1).address, '--port', `${await freePort()}`]);
  onTestFinished(async () => void (await served.stop()));
  expect(await (await fetch(served.url)).text()).toContain('<script');
});

it('export writes what import has read', async () => {
  const at = ['--at', cluster.node(1).address];
  await distributed(['import', '-', ...at], '{"key":"imported/a","value":"1"}\n');
  expect(JSON.parse(await distributed(['export', 'imported/', ...at]))).toMatchObject({
    key: 'imported/a',
    value: '1',
  });
});

it('an embedded node starts on a restored backup, and its reader finds the data', async () => {
  const [file, dataDir] = [join(cluster.directory, 'backup'), join(cluster.directory, 'restored')];
  await database().set('saved', 'yes');
  await distributed(['backup', 'save', file, '--at', cluster.node(2).address]);
  await distributed(['backup', 'restore', file, '--data-dir', dataDir]);
  const node = await startNode({ dataDir, port: 0 });
  onTestFinished(() => node.stop());
  await node.ready();
  expect(new Reader(await node.reader()).get('saved')?.toString()).toBe('yes');
});

it('acknowledged writes survive the death of the leader, and then of all nodes', async () => {
  const own = await Cluster.start();
  onTestFinished(() => own.stop());
  const db = database(own);
  await db.set('first', '1', { timeoutMs: 60_000 });
  await (await own.leader()).kill();
  await db.set('second', '2', { timeoutMs: 60_000 });
  await Promise.all(own.nodes.filter(({ up }) => up).map((node) => node.kill()));
  await Promise.all(own.nodes.map((node) => node.start()));
  for (const [key, value] of Object.entries({ first: '1', second: '2' }))
    expect(await db.get(key, { timeoutMs: 60_000 })).toBe(value);
});
