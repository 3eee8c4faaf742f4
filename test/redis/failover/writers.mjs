/** Clients for Redis, set up as docs/redis.md says, and packages on top of them. Each has `incr`, or `set`, or both. */
const pause = () => 50;
// A command whose connection has ended may have happened, so no client may send it again.
const never = { autoResendUnfulfilledCommands: false, commandTimeout: 5_000, retryStrategy: pause };
const defaults = { disableOfflineQueue: true, socket: { reconnectStrategy: pause } };

/** Before version 6, node-redis asks for the members only when it connects. */
function connectsAgain(cluster) {
  let again;
  const connect = () => cluster.connect().catch(() => new Promise((wake) => setTimeout(wake, 100)).then(connect));
  const lost = () => {
    again ??= cluster
      .disconnect()
      .then(connect)
      .then(() => (again = undefined));
  };
  cluster.on('error', lost).on('node-error', lost);
}

const clients = {
  'ioredis single': ({ Redis }, [node]) => new Redis({ ...never, ...node }),
  'ioredis sentinels': ({ Redis }, sentinels) =>
    new Redis({ ...never, sentinels, name: 'mymaster', sentinelRetryStrategy: pause, connectTimeout: 500 }),
  'ioredis cluster': ({ Redis }, nodes) =>
    new Redis.Cluster(nodes, { redisOptions: never, retryDelayOnFailover: 0, clusterRetryStrategy: pause }),
  'redis cluster': ({ createCluster }, nodes, name) =>
    createCluster({
      rootNodes: nodes.map((socket) => ({ socket })),
      // A node may still name the dead leader. `connectsAgain` goes on only when the attempt to reach that has failed.
      defaults: name === 'redis' ? defaults : { ...defaults, socket: { reconnectStrategy: false } },
      topologyRefreshOnReconnectionAttemptStrategy: 1,
    }),
  'redis sentinels': ({ createSentinel }, sentinelRootNodes) =>
    createSentinel({ name: 'mymaster', sentinelRootNodes, maxCommandRediscovers: 0, nodeClientOptions: defaults }),
};

async function connect(name, kind, nodes) {
  const library = await import(name);
  const client = clients[`${name.split('-')[0]} ${kind}`](
    library.createCluster || library.Redis ? library : library.default,
    nodes,
    name,
  );
  client.on('error', () => {});
  if (name.startsWith('redis')) await client.connect();
  if (name.startsWith('redis-') && kind === 'cluster') connectsAgain(client);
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
        { requestsTimeout: 500 },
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
