/** Pops whose replies are too long for a session. */
import { expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { messages } from '../../../src/shared/protocol/commands.js';
import { inCluster, tapped } from '../coordination/support.js';
import { withDb } from '../simulated.js';

const fence = { key: 'lock', value: 'held' };
const pops: Readonly<Record<string, (db: Db) => Promise<unknown>>> = {
  lpop: (db) => db.lpop('list'),
  rpop: (db) => db.rpop('list', { fence }),
  lmove: (db) => db.lmove('list', 'other', 'left', 'right'),
  spop: (db) => db.spop('set'),
  zpopmin: async (db) => (await db.zpopmin('sorted'))?.member,
  zpopmax: async (db) => (await db.zpopmax('sorted'))?.member,
  LPOP: async (db) => (await db.command<string[]>('LPOP', 'list', 5))[0],
};

it.each([2_000, 1_000_000, 7_000_000])('each pop returns %i bytes after its connection has broken', (bytes) =>
  withDb(async (db, loseReply) => {
    const element = 'é"'.repeat(bytes / 4);
    await db.set(fence.key, fence.value);
    for (const [name, pop] of Object.entries(pops)) {
      if (name === 'spop') await db.sadd('set', [element]);
      else if (name.startsWith('z')) await db.zadd('sorted', [{ member: element, score: 1 }]);
      else await db.rpush('list', [element]);
      loseReply();
      expect((await pop(db).catch(String)) === element, name).toBe(true);
    }
  }));

it('a pipeline of pops returns all elements in order, although its session keeps only 16 KiB', () =>
  withDb(async (db, loseReply) => {
    const elements = Array.from({ length: 200 }, (_, n) => `${n}`.padEnd(500));
    await db.rpush('list', elements);
    loseReply();
    expect(await Promise.all(elements.map(() => db.lpop('list')))).toEqual(elements);
  }));

it('competing clients get each element once while leaders are killed', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const popped: number[] = [];
    let pushed = 0;
    for (let kills = 0; kills < 6; kills++) {
      await db.rpush(
        'list',
        Array.from({ length: 150 }, () => `${pushed++}`.padEnd(2_000)),
      );
      const leader = await cluster.leader();
      const workers = cluster.nodes.map((node) => tapped(cluster, {}, [node]).db);
      const loops = workers.map(async (worker, at) => {
        const pop = () => (at === 0 ? worker.blpop('list', { transactional: false }) : worker.lpop('list'));
        for (let n = 0; n < 50; n++) popped.push(Number(await pop()));
        await worker.close();
      });
      while (popped.length < pushed - 130 + 7 * kills) await cluster.sleep(0.3);
      cluster.kill(leader);
      await Promise.all(loops);
      cluster.restart(leader);
      await cluster.sleep(2_000);
    }
    expect(popped.toSorted((a, b) => a - b)).toEqual(Array.from({ length: pushed }, (_, n) => n));
  }));

it('a member keeps a reply for a minute of snapshots; then a retry gets `lost`, and pops nothing', () =>
  inCluster(
    async (cluster) => {
      const { db } = tapped(cluster);
      await db.rpush('list', ['x'.repeat(2_000), 'next']);
      const client = cluster.client(cluster.node(1));
      await client.ask('SESSION');
      for (const pauseMs of [550, 150]) {
        expect(await client.ask('SEQ 1 LPOP list')).toHaveLength(2_002);
        for (let n = 0; n < 100; n++, await cluster.sleep(pauseMs)) await db.set('noise', 'x'.repeat(10_000));
      }
      expect([await client.ask('SEQ 1 LPOP list'), await db.lrange('list')]).toEqual([messages.replyLost, ['next']]);
    },
    { nodes: 1, options: { snapshotLogBytes: 65_536, segmentBytes: 65_536 } },
  ));

it.each([
  { bytes: 2_000, memoryBytes: 2 ** 30, keepsLog: false },
  { bytes: 4_194_304, memoryBytes: 2 ** 28, keepsLog: true },
])('a pop of $bytes bytes keeps the log of other writes: $keepsLog', ({ bytes, memoryBytes, keepsLog }) =>
  inCluster(
    async (cluster) => {
      const { db } = tapped(cluster);
      await db.rpush('list', ['x'.repeat(bytes), 'next']);
      const client = cluster.client(cluster.node(1));
      await client.ask('SESSION');
      await client.ask('SEQ 1 LPOP list');
      const { log } = (cluster.node(1).running as NodeRuntime).replica;
      const index = log.lastIndex();
      for (let n = 0; n < 100; n++, await cluster.sleep(50)) await db.set('noise', 'x'.repeat(200_000));
      expect(log.firstIndex() <= index).toBe(keepsLog);
      expect(await client.ask('SEQ 1 LPOP list')).toHaveLength(bytes + 2);
    },
    { nodes: 1, options: { snapshotLogBytes: 65_536, segmentBytes: 65_536, memoryBytes } },
  ));
