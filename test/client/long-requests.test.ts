/** A `connect` client whose request keeps a node's thread busy for a long time, in simulated time. */
import { expect, it, onTestFinished, vi } from 'vitest';
import type { Db } from '../../src/client/client.js';
import { Activity } from '../../src/execution/executor/activity/activity.js';
import { runTask, scriptTask } from '../../src/execution/executor/long/task.js';
import type { SimCluster, SimNode } from '../../src/testing/sim/sim.js';
import { inCluster, tapped, track } from './coordination/support.js';

const patient = { timeoutMs: 120_000 };
const script = (db: Db, options = patient) =>
  db.command('EVAL', "for i = 1, 3e6 do end return redis.call('incr', 'n')", 0, options);

/** Each run on a thread takes this long. */
function slowThreads(ms: number) {
  const run = vi.spyOn(scriptTask as { run: typeof runTask }, 'run').mockImplementation((input, context) => {
    const output = runTask(input, context);
    context.mayGoOn(ms);
    return output;
  });
  onTestFinished(() => run.mockRestore());
  return run;
}

/** A transaction whose listing is too long to check in a round. Resolves with the number of its runs. */
async function longCommit(db: Db, ms: number): Promise<number> {
  for (let part = 0; part < 12; part++)
    await db.command('MSET', ...Array.from({ length: 5_000 }, (_, n) => [`k${part}/${n}`, '']).flat());
  const threads = slowThreads(ms);
  let runs = 0;
  await db.transaction(async (tx) => {
    runs++;
    await tx.rpush('counts', [String(await tx.command('COUNT', 'k'))]);
  }, patient);
  expect([await db.lrange('counts'), threads.mock.calls.length > 0]).toEqual([['60000'], true]);
  return runs;
}

it('a script of 20 s runs once, even if its node is slow to answer probes, and its client keeps a lock', () =>
  inCluster(async (cluster) => {
    const leader = await cluster.leader();
    const node = cluster.nodes.find((one) => one !== leader)!;
    const [{ db, sent }, threads] = [tapped(cluster, {}, [node]), slowThreads(20_000)];
    const [lock, result] = [await db.lock('job', { ttlMs: 10_000 }), script(db)];
    await cluster.sleep(1_990);
    node.host.pause();
    await cluster.sleep(300);
    node.host.resume();
    expect([await result, sent('EVAL'), threads.mock.calls.length, lock.held]).toEqual([1, 1, 1, true]);
  }));

it('a worker keeps its claim while its client waits for a script, and then closes all its connections', () =>
  inCluster(
    async (cluster) => {
      const [{ db }, { db: other }] = [tapped(cluster), tapped(cluster)];
      slowThreads(20_000);
      await db.xadd('s', { n: '1' });
      for await (const _ of db.consume('s', { group: 'g', claimAfterMs: 6_000, renewForMs: 60_000 })) {
        const result = script(db);
        await cluster.sleep(15_000);
        expect(await other.command('XPENDING', 's', 'g', 'IDLE', 3_000, '-', '+', 1)).toEqual([]);
        await result;
        break;
      }
      await db.close().then(() => cluster.sleep(100));
      expect((await other.command<string>('CLIENT', 'LIST')).trim().split('\n')).toHaveLength(1);
    },
    { nodes: 1 },
  ));

it('a client moves on from a node where its script only waits for a thread', () =>
  inCluster(
    async (cluster) => {
      const node = await cluster.leader();
      const threads = slowThreads(60_000);
      track(script(tapped(cluster, {}, [node]).db));
      await cluster.until(() => threads.mock.calls.length > 0);
      threads.mockRestore();
      expect(await script(tapped(cluster, {}, [node]).db, { timeoutMs: 10_000 })).toBe(1);
    },
    { options: { memoryBytes: 256 * 1024 ** 2, scriptTimeoutMs: 100_000 } },
  ));

it('a commit of 20 s runs once', () =>
  inCluster(async (cluster) => expect(await longCommit(tapped(cluster).db, 20_000)).toBe(1), { nodes: 1 }));

it('a slow commit succeeds even on a node that does not report it', { tags: 'slow' }, () =>
  inCluster(
    async (cluster) => {
      const report = vi.spyOn(Activity.prototype, 'beginLong').mockReturnValue();
      onTestFinished(() => report.mockRestore());
      expect(await longCommit(tapped(cluster).db, 7_000)).toBeGreaterThan(1);
    },
    { nodes: 1 },
  ),
);

it.each<[string, number, (cluster: SimCluster, leader: SimNode) => void]>([
  ['killed', 1_500, (cluster, leader) => cluster.kill(leader)],
  ['frozen', 3_000, (_, leader) => leader.host.pause()],
  ['cut off', 3_000, (cluster, leader) => cluster.partition(leader)],
])('if the leader is %s during a script, calls go on within %i ms', (_, boundMs, fail) =>
  inCluster(async (cluster) => {
    const leader = await cluster.leader();
    const [client, threads] = [tapped(cluster, {}, [leader]), slowThreads(20_000)];
    const result = track(script(client.db));
    await cluster.sleep(4_100);
    threads.mockRestore();
    fail(cluster, leader);
    await cluster.sleep(boundMs);
    expect(result.value).toBe(1);
  }));

it('later calls do not wait for a script whose deadline has passed', () =>
  inCluster(
    async (cluster) => {
      const { db } = tapped(cluster);
      slowThreads(20_000);
      await expect(script(db, { timeoutMs: 5_000 })).rejects.toMatchObject({ definite: false });
      expect(await db.increment('a', 1, { timeoutMs: 4_500 })).toBe(1);
    },
    { nodes: 1 },
  ));

it('the doubled reply timeout ends with its transaction', () =>
  inCluster(
    async (cluster) => {
      const { db, wires } = tapped(cluster);
      const increment = () => db.transaction((tx) => tx.increment('a'), { timeoutMs: 4_500 });
      await db.set('a', '0').then(increment);
      for (const sum of [2, 3]) {
        wires.at(-1)!.send = () => {};
        expect(await increment()).toBe(sum);
      }
    },
    { nodes: 1 },
  ));

it("a client leaves a connection that is silently dropped, although its node runs another client's script", () =>
  inCluster(
    async (cluster) => {
      const { db, wires } = tapped(cluster);
      slowThreads(20_000);
      const other = track(script(tapped(cluster).db));
      await db.set('a', '1');
      wires[0]!.send = () => {};
      expect([await db.increment('a', 1, { timeoutMs: 4_500 }), other.isSettled]).toEqual([2, false]);
    },
    { nodes: 1 },
  ));
