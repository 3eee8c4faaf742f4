/** Data directories that are older than what their node has acknowledged. */
import { describe, expect, it } from 'vitest';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { alone, initialMembers, joining, three, voters } from '../../../support/sim-clusters.js';

describe('an old copy of a data directory', () => {
  it('is refused even after all others have restarted, and nothing acknowledged is lost', async () => {
    const cluster = await three('old disk');
    const [one, two, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    const old = third.disk.fork(third.diskOptions);
    old.crash('drop');
    cluster.kill(third);
    third.host.restart();
    cluster.start(third, initialMembers(cluster));
    expect(await cluster.ask(third, 'SET seen 1')).toBe('OK');
    await cluster.sleep(500);
    cluster.partition(two);
    expect(await cluster.ask(third, 'SET precious 1')).toBe('OK');
    for (const node of [one, two, third]) cluster.powerOff(node);
    cluster.heal();
    third.disk = old;
    for (const node of [two, third]) {
      node.host.restart();
      cluster.start(node, initialMembers(cluster));
    }
    expect(await cluster.ask(two, 'GET precious')).toMatch(/^ERR no-leader /);
    expect(third.lines.join('\n')).toMatch(/refused by node 2 .*an old copy of its directory/);
    one.host.restart();
    cluster.start(one, initialMembers(cluster));
    expect(await cluster.ask(two, 'GET precious')).toBe('"1"');
    cluster.assertHealthy();
  });
});

describe('a data directory that is rolled back to a copy taken while the node ran, under the same leader', () => {
  it('is repaired once the leader finds an acknowledged entry missing, even after a second rollback', async () => {
    const cluster = await three('a copy under the leader');
    const leader = await cluster.leader();
    const third = cluster.nodes.find((node) => node !== leader && node.id < 4)!;
    const old = third.disk.fork(third.diskOptions);
    for (let time = 1; time <= 2; time++) {
      for (let i = 0; i < 5; i++) expect(await cluster.ask(leader, `SET key${i} ${time}`)).toBe('OK');
      await cluster.sleep(100);
      cluster.kill(third);
      third.disk = old.fork(third.diskOptions);
      // The others refuse the copy until it was started as often as the directory.
      for (let start = 1; start <= 4 && third.failure === undefined; start++) {
        cluster.kill(third);
        third.host.restart();
        cluster.start(third, initialMembers(cluster));
        await cluster.sleep(500);
      }
      expect(third.failure).toContain('/data lacks entries that node');
      cluster.kill(third);
      third.host.restart();
      cluster.start(third, initialMembers(cluster));
      expect(await cluster.ask(third, 'GET key4')).toBe(`"${time}"`);
      await cluster.until(() => !third.disk.exists('/data/damaged'));
    }
    cluster.kill(leader);
    expect(await cluster.ask(third, 'SET later 1')).toBe('OK');
    expect(third.failure).toBeUndefined();
  });

  it('the rolled-back node does not vote, however soon the leader dies', async () => {
    for (const afterMs of [0, 1, 300]) {
      const cluster = await three(`dies ${afterMs} ms after`);
      const leader = await cluster.leader();
      const [copied, late] = cluster.nodes.filter(({ id }) => id !== leader.id && id < 4) as [SimNode, SimNode];
      const old = copied.disk.fork(copied.diskOptions);
      cluster.partition(late);
      expect(await cluster.ask(leader, 'SET precious 1')).toBe('OK');
      await cluster.sleep(100);
      cluster.kill(copied);
      copied.disk = old;
      const before = leader.lines.length;
      cluster.restart(copied);
      const isLinked = (line: string): boolean => line.includes(`linked to node ${copied.id}`);
      await cluster.until(() => leader.lines.slice(before).some(isLinked));
      await cluster.sleep(afterMs);
      cluster.powerOff(leader);
      cluster.heal();
      await cluster.sleep(afterMs);
      cluster.kill(copied);
      cluster.restart(copied);
      await cluster.sleep(10_000);
      if (copied.disk.exists('/data/damaged'))
        expect(await cluster.ask(late, 'GET precious')).toMatch(/^ERR no-leader/);
      else expect(afterMs).toBe(0);
    }
  });

  it('is repaired even if the copy dates from before the cluster had three voters', async () => {
    for (const from of ['learner', 'voter']) {
      const cluster = await alone(`a copy of a ${from}`);
      const [two, three] = [cluster.node(2), cluster.node(3)];
      cluster.start(two, joining(1));
      const { disk } = two;
      const isThere = (): boolean =>
        two.lines.some((line) => line.includes(`2=node2:8080${from === 'voter' ? '' : ' (learner)'}`));
      await cluster.until(isThere);
      if (from === 'voter') await voters(cluster, [1, 2]);
      const old = disk.fork(two.diskOptions);
      await voters(cluster, [1, 2]);
      cluster.start(three, joining(1));
      await voters(cluster, [1, 2, 3]);
      for (let i = 0; i < 5; i++) expect(await cluster.ask(cluster.node(1), `SET key${i} 1`)).toBe('OK');
      cluster.kill(two);
      two.disk = old;
      for (let start = 1; start <= 6 && !two.disk.exists('/data/damaged'); start++) {
        cluster.kill(two);
        two.host.restart();
        cluster.start(two, joining(1));
        await cluster.sleep(1_000);
      }
      expect(two.failure).toContain('/data lacks entries that node 2 had acknowledged');
      cluster.kill(two);
      two.host.restart();
      cluster.start(two, joining(1));
      await cluster.until(() => !two.disk.exists('/data/damaged'));
      expect(await cluster.ask(two, 'GET key4')).toBe('"1"');
      expect(two.failure).toBeUndefined();
    }
  });

  it('in a two-node cluster, the node recovers unaided, although an election needs its vote', async () => {
    const cluster = new SimCluster('a copy of one of two', ['wasm', 'js']);
    cluster.startAll();
    const leader = await cluster.leader();
    const other = cluster.nodes.find((node) => node !== leader)!;
    expect(await cluster.ask(leader, 'SET begun 1')).toBe('OK');
    const old = other.disk.fork(other.diskOptions);
    for (let i = 0; i < 5; i++) expect(await cluster.ask(leader, `SET key${i} 1`)).toBe('OK');
    await cluster.sleep(100);
    cluster.kill(other);
    other.disk = old;
    cluster.restart(other);
    for (let i = 0; i < 200; i++) {
      await cluster.sleep(50);
      if (other.failure === undefined) continue;
      cluster.kill(other);
      cluster.restart(other);
    }
    expect(await cluster.ask(other, 'GET key4')).toBe('"1"');
  });
});
