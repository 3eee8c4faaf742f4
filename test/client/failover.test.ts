/** The client of `connect` while nodes fail, in simulated time. */
import { queryObjects } from 'node:v8';
import { describe, expect, it } from 'vitest';
import { Call } from '../../src/client/core/call.js';
import type { Platform } from '../../src/client/core/platform.js';
import { Db, startEngine } from '../../src/client/db/db.js';
import { clientPlatform } from '../../src/testing/sim/client-platform.js';
import { type SimCluster, type SimNode, simulate } from '../../src/testing/sim/sim.js';

async function leaderAndFollower(cluster: SimCluster): Promise<[SimNode, SimNode]> {
  const leader = await cluster.leader();
  await cluster.sleep(500);
  return [leader, cluster.nodes.find((node) => node !== leader)!];
}

/** A client of one node, with all that it sends and its timers. `isHeld`: a packet is kept back with its connection. */
function observed(cluster: SimCluster, isHeld = (_packet: string) => false) {
  const { host, disk } = cluster.node(1);
  const env = cluster.clients.env(disk);
  const real = clientPlatform(cluster.world, () => env);
  const seen = {
    packets: [] as string[],
    timers: new Set<object>(),
    timersMade: 0,
    held: [] as (() => void)[],
    /** The next line that matches does not reach the node, and gets the refusal. */
    refused: undefined as RegExp | undefined,
    refusal: 'ERR no-leader nothing was done',
  };
  const platform: Platform = {
    ...real,
    after(ms, callback) {
      const timer = real.after(ms, () => seen.timers.delete(timer) && callback());
      seen.timers.add(timer);
      seen.timersMade++;
      return { cancel: () => seen.timers.delete(timer) && timer.cancel() };
    },
    async open(address, timeoutMs) {
      const wire = await real.open(address, timeoutMs);
      const { send, on } = wire;
      wire.on = ({ reply, closed }) =>
        on({ reply: (line) => reply(String(line) === 'PONG' ? Buffer.from(seen.refusal) : line), closed });
      wire.send = (bytes) => {
        seen.packets.push(String(bytes));
        const { refused } = seen;
        if (refused?.test(String(bytes))) {
          seen.refused = undefined;
          return send(Buffer.from(String(bytes).replace(refused, 'PING')));
        }
        if (!isHeld(String(bytes))) return send(bytes);
        seen.held.push(() => send(bytes));
        wire.send = wire.close = () => {};
        wire.on({ reply() {}, closed() {} });
      };
      return wire;
    },
  };
  return { db: new Db(startEngine('db', { platform, addresses: [{ host: host.name, port: 8080 }] }, {})), seen };
}

describe('a client', () => {
  it('retries a read that a node refuses because it has no leader', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const { db, seen } = observed(cluster);
      await db.set('a', '1');
      Object.assign(seen, { refused: /GET .*/ });
      expect([await db.get('a'), seen.refused]).toEqual(['1', undefined]);
      await db.close();
    });
  });

  it('holds back a published message while an earlier write is retried on the same connection', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const { db, seen } = observed(cluster);
      await Promise.all([db.set('a', '1'), db.publish('c', 'first')]);
      Object.assign(seen, { packets: [], refused: /SEQ .*/, refusal: 'ERR order nothing was done' });
      const sentBeforeReply = db.set('a', '2').then(() => seen.packets.join().match(/SET|PUBLISH/g));
      await db.publish('c', 'message');
      expect(await sentBeforeReply).toEqual(['SET', 'SET']);
    });
  });

  it('batches the calls of one tick into one packet, creates only two timers, and leaves no timer when idle', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const { db, seen } = observed(cluster);
      await db.set('a', '0');
      await cluster.sleep(1);
      Object.assign(seen, { packets: [], timersMade: 0 });
      await Promise.all(Array.from({ length: 100 }, (_, at) => (at % 2 ? db.get('a') : db.set('a', `${at}`))));
      await cluster.sleep(1);
      expect([seen.packets.length, seen.timersMade, seen.timers.size]).toEqual([1, 2, 0]);
      await db.close();
      expect(seen.packets.at(-1)).toBe('SESSION CLOSE\n');
    });
  });

  it('backs off while no node answers, and reports that the call had no effect', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const { db, seen } = observed(cluster);
      cluster.kill(await cluster.leader());
      await cluster.sleep(100);
      seen.timersMade = 0;
      const start = cluster.now;
      await expect(db.set('a', '1')).rejects.toMatchObject({ code: 'unreachable', definite: true });
      expect(cluster.now - start).toBeCloseTo(10_000, 0);
      expect(seen.timersMade).toBeLessThan(80);
      await cluster.sleep(1_000);
      expect(seen.timers.size).toBe(0);
      cluster.restart(cluster.node(1));
      expect(await db.get('a')).toBeUndefined();
    });
  });

  it('frees finished calls even while an earlier call is still waiting through an outage', {
    tags: ['slow'],
  }, async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      cluster.kill(await cluster.leader());
      const db = cluster.db({ timeoutMs: 10 });
      const waiting = db.get('a', { timeoutMs: Number.POSITIVE_INFINITY });
      const before = queryObjects(Call, { format: 'count' });
      for (let i = 0; i < 200; i++) await db.get('a').catch(() => {});
      expect(queryObjects(Call, { format: 'count' }) - before).toBeLessThan(10);
      cluster.restart(cluster.node(1));
      expect(await waiting).toBeUndefined();
    });
  });

  it('has no timer once its last watch has ended, although no node answers', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const { db, seen } = observed(cluster);
      await db.set('a', '1');
      const mirror = await db.mirror();
      cluster.kill(cluster.node(1));
      await cluster.sleep(100);
      mirror.close();
      await cluster.sleep(3_000);
      expect(seen.timers.size).toBe(0);
      cluster.restart(cluster.node(1));
      const again = await db.mirror();
      await Promise.all([again.changed(), db.set('a', '2')]);
      expect(again.get('a')).toBe('2');
    });
  });

  it('registers a new session if the server has closed the old session', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const { db, seen } = observed(cluster);
      const node = cluster.node(1);
      await db.increment('n');
      cluster.kill(node);
      await cluster.sleep(10);
      cluster.restart(node);
      await db.increment('n');
      const other = cluster.client(node);
      await other.ask(seen.packets.join('').match(/^SESSION .*/m)![0]);
      expect(await other.ask('SESSION CLOSE')).toBe('OK');
      expect(await Promise.all([db.increment('n'), db.increment('n'), db.get('n')])).toEqual([3, 4, '4']);
    });
  });

  it('keeps the order if a node temporarily refuses one write but accepts the next', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const { db, seen } = observed(cluster);
      await db.set('a', '0');
      seen.refused = /^SEQ .* SET a 1$/m;
      expect(await Promise.all([db.set('a', '1'), db.get('a'), db.set('a', '2')])).toEqual([true, '1', true]);
      expect([seen.refused, await db.get('a')]).toEqual([undefined, '2']);
    });
  });

  it('fails over from a frozen node even if each call times out before the node is probed', async () => {
    await simulate({}, async (cluster) => {
      const [, follower] = await leaderAndFollower(cluster);
      const db = cluster.db({ nodes: [follower], timeoutMs: 100 });
      await db.set('a', '1');
      follower.host.pause();
      let failures = 0;
      while (failures < 30 && !(await db.get('a').catch(() => undefined))) failures++;
      expect(failures).toBeLessThan(20);
    });
  });
});

describe('a write with an unknown outcome', () => {
  type Write = (db: Db, value: string, options?: { timeoutMs: number }) => Promise<unknown>;
  const writes: Record<string, Write> = {
    set: (db, value, options) => db.set('a', value, options),
    transaction: (db, value, options) => db.transaction((tx) => tx.set('a', value), options),
  };

  it('a transaction reports the unknown outcome of its last attempt, not the conflict of an earlier attempt', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      let attempts = 0;
      const { db } = observed(cluster, (packet) => attempts === 2 && packet.includes('COMMIT'));
      await db.set('n', '0');
      const late = db.transaction(
        async (tx) => {
          await tx.increment('n', 1);
          if (++attempts === 1) await db.set('n', '5');
        },
        { timeoutMs: 900 },
      );
      await expect(late).rejects.toMatchObject({ code: 'unreachable', definite: false });
    });
  });

  it('takes effect at most once, and never after a later write', async () => {
    for (const first of Object.values(writes))
      for (const second of Object.values(writes))
        await simulate({ nodes: 1 }, async (cluster) => {
          let isHolding = false;
          const { db, seen } = observed(cluster, (packet) => isHolding && /^SEQ/m.test(packet));
          await db.set('a', 'first');
          isHolding = true;
          const late = first(db, 'late', { timeoutMs: 200 });
          await expect(late).rejects.toMatchObject({ code: 'unreachable', definite: false });
          isHolding = false;
          await second(db, 'last');
          expect(seen.held).toHaveLength(1);
          seen.held[0]!();
          await cluster.sleep(500);
          expect(await db.get('a')).toBe('last');
        });
  });

  it('an aborted write has an unknown outcome only if it was already sent', async () => {
    await simulate({ nodes: 1 }, async (cluster) => {
      const db = cluster.db();
      await db.set('a', '0');
      const controller = new AbortController();
      const { signal } = controller;
      const sent = db.set('a', '1', { signal });
      await cluster.sleep(0.01);
      const unsent = db.set('a', '2', { signal });
      controller.abort('enough');
      expect(await Promise.allSettled([sent, unsent])).toMatchObject([
        { reason: { code: 'cancelled', definite: false, cause: 'enough' } },
        { reason: { code: 'cancelled', definite: true } },
      ]);
      expect(await db.get('a')).toBe('1');
    });
  });
});

describe('calls', () => {
  const faults = {
    killed: { limitMs: 1_500, strike: (cluster: SimCluster, node: SimNode) => cluster.kill(node) },
    frozen: { limitMs: 3_000, strike: (_: SimCluster, node: SimNode) => node.host.pause() },
    'without power': { limitMs: 3_000, strike: (cluster: SimCluster, node: SimNode) => cluster.powerOff(node) },
    'cut off': { limitMs: 3_000, strike: (cluster: SimCluster, node: SimNode) => cluster.partition(node) },
  };

  it.each(
    Object.entries(faults),
  )('resume promptly, exactly once and in order, when the leader is %s', async (_, fault) => {
    for (const seed of [1, 2, 3])
      await simulate({ seed }, async (cluster) => {
        const [leader, follower] = await leaderAndFollower(cluster);
        const clients = [leader, follower].map((node) => cluster.db({ nodes: [node] }));
        await Promise.all(clients.map((db, at) => db.set(`n${at}`, '0')));
        const counts = clients.map((db, at) => Promise.all(Array.from({ length: 20 }, () => db.increment(`n${at}`))));
        await cluster.sleep(seed);
        const start = cluster.now;
        fault.strike(cluster, leader);
        const after = await Promise.all(clients.map((db, at) => db.increment(`n${at}`)));
        expect(cluster.now - start).toBeLessThan(fault.limitMs);
        expect(after).toEqual([21, 21]);
        for (const count of counts) expect(await count).toEqual(Array.from({ length: 20 }, (_, at) => at + 1));
      });
  });
});

describe('transactions', () => {
  it('commit once each, under contention and while their node dies', async () => {
    await simulate({}, async (cluster) => {
      const [leader] = await leaderAndFollower(cluster);
      const db = cluster.db({ nodes: [leader], poolSize: 4 });
      const add = () => db.transaction(async (tx) => tx.set('n', String(Number((await tx.get('n')) ?? 0) + 1)));
      const all = Promise.all(Array.from({ length: 12 }, add));
      await cluster.sleep(25);
      cluster.kill(leader);
      await all;
      expect(await db.get('n')).toBe('12');
      await db.close();
    });
  });
});
