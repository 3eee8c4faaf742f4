/** Locks and elections with many callers, and the mistakes that get an answer. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { realPlatform } from '../../../src/client/core/real-platform.js';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { calm } from '../../../src/testing/sim/network.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { together } from '../transactions/support.js';
import { inCluster, isolate, type Tapped, tapped, track } from './support.js';

const oneNode = { nodes: 1 };

/** The bytes that the node has read from its clients, and has sent to them. */
async function trafficBytes({ db }: Tapped): Promise<number> {
  const info = await db.command<string>('INFO', 'stats');
  const counts = [...info.matchAll(/total_net_(?:input|output)_bytes:(\d+)/g)];
  expect(counts).toHaveLength(2);
  return counts.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}

function distantClient(cluster: SimCluster): Tapped {
  const client = tapped(cluster);
  const [node, conditions] = [cluster.node(1).host, { ...calm, delayMs: [10, 10] as const }];
  cluster.world.network.between(client.host, node, conditions);
  cluster.world.network.between(node, client.host, conditions);
  return client;
}

describe('many callers', () => {
  it.each([1, 3])('that poll win free permits, of which there are %i', (permits) =>
    inCluster(async (cluster) => {
      const semaphore = distantClient(cluster).db.semaphore('a', permits);
      const endMs = cluster.now + 2_000;
      let [wins, holders, peak] = [0, 0, 0];
      await together(50, async (at) => {
        for (let round = 0; cluster.now < endMs; await cluster.sleep((37 * at + 61 * round++) % 100)) {
          const lock = await semaphore.tryAcquire();
          if (!lock) continue;
          wins++;
          peak = Math.max(peak, ++holders);
          await cluster.sleep(1);
          holders--;
          await lock.release();
        }
      });
      expect(wins).toBeGreaterThan(10);
      expect(peak).toBeLessThanOrEqual(permits);
    }, oneNode));

  it.each([1, 3, 100, 500, 1_000, 2_000])('that try at once for %i permits do not need a round trip each', (permits) =>
    inCluster(async (cluster) => {
      const { network } = cluster.world;
      network.conditions = { ...calm, delayMs: [10, 10] };
      const client = tapped(cluster);
      const semaphore = client.db.semaphore('a', permits);
      const [startMs, bytesBefore] = [cluster.now, await trafficBytes(client)];
      for (const free of [permits, Math.max(0, permits - 1_000)]) {
        const locks = await Promise.all(Array.from({ length: 1_000 }, () => semaphore.tryAcquire({ ttlMs: 60_000 })));
        expect(locks.filter(Boolean)).toHaveLength(Math.min(free, 1_000));
      }
      expect(cluster.now - startMs).toBeLessThan(2_000);
      expect(((await trafficBytes(client)) - bytesBefore) / 2_000).toBeLessThan(3_000);
    }));

  it.each([1, 4])('that try one after the other, in %i clients, get exactly the permits', (clientCount) =>
    inCluster(async (cluster) => {
      cluster.world.network.conditions = { ...calm, delayMs: [10, 10] };
      const clients = Array.from({ length: clientCount }, () => tapped(cluster));
      const locks = await together(1_000, async (at) => {
        await cluster.sleep(at);
        return clients[at % clientCount]!.db.semaphore('a', 800).tryAcquire({ ttlMs: 60_000 });
      });
      expect(locks.filter(Boolean)).toHaveLength(800);
      expect(await clients[0]!.db.command('COUNT', 'a')).toBe(800);
    }));

  it('that wait behind a holder with fewer permits do not join it', () =>
    inCluster(async (cluster) => {
      const { db } = tapped(cluster);
      const lock = await db.lock('migrate');
      const waits = [2, 2, 100].map((permits) => track(db.semaphore('migrate', permits).acquire()));
      await cluster.sleep(1_000);
      expect(waits.map(({ isSettled }) => isSettled)).toEqual([false, false, false]);
      await lock.release();
      await cluster.sleep(100);
      expect(waits.map(({ isSettled }) => isSettled)).toEqual([true, true, false]);
    }, oneNode));

  it('that wait for 200 permits all run, and the node reads a few keys for each', () =>
    inCluster(async (cluster) => {
      const semaphore = tapped(cluster).db.semaphore('a', 200);
      const reads = vi.spyOn((cluster.node(1).running as NodeRuntime).store, 'read');
      let [holders, peak] = [0, 0];
      await together(1_500, (at) =>
        semaphore.withPermit(async () => {
          peak = Math.max(peak, ++holders);
          await cluster.sleep(100 + (at % 50));
          holders--;
        }),
      );
      expect(peak).toBe(200);
      expect(reads.mock.calls.length / 1_500).toBeLessThan(30);
    }, oneNode));

  it('whose renewals were late do not all queue again at once', () =>
    inCluster(async (cluster) => {
      await tapped(cluster).db.lock('a', { ttlMs: 600_000 });
      const client = tapped(cluster);
      for (let count = 0; count < 100; count++) track(client.db.lock('a', { ttlMs: 3_000 }));
      await cluster.sleep(100);
      client.host.pause();
      await cluster.sleep(3_000);
      client.host.resume();
      await cluster.sleep(300);
      expect(client.sent('ACQUIRE')).toBeLessThan(150);
      await cluster.sleep(1_000);
      expect(client.sent('ACQUIRE')).toBe(200);
    }, oneNode));

  it('that try in many clients get all permits', () =>
    inCluster(async (cluster) => {
      const clients = Array.from({ length: 40 }, () => distantClient(cluster).db);
      for (const db of clients) await db.set('connected', '1');
      const locks = await together(40, (at) => clients[at]!.semaphore('a', 10).tryAcquire());
      expect(locks.filter(Boolean)).toHaveLength(10);
    }, oneNode));

  it('that try are cancelled one by one', () =>
    inCluster(async (cluster) => {
      const { db } = distantClient(cluster);
      await db.get('a');
      const tries = Array.from({ length: 20 }, (_, at) =>
        db.semaphore('a', 20).tryAcquire({ timeoutMs: [5, 30, 30, 5_000][at % 4] }),
      );
      const outcomes = (await Promise.allSettled(tries)).map(({ status }) => status);
      expect(outcomes).toEqual(tries.map((_, at) => (at % 4 === 3 ? 'fulfilled' : 'rejected')));
      expect(await db.command('COUNT', 'a')).toBe(5);
    }, oneNode));

  it.each([1, 2])('that try in %i clients leave the lock free, whenever the winner gives up', (clientCount) =>
    inCluster(async (cluster) => {
      cluster.world.network.conditions = { ...calm, delayMs: [10, 10] };
      const clients = Array.from({ length: clientCount }, () => tapped(cluster).db);
      for (const db of clients) await db.set('connected', '1');
      for (let timeoutMs = 5; timeoutMs < 140; timeoutMs += 5) {
        const first = clients[0]!.tryLock(`${timeoutMs}`, { timeoutMs }).catch(() => undefined);
        const others = await together(5, () => clients.at(-1)!.tryLock(`${timeoutMs}`));
        const winner = await first;
        await cluster.sleep(200);
        const later = await clients.at(-1)!.tryLock(`${timeoutMs}`);
        expect([winner, ...others, later].filter(Boolean), `${timeoutMs} ms`).toHaveLength(1);
      }
    }));

  it('that try see a release that was called just before', () =>
    inCluster(async (cluster) => {
      const { db } = distantClient(cluster);
      const lock = await db.lock('a');
      const early = [db.tryLock('a'), db.tryLock('a')];
      await cluster.sleep(1);
      void lock.release();
      expect((await db.tryLock('a'))?.held).toBe(true);
      expect(await Promise.all(early)).toEqual([undefined, undefined]);
    }, oneNode));

  it('that try do not see a release that is called just after', () =>
    inCluster(async (cluster) => {
      const { db } = distantClient(cluster);
      const lock = await db.lock('a');
      const early = [db.tryLock('a'), db.tryLock('a')];
      void lock.release();
      expect((await db.tryLock('a'))?.held).toBe(true);
      expect(await Promise.all(early)).toEqual([undefined, undefined]);
    }, oneNode));

  it('that try see the release of another client while an earlier try is in flight', () =>
    inCluster(async (cluster) => {
      const { db } = distantClient(cluster);
      const lock = await tapped(cluster).db.lock('a');
      await db.set('connected', '1');
      const early = track(db.tryLock('a'));
      await cluster.sleep(12);
      await lock.release();
      expect(early.isSettled).toBe(false);
      expect((await db.tryLock('a'))?.held).toBe(true);
    }, oneNode));

  it.each([100, 550])('that try one after the other, %i ms from their node, take one round trip each', (delayMs) =>
    inCluster(async (cluster) => {
      const { db } = tapped(cluster);
      await db.set('connected', '1');
      cluster.world.network.conditions = { ...calm, delayMs: [delayMs, delayMs] };
      const latenciesMs = await together(60, async (at) => {
        await cluster.sleep(5 * at);
        const startMs = cluster.now;
        expect(await db.semaphore('a', 100).tryAcquire()).toBeDefined();
        return cluster.now - startMs;
      });
      expect(Math.max(...latenciesMs)).toBeLessThan(2 * delayMs + 5);
    }, oneNode));

  it.each([1, 20])('that try one after the other take one round trip when their link slows in %i steps', (steps) =>
    inCluster(async (cluster) => {
      const { db } = tapped(cluster);
      await db.set('connected', '1');
      const setDelay = (delayMs: number) => {
        cluster.world.network.conditions = { ...calm, delayMs: [delayMs, delayMs] };
      };
      setDelay(20);
      const latenciesMs = await together(100, async (at) => {
        await cluster.sleep(30 * at);
        if (at >= 10 && at < 10 + steps) setDelay(20 + (580 * (at - 9)) / steps);
        const startMs = cluster.now;
        expect(await db.semaphore('a', 100).tryAcquire()).toBeDefined();
        return cluster.now - startMs;
      });
      expect(Math.max(...latenciesMs)).toBeLessThan(3 * 600);
    }, oneNode));

  it('that try one after the other meet a timeout of one round trip on a link that keeps slowing', () =>
    inCluster(async (cluster) => {
      const { db } = tapped(cluster);
      await db.set('connected', '1');
      const locks = await together(100, async (at) => {
        await cluster.sleep(100 * at);
        const delayMs = Math.min(20 + 17 * at, 700);
        cluster.world.network.conditions = { ...calm, delayMs: [delayMs, delayMs] };
        return db.semaphore('a', 100).tryAcquire({ timeoutMs: 2 * 700 + 10 });
      });
      expect(locks.filter(Boolean)).toHaveLength(100);
    }, oneNode));

  it('that try do not wait for the retries of others, whose TTL is too short', () =>
    inCluster(async (cluster) => {
      const { db } = tapped(cluster);
      await db.set('connected', '1');
      cluster.world.network.conditions = { ...calm, delayMs: [60, 60] };
      const semaphore = db.semaphore('a', 200);
      for (const _ of [0, 1]) {
        track(semaphore.tryAcquire({ ttlMs: 100 }));
        await cluster.sleep(60);
      }
      const locks = await together(100, async (at) => {
        await cluster.sleep(20 * at);
        return semaphore.tryAcquire({ timeoutMs: 300 });
      });
      expect(locks.filter(Boolean)).toHaveLength(100);
      await db.close();
    }, oneNode));

  it('that try at once do not delay the first of them', () =>
    inCluster(async (cluster) => {
      const { db } = distantClient(cluster);
      await db.set('connected', '1');
      const startMs = cluster.now;
      const tries = Array.from({ length: 900 }, () => db.tryLock('a'));
      expect((await tries[0])?.held).toBe(true);
      expect(cluster.now - startMs).toBeLessThan(45);
      expect((await Promise.all(tries)).filter(Boolean)).toHaveLength(1);
    }, oneNode));

  it('that try during an outage do not overtake each other', () =>
    inCluster(async (cluster) => {
      const { db, host } = distantClient(cluster);
      await db.set('connected', '1');
      const lock = await db.lock('a');
      const refused = track(db.tryLock('a'));
      await cluster.sleep(15);
      void lock.release();
      const tries = [db.tryLock('a')];
      await cluster.until(() => refused.isSettled);
      isolate(cluster, host);
      for (let i = 0; i < 12; i++) {
        await cluster.sleep(100);
        tries.push(db.tryLock('a'));
      }
      cluster.world.network.heal();
      expect((await Promise.all(tries)).findIndex(Boolean)).toBe(0);
    }, oneNode));

  it.each([100, 150, 300])('that try one after the other get permits with a TTL of %i ms', (ttlMs) =>
    inCluster(async (cluster) => {
      cluster.world.network.conditions = { ...calm, delayMs: [10, 10] };
      const { db } = tapped(cluster);
      await db.set('connected', '1');
      const wereHeld = await together(30, async (at) => {
        await cluster.sleep(10 * at);
        const lock = await db.semaphore('a', 30).tryAcquire({ ttlMs });
        void lock?.release();
        return lock !== undefined;
      });
      expect(wereHeld).toEqual(Array(30).fill(true));
    }));

  it.each([1, 20])('in %i clients are served in order, at a cost that is linear', (clientCount) =>
    inCluster(async (cluster) => {
      const clients = Array.from({ length: clientCount }, () => tapped(cluster));
      const bytesBefore = await trafficBytes(clients[0]!);
      const tokens: number[] = [];
      await together(400, (at) => clients[at % clientCount]!.db.withLock('a', ({ token }) => tokens.push(token)));
      expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
      expect(((await trafficBytes(clients[0]!)) - bytesBefore) / 400).toBeLessThan(3_000);
      expect(await clients[0]!.db.command('COUNT', 'a')).toBe(0);
    }, oneNode));

  it('of a semaphore share listings, so that renewals do not wait behind one for each caller', () =>
    inCluster(async (cluster) => {
      const client = tapped(cluster);
      const semaphore = client.db.semaphore('a', 100);
      const bytesBefore = await trafficBytes(client);
      let [holders, peak] = [0, 0];
      await together(500, () =>
        semaphore.withPermit(async () => {
          peak = Math.max(peak, ++holders);
          await cluster.sleep(200);
          holders--;
        }),
      );
      expect([peak, client.sent('LOCKINFO') < 100]).toEqual([100, true]);
      expect(((await trafficBytes(client)) - bytesBefore) / 500).toBeLessThan(3_000);
    }, oneNode));

  it('that campaign are not listed by leader and observe', () =>
    inCluster(async (cluster) => {
      const client = tapped(cluster);
      const election = client.db.election('a', { ttlMs: 600_000 });
      const campaigns = Array.from({ length: 200 }, (_, at) => election.campaign(`${at}`));
      for (const campaign of campaigns) track(campaign);
      await cluster.sleep(1_000);
      const bytesBefore = await trafficBytes(client);
      const leaders = election.observe();
      for (const at of [0, 1]) {
        expect([(await election.leader())?.value, (await leaders.next()).value?.value]).toEqual([`${at}`, `${at}`]);
        await (await campaigns[at]!).release();
      }
      expect((await trafficBytes(client)) - bytesBefore).toBeLessThan(8_000);
      await client.db.close();
    }, oneNode));
});

describe('a waiter on a follower', () => {
  async function scene(cluster: SimCluster) {
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader)!;
    const lock = await tapped(cluster, {}, [leader]).db.lock('a');
    return { leader, follower, lock };
  }

  it('gets a released lock without a further round trip to the leader', () =>
    inCluster(async (cluster) => {
      const { leader, follower, lock } = await scene(cluster);
      const next = tapped(cluster, {}, [follower]).db.lock('a');
      await cluster.sleep(100);
      cluster.world.network.between(follower.host, leader.host, { ...calm, delayMs: [50, 50] });
      const startMs = cluster.now;
      await Promise.all([lock.release(), next]);
      // The follower hears of the commit after its own acknowledgement, which takes one round trip.
      expect(cluster.now - startMs).toBeLessThan(75);
    }));

  it('lists behind a read barrier if its watch has heard of the release before its node', () =>
    inCluster(async (cluster) => {
      const { leader, follower, lock } = await scene(cluster);
      let node = follower;
      const waiter = tapped(cluster, {}, [follower], (address) => ({ ...address, host: node.host.name }));
      await waiter.db.set('connected', '1');
      node = leader;
      const next = waiter.db.lock('a');
      await cluster.sleep(100);
      cluster.world.network.between(leader.host, follower.host, { ...calm, delayMs: [50, 50] });
      await Promise.all([lock.release(), next]);
      expect(waiter.sent('LOCKINFO')).toBe(3);
    }));
});

describe('a wait for a lock that the same client holds', () => {
  it('causes a warning that names the lock, if the call is nested', () =>
    inCluster(async (cluster) => {
      const { db, warnings } = tapped(cluster);
      const nested = db.withLock('report', () => db.withLock('report', { timeoutMs: 15_000 }, () => {}));
      await expect(nested).rejects.toMatchObject({ code: 'lock-taken' });
      expect(warnings).toEqual([expect.stringMatching(/the lock "report".*not reentrant/)]);
    }, oneNode));

  it('causes none if both calls were made before either held the lock', () =>
    inCluster(async (cluster) => {
      const { db, warnings } = tapped(cluster);
      await together(2, () => db.withLock('report', () => cluster.sleep(12_000)));
      expect(warnings).toEqual([]);
    }, oneNode));

  it('causes one if the nested call waits behind an unrelated one', () =>
    inCluster(async (cluster) => {
      const { db, warnings } = tapped(cluster);
      track(db.withLock('report', () => db.withLock('report', { timeoutMs: 15_000 }, () => {})));
      await db.withLock('report', () => {});
      expect(warnings).toHaveLength(1);
    }, oneNode));

  it('causes none in a queue that advances, or behind another client', () =>
    inCluster(async (cluster) => {
      const [{ db, warnings }, other] = [tapped(cluster), tapped(cluster)];
      const lock = await other.db.lock('report');
      void cluster.sleep(12_000).then(() => lock.release());
      await together(4, () => db.withLock('report', () => cluster.sleep(4_000)));
      expect(warnings).toEqual([]);
    }, oneNode));
});

describe('after the machine has slept', () => {
  it('a lock and a lease whose TTL has passed are not held', () =>
    inCluster(async (cluster) => {
      const { db, engine } = tapped(cluster);
      const held = [await db.lock('a'), await db.lease('b', '1'), await db.lock('c', { ttlMs: 60_000 })];
      engine.leaseNow = () => engine.now() + 10_000;
      expect(held.map((one) => one.held)).toEqual([false, false, true]);
      expect(held[2]!.remainingMs).toBeLessThan(50_000);
    }, oneNode));

  it('the clock of leases has gone on, although the monotonic one stood still', async () => {
    const frozen = vi.spyOn(performance, 'now').mockReturnValue(1_000);
    onTestFinished(() => frozen.mockRestore());
    const platform = realPlatform(() => Promise.reject(new Error('unused')));
    const startMs = Date.now();
    while (Date.now() < startMs + 30) await new Promise((resolve) => setTimeout(resolve, 10));
    expect([platform.now(), platform.leaseNow!() >= 1_030]).toEqual([1_000, true]);
  });
});

it('tryLock gets a free lock that a cut-off node with stale reads shows as taken', () =>
  inCluster(
    async (cluster) => {
      const leader = await cluster.leader();
      const follower = cluster.nodes.find((node) => node !== leader)!;
      const { db } = tapped(cluster, {}, [follower]);
      const lock = await tapped(cluster, {}, [leader]).db.lock('report');
      expect(await db.tryLock('report')).toBeUndefined();
      cluster.partition(follower);
      await lock.release();
      expect((await db.tryLock('report', { timeoutMs: 2_000 }))?.held).toBe(true);
    },
    { options: { read: 'stale' } },
  ));
