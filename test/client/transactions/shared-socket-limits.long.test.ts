/** Transactions on a shared socket fill a distant link, and wait for its first login. */
import { expect, it } from 'vitest';
import { calm } from '../../../src/sim/network.js';
import { inCluster, tapped } from '../coordination/support.js';
import { rejectionOf, together } from './support.js';

const MIB = 1024 ** 2;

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
