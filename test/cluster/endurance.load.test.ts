/**
 * What a cluster endures: full load, a million keys, the deaths of its leaders. `npm run soak -- --endurance` loads it
 * for ten minutes and kills 50 leaders. Here it gets five million writes, and loses a few.
 */
import { fileURLToPath } from 'node:url';
import { afterEach, describe, expect, it } from 'vitest';
import { type LoadOptions, runLoad } from '../../src/bench/load.js';
import { Cluster, folderBytes, type NodePlace, residentBytes, until } from '../support/cluster.js';
import { runDurability } from '../support/durability.js';
import type { LineClient } from '../support/line-client.js';
import { soak } from '../support/soak.js';
import { expectSpeed, isSpeedHeld } from '../support/speed.js';
import { keptTo } from '../support/windows.js';

let cluster: Cluster | undefined;
afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

function load(of: Cluster, options: Pick<LoadOptions, 'clients' | 'pipeline' | 'seconds'>): ReturnType<typeof runLoad> {
  const targets = of.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
  const fixed = { readRatio: 0, valueSize: 100, keys: 10_000, warmupSeconds: 0, preload: false };
  return runLoad({ targets, ...fixed, ...options });
}

const MB = 1e6;

describe('under full load', () => {
  it(
    'there is no election, folders stay under 300 MiB, and memory does not grow, over more than five million overwrites',
    async () => {
      // With the usual time-out, a busy machine causes elections too.
      cluster = await Cluster.start({ steady: !isSpeedHeld });
      await load(cluster, { clients: 48, pipeline: 64, seconds: 2 });
      const before = await cluster.settled();
      const terms = new Set(before.map(({ term }) => term));
      const started = performance.now();
      const samples: { writes: number; folder: number; memory: number }[] = [];
      let writes = 0;
      while (writes < 5_000_000 || performance.now() - started < soak.loadSeconds * 1_000) {
        const { sent, errors, firstErrors } = await load(cluster, { clients: 48, pipeline: 64, seconds: 3 });
        expect(errors, firstErrors.join('; ')).toBe(0);
        writes += sent.sets;
        const folder = Math.max(...cluster.nodes.map(folderBytes));
        const memory = Math.max(...cluster.nodes.map((node) => residentBytes(node.pid)));
        samples.push({ writes, folder, memory });
        soak.log(
          `${(writes / 1e6).toFixed(1)} M: ${(folder / MB).toFixed(0)} MB of files, ${(memory / MB).toFixed(0)} MB of memory`,
        );
      }
      const curve = (of: 'folder' | 'memory') => samples.map((sample) => (sample[of] / MB).toFixed(0)).join(' ');
      console.log(
        `${writes} overwrites of 10,000 keys in ${((performance.now() - started) / 1_000).toFixed(0)} s; largest folder, MB: ${curve('folder')}; largest process, MB: ${curve('memory')}`,
      );
      const after = await cluster.settled();
      expect(new Set(after.map(({ term }) => term))).toEqual(terms);
      expect(new Set(after.map(({ leader }) => leader))).toEqual(new Set(before.map(({ leader }) => leader)));
      expect(after.map(({ keys }) => keys)).toEqual([10_000, 10_000, 10_000]);
      expect(new Set(after.map(({ stateHash }) => stateHash)).size).toBe(1);
      expect(Math.max(...samples.map(({ folder }) => folder))).toBeLessThan(300 * 1024 ** 2);
      const half = samples.length >> 1;
      const maximum = (some: typeof samples) => Math.max(...some.map(({ memory }) => memory));
      expect(maximum(samples.slice(half)), curve('memory')).toBeLessThan(1.15 * maximum(samples.slice(0, half)));
    },
    soak.timeoutMs,
  );
});

/**
 * The longest time in ms for which the event loop of any node stood still during some work: the limit that all nodes
 * kept in two windows, of five at most.
 */
async function longestStall(
  nodes: readonly NodePlace[],
  act: () => Promise<unknown>,
  prepare: () => Promise<unknown> = async () => {},
): Promise<number> {
  const stalls = await keptTo(limitMs, 5, async () => {
    await prepare();
    await Promise.all(nodes.map((node) => asked(node, 'start')));
    await act();
    const answers = await Promise.all(nodes.map((node) => asked(node, 'stop')));
    return answers.map(({ longestMs }) => longestMs!);
  });
  return Math.max(...stalls);
}

function asked(node: NodePlace, request: 'start' | 'stop'): Promise<{ longestMs?: number }> {
  return new Promise((resolve) => {
    node.run!.child.once('message', (answer) => resolve(answer as { longestMs?: number }));
    node.run!.child.send(request);
  });
}

/** No event loop may stand still for longer. */
const limitMs = 10;
const million = 1_000_000;

function passed(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Sets a million keys that expire at one moment. Returns how long that took, in ms. */
async function setAMillion(client: LineClient, due = Number.POSITIVE_INFINITY): Promise<number> {
  const started = Date.now();
  const value = 'v'.repeat(50);
  for (let at = 0; at < million; at += 10_000) {
    const deadline = due === Number.POSITIVE_INFINITY ? '' : ` PX ${Math.max(1, due - Date.now())}`;
    const lines = Array.from({ length: 10_000 }, (_, i) => `SET key:${at + i} ${value}${deadline}`);
    expect(new Set(await client.askAll(lines))).toEqual(new Set(['OK']));
  }
  return Date.now() - started;
}

/** Overwrites a few large values slowly, until each node has taken another snapshot. */
async function untilSnapshots(nodes: readonly NodePlace[], client: LineClient): Promise<void> {
  const taken = () => nodes.map((node) => node.run!.stderr.split('took a snapshot').length);
  const before = taken();
  const value = 'v'.repeat(4_000);
  while (taken().some((count, at) => count === before[at])) {
    const lines = Array.from({ length: 10 }, (_, i) => `SET large:${i} ${value}`);
    expect(new Set(await client.askAll(lines))).toEqual(new Set(['OK']));
  }
}

/** Waits until there are no keys, and none to remove. Until then the leader keeps appending entries. */
async function untilRemoved(node: NodePlace): Promise<void> {
  let { applied } = await node.status();
  let quiet = 0;
  await until('all keys are removed', 60_000, async () => {
    const status = await node.status();
    quiet = status.keys === 0 && status.applied === applied ? quiet + 1 : 0;
    applied = status.applied;
    return quiet >= 20 || undefined;
  });
}

describe('a million keys', () => {
  it('may expire at once, or be written to a snapshot, and no event loop stands still for more than 10 ms', async () => {
    const probe = fileURLToPath(new URL('../support/loop-probe.mjs', import.meta.url));
    cluster = await Cluster.start({ nodeArgs: ['--import', probe], ipc: true });
    const leader = await cluster.leader();
    const client = await leader.connect();
    let loadMs = await setAMillion(client);
    await untilSnapshots(cluster.nodes, client);
    const idle = await longestStall(cluster.nodes, () => passed(1_000));
    const snapshot = await longestStall(cluster.nodes, () => untilSnapshots(cluster!.nodes, client));
    await client.ask(`DEL ${Array.from({ length: 10 }, (_, i) => `large:${i}`).join(' ')}`);
    const expiry = await longestStall(
      cluster.nodes,
      () => untilRemoved(leader),
      async () => {
        let due = 0;
        // Some keys expired while others were still being set, so the test needs a longer time to live.
        while (Date.now() >= due) {
          due = Date.now() + Math.ceil(1.3 * loadMs) + 1_000;
          loadMs = await setAMillion(client, due);
        }
        await until('they are about to expire', 60_000, () => Date.now() > due - 300);
      },
    );
    client.close();
    const round = (ms: number) => ms.toFixed(1);
    console.log(`longest stall, ms: idle ${round(idle)}, snapshot ${round(snapshot)}, expiry ${round(expiry)}`);
    expectSpeed('longest stall by a snapshot, ms', snapshot, limitMs);
    expectSpeed('longest stall by expiry, ms', expiry, limitMs);
  }, 600_000);
});

it(
  'writes go on within a second after the death of a leader, in 99 of 100 cases',
  async () => {
    cluster = await Cluster.start();
    const { recoveries, ...report } = await runDurability(cluster, {
      rounds: soak.leaderDeaths,
      victims: ['leader'],
      log: soak.log,
    });
    console.log(`fail-over: ${JSON.stringify(report)}`);
    expect(recoveries.length).toBe(soak.leaderDeaths);
    // With only a few cases the median says more than the maximum.
    const ms = soak.leaderDeaths < 50 ? report.medianMs : report.p99Ms;
    expectSpeed(`ms until writes go on, of ${recoveries.map(Math.round).join(', ')}`, ms, 1000);
  },
  soak.timeoutMs,
);
