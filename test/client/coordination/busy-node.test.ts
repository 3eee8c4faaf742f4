/** Locks and leases on a node whose other clients delay the requests of the executor. */
import { expect, it } from 'vitest';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { inCluster, tapped, track } from './support.js';

const MIB = 1024 ** 2;
/** Takes more steps than a round has, but too few to move to a thread. */
const heavyScript = "EVAL for\ti=1,6e5\tdo\tend\treturn\tredis.call('incr',KEYS[1]) 1 n";

/** Sends a command again and again on each of `count` connections. Returns their replies so far. */
function repeat(cluster: SimCluster, count: number, commandOf: (at: number) => string): (string | undefined)[] {
  const replies: (string | undefined)[] = [];
  for (let at = 0; at < count; at++) {
    const client = cluster.client(cluster.node(1), 'resp');
    const send = (): void =>
      client.send(commandOf(at), (reply) => {
        replies.push(reply);
        if (reply !== undefined) send();
      });
    send();
  }
  return replies;
}

it('locks and leases are taken and kept behind a backlog of scripts that is longer than their TTL', () =>
  inCluster(
    async (cluster) => {
      const db = cluster.db();
      const options = { ttlMs: 2_000 };
      const held = [await db.lock('a', options), await db.lease('b', 'up', options)];
      cluster.node(1).slowDisk(100, 100);
      const replies = repeat(cluster, 30, () => heavyScript);
      await cluster.sleep(2_000);
      const late = track(db.lock('c', options));
      await cluster.sleep(3_000);
      expect([...held, late.value].map((one) => one?.held)).toEqual([true, true, true]);
      // Each script has had a turn, and has waited longer than the TTL for it.
      expect(replies.filter((reply) => reply?.startsWith('(integer)')).length).toBeGreaterThan(30);
      expect(replies.length).toBeLessThan(60);
    },
    { nodes: 1 },
  ));

it('a backlog of lock commands does not starve other requests', () =>
  inCluster(
    async (cluster) => {
      cluster.node(1).slowDisk(20, 20);
      // Each of these fills a round.
      const value = 'v'.repeat(MIB - 100);
      repeat(cluster, 12, (at) => `LEASE k${at} ${value} ${`${at}`.padStart(24, 'a')} 100`);
      await cluster.sleep(1_000);
      expect(await cluster.client(cluster.node(1), 'resp').ask('HSET h f v')).toBe('(integer) 1');
    },
    { nodes: 1 },
  ));

it('locks and leases are kept while slow readers hold back the writes that return data', () =>
  inCluster(
    async (cluster) => {
      const { db, warnings } = tapped(cluster);
      const held = [await db.lock('a', { ttlMs: 2_000 }), await db.lease('b', 'up', { ttlMs: 2_000 })];
      await db.set('k', 'v'.repeat(15_000));
      for (let at = 0; at < 100; at++) {
        const socket = cluster.dial(cluster.node(1));
        socket.on({ data: () => socket.pause(), drain() {}, end() {}, close() {} });
        socket.writeLatin1(respRequest(['GET', 'k']).repeat(200));
      }
      await cluster.sleep(500);
      const pop = track(cluster.client(cluster.node(1), 'resp').ask('LPOP list'));
      await cluster.sleep(4_000);
      const registration = await db.register('c', 'up');
      const released = await Promise.all([...held, registration].map((one) => one.release()));
      expect([pop.isSettled, released, warnings]).toEqual([false, [true, true, true], []]);
    },
    { nodes: 1, options: { memoryBytes: 256 * MIB, memoryLimitBytes: 64 * MIB } },
  ));
