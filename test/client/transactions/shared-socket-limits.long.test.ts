/** Transactions on a shared socket need no more memory or time than on sockets of their own. */
import { expect, it } from 'vitest';
import { calm } from '../../../src/testing/sim/network.js';
import { inCluster, tapped, track } from '../coordination/support.js';
import { rejectionOf, together } from './support.js';

const MIB = 1024 ** 2;

it('504 transactions of 200 kB stay within the pool of backlogs', () =>
  inCluster(
    async (cluster) => {
      const clients = Array.from({ length: 8 }, () => tapped(cluster).db);
      const run = (value: string) =>
        together(504, (at) =>
          clients[at % 8]!.transaction(async (tx) => {
            await cluster.sleep(100);
            await tx.set(`k${at % 20}`, value);
          }),
        );
      await run('small');
      const large = track(run('v'.repeat(200_000)));
      let peakBytes = 0;
      for (; !large.isSettled; await cluster.sleep(2)) {
        const leased = cluster.node(1).running!.metrics().distributed_client_memory_bytes as Record<string, number>;
        peakBytes = Math.max(peakBytes, leased.backlogs!);
      }
      expect(large.error).toBeUndefined();
      expect(peakBytes).toBeLessThan(32 * MIB);
    },
    { nodes: 1, options: { memoryBytes: 256 * MIB, memoryLimitBytes: 32 * MIB } },
  ));

it('transactions that wait for their turn at a slow node run once', () =>
  inCluster(
    async (cluster) => {
      const clients = Array.from({ length: 4 }, () => tapped(cluster, { timeoutMs: 60_000 }).db);
      const leader = await cluster.leader();
      for (const { host } of cluster.nodes)
        if (host !== leader.host) cluster.world.network.between(leader.host, host, { ...calm, bytesPerMs: 8_000 });
      let runs = 0;
      await together(252, (at) =>
        clients[at % 4]!.transaction(async (tx) => {
          runs++;
          await tx.get(`own${at}`);
          await tx.set(`k${at % 20}`, 'v'.repeat(200_000));
        }),
      );
      expect(runs).toBe(252);
    },
    { options: { memoryBytes: 256 * MIB, memoryLimitBytes: 32 * MIB } },
  ));

it.each([
  [10, 7_000],
  [100, 2_500],
])('a transaction of 7 MB at %i Mbit/s and a round trip of 150 ms takes less than %i ms', (megabits, maxMs) =>
  inCluster(
    async (cluster) => {
      const { db, host } = tapped(cluster);
      const link = { ...calm, delayMs: [75, 75] as const, bytesPerMs: 125 * megabits, windowBytes: 6 * MIB };
      cluster.world.network.between(host, cluster.node(1).host, link);
      cluster.world.network.between(cluster.node(1).host, host, link);
      await db.transaction((tx) => tx.set('k', 'small'));
      const beganMs = cluster.now;
      await db.transaction((tx) => together(7, (at) => tx.set(`k${at}`, 'v'.repeat(1_000_000))));
      expect(cluster.now - beganMs).toBeLessThan(maxMs);
    },
    { nodes: 1 },
  ));

it('a burst of first transactions logs in on one socket, or is denied as a whole', () =>
  inCluster(
    async (cluster) => {
      const login = { user: 'app', password: 'an-example-password' };
      await cluster.ask(cluster.node(1), `ACL SETUSER app on >${login.password} ~* &* +@all`);
      const { db, wires } = tapped(cluster, { ...login, poolSize: 250, clientName: 'n'.repeat(256) });
      await db.command('ACL', 'SETUSER', 'default', 'off');
      await together(240, () => db.transaction(() => cluster.sleep(6_000)));
      expect(wires).toHaveLength(2);
      const other = tapped(cluster, { ...login, password: 'a-wrong-password' }).db;
      const errors = await together(50, () => rejectionOf(other.transaction((tx) => tx.get('k'))));
      expect(new Set(errors.map(({ code }) => code))).toEqual(new Set(['denied']));
    },
    { nodes: 1 },
  ));
