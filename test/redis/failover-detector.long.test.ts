/** The failover detector of ioredis, with `ioredisOptions`, beside a sentinel that is slow after its restart. */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { ioredisOptions } from '../../src/client/client.js';
import { Cluster, hangMs, type NodePlace, until } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { root } from '../support/sources.js';

/** The handshake and the SUBSCRIBE each have the `sentinelCommandTimeout` of `ioredisOptions`, which is a second. */
const stallMs = 3_000;

beforeAll(() => assertPackages('test/redis'));

/** A proxy for a node. `restart` closes its connections, and holds back replies for `stallMs`. */
async function startSentinel(node: NodePlace) {
  const sockets = new Set<Socket>();
  const state = { stall: Promise.resolve(), subscriptions: 0 };
  const server = createServer((client) => {
    const upstream = connect(node.port, '127.0.0.1');
    for (const socket of [client, upstream]) sockets.add(socket.on('error', () => {}));
    client.pipe(upstream).on('data', (reply: Buffer) =>
      state.stall.then(() => {
        client.write(reply);
        if (reply.includes('+switch-master')) state.subscriptions++;
      }),
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const disconnect = () => {
    for (const socket of sockets) socket.destroy();
  };
  onTestFinished(() => {
    server.close();
    disconnect();
  });
  const restart = () => {
    state.stall = sleep(stallMs);
    disconnect();
  };
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, state, restart };
}

it.each([
  ['ioredis-5', 60_000],
  ['ioredis', 1_000],
])('%s returns to a restarted sentinel after %i ms, without an unhandled rejection', async (name, expectedMs) => {
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  const sentinel = await startSentinel(cluster.node(1));
  const options = ioredisOptions(sentinel.address);
  const delays: number[] = [];
  const Redis = createRequire(join(root, 'test/redis/package.json'))(name);
  const redis = new Redis({
    ...options,
    sentinelReconnectStrategy(attempt: number) {
      delays.push(options.sentinelReconnectStrategy.call(this, attempt));
      return 1;
    },
  });
  onTestFinished(() => redis.disconnect());
  await until('the first subscription', hangMs, () => sentinel.state.subscriptions === 1);
  // The reply must arrive before the connection closes.
  await redis.ping();
  sentinel.restart();
  // Vitest fails a run that has an unhandled rejection.
  await until('the second subscription', hangMs, () => sentinel.state.subscriptions > 1);
  expect([delays[0], await redis.ping()]).toEqual([expectedMs, 'PONG']);
});
