/** Clients whose writes wait for the reservation of a long script, in simulated time. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { Engine } from '../../../src/client/core/engine.js';
import { Members } from '../../../src/client/core/members.js';
import { Pipeline } from '../../../src/client/core/pipeline.js';
import { runTask, scriptTask } from '../../../src/execution/executor/long/task.js';
import { clientPlatform } from '../../../src/testing/sim/client-platform.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { inCluster, isolate, tapped, track } from './support.js';

/** Starts a script on node 1 that increments `hot`, and keeps it reserved for more than the given number of seconds. */
async function reserve(cluster: SimCluster, seconds: number) {
  const fill = "for i = 1, 6000 do redis.call('set', 'k' .. i, 1) end for i = 1, 3e6 do end";
  // The second run has the reservation. It takes the time without the steps.
  const run = vi.spyOn(scriptTask as { run: typeof runTask }, 'run');
  run.mockImplementationOnce(runTask).mockImplementationOnce((input, context) => {
    const output = runTask(input, context);
    context.mayGoOn(1_000 * seconds + 500);
    return output;
  });
  onTestFinished(() => run.mockRestore());
  const source = `redis.call('incr', 'hot') ${fill} return 7`.replaceAll(' ', '\t');
  const client = Object.assign(cluster.client(cluster.node(1), 'resp'), { patienceMs: 600_000 });
  const script = client.ask(`EVAL ${source} 0`, 600_000);
  while ((await statusOf(cluster)).reservedMs === null) await cluster.sleep(50);
  await cluster.sleep(200);
  return { script };
}

const statusOf = async (cluster: SimCluster) => JSON.parse((await cluster.ask(cluster.node(1), 'STATUS'))!);
const patient = { timeoutMs: 120_000 };

it('an election winner keeps its leadership while its write waits 30 s for a script, and sends the write once', async () => {
  await inCluster(async (cluster) => {
    const { db, sent } = tapped(cluster, {}, [cluster.node(2)]);
    const held = [await db.election('chief').campaign('a'), await db.lease('alive', 'a', { ttlMs: 4_000 })];
    const rival = track(cluster.db().election('chief').campaign('b'));
    const { script } = await reserve(cluster, 30);
    expect((await statusOf(cluster)).longRequests).toBe(1);
    const since = cluster.now;
    expect(await db.increment('hot', 1, patient)).toBe(2);
    expect(cluster.now - since).toBeGreaterThan(30_000);
    expect([await script, sent('INCR')]).toEqual(['(integer) 7', 1]);
    await cluster.sleep(10_000);
    expect([...held.map((one) => one.held), rival.isSettled]).toEqual([true, true, false]);
    expect(await statusOf(cluster)).toMatchObject({ longRequests: 0, reservedMs: null });
    expect(await Promise.all(held.map((one) => one.release()))).toEqual([true, true]);
    await db.close();
  });
});

it('later calls proceed once a blocked write times out, and the client leaves a node that fails during the wait', async () => {
  await inCluster(async (cluster) => {
    const leader = await cluster.leader();
    const node = cluster.nodes.find((one) => one !== leader && one !== cluster.node(1))!;
    const [hasty, waiting] = [tapped(cluster), tapped(cluster, {}, [node])];
    const lock = await waiting.db.lock('job');
    const script = track((await reserve(cluster, 12)).script);
    const increment = waiting.db.increment('hot', 1, patient);
    await expect(hasty.db.set('hot', '9', { timeoutMs: 2_500 })).rejects.toMatchObject({ definite: false });
    await hasty.db.set('cold', '1');
    cluster.world.network.partition([waiting.host], [node.host]);
    const sendings = waiting.sent('INCR');
    await cluster.sleep(3_000);
    expect([waiting.sent('INCR') - sendings, script.isSettled]).toEqual([1, false]);
    expect([await increment, lock.held, await hasty.db.get('hot')]).toEqual([2, true, '2']);
  });
});

it('a pipeline with a fixed reply timeout stays connected while its write waits for a reservation', async () => {
  await inCluster(async (cluster) => {
    const { host, disk } = cluster.node(2);
    const env = cluster.clients.env(disk);
    const platform = clientPlatform(cluster.world, () => env);
    const members = new Members({ platform, addresses: [{ host: host.name, port: 8080 }] });
    const setbacks: unknown[] = [];
    const giveUp = (setback: unknown) => void setbacks.push(setback);
    const pipeline = new Pipeline({ members, ...patient, replyTimeoutMs: 1_000, giveUp });
    await reserve(cluster, 3);
    const since = cluster.now;
    await pipeline.call('idempotent', ['SET', 'hot', '5']);
    expect([cluster.now - since > 2_000, setbacks]).toEqual([true, []]);
  });
});

it('the import engine waits past its timeout for a reservation, but not for a dead node', async () => {
  await inCluster(async (cluster) => {
    const { host, disk } = cluster.node(2);
    const env = cluster.clients.env(disk);
    const platform = clientPlatform(cluster.world, () => env);
    const addresses = [{ host: host.name, port: 8080 }];
    const engine = new Engine({ platform, addresses, timeoutMs: 2_000, extendsDeadlines: true });
    await reserve(cluster, 5);
    expect(await Promise.all([engine.write(['INCR', 'hot']), engine.write(['INCR', 'cold'])])).toEqual([2, 1]);
    const usual = new Engine({ platform, addresses, timeoutMs: 3_000 });
    await reserve(cluster, 5);
    await expect(usual.write(['INCR', 'hot'])).rejects.toThrow('holds a write back for the keys of a long script');
    isolate(cluster, cluster.clients);
    await expect(engine.write(['INCR', 'hot'])).rejects.toMatchObject({ code: 'unreachable' });
  });
});

it('the import engine does not time out while replies keep arriving', async () => {
  await inCluster(async (cluster) => {
    const { host, disk } = cluster.node(2);
    const env = cluster.clients.env(disk);
    const platform = clientPlatform(cluster.world, () => env);
    const addresses = [{ host: host.name, port: 8080 }];
    const engine = new Engine({ platform, addresses, timeoutMs: 300, extendsDeadlines: true });
    const startMs = engine.now();
    // INCR with PX joins no run, so each of these commands waits for a commit.
    const writes = Array.from({ length: 600 }, (_, i) =>
      engine.write(i % 2 ? ['INCR', 'n', 'PX', '60000'] : ['RPUSH', 'l', 'a']),
    );
    expect((await Promise.all(writes)).at(-1)).toBe(300);
    expect(engine.now() - startMs).toBeGreaterThan(600);
  });
});

it('CONFIG GET shows the script time limit under both of its Redis names', async () => {
  await inCluster(async (cluster) => {
    const reply = await cluster.client(cluster.node(1), 'resp').ask('CONFIG GET busy-reply-threshold lua-time-limit');
    expect(reply).toMatch(/busy-reply-threshold.*60000.*lua-time-limit.*60000/);
  });
});
