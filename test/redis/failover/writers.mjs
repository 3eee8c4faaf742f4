/** The clients of docs/reference/redis.md, and packages on top of them. Each has `incr`, or `set`, or both. */
import { run } from './snippets.mjs';

/** The variables of the page, by package and by how the client finds its node. */
const variables = {
  ioredis: { single: 'one', sentinels: 'redis', cluster: 'cluster' },
  redis: { sentinels: 'sentinel', cluster: 'redisCluster' },
  'redis-5': { sentinels: 'sentinel', cluster: 'oldCluster' },
  'redis-4': { cluster: 'oldCluster' },
  '@valkey/valkey-glide': { cluster: 'glide' },
};

async function connect(version, kind, nodes) {
  const name = (variables[version] ?? variables.ioredis)[kind];
  const client = await run('docs/reference/redis.md', name, { ports: nodes.map(({ port }) => port), version });
  client.on?.('error', () => {});
  return client;
}

const packages = {
  'connect-redis': ({ RedisStore }, client) => {
    const store = new RedisStore({ client });
    return { set: (id, n) => store.set(id, { n, cookie: {} }), get: async (id) => (await store.get(id))?.n };
  },
  '@keyv/redis': async ({ default: KeyvRedis }, client) => {
    const { Keyv } = await import('keyv');
    const keyv = new Keyv(new KeyvRedis(client, { throwOnErrors: true }));
    keyv.on('error', () => {});
    const set = async (key, n) => {
      if (!(await keyv.set(key, n))) throw new Error('not set');
    };
    return { set, get: (key) => keyv.get(key) };
  },
  'rate-limiter-flexible': ({ RateLimiterRedis }, storeClient) => {
    const limiter = new RateLimiterRedis({ storeClient, points: 1e9, duration: 3_600 });
    return { incr: (key) => limiter.consume(key), get: async (key) => (await limiter.get(key))?.consumedPoints };
  },
  redlock: ({ default: Redlock }, client) => {
    const redlock = new Redlock([client], { retryCount: 0 });
    const held = new Map();
    return {
      set: async (key, n) => held.set((await redlock.lock(key, 3_600_000)).value, n),
      get: async (key) => held.get(await client.get(key)),
    };
  },
  // It stores nothing. Here a write is a message that another server confirms.
  '@socket.io/redis-adapter': async ({ createAdapter }, client) => {
    const { Server } = await import('socket.io');
    // The adapter does not catch the failure of a PUBLISH.
    process.on('unhandledRejection', () => {});
    const adapter = () =>
      createAdapter(
        client,
        client.duplicate().on('error', () => {}),
        // A request that ends early leaves its commands in the connection's queue, which a busy machine never empties.
        { requestsTimeout: 5_000 },
      );
    const [one, other] = [0, 1].map(() => new Server({ adapter: adapter() }));
    const heard = new Map();
    other.on('news', (key, n, confirm) => confirm(heard.set(key, n).size));
    const set = async (key, n) => {
      if ((await one.serverSideEmitWithAck('news', key, n)).length === 0) throw new Error('not heard');
    };
    return { set, get: (key) => heard.get(key) };
  },
};

/** `title`: a client's package, how it finds its node, and perhaps a package that uses it. */
export async function writerOf(title, nodes) {
  const [name, kind, user] = title.split(' ');
  const client = await connect(name, kind, nodes);
  return user ? packages[user](await import(user), client) : client;
}
