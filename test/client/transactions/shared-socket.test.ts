/** The transactions of a client share one socket, and do not notice. */
import { expect, it } from 'vitest';
import type { Address } from '../../../src/client/address.js';
import type { Db } from '../../../src/client/client.js';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { clientUri, nodeUri } from '../../../src/shared/protocol/certificate-names.js';
import { calm } from '../../../src/testing/sim/network.js';
import { inCluster, tapped, track } from '../coordination/support.js';
import { together } from './support.js';

const oneNode = { nodes: 1 };
const increment = (db: Db, key: string) => db.transaction((tx) => tx.increment(key));

it.each([
  [64, 1],
  [300, 2],
])('%i transactions use %i sockets, and each is a connection for CLIENT LIST', (count, sockets) =>
  inCluster(async (cluster) => {
    const { db, wires } = tapped(cluster, { poolSize: count + 1, clientName: 'app' });
    await together(count, () => db.transaction(() => cluster.sleep(50)));
    const list = await db.command<string>('CLIENT', 'LIST');
    expect([wires.length, list.match(/name=app/g)!.length]).toEqual([1 + sockets, 1 + count]);
  }, oneNode));

it('each transaction has the user of the certificate, and loses its permissions with that user', () =>
  inCluster(async (cluster) => {
    const tlsAs = (uri: string) => ({
      ...{ dials: true, isRequired: true, asksClients: false, expires: Date.UTC(2100, 0) },
      certificate: { holder: uri, uris: [uri], hosts: [] },
    });
    cluster.tlsOf = ({ id }) => tlsAs(nodeUri(id));
    cluster.kill(cluster.node(1));
    cluster.restart(cluster.node(1));
    cluster.clientTls = tlsAs(clientUri('app'));
    const admin = cluster.db();
    await admin.command('ACL', 'SETUSER', 'app', 'on', '>an example password', '~app/*', '+@all', {
      timeoutMs: 30_000,
    });
    const db = cluster.db();
    const outcomesOf = (prefix: string) => together(5, (at) => increment(db, prefix + at).catch(({ code }) => code));
    expect([await outcomesOf('app/'), await outcomesOf('other/')]).toEqual([Array(5).fill(1), Array(5).fill('denied')]);
    const list = await db.command<string>('CLIENT', 'LIST');
    const addresses = list.match(/ addr=\S+(?=.* user=app)/g)!;
    expect([addresses.length, new Set(addresses).size]).toEqual([6, 2]);
    await admin.command('ACL', 'SETUSER', 'app', 'resetkeys');
    expect(await outcomesOf('app/')).toEqual(Array(5).fill('denied'));
  }, oneNode));

it('a broken socket makes its transactions run again, and each takes effect once', () =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster);
    let runs = 0;
    const calls = together(30, (at) =>
      db.transaction(async (tx) => {
        runs++;
        await cluster.sleep(at);
        void tx.increment('total');
      }),
    );
    await cluster.until(() => runs === 30);
    cluster.world.network.breakConnections(host, cluster.node(1).host);
    await calls;
    expect([await db.get('total'), runs > 40]).toEqual(['30', true]);
  }, oneNode));

it('the first probe of a silent socket opens another one', () =>
  inCluster(async (cluster) => {
    const { db, wires } = tapped(cluster);
    await db.get('k');
    await together(4, () => db.transaction(() => cluster.sleep(50)));
    // The idle connections keep the socket open.
    wires.at(-1)!.send = () => {};
    const call = increment(db, 'k');
    await cluster.sleep(1_500);
    expect([wires.length, await call]).toEqual([3, 1]);
  }, oneNode));

it('a socket is closed if a frozen node does not answer the request to share it', () =>
  inCluster(async (cluster) => {
    const node = cluster.node(1);
    const { db } = tapped(cluster, { timeoutMs: 7_000 });
    await db.get('k');
    node.host.pause();
    await expect(increment(db, 'k')).rejects.toMatchObject({ code: 'unreachable' });
    await cluster.sleep(3_000);
    node.host.resume();
    await db.close();
    await cluster.sleep(1_000);
    expect(node.running!.connections).toBe(0);
  }, oneNode));

it('large values arrive whole in both directions, from many transactions at once', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster, { timeoutMs: 60_000 });
    await together(8, async (at) => {
      const value = `${at}\n"é`.repeat(20_000 * (at + 1) - 1);
      const read = await db.transaction(async (tx) => {
        await tx.set(`k${at}`, value);
        return tx.get(`k${at}`);
      });
      expect(read === value).toBe(true);
    });
  }, oneNode));

it.each<[string, (db: Db) => Promise<unknown>]>([
  ['a long reply', (db) => db.transaction((tx) => tx.getMany(Array(7).fill('large')))],
  ['a burst of long replies', (db) => together(8, () => db.transaction((tx) => tx.get('large')))],
  ['a reply above the limit', (db) => db.transaction((tx) => tx.getMany(Array(9).fill('large'))).catch(() => {})],
])('%s delays another transaction only by its share of a narrow link', (_, call) =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster);
    await db.set('large', 'v'.repeat(1e6));
    await together(2, (at) => increment(db, `k${at}`));
    cluster.world.network.between(cluster.node(1).host, host, { ...calm, bytesPerMs: 2_000, windowBytes: 65_536 });
    const large = track(call(db));
    let longestMs = 0;
    do {
      const startMs = cluster.now;
      await increment(db, 'k0');
      longestMs = Math.max(longestMs, cluster.now - startMs);
    } while (!large.isSettled);
    // The long reply takes 3.5 s, and the transaction has three round trips.
    expect([large.error, longestMs < 400]).toEqual([undefined, true]);
  }, oneNode));

it('a transaction does not run again because its reply waits behind many long ones', () =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster, { timeoutMs: 60_000 });
    await db.set('large', 'v'.repeat(70_000));
    cluster.world.network.between(cluster.node(1).host, host, { ...calm, bytesPerMs: 100, windowBytes: 16_384 });
    let runs = 0;
    await together(12, () => db.transaction((tx) => tx.get('large').finally(() => runs++)));
    expect(runs).toBe(12);
  }, oneNode));

it('a long request delays another transaction only by its credit on a narrow link', () =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster);
    await together(2, (at) => increment(db, `k${at}`));
    cluster.world.network.between(host, cluster.node(1).host, { ...calm, bytesPerMs: 1_000, windowBytes: 16_384 });
    const large = track(db.transaction((tx) => tx.set('large', 'v'.repeat(1e6))));
    let longestMs = 0;
    do {
      await cluster.sleep(50);
      const startMs = cluster.now;
      await increment(db, 'k0');
      longestMs = Math.max(longestMs, cluster.now - startMs);
    } while (!large.isSettled);
    // The long request takes 1 s.
    expect([large.error, longestMs < 500]).toEqual([undefined, true]);
  }, oneNode));

it('transactions dial again if a proxy has led their socket to a node that is cut off', () =>
  inCluster(async (cluster) => {
    const leader = await cluster.leader();
    let target = cluster.nodes.find((node) => node !== leader)!;
    // Only the leader's address is reachable, and it stands for the proxy.
    const route = ({ host, port }: Address) => ({ host: target.host.name, port: host === leader.host.name ? port : 1 });
    const { db } = tapped(cluster, {}, [leader], route);
    await together(10, (at) => increment(db, `k${at}`));
    cluster.partition(target);
    void cluster.sleep(1_000).then(() => (target = leader));
    const startMs = cluster.now;
    await together(30, (at) => cluster.sleep(100 * at).then(() => increment(db, `k${at}`)));
    expect(cluster.now - startMs).toBeLessThan(6_000);
  }));

it('input that arrives while the node does not read a connection is kept in order', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster, { timeoutMs: 60_000 });
    await increment(db, 'ready');
    const { connections } = (cluster.node(1).running as NodeRuntime).node;
    const value = Array.from({ length: 100_000 }, (_, n) => n).join(' ');
    const call = db.transaction(async (tx) => {
      await tx.get('k');
      const write = tx.set('k', value);
      await cluster.until(() => connections.totals.inputBytes > 70_000);
      connections.hold(true);
      await cluster.sleep(300);
      connections.hold(false);
      await write;
    });
    await call;
    expect((await db.get('k')) === value).toBe(true);
  }, oneNode));

it('the node drops the idle connections that the pool closes, while their socket stays', () =>
  inCluster(async (cluster) => {
    const { db, wires } = tapped(cluster, { clientName: 'app' });
    const connectionCount = async () => (await db.command<string>('CLIENT', 'LIST')).match(/name=app/g)!.length;
    await together(60, () => db.transaction(() => cluster.sleep(50)));
    expect(await connectionCount()).toBe(61);
    await cluster.sleep(25_000);
    await increment(db, 'k');
    expect(await connectionCount()).toBeLessThan(30);
    expect(wires.length).toBe(2);
  }, oneNode));

it.each(['idle', 'sending short requests'])('30 kB take two round trips beside 252 connections that are %s', (state) =>
  inCluster(
    async (cluster) => {
      const others = Array.from({ length: 4 }, () => tapped(cluster).db);
      const useAll = () =>
        together(252, (at) => others[at % 4]!.transaction((tx) => tx.get('a').then(() => cluster.sleep(100))));
      await useAll();
      const { db, host } = tapped(cluster);
      cluster.world.network.between(host, cluster.node(1).host, { ...calm, delayMs: [100, 100] });
      const roundTrips = async () => {
        const beganMs = cluster.now;
        await db.transaction((tx) => tx.get('k').then(() => tx.set('k', 'v'.repeat(30_000))));
        return Math.round((cluster.now - beganMs) / 100);
      };
      await roundTrips();
      await cluster.sleep(1_000);
      for (let i = 0; i < 8; i++) {
        expect(await roundTrips()).toBe(2);
        if (state !== 'idle') await useAll();
      }
    },
    { nodes: 1, options: { memoryBytes: 256 * 1024 ** 2, memoryLimitBytes: 32 * 1024 ** 2 } },
  ));

it.each(['before', 'after'])('30 kB every 2 s take two round trips for a client that came %s 252 busy ones', (order) =>
  inCluster(
    async (cluster) => {
      const { db, host } = tapped(cluster);
      cluster.world.network.between(host, cluster.node(1).host, { ...calm, delayMs: [100, 100] });
      const roundTrips = async () => {
        const beganMs = cluster.now;
        await db.transaction((tx) => tx.get('k').then(() => tx.set('k', 'v'.repeat(30_000))));
        return Math.round((cluster.now - beganMs) / 100);
      };
      if (order === 'before') await roundTrips();
      const others = Array.from({ length: 4 }, () => tapped(cluster).db);
      let isDone = false;
      const load = together(252, async (at) => {
        while (!isDone) await others[at % 4]!.transaction((tx) => tx.get('a').then(() => cluster.sleep(500 + at)));
      });
      await cluster.sleep(1_000);
      if (order === 'after') await roundTrips();
      const counts: number[] = [];
      while (counts.length < 3) counts.push(await cluster.sleep(2_000).then(roundTrips));
      isDone = true;
      await load;
      expect(counts).toEqual([2, 2, 2]);
    },
    { nodes: 1, options: { memoryBytes: 256 * 1024 ** 2, memoryLimitBytes: 32 * 1024 ** 2 } },
  ));
