/** The leader frees the pages of dropped collections, whatever else the cluster does. */
import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { versions } from '../../../../src/core/store/store.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';

/** Each element has a page of its own. */
const push = `RPUSH list ${Array.from({ length: 500 }, () => 'v'.repeat(260)).join(' ')}`;

const bytesOf = (node: SimNode): number => node.running!.metrics().distributed_memory_logical_bytes as number;
const isFreed = (node: SimNode): boolean => bytesOf(node) < 5_000;

/** Three nodes with a list that takes several rounds to free. */
async function start(name: string, options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster(name, ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  const leader = await cluster.leader();
  while (!(await cluster.ask(leader, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
    await cluster.sleep(50);
  const client = cluster.client(leader);
  for (let i = 1; i <= 6; i++) expect(await client.ask(push)).toBe(`(integer) ${500 * i}`);
  return { cluster, leader, client };
}

describe('trash', () => {
  it.each([
    'DEL list',
    'SET list text',
    'PEXPIRE list 500',
  ])('from %s is freed, and then nothing more is logged', async (line) => {
    const { cluster, leader, client } = await start(line);
    await client.ask(line);
    expect(isFreed(leader)).toBe(false);
    await cluster.until(() => cluster.nodes.every(isFreed));
    const { commit } = await cluster.status(leader);
    await cluster.sleep(5_000);
    expect((await cluster.status(leader)).commit).toBe(commit);
    cluster.assertHealthy();
  });

  it('is freed by the next leader after a failover', async () => {
    const { cluster, leader, client } = await start('next leader');
    const full = bytesOf(leader);
    await client.ask('DEL list');
    await cluster.until(() => bytesOf(leader) < 0.9 * full);
    cluster.kill(leader);
    const others = cluster.nodes.filter((node) => node !== leader);
    expect(others.some(isFreed)).toBe(false);
    await cluster.until(() => others.every(isFreed));
    cluster.assertHealthy();
  });

  it('is freed even under continuous writes', async () => {
    const { cluster, leader, client } = await start('busy');
    const writers = [...cluster.nodes, ...cluster.nodes].map(async (node) => {
      const writer = cluster.client(node);
      for (let i = 0; i < 100 && !isFreed(leader); i++) await writer.ask('INCR count');
      return isFreed(leader);
    });
    await client.ask('DEL list');
    expect(await Promise.all(writers)).not.toContain(false);
  });

  it('is freed after a command on a worker thread overwrites a collection', async () => {
    const { cluster, leader } = await start('thread');
    const client = cluster.client(leader, 'resp');
    const members = Array.from({ length: 15_000 }, (_, i) => i).join(' ');
    expect(await client.ask(`SADD set ${members}`)).toBe('(integer) 15000');
    expect(await client.ask('SUNIONSTORE list set')).toBe('(integer) 15000');
    expect(await client.ask('SISMEMBER list 14999')).toBe('(integer) 1');
    expect(await client.ask('DEL list set')).toBe('(integer) 2');
    await cluster.until(() => cluster.nodes.every(isFreed));
  });

  it('is freed at the memory limit', async () => {
    const { cluster, leader, client } = await start('memory', { memoryLimitBytes: 1_150_000 });
    expect(await client.ask(push)).toMatch(/out-of-memory/);
    expect(await client.ask('LTRIM list 1 -1')).toBe('OK');
    await client.ask('DEL list');
    await cluster.until(() => isFreed(leader));
    expect(await client.ask(push)).toBe('(integer) 500');
  });

  it.each([
    'memory',
    'disk',
  ])('LTRIM frees the trimmed pages and keeps the other elements with full %s', async (name) => {
    const options = name === 'disk' ? { segmentBytes: 262_144 } : { memoryLimitBytes: 1_150_000 };
    const { cluster, client } = await start(`trim ${name}`, options);
    if (name === 'disk') for (const node of cluster.nodes) node.disk.capacity = 0;
    let reply: string | undefined;
    do reply = await client.ask(`RPUSH list ${'v'.repeat(2_000)}`);
    while (reply?.startsWith('(integer)'));
    expect(reply).toContain(name);
    expect(await client.ask('LTRIM list 2500 2502')).toBe('OK');
    await cluster.until(() => cluster.nodes.every(isFreed));
    expect(await client.ask('LLEN list')).toBe('(integer) 3');
    expect(await client.ask('LINDEX list 2')).toContain('v'.repeat(260));
    cluster.assertHealthy();
  });

  it('is freed after a script on a worker thread trims a list', async () => {
    const { cluster, leader } = await start('trim on a thread');
    const client = cluster.client(leader, 'resp');
    const script = "for/i=1,3e6/do/end/return/redis.call('ltrim','list',-2,-1)".replaceAll('/', '--[[]]');
    expect(await client.ask(`EVAL ${script} 0`)).toBe('OK');
    await cluster.until(() => cluster.nodes.every(isFreed));
    expect(await client.ask('LLEN list')).toBe('(integer) 2');
  });

  it('is freed on full disks', async () => {
    const { cluster, client } = await start('disk', { segmentBytes: 262_144 });
    for (const node of cluster.nodes) node.disk.capacity = 0;
    let reply: string | undefined;
    do reply = await client.ask(`RPUSH list ${'v'.repeat(2_000)}`);
    while (reply?.startsWith('(integer)'));
    expect(reply).toMatch(/disk/);
    expect(await client.ask('LTRIM list 1 -1')).toBe('OK');
    expect(await client.ask('DEL list')).toBe('(integer) 1');
    await cluster.until(() => cluster.nodes.every(isFreed));
    cluster.assertHealthy();
  });
});
