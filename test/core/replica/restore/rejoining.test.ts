/** After a restore or a recovery the other nodes join with their usual flags, and two clusters never both serve. */
import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { readNote, writeNote } from '../../../../src/core/replica/membership/notes.js';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';
import { aloneOptions, change, joining, statusOf, voters } from '../../../support/sim-clusters.js';
import { refuseNotes } from '../membership/full-disk.js';
import { movedAmong, relocate } from '../membership/moving.js';
import { backupOf, dataDir, filesIn, lose, recover, restore, revisionAt, running, stop } from './fixtures.js';

const usualFlags: Readonly<Record<string, (node: SimNode) => Partial<NodeOptions>>> = {
  '--peers': () => ({}),
  '--join': ({ id }) => (id === 1 ? aloneOptions : joining(1)),
};

async function savedAndLost(seed: string, size = 3, flags = usualFlags['--peers']!) {
  const cluster = await running(seed, size, (made) => {
    made.optionsOf = flags;
  });
  const backup = await backupOf(cluster, cluster.node(1));
  for (const node of cluster.nodes) lose(cluster, node);
  return { cluster, backup };
}

async function expectOneCluster(cluster: SimCluster): Promise<void> {
  await voters(cluster, [1, 2, 3]);
  const ids = new Set<string | null>();
  for (const node of cluster.nodes) {
    expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
    expect(await cluster.ask(node, 'INCR after')).toBe(`(integer) ${node.id}`);
    ids.add((await statusOf(cluster, node)).cluster);
  }
  expect(ids.size).toBe(1);
  cluster.assertHealthy();
}

/** Whether the node answers a read or a write. One that has stopped does not. */
async function serves(cluster: SimCluster, node: SimNode): Promise<boolean> {
  const replies = [await cluster.ask(node, 'SET probe 1'), await cluster.ask(node, 'GET begun')];
  return replies.some((reply) => reply !== undefined && !/^(ERR|UNKNOWN)/.test(reply));
}

describe('after a restore, the other nodes join', () => {
  it.each([
    ['--peers', [1, 2, 3], 1],
    ['--peers', [2, 3, 1], 1],
    ['--peers', [1, 2, 3], 3],
    ['--peers', [2, 1, 3], 2],
    ['--join', [1, 2, 3], 1],
    ['--join', [3, 2, 1], 1],
    ['--join', [2, 1, 3], 2],
    ['--join', [3, 2, 1], 2],
    ['--join', [1, 2, 3], 2],
  ])('with %s, started in the order %j, if node %i is restored', async (flags, order, restored) => {
    const { cluster, backup } = await savedAndLost(`join ${order}`, 3, usualFlags[flags]);
    await restore(cluster, cluster.node(restored), backup);
    for (const id of order) {
      cluster.start(cluster.node(id));
      await cluster.sleep(3_000);
    }
    await expectOneCluster(cluster);
    expect(cluster.node(restored).disk.exists(`${dataDir}/restored`)).toBe(false);
    expect(cluster.node(restored).lines.join('\n')).not.toContain('is ignored');
  });

  it.each(Object.keys(usualFlags))('with %s, if they were waiting for the old cluster', async (flags) => {
    const cluster = await running('waiting', 3, (made) => {
      made.optionsOf = usualFlags[flags]!;
    });
    for (const id of [1, 2]) {
      lose(cluster, cluster.node(id));
      cluster.start(cluster.node(id));
    }
    await cluster.sleep(5_000);
    stop(cluster, cluster.node(3));
    await recover(cluster, cluster.node(3));
    cluster.start(cluster.node(3));
    await expectOneCluster(cluster);
  });

  it('even if the recovered node runs with --moved and has to contact an empty node 1 first', async () => {
    const cluster = await running('moved', 3, (made) => {
      made.optionsOf = usualFlags['--join']!;
    });
    for (const id of [1, 3]) lose(cluster, cluster.node(id));
    stop(cluster, cluster.node(2));
    await recover(cluster, cluster.node(2));
    cluster.start(cluster.node(2), { moved: true });
    expect(await cluster.ask(cluster.node(2), 'GET begun')).toBe('"1"');
    for (const id of [1, 3]) {
      cluster.start(cluster.node(id));
      await cluster.sleep(3_000);
    }
    expect(await cluster.ask(cluster.node(1), 'GET begun')).toBe('"1"');
    await expectOneCluster(cluster);
  });

  it.each([true, false])('even if the node was recovered at a new address (--moved: %s)', async (moved) => {
    const cluster = await running('new address');
    for (const id of [1, 3]) lose(cluster, cluster.node(id));
    const [node] = relocate(cluster, { 2: 'new2' });
    await recover(cluster, node!);
    const { peers } = movedAmong(cluster.nodes);
    for (const each of cluster.nodes) cluster.start(each, { peers, moved: moved && each === node });
    await expectOneCluster(cluster);
    expect((await statusOf(cluster, cluster.node(1))).members).toMatchObject(peers);
  });

  it('even if an old member had claimed them and the recovered node does not know them', async () => {
    const cluster = await running('claimed', 3, (made) => {
      made.optionsOf = usualFlags['--join']!;
    });
    cluster.optionsOf = () => aloneOptions;
    lose(cluster, cluster.node(3));
    lose(cluster, cluster.node(2));
    // Node 2 is as one without flags on loopback, which no simulated host is, after node 1 has dialled it.
    const { cluster: old } = await statusOf(cluster, cluster.node(1));
    cluster.node(2).disk.mkdir(dataDir);
    writeNote(cluster.node(2).disk, dataDir, 'claim', [old!, 'node1:8080']);
    stop(cluster, cluster.node(1));
    await recover(cluster, cluster.node(1));
    cluster.start(cluster.node(1));
    cluster.start(cluster.node(2), { peers: [{ id: 2, address: 'node2:8080' }] });
    await voters(cluster, [1, 2]);
  });
});

describe('two clusters never both serve', () => {
  it('a restored node serves no client until a majority of --peers has joined, even after a restart', async () => {
    const { cluster, backup } = await savedAndLost('majority', 5);
    const [first, second, third] = cluster.nodes as [SimNode, SimNode, SimNode];
    await restore(cluster, first, backup);
    cluster.start(first, { read: 'stale', httpPort: 9090 });
    expect(await cluster.ask(first, 'SET a 1')).toMatch(/^ERR no-leader/);
    expect(await cluster.ask(first, 'GET begun')).toMatch(/^ERR no-leader/);
    expect(await change(cluster, { request: 'limit', bytes: 2 ** 29 })).toHaveProperty('error');
    expect(first.running?.obstacle).toMatch(/was restored/);
    cluster.start(second);
    await cluster.sleep(3_000);
    stop(cluster, first);
    cluster.start(first);
    await cluster.sleep(3_000);
    expect([await serves(cluster, first), await serves(cluster, second)]).toEqual([false, false]);
    cluster.start(third);
    await voters(cluster, [1, 2, 3]);
    expect(await cluster.ask(second, 'MGET begun a')).toBe('["1",null]');
  });

  it.each([
    1, 2,
  ])('restored node %i answers neither a stale read nor CHANGES while it waits for a majority', async (id) => {
    const { cluster, backup } = await savedAndLost('stale');
    const node = cluster.node(id);
    await restore(cluster, node, backup);
    cluster.start(node);
    const revision = await revisionAt(cluster, node);
    const changes = node.store === 'wasm' ? [`CHANGES AFTER ${revision} b`, 'CHANGES AFTER NOW b'] : [];
    for (const line of ['GET begun STALE', 'BEGIN', ...changes])
      expect(await cluster.ask(node, line), line).toMatch(/^ERR no-leader/);
    cluster.start(cluster.node(3));
    await voters(cluster, [id, 3]);
    expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
    expect(await cluster.ask(node, 'GET begun STALE')).toContain('"value":"1"');
  });

  it('a restored node records that it has served, although its disk was full at that moment', async () => {
    const { cluster, backup } = await savedAndLost('full disk', 3, usualFlags['--join']);
    const node = cluster.node(1);
    await restore(cluster, node, backup);
    const freeSpace = refuseNotes([node], 'restored');
    cluster.start(node);
    expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
    freeSpace();
    await cluster.sleep(2_000);
    expect(readNote(node.disk, dataDir, 'restored')[0]).toBe('alone');
  });

  it('no write is acknowledged if the same backup is restored separately on all three members', async () => {
    const { cluster, backup } = await savedAndLost('all three');
    for (const node of cluster.nodes) await restore(cluster, node, backup);
    const replies: (string | undefined)[] = [];
    cluster.startAll();
    for (let round = 0; round < 40; round++) {
      for (const node of cluster.nodes) cluster.client(node).send('SET a 1', (reply) => replies.push(reply));
      await cluster.sleep(250);
    }
    expect(replies.length).toBeGreaterThan(60);
    expect(replies).not.toContain('OK');
    const stopped = cluster.nodes.filter(({ failure }) => failure?.includes('belongs to another cluster'));
    expect(stopped.length).toBeGreaterThanOrEqual(2);
  });

  it('a restored node stops if it finds a running member of the old cluster, and the old cluster keeps serving', async () => {
    for (const flags of [{}, aloneOptions]) {
      const cluster = await running('production');
      const node = cluster.node(3);
      const backup = await backupOf(cluster, node);
      lose(cluster, node);
      await restore(cluster, node, backup);
      cluster.start(node, flags);
      expect(await serves(cluster, node)).toBe(false);
      expect(node.failure).toMatch(/node 3 stops: node \d at .* belongs to another cluster/);
      expect(await serves(cluster, cluster.node(1))).toBe(true);
    }
  });

  describe.each(['recovered', 'restored'])('with a %s cluster', (how) => {
    it('members of the old cluster stop when they contact the new cluster, and keep their data', async () => {
      const cluster = await running(`return ${how}`);
      const [node, ...old] = cluster.nodes as [SimNode, SimNode, SimNode];
      const backup = await backupOf(cluster, node);
      stop(cluster, ...cluster.nodes);
      await cluster.sleep(100);
      if (how === 'restored') lose(cluster, node);
      await (how === 'restored' ? restore(cluster, node, backup) : recover(cluster, node));
      cluster.start(node, aloneOptions);
      expect(await cluster.ask(node, 'SET new 1')).toBe('OK');
      for (let start = 0; start < 2; start++) {
        for (const member of old) cluster.start(member);
        for (const member of old) {
          expect(await serves(cluster, member)).toBe(false);
          expect(member.failure).toMatch(/was restored or recovered from this one.*rename \/data\/stray/);
        }
        stop(cluster, ...old);
      }
      expect(await cluster.ask(node, 'GET new')).toBe('"1"');
      // The operator decides for the old cluster.
      stop(cluster, node);
      for (const member of old) {
        member.disk.rename(`${dataDir}/stray`, `${dataDir}/alone`);
        cluster.start(member);
      }
      expect(await cluster.ask(old[0], 'MGET begun new')).toBe('["1",null]');
    });
  });

  it('a restored node with no new writes keeps its data when another cluster lists it as a member', async () => {
    const { cluster, backup } = await savedAndLost('trap');
    const node = cluster.node(1);
    cluster.startAll();
    expect(await cluster.ask(node, 'SET other 1')).toBe('OK');
    lose(cluster, node);
    cluster.partition(node);
    await restore(cluster, node, backup);
    cluster.start(node, aloneOptions);
    expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
    const { meta } = filesIn(node.disk);
    cluster.heal();
    await cluster.until(() => node.lines.some((line) => line.includes('knows node 1 at node1:8080 with another')));
    await cluster.sleep(3_000);
    expect(filesIn(node.disk).meta).toBe(meta);
    expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
  });
});
