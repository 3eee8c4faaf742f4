import { describe, expect, it } from 'vitest';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { change, initialMembers, joining, statusOf, three, voters } from '../../../support/sim-clusters.js';

const MiB = 1024 ** 2;
const value = 'v'.repeat(30_000);

async function limitAt(cluster: SimCluster, node: SimNode): Promise<number> {
  return (JSON.parse((await cluster.ask(node, 'STATUS'))!) as { memory: { limit: number } }).memory.limit;
}

/** Sets keys until the node refuses one. Returns their number. */
async function fill(cluster: SimCluster, from: number): Promise<number> {
  const client = cluster.client(cluster.node(1));
  for (let at = from; ; at++) {
    const reply = await client.ask(`SET key${at} ${value}`);
    if (reply === 'OK') continue;
    expect(reply).toMatch(/^ERR out-of-memory .*distributed cluster memory-limit.*cache add/);
    const resp = cluster.client(cluster.node(1), 'resp');
    expect(await resp.ask(`SET key${at} ${value}`)).toMatch(/OOM command not allowed .*'maxmemory'\. .*cache add/);
    return at;
  }
}

describe('the memory limit of a running cluster', () => {
  it('a raised limit applies to all members, survives a restart, and reaches nodes that join later', async () => {
    const cluster = await three('raised', { memoryLimitBytes: MiB });
    const before = await statusOf(cluster, cluster.node(1));
    const held = await fill(cluster, 0);
    expect(await change(cluster, { request: 'limit', bytes: 3 * MiB })).toEqual({ done: true });
    expect(await fill(cluster, held)).toBeGreaterThan(2.5 * held);
    const after = await statusOf(cluster, cluster.node(1));
    expect(after.members).toEqual(before.members);
    // A caller without an answer asks again: there is nothing left to do.
    expect(await change(cluster, { request: 'limit', bytes: 3 * MiB })).toEqual({ done: true });
    expect((await statusOf(cluster, await cluster.leader())).asOf).toBe(after.asOf);
    for (const id of [1, 2, 3]) cluster.powerOff(cluster.node(id));
    for (const id of [1, 2, 3]) {
      cluster.node(id).host.restart();
      cluster.start(cluster.node(id), initialMembers(cluster));
    }
    cluster.start(cluster.node(4), joining(1, 2, 3));
    await voters(cluster, [1, 2, 3, 4]);
    for (const id of [1, 2, 3, 4]) expect(await limitAt(cluster, cluster.node(id))).toBe(3 * MiB);
    cluster.assertHealthy();
  });

  it('lowering the limit below the data size loses nothing, and allows only writes that shrink the data', async () => {
    const cluster = await three('lowered');
    const client = cluster.client(cluster.node(1));
    for (let at = 0; at < 60; at++) expect(await client.ask(`SET key${at} ${value}`)).toBe('OK');
    expect(await change(cluster, { request: 'limit', bytes: MiB })).toEqual({ done: true });
    expect(await client.ask('SET more 1')).toMatch(/^ERR out-of-memory /);
    expect(await client.ask('COUNT')).toBe('(integer) 61');
    expect(await client.ask('DEL key0')).toBe('(integer) 1');
    expect(await change(cluster, { request: 'limit', bytes: 8 * MiB })).toEqual({ done: true });
    expect(await client.ask('SET more 1')).toBe('OK');
  });

  it('changes only after a membership change in progress has finished', async () => {
    const cluster = await three('under way');
    cluster.start(cluster.node(4), joining(1));
    const leader = await cluster.leader();
    await cluster.until(() => leader.lines.some((line) => line.includes('joins as a learner')));
    expect(await change(cluster, { request: 'limit', bytes: 5 * MiB })).toEqual({ done: true });
    await voters(cluster, [1, 2, 3, 4]);
    for (const id of [1, 2, 3, 4]) expect(await limitAt(cluster, cluster.node(id))).toBe(5 * MiB);
  });

  it('is refused if it exceeds what any node could hold', async () => {
    const cluster = await three('refused');
    for (const bytes of [0, 0.5, 32 * 1024 ** 3 + 1, '1GiB'])
      expect(await change(cluster, { request: 'limit', bytes })).toEqual({
        error: 'the request makes no sense: bytes is not an integer from 1 to 34359738368',
        leader: null,
        again: false,
      });
  });
});

describe('the memory warnings of a single node', () => {
  async function lone() {
    const cluster = new SimCluster('lone', ['wasm'], { memoryLimitBytes: MiB });
    cluster.startAll();
    const node = await cluster.leader();
    const told = () => node.lines.flatMap((line) => /limit is \w+|below the memory limit/.exec(line) ?? []);
    const level = async () => JSON.parse((await cluster.ask(node, 'STATUS'))!).memory.level;
    return { cluster, client: cluster.client(node), told, level };
  }

  it('are logged once per level, however often the data crosses the limit', async () => {
    const { cluster, client, told, level } = await lone();
    expect(await client.ask(`SET large ${'v'.repeat(900_000)}`)).toBe('OK');
    await cluster.sleep(2_000);
    expect([await level(), told()]).toEqual(['near', ['limit is near']]);
    await fill(cluster, 0);
    for (let round = 0; round < 20; round++) {
      await cluster.sleep(2_000);
      expect(await level()).toBe('full');
      await client.ask('DEL key0 key1');
      await cluster.sleep(2_000);
      expect(await level()).toBe('near');
      await fill(cluster, 0);
    }
    await client.ask('DEL large');
    await cluster.sleep(35_000);
    expect([await level(), told()]).toEqual(['ok', ['limit is near', 'limit is reached', 'below the memory limit']]);
  });

  it.each([
    'SET',
    'RPUSH',
  ])('"limit is reached" is logged when a large %s is refused, even if memory use is well below the limit', async (command) => {
    const { cluster, client, told } = await lone();
    expect(await client.ask(`SET a ${'v'.repeat(600_000)}`)).toBe('OK');
    expect(await client.ask(`${command} b ${'v'.repeat(600_000)}`)).toMatch(/^ERR out-of-memory /);
    await cluster.sleep(2_000);
    expect(told()).toEqual(['limit is reached']);
  });
});
