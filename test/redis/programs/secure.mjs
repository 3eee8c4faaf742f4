/**
 * A program written for Redis that logs in over TLS, as docs/redis.md says: `node secure.mjs PACKAGE CA ADDRESS…`. The
 * user `app` has the password `secret`, and rights to keys that begin with `app:`.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

const [name, file, ...addresses] = process.argv.slice(2);
const ca = readFileSync(file);
const [username, password] = ['app', 'secret'];
const nodes = addresses.map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});

/** What the user may do, and what it may not. */
async function work(client, way) {
  assert.equal(await client.set(`app:${way}`, 'a value'), 'OK');
  assert.equal(await client.get(`app:${way}`), 'a value');
  await assert.rejects(client.get('other'), /NOPERM/);
}

async function withIoredis({ Redis }) {
  const login = { tls: { ca }, username, password, retryStrategy: () => 50 };
  const forSentinels = {
    enableTLSForSentinelMode: true,
    sentinelTLS: login.tls,
    sentinelUsername: username,
    sentinelPassword: password,
  };
  const clients = {
    one: new Redis({ ...nodes[1], ...login }),
    any: new Redis({ sentinels: nodes, name: 'mymaster', ...login, ...forSentinels }),
    // On a busy machine, the handshake and the check of the password outlast the default of a second.
    cluster: new Redis.Cluster(nodes, { retryDelayOnFailover: 0, slotsRefreshTimeout: 60_000, redisOptions: login }),
  };
  for (const [way, client] of Object.entries(clients)) {
    await work(client, way);
    client.disconnect();
  }
  const wrong = new Redis({ ...nodes[0], ...login, password: 'wrong', retryStrategy: null, lazyConnect: true });
  const refused = new Promise((resolve) => wrong.once('error', resolve));
  wrong.connect().catch(() => {});
  assert.match(String(await refused), /WRONGPASS/);
  wrong.disconnect();
}

async function withNodeRedis({ createClient, createCluster, createSentinel }) {
  const login = { username, password, socket: { tls: true, ca } };
  const one = createClient({ ...login, socket: { ...login.socket, ...nodes[1] } });
  await one.connect();
  await work(one, 'one');
  await (one.close ?? one.quit).call(one);
  const rootNodes = addresses.map((address) => ({ url: `rediss://${address}` }));
  const cluster = createCluster({ rootNodes, defaults: login });
  await cluster.connect();
  await work(cluster, 'cluster');
  await (cluster.close ?? cluster.quit).call(cluster);
  if (createSentinel) {
    const both = { nodeClientOptions: login, sentinelClientOptions: login };
    const any = createSentinel({ name: 'mymaster', sentinelRootNodes: nodes, ...both });
    await any.connect();
    await work(any, 'sentinel');
    await any.close();
  }
  const socket = { ...login.socket, ...nodes[0], reconnectStrategy: false };
  const wrong = createClient({ ...login, password: 'wrong', socket });
  wrong.on('error', () => {});
  await assert.rejects(wrong.connect(), /WRONGPASS/);
}

const library = await import(name);
if (name.startsWith('io')) await withIoredis(library);
else await withNodeRedis(library.createClient ? library : library.default);
