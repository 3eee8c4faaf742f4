/** `ioredisOptions` and `nodeRedisOptions`. test/redis/failover runs them against failing leaders. */
import { EventEmitter, once } from 'node:events';
import { expect, it, onTestFinished, vi } from 'vitest';
import { createIoredis, ioredisOptions, nodeRedisOptions } from '../../src/client/client.js';

it('passes addresses, name, TLS and login to both the sentinel and the leader connections', () => {
  const given = ['a:1, [::1]:2', { token: 'app:x:y', tls: { serverName: 'db' }, masterName: 'shop' }] as const;
  const nodes = [
    { host: 'a', port: 1 },
    { host: '::1', port: 2 },
  ];
  const [login, tls] = [{ username: 'app', password: 'x:y' }, { servername: 'db' }];
  expect(ioredisOptions(...given)).toMatchObject({
    sentinels: nodes,
    name: 'shop',
    ...login,
    tls,
    sentinelTLS: tls,
    sentinelPassword: 'x:y',
  });
  const client = { ...login, socket: { ...tls, tls: true } };
  expect(nodeRedisOptions(...given)).toMatchObject({
    sentinelRootNodes: nodes,
    name: 'shop',
    nodeClientOptions: client,
    sentinelClientOptions: client,
  });
});

it('sets no command timeout, which would abandon a BLPOP, and lets ioredis resend commands only with `queue: true`', () => {
  const [plain, queue] = [ioredisOptions('a:1'), ioredisOptions('a:1', { queue: true })];
  for (const options of [plain, queue]) expect(options).not.toHaveProperty('commandTimeout');
  expect([queue.autoResendUnfulfilledCommands, queue.maxRetriesPerRequest]).toEqual([undefined, null]);
  expect(plain.autoResendUnfulfilledCommands).toBe(false);
});

it('with `queue: true`, reconnects more slowly after five seconds, and never gives up', () => {
  const { retryStrategy, sentinelRetryStrategy } = ioredisOptions('a:1', { queue: true });
  for (const delayMs of [retryStrategy!, sentinelRetryStrategy!])
    expect([undefined, 1, 50, 51, 1e6].map(delayMs)).toEqual([100, 100, 100, 1_000, 1_000]);
});

it('hooks the construction of emitters only once, and leaves those of others alone', () => {
  ioredisOptions('a:1');
  const hook = Reflect.get(EventEmitter, 'init');
  ioredisOptions('a:1');
  expect(Reflect.get(EventEmitter, 'init')).toBe(hook);
  class Other extends EventEmitter {
    readonly #options = { name: 'other' };
    get options() {
      return this.#options;
    }
  }
  const other = new Other({ captureRejections: true });
  other.on('event', () => Promise.reject(new Error(other.options.name))).emit('event');
  return expect(once(other, 'error')).resolves.toEqual([new Error('other')]);
});

it('createIoredis passes its settings to the client and its duplicates, and needs no hook', () => {
  class Redis {
    readonly options: object;
    constructor(options: object) {
      this.options = options;
    }
    setStatus(): void {}
    duplicate(_override: object): Redis {
      return new Redis({});
    }
  }
  const { options } = createIoredis(Redis, 'a:1', { database: 2, settings: { name: 'shop' } }).duplicate({ x: 1 });
  expect(options).toMatchObject({ db: 2, name: 'shop', x: 1, autoResendUnfulfilledCommands: false });
  expect(options).not.toHaveProperty('distributedSetUp');
  expect(() => createIoredis('a:1' as never)).toThrow('must be the class Redis of ioredis 5 or 6, not a string');
});

it('reads the environment only if no addresses are given', () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('DISTRIBUTED_ADDRESSES', 'b:2').stubEnv('DISTRIBUTED_TOKEN', 'app:x');
  expect(ioredisOptions()).toMatchObject({ sentinels: [{ host: 'b', port: 2 }], password: 'x' });
  expect(ioredisOptions('a:1').password).toBeUndefined();
});

it.each([
  ['http://app:secret@a:1', {}, '"http://***@a:1" is not an address'],
  [[], {}, 'at least one host:port'],
  [{ queue: true } as never, {}, 'Options come second; pass undefined first'],
  ['a:1', { username: 'app' }, "has no option 'username'; it has tls, user"],
  ['a:1', { user: 'app' }, 'has no password'],
  ['a:1', { tls: true }, 'must be an object'],
  ['a:1', { tls: { fingerprint: 'AB' } }, 'pass tls.ca'],
  ['a:1', { masterName: 'my shop' }, 'masterName must be'],
  ['a:1', { queue: 1 }, /must be true or false|use ioredisOptions/],
])('refuses %j with %j', (addresses, options, message) => {
  for (const make of [ioredisOptions, nodeRedisOptions])
    expect(() => make(addresses, options as object)).toThrow(message);
});

it('takes the user, TLS and the database from a URL', () => {
  const sentinels = [{ host: '::1', port: 6379 }];
  expect(ioredisOptions('rediss://:p%40ss@[::1]/2')).toMatchObject({
    sentinels,
    db: 2,
    tls: {},
    username: 'default',
    password: 'p@ss',
  });
  expect(nodeRedisOptions('redis://a:1', { database: 3 }).nodeClientOptions).toMatchObject({ database: 3 });
});
