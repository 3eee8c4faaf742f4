/** Members whose memory holds less than that of the others, or less than the cluster's limit. */
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { defaultNodeOptions, type NodeOptions } from '../../../../src/core/config/options.js';
import { bootstrapLimit, heapBytes } from '../../../../src/core/replica/health/memory.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import type { NodeStatus } from '../../../../src/node/server/clients/status.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { change, initialMembers, statusOf } from '../../../support/sim-clusters.js';

const MiB = 1024 ** 2;
const GiB = 1024 ** 3;

/** A store with a given capacity. */
class SmallStore extends JsStore {
  static holds = 3 * MiB;
  override capacity(): number {
    return SmallStore.holds;
  }
}

async function limitAt(cluster: SimCluster, node: SimNode): Promise<number> {
  return (JSON.parse((await cluster.ask(node, 'STATUS'))!) as { memory: { limit: number } }).memory.limit;
}

describe("a member with too little memory for the cluster's limit", () => {
  it.each([
    ['another member leads', 1],
    ['it leads itself', 3],
  ])("warns, and the cluster lowers its limit as the data nears that member's capacity (%s)", async (_, first) => {
    SmallStore.holds = 3 * MiB;
    const cluster = new SimCluster('small', ['wasm', 'wasm', 'js'], { memoryLimitBytes: 64 * MiB });
    const small = cluster.node(3);
    for (const node of cluster.nodes) {
      const makeStore: Partial<NodeOptions> = node === small ? { makeStore: (options) => new SmallStore(options) } : {};
      cluster.start(node, { ...initialMembers(cluster), ...makeStore });
    }
    await cluster.leader();
    expect(await change(cluster, { request: 'transfer', to: first })).toEqual({ leader: first });
    const client = cluster.client(cluster.node(1));
    let taken = 0;
    let reply = await client.ask('SET first 1');
    for (; reply === 'OK'; taken++) {
      reply = await client.ask(`SET key${taken} ${'v'.repeat(30_000)}`);
      // Slow enough for the leader, which looks every second.
      await cluster.sleep(200);
    }
    expect(reply).toMatch(/^ERR out-of-memory the memory limit is reached; see what holds/);
    expect(taken).toBeGreaterThan(80);
    expect(taken).toBeLessThan(105);
    for (const node of cluster.nodes) expect(await limitAt(cluster, node)).toBe(3 * MiB);
    expect(small.lines.join('\n')).toContain(
      "this node has memory for about 3MiB of such data, less than the cluster's",
    );
    const leader = await cluster.leader();
    expect(leader.lines.join('\n')).toContain(
      'node 3 has memory for 3MiB of data: the memory limit is lowered to that',
    );
    // Keys can be deleted.
    expect(await client.ask('DEL key1 key2')).toBe('(integer) 2');
    expect(await client.ask('SET again 1')).toBe('OK');
    // The member now has more memory.
    SmallStore.holds = 64 * MiB;
    await cluster.sleep(6_000);
    expect(await change(cluster, { request: 'limit', bytes: 32 * MiB })).toEqual({ done: true });
    await cluster.sleep(3_000);
    expect(await limitAt(cluster, small)).toBe(32 * MiB);
    expect((await statusOf(cluster, leader)).members).toHaveLength(3);
    cluster.assertHealthy();
  });
});

it('a node reports no capacity until it holds enough data for an estimate', async () => {
  const cluster = new SimCluster('nearly empty', ['wasm']);
  const node = cluster.node(1);
  cluster.start(node);
  const capacity = async () => (JSON.parse((await cluster.ask(node, 'STATUS'))!) as NodeStatus).memory.capacity;
  expect(await cluster.ask(node, 'SET a 1')).toBe('OK');
  expect(await capacity()).toBe(0);
  for (let i = 0; i < 17; i++) await cluster.ask(node, `SETRANGE key${i} ${MiB - 1} x`);
  expect(await capacity()).toBeGreaterThan(100 * MiB);
});

describe('the memory limit of a new cluster', () => {
  const lines: string[] = [];
  const bootstrapped = (
    memoryBytes: number | undefined,
    memoryLimitBytes: number = defaultNodeOptions.memoryLimitBytes,
  ) => {
    const log = (_: string, text: string) => lines.push(text);
    const options = { ...defaultNodeOptions, dataDir: '/data', log, memoryLimitBytes };
    return bootstrapLimit(memoryBytes === undefined ? options : { ...options, memoryBytes }, 3_072 * MiB);
  };

  it('equals the configured limit if the process has enough memory', () => {
    expect(bootstrapped(undefined)).toBe(2 * GiB);
    expect(bootstrapped(16 * GiB)).toBe(2 * GiB);
    expect(bootstrapped(16 * GiB, 3 * GiB)).toBe(3 * GiB);
    expect(bootstrapped(GiB, 100 * MiB)).toBe(100 * MiB);
    expect(lines).toEqual([]);
  });

  it('is lowered to fit a process with less memory, and the node logs that', () => {
    const limit = bootstrapped(GiB);
    expect(limit).toBeGreaterThan(350 * MiB);
    expect(limit).toBeLessThan(heapBytes(GiB)! / 1.9);
    expect(lines).toEqual([
      `the memory limit of the new cluster is ${limit / MiB}MiB, not 2048MiB: this process may use 1024MiB`,
    ]);
  });

  it('is what docs/reference/configuration.md says', () => {
    const bytes = (size: string, unit: string) => Number(size.replace(',', '')) * (unit === 'GiB' ? GiB : MiB);
    const rows = readFileSync('docs/reference/configuration.md', 'utf8').matchAll(
      /^\| ([\d.]+) ([MG]iB).* \| ([\d,]+) ([MG]iB) \|$/gm,
    );
    const stated = [...rows].map(([, memory, unit, limit, limitUnit]) => [
      bytes(memory!, unit!),
      bytes(limit!, limitUnit!),
    ]);
    expect(stated).toHaveLength(6);
    for (const [memory, limit] of stated) expect(bootstrapped(memory)).toBe(limit);
  });

  it('leaves some memory to the process itself', () => {
    for (const memory of [GiB / 2, GiB, 3 * GiB]) expect(heapBytes(memory)).toBeLessThan(memory - 192 * MiB);
    expect(heapBytes(16 * GiB)).toBeUndefined();
  });
});
