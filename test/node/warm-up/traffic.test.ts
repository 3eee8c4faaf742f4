/** What the warm-up of each node takes the cluster's traffic for. */
import { expect, it } from 'vitest';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { Traffic } from '../../../src/node/warm-up/traffic.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

/** Sends `line` to the leader, and returns the levels that each node measures meanwhile, the leader first. */
async function levelsDuring(line: string, perSecond: number, options = {}) {
  const cluster = new SimCluster('traffic', ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  const leader = await cluster.leader();
  const nodes = [leader, ...cluster.nodes.filter((node) => node !== leader)];
  const meters = nodes.map(({ running }) => new Traffic(running as NodeRuntime));
  expect(meters.map((meter) => meter.measure())).toEqual(['pending', 'pending', 'pending']);
  const client = cluster.client(leader);
  const measureFor = async (ms: number, rate: number) => {
    const seen = meters.map(() => new Set<string>());
    for (let pastMs = 0; pastMs < ms; pastMs += 50) {
      const count = Math.floor((rate * (pastMs + 50)) / 1_000) - Math.floor((rate * pastMs) / 1_000);
      const endMs = cluster.now + 50;
      for (let sent = 0; sent < count; sent++) await client.ask(line);
      await cluster.sleep(Math.max(0, endMs - cluster.now));
      for (const [at, meter] of meters.entries()) seen[at]!.add(meter.measure());
    }
    return seen.map((levels) => [...levels].join());
  };
  await measureFor(2_000, perSecond);
  const during = await measureFor(2_000, perSecond);
  await measureFor(1_500, 0);
  expect(await measureFor(5_000, 0)).toEqual(['none', 'none', 'none']);
  return during;
}

it.each([
  ['SET a 1', 2, ['sparse', 'sparse', 'sparse']],
  ['SET a 1', 200, ['heavy', 'heavy', 'heavy']],
  ['GET a', 20, ['sparse', 'sparse', 'sparse']],
  ['GET a', 200, ['heavy', 'sparse', 'sparse']],
  ['PING', 20, ['none', 'none', 'none']],
])('%s, %i times a second, is %j, and readiness probes are no traffic', async (line, perSecond, levels) => {
  expect(await levelsDuring(line, perSecond, { httpPort: 9_000 })).toEqual(levels);
});
