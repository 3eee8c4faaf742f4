/** Latency in simulated time, with a network's round trip between the nodes and disks that take 1.5 ms. */
import { afterEach, describe, expect, it, vi } from 'vitest';
import { Gathering } from '../../../src/core/replica/gathering.js';
import { versions } from '../../../src/core/store/store.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { calm } from '../../../src/testing/sim/network.js';

afterEach(() => void vi.restoreAllMocks());

const oneWay = (roundTripMs: number) => ({
  ...calm,
  delayMs: [roundTripMs / 2 - 0.04, roundTripMs / 2 + 0.04] as const,
  splitChance: 0,
  joinChance: 0,
});

/** Three nodes, of which the first leads. */
async function start(roundTripMs = 1, clientsMs = 0.2, seed = 'latency'): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm']);
  for (const node of cluster.nodes) cluster.start(node, node.id === 1 ? {} : { electionMs: [20_000, 30_000] });
  for (const node of cluster.nodes)
    while (!(await cluster.ask(node, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
      await cluster.sleep(50);
  for (const node of cluster.nodes) node.diskDelayMs = [1.4, 1.6];
  const { network } = cluster.world;
  network.conditions = oneWay(clientsMs);
  for (const from of cluster.nodes)
    for (const to of cluster.nodes) network.between(from.host, to.host, oneWay(roundTripMs));
  return cluster;
}

const loads = { SET: ['SET key value'], HSET: ['HSET hash field value'], both: ['SET key value', 'HSET hash f v'] };
type Load = keyof typeof loads;

const mean = (values: readonly number[]) => values.reduce((sum, value) => sum + value) / values.length;

/** Connects clients to these nodes in turn. Each returned function sends commands, and reports their latency. */
async function connect(cluster: SimCluster, ids: readonly number[], load: Load, count: number) {
  const clients = Array.from({ length: count }, (_, i) => cluster.client(cluster.node(ids[i % ids.length]!), 'resp'));
  await Promise.all(clients.map((client) => client.ask('PING')));
  return clients.map((client, i) => (done: (ms: number) => void) => {
    const since = cluster.now;
    client.send(loads[load][i % loads[load].length]!, (reply) => {
      if (!/^(OK|\(integer\))/.test(reply ?? '')) throw new Error(`the reply is ${reply}`);
      done(cluster.now - since);
    });
  });
}

/** The mean latency of clients that start at different times, and send again when they have their reply. */
async function waiting(cluster: SimCluster, ids: readonly number[], load: Load, count: number): Promise<number> {
  const latencies: number[] = [];
  const requests = 60;
  for (const send of await connect(cluster, ids, load, count)) {
    const next = (left: number): void =>
      send((ms) => {
        latencies.push(ms);
        if (left > 1) next(left - 1);
      });
    cluster.world.schedule(cluster.random.between(0, 5), undefined, 'first request', () => next(requests));
  }
  await cluster.until(() => latencies.length === count * requests);
  return mean(latencies);
}

/** The mean latency of requests that arrive as a Poisson process, for 800 ms. */
async function independent(ids: readonly number[], load: Load, perMs: number, seed: string): Promise<number> {
  const cluster = await start(1, 0.2, seed);
  const senders = await connect(cluster, ids, load, 90);
  const latencies: number[] = [];
  let sent = 0;
  for (let at = 0; at < 800; at += -Math.log(1 - cluster.random.float()) / perMs) {
    const send = senders[sent++ % senders.length]!;
    cluster.world.schedule(at, undefined, 'request', () => send((ms) => latencies.push(ms)));
  }
  await cluster.until(() => latencies.length === sent);
  return mean(latencies);
}

/** With clients on all nodes, a run varies by a twentieth with the phases in which the nodes' cycles start. */
async function meanOverSeeds(ids: readonly number[], run: (seed: string) => Promise<number>): Promise<number> {
  const results = [await run('latency')];
  for (let n = 2; ids.length === 3 && n <= 8; n++) results.push(await run(`latency ${n}`));
  return mean(results);
}

const withoutGathering = () => vi.spyOn(Gathering.prototype, 'holds').mockReturnValue(false);

describe.each(['SET', 'HSET', 'both'] as const)('%s', (load) => {
  for (const setting of [
    { ids: [1], roundTripMs: 1, clientsMs: 0.2 },
    { ids: [1], roundTripMs: 1, clientsMs: 1 },
    { ids: [1], roundTripMs: 5, clientsMs: 0.2 },
    { ids: [2], roundTripMs: 1, clientsMs: 0.2 },
    { ids: [2], roundTripMs: 5, clientsMs: 1 },
    { ids: [2, 3], roundTripMs: 1, clientsMs: 0.2 },
    { ids: [1, 2, 3], roundTripMs: 1, clientsMs: 0.2 },
  ])
    it(`50 closed-loop clients have at most 1.3 times the latency of a single one: ${JSON.stringify(setting)}`, {
      tags: setting.ids.length === 3 && load !== 'both' ? ['slow'] : [],
    }, async () => {
      const { ids, roundTripMs, clientsMs } = setting;
      const ratio = await meanOverSeeds(ids, async (seed) => {
        const cluster = await start(roundTripMs, clientsMs, seed);
        const alone: number[] = [];
        for (const id of ids) alone.push(await waiting(cluster, [id], load, 1));
        return (await waiting(cluster, ids, load, 50)) / mean(alone);
      });
      expect(ratio).toBeLessThanOrEqual(1.3);
    });

  it.each([
    { ids: [1], perMs: 1 },
    { ids: [1], perMs: 5 },
    { ids: [2], perMs: 2 },
    { ids: [1, 2, 3], perMs: 4 },
  ])('batching adds at most 10 percent to the latency of randomly arriving requests: %j', { tags: ['slow'] }, async ({
    ids,
    perMs,
  }) => {
    const gathered = await meanOverSeeds(ids, (seed) => independent(ids, load, perMs, seed));
    withoutGathering();
    const ratio = gathered / (await meanOverSeeds(ids, (seed) => independent(ids, load, perMs, seed)));
    expect(ratio).toBeLessThanOrEqual(1.1);
  });
});

it.each([
  1, 2,
])('a single client on node %i is never delayed for batching, even after many other clients have left', async (id) => {
  const cluster = await start();
  await waiting(cluster, [id], 'both', 50);
  await cluster.sleep(5);
  const holds = vi.spyOn(Gathering.prototype, 'holds');
  for (const load of ['SET', 'HSET'] as const) await waiting(cluster, [id], load, 1);
  expect(holds).toHaveReturnedWith(false);
  expect(holds).not.toHaveReturnedWith(true);
});

describe('executor runs on the leader', () => {
  /** Sends each command on its own connection after its delay. Returns replies and their times, in that order. */
  async function timeline(cluster: SimCluster, commands: readonly (readonly [delayMs: number, command: string])[]) {
    const clients = commands.map(() => cluster.client(cluster.node(1), 'resp'));
    for (const client of clients) await client.ask('PING');
    const since = cluster.now;
    const results = commands.map(([delayMs, command], i) => {
      const result = { reply: '', atMs: 0 };
      const send = () =>
        clients[i]!.send(command, (reply) => Object.assign(result, { reply, atMs: cluster.now - since }));
      cluster.world.schedule(delayMs, undefined, 'request', send);
      return result;
    });
    await cluster.until(() => results.every(({ atMs }) => atMs > 0));
    return results;
  }

  /** Commands that clients send at the same time arrive in one loop iteration. */
  async function startWithoutJitter(): Promise<SimCluster> {
    const cluster = await start();
    cluster.world.network.conditions = { ...oneWay(0.2), delayMs: [0.1, 0.1] };
    return cluster;
  }
  const cycleMs = 2.7;

  it('a run shares the commit cycle of a string write that arrives with it', async () => {
    const [, run] = await timeline(await startWithoutJitter(), [
      [0, 'SET k v'],
      [0, 'HSET h f v'],
    ]);
    expect(run!.atMs).toBeLessThan(1.2 * cycleMs);
  });

  it('runs and string writes that alternate during a cycle share the next round', async () => {
    const commands = [0, 1, 2, 3, 4, 5].map((n) => [0.3 * n, n === 2 || n === 4 ? 'SET k v' : 'HSET h f v'] as const);
    const results = await timeline(await start(), commands);
    expect(results.at(-1)!.atMs).toBeLessThan(2.2 * cycleMs);
  });

  it.each([
    2, 4,
  ])("%i connections that each wait for their pipeline's replies share every commit cycle", async (connections) => {
    const cluster = await start();
    const [pipelines, depth] = [30, 12];
    const latencies: number[] = [];
    for (let i = 0; i < connections; i++) {
      const socket = cluster.dial(cluster.node(1));
      let [since, replies] = [0, 0];
      const send = (): void => {
        since = cluster.now;
        socket.writeLatin1('HSET h f v\n'.repeat(depth));
      };
      const data = (bytes: Uint8Array): void => {
        replies += Buffer.from(bytes).toString().split('(integer)').length - 1;
        if (replies % depth !== 0) return;
        latencies.push(cluster.now - since);
        if (replies < pipelines * depth) send();
      };
      socket.on({ data, end() {}, drain() {}, close() {} });
      cluster.world.schedule(10 + i, undefined, 'first pipeline', send);
    }
    await cluster.until(() => latencies.length === connections * pipelines);
    expect(mean(latencies)).toBeLessThan(1.2 * cycleMs);
  });

  it('a run still succeeds after a disk stall of more than half the request timeout', async () => {
    const cluster = await start();
    for (const node of cluster.nodes) cluster.world.schedule(50, undefined, 'recovery', node.slowDisk(3_500, 3_500));
    const [, run] = await timeline(cluster, [
      [0, 'SET k v'],
      [1, 'HSET h f v'],
    ]);
    expect(run!.atMs).toBeGreaterThan(3_000);
    expect(run!.reply).toBe('(integer) 1');
  });

  it.each([
    ['HSET h f v', 'SET k v'],
    ['SET k v', 'HSET h f v'],
  ])('%s is not starved by a stream of %s', async (single, streamed) => {
    const stream = Array.from({ length: 80 }, (_, n) => [n / 2, streamed] as const);
    const [result] = await timeline(await start(), [[10, single], ...stream]);
    expect(result!.atMs - 10).toBeLessThan(3 * cycleMs);
  });
});
