/** How a node finds out which cluster it belongs to (src/core/replica/membership/cluster-discovery.ts). */
import { describe, expect, it } from 'vitest';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { calm } from '../../../../src/testing/sim/network.js';
import {
  alone,
  aloneOptions,
  change,
  exchange,
  initialMembers,
  joining,
  kinds,
  statusOf,
  three,
  voters,
  wipe,
} from '../../../support/sim-clusters.js';
import { refuseNotes } from './full-disk.js';

/** A cluster of four whose node 4 is gone for good, and an empty machine at its address. */
async function elsewhere(seed: string): Promise<{ cluster: SimCluster; node: SimNode }> {
  const cluster = await three(seed);
  const node = cluster.node(4);
  cluster.start(node, joining(1));
  await voters(cluster, [1, 2, 3, 4]);
  cluster.kill(node);
  wipe(node);
  node.host.restart();
  return { cluster, node };
}

/** Nodes 2, 3 and 4 bootstrap a cluster, and node 1 joins it. */
async function joined(seed: string): Promise<{ cluster: SimCluster; one: SimNode }> {
  const cluster = new SimCluster(seed, kinds);
  for (const id of [2, 3, 4]) cluster.start(cluster.node(id), { peers: cluster.peers.slice(1, 4) });
  const one = cluster.node(1);
  cluster.start(one, joining(2));
  await voters(cluster, [1, 2, 3, 4]);
  return { cluster, one };
}

/** Starts node 1 without flags that name a cluster. */
function startAgain(cluster: SimCluster, one: SimNode): void {
  one.host.restart();
  cluster.start(one, aloneOptions);
}

/** Node 4 joins the cluster that node 1 has bootstrapped. */
async function joinedByFour(cluster: SimCluster): Promise<SimNode> {
  const four = cluster.node(4);
  cluster.start(four, joining(1));
  await voters(cluster, [1, 4]);
  return four;
}

/** Node 1 gets an empty directory, and becomes a member beside nodes 2 and 3 again. */
async function goBack(cluster: SimCluster, one: SimNode): Promise<void> {
  cluster.kill(one);
  wipe(one);
  startAgain(cluster, one);
  await voters(cluster, [1, 2, 3]);
}

/** Does what the error of a stopped node advises for going on without the other cluster. */
function goOnAlone(cluster: SimCluster, one: SimNode): void {
  cluster.kill(one);
  one.disk.rename('/data/stray', '/data/alone');
  startAgain(cluster, one);
}

describe('an empty node that is dialled by members of an existing cluster', () => {
  it('does not bootstrap while asking them whether it is a member, however slow the network is', async () => {
    const { cluster, one } = await joined('slow claim');
    cluster.kill(one);
    wipe(one);
    const slow = { ...calm, delayMs: [170, 190] as const };
    for (const { host } of cluster.nodes.slice(1)) {
      cluster.world.network.between(host, one.host, slow);
      cluster.world.network.between(one.host, host, slow);
    }
    startAgain(cluster, one);
    await voters(cluster, [1, 2, 3, 4], 30_000);
    cluster.assertHealthy();
  });

  it('waits instead of bootstrapping while it cannot query those members, and joins once it can', async () => {
    const { cluster, one } = await joined('cannot ask');
    cluster.kill(one);
    wipe(one);
    const { network } = cluster.world;
    const { on } = network;
    let blocked = true;
    network.on = (host) => {
      const its = on.call(network, host);
      const dial: typeof its.dial = (to, port, up) => its.dial(to, blocked ? 9 : port, up);
      return host === one.host ? { ...its, dial } : its;
    };
    const before = one.lines.length;
    startAgain(cluster, one);
    await cluster.sleep(20_000);
    expect(await cluster.ask(one, 'SET a 1')).toMatch(/^ERR no-leader/);
    expect(one.lines.slice(before).filter((line) => line.includes('cannot be asked')).length).toBeLessThanOrEqual(3);
    blocked = false;
    await voters(cluster, [1, 2, 3, 4]);
  });

  it('remembers across a restart that a cluster claimed it, and waits to join instead of bootstrapping', async () => {
    const { cluster, one } = await joined('claimed before');
    const others = [2, 3, 4].map((id) => cluster.node(id));
    cluster.kill(one);
    wipe(one);
    for (const node of others.slice(1)) cluster.kill(node);
    startAgain(cluster, one);
    await cluster.until(() => one.lines.some((line) => line.includes('asks to take its place')));
    cluster.kill(one);
    cluster.kill(others[0]!);
    startAgain(cluster, one);
    await cluster.sleep(5_000);
    expect(one.lines.join('\n')).toContain('a cluster knows this node, and has not let it in yet; for a new cluster');
    for (const node of others) cluster.restart(node);
    await voters(cluster, [1, 2, 3, 4]);
  });

  it.each([
    false,
    true,
  ])('retries writing the claim file after a disk-full error, unless the node has joined by then (joined: %s)', async (joins) => {
    const { cluster, one } = await joined('claimed on a full disk');
    for (const id of joins ? [1] : [1, 3, 4]) cluster.kill(cluster.node(id));
    wipe(one);
    const freeSpace = refuseNotes([one], 'claim');
    startAgain(cluster, one);
    const sign = joins ? 'member of cluster' : 'asks to take its place';
    const from = one.lines.length;
    await cluster.until(() => one.lines.slice(from).some((line) => line.includes(sign)));
    freeSpace();
    await cluster.sleep(2_000);
    expect(one.disk.exists('/data/claim')).toBe(!joins);
  });

  it('still joins if both it and the leader die after its old data directory was removed from the membership', async () => {
    const { cluster, one } = await joined('invited');
    cluster.kill(one);
    wipe(one);
    await cluster.sleep(3_000);
    const leader = await cluster.leader();
    const before = leader.lines.length;
    startAgain(cluster, one);
    const isOut = (line: string) => line.endsWith('members: 2=node2:8080, 3=node3:8080, 4=node4:8080');
    await cluster.until(() => leader.lines.slice(before).some(isOut));
    cluster.kill(one);
    cluster.kill(leader);
    await cluster.sleep(3_000);
    cluster.restart(leader);
    await cluster.sleep(5_000);
    startAgain(cluster, one);
    await voters(cluster, [1, 2, 3, 4]);
  });

  it('still joins if it dies while the cluster admits it', async () => {
    for (let afterMs = 10; afterMs <= 80; afterMs += 5) {
      const cluster = new SimCluster(`dies while let in ${afterMs}`, kinds);
      for (const id of [2, 3, 4]) cluster.start(cluster.node(id), { peers: cluster.peers.slice(1, 4) });
      await cluster.leader();
      const one = cluster.node(1);
      cluster.start(one, joining(2));
      // Once the node is a learner, the others dial it, even if it does not know that yet.
      await cluster.sleep(afterMs);
      cluster.powerOff(one);
      const { members } = await statusOf(cluster, await cluster.leader());
      one.host.restart();
      cluster.start(one, aloneOptions);
      if (members.some(({ id }) => id === 1)) await voters(cluster, [1, 2, 3, 4]);
      cluster.assertHealthy();
    }
  });

  it('rejoins if its bootstrap record is damaged and it was not an initial member', async () => {
    const { cluster, one } = await joined('rotten founding');
    expect(await cluster.ask(one, 'SET a 1')).toBe('OK');
    cluster.kill(one);
    one.disk.flipBit('/data/founding', 100);
    startAgain(cluster, one);
    await voters(cluster, [1, 2, 3, 4]);
    expect(await cluster.ask(one, 'GET a')).toBe('"1"');
  });

  it('bootstraps a cluster if the others know its address under another node id', async () => {
    const { cluster, node } = await elsewhere('strangers');
    cluster.start(node, { ...aloneOptions, id: 1 });
    expect(await cluster.ask(node, 'SET a 1')).toBe('OK');
  });

  it('stops and suggests the right flags if the cluster lists it under a different host name', async () => {
    const cluster = await three('another name');
    const one = cluster.node(1);
    cluster.kill(one);
    wipe(one);
    const before = one.lines.length;
    one.host.restart();
    cluster.start(one, { ...aloneOptions, publicHost: 'localhost' });
    await cluster.until(() => one.failure !== undefined, 3_000);
    expect(one.failure).toContain('node 1 is a member at node1:8080');
    expect(one.failure).toContain('start this one with --port 8080 --host node1 --insecure; ');
    expect(one.lines.slice(before).join()).not.toContain('member of cluster');
    cluster.kill(one);
    startAgain(cluster, one);
    await voters(cluster, [1, 2, 3]);
  });

  it("does not join an unrelated cluster that now runs at a former member's address", async () => {
    for (let seed = 0; seed < 4; seed++) {
      const cluster = await three(`former member ${seed}`);
      const [one, two] = [cluster.node(1), cluster.node(2)];
      cluster.start(cluster.node(4), joining(2));
      await voters(cluster, [1, 2, 3, 4]);
      expect(await change(cluster, { request: 'remove', id: 1 })).toEqual({ done: true });
      await cluster.until(() => one.failure !== undefined);
      cluster.kill(one);
      wipe(one);
      await cluster.sleep(5_000);
      startAgain(cluster, one);
      expect(await cluster.ask(one, 'SET unrelated 1')).toBe('OK');
      await cluster.sleep(cluster.random.between(0, 1_000));
      cluster.kill(two);
      wipe(two);
      // The others dial it before it has dialled them, and tell it all initial members.
      cluster.world.network.between(two.host, cluster.node(3).host, { ...calm, delayMs: [250, 300] });
      two.host.restart();
      cluster.start(two, initialMembers(cluster));
      await voters(cluster, [2, 3, 4], 30_000);
      expect(await cluster.ask(two, 'GET unrelated')).toBe('(nil)');
    }
  });

  it('becomes an initial member despite --join if all nodes died just after the bootstrap', async () => {
    const cluster = new SimCluster('founder joins', kinds);
    const [one, ...others] = [1, 2, 3].map((id) => cluster.node(id)) as [SimNode, SimNode, SimNode];
    for (const node of [one, ...others]) cluster.start(node, initialMembers(cluster));
    await cluster.until(() => one.disk.exists('/data/founding'));
    for (const node of [one, ...others]) cluster.kill(node);
    for (const node of others) {
      expect(node.disk.exists('/data/founding')).toBe(false);
      node.host.restart();
      cluster.start(node, joining(1));
    }
    startAgain(cluster, one);
    await voters(cluster, [1, 2, 3]);
    await cluster.sleep(20_000);
    cluster.assertHealthy();
  });

  it("bootstraps a new cluster at a former member's address, even if the old cluster lists its id at another address", async () => {
    const cluster = await three('an address used again');
    const node = cluster.node(3);
    cluster.kill(node);
    wipe(node);
    node.host.restart();
    cluster.start(node, { ...aloneOptions, id: 1, publicHost: 'shop-db' });
    expect(await cluster.ask(node, 'SET a 1')).toBe('OK');
    expect(node.failure).toBeUndefined();
  });

  it('joins its current cluster, even if a former cluster dials it first', async () => {
    const cluster = new SimCluster('two that list it', kinds);
    const begin = async (...ids: number[]) => {
      const peers = cluster.peers.filter(({ id }) => ids.includes(id));
      for (const id of ids) cluster.start(cluster.node(id), { peers });
      expect(await cluster.ask(cluster.node(ids[0]!), `SET of ${ids.join('')}`)).toBe('OK');
      for (const id of ids) cluster.kill(cluster.node(id));
      wipe(cluster.node(1));
      for (const id of ids) cluster.node(id).host.restart();
    };
    await begin(1, 4, 5);
    await begin(1, 2, 3);
    const one = cluster.node(1);
    cluster.start(cluster.node(4), aloneOptions);
    cluster.start(one, aloneOptions);
    await cluster.until(() => one.lines.some((line) => line.includes('asks to take its place')));
    for (const id of [2, 3]) cluster.start(cluster.node(id), aloneOptions);
    await voters(cluster, [1, 2, 3], 20_000);
    expect(await cluster.ask(one, 'GET of')).toBe('"123"');
  });

  it('queries each dialling member at most once a second, however often that member dials', async () => {
    const { cluster, node } = await elsewhere('asks at its pace');
    let dialled = 0;
    const { network } = cluster.world;
    const { on } = network;
    network.on = (host) => {
      const its = on.call(network, host);
      const dial: typeof its.dial = (...where) => {
        dialled++;
        return its.dial(...where);
      };
      return host === node.host ? { ...its, dial } : its;
    };
    // This node waits for a member that does not exist, so it keeps asking.
    cluster.start(node, {
      id: 1,
      peers: [
        { id: 1, address: 'node4:8080' },
        { id: 5, address: 'node5:8080' },
      ],
    });
    await cluster.sleep(30_000);
    dialled = 0;
    await cluster.sleep(10_000);
    // Three members dial it; it dials node 5 every 150 to 300 ms.
    expect(dialled).toBeLessThan(3 * 10 + 70);
  });
});

describe('a node without a leader', () => {
  it('logs once which voters are missing', async () => {
    const cluster = await three('leaderless');
    const [one, two, other] = cluster.nodes as [SimNode, SimNode, SimNode];
    for (const node of [two, other]) cluster.kill(node);
    await cluster.sleep(20_000);
    const told = () => one.lines.filter((line) => line.includes('no leader: '));
    expect(told().map((line) => line.replace(/^\S+ /, ''))).toEqual([
      'warn no leader: 1 of 3 voters are reachable, and 2 are needed; unreachable: node 2, 3',
    ]);
    cluster.restart(two);
    await cluster.leader();
    expect(told()).toHaveLength(1);
  });

  it('in a two-node cluster, reports the other voter as missing after that voter loses its data directory', async () => {
    const cluster = new SimCluster('leaderless of two', ['wasm', 'js']);
    cluster.startAll();
    const left = await cluster.leader();
    const lost = cluster.nodes.find((node) => node !== left)!;
    expect(await cluster.ask(left, 'SET a 1')).toBe('OK');
    cluster.kill(lost);
    wipe(lost);
    cluster.restart(lost);
    await cluster.sleep(20_000);
    const told = left.lines.filter((line) => line.includes('no leader: ')).map((line) => line.replace(/^\S+ /, ''));
    expect(new Set(told)).toEqual(
      new Set([`warn no leader: 1 of 2 voters are reachable, and 2 are needed; unreachable: node ${lost.id}`]),
    );
  });
});

describe('a node that lost its directory and started long before the others', () => {
  /** Node 1 bootstraps a cluster of its own, and the others return after that. */
  async function strayed(seed: string, meanwhile: (cluster: SimCluster, one: SimNode) => Promise<void>) {
    const cluster = new SimCluster(seed, kinds);
    const one = cluster.node(1);
    cluster.start(one, aloneOptions);
    expect(await cluster.ask(one, 'SET a old')).toBe('OK');
    const others = [2, 3].map((id) => cluster.node(id));
    for (const node of others) cluster.start(node, joining(1));
    await voters(cluster, [1, 2, 3]);
    for (const node of [one, ...others]) cluster.kill(node);
    wipe(one);
    startAgain(cluster, one);
    await cluster.until(() => one.lines.at(-1)!.includes('leader of term'));
    await meanwhile(cluster, one);
    for (const node of others) startAgain(cluster, node);
    return { cluster, one };
  }

  it('rejoins the old cluster if its newly bootstrapped cluster has no writes', async () => {
    for (const crashMs of [undefined, 0.1, 0.5, 2, 10]) {
      const { cluster, one } = await strayed(`stray ${crashMs}`, async () => {});
      const back = () => one.lines.some((line) => line.includes('nothing was written to this one'));
      if (crashMs !== undefined) {
        await cluster.until(() => one.disk.exists('/data/abandoned') || back());
        await cluster.sleep(crashMs);
        cluster.powerOff(one);
        startAgain(cluster, one);
      }
      await voters(cluster, [1, 2, 3], 15_000);
      expect(await cluster.ask(one, 'GET a')).toBe('"old"');
      cluster.assertHealthy();
    }
  });

  it('returns to the old cluster even after another restart, or a disk failure midway', async () => {
    for (const fails of [false, true]) {
      const { cluster, one } = await strayed(`stray again ${fails}`, async (its, node) => {
        if (fails) node.disk.fail('rename', 1, 'io', (path) => path.endsWith('/meta'));
        else {
          its.kill(node);
          startAgain(its, node);
          await its.sleep(3_000);
        }
      });
      if (fails) {
        await cluster.until(() => one.failure !== undefined);
        cluster.kill(one);
        startAgain(cluster, one);
      }
      await voters(cluster, [1, 2, 3], 15_000);
      expect(await cluster.ask(one, 'GET a')).toBe('"old"');
    }
  });

  it('rejoins the old cluster when --peers lists all members, or stops if it has accepted writes', async () => {
    for (const written of [false, true]) {
      const { cluster, one } = await strayed(`stray with --peers ${written}`, async (its, node) => {
        if (written) expect(await its.ask(node, 'SET b new')).toBe('OK');
        its.kill(node);
      });
      one.host.restart();
      cluster.start(one, initialMembers(cluster));
      if (written) await cluster.until(() => one.failure?.includes('knows node 1 at node1:8080') === true);
      else await voters(cluster, [1, 2, 3], 15_000);
    }
  });

  it('stops if its new cluster has writes, even if they came through a member that was later removed', async () => {
    const { cluster, one } = await strayed('stray with a guest', async (its, node) => {
      const guest = await joinedByFour(its);
      expect(await its.ask(guest, 'SET precious 1')).toBe('OK');
      expect(await exchange(its, node, { request: 'transfer', to: 1 })).toMatchObject({});
      expect(await change(its, { request: 'remove', id: 4 })).toEqual({ done: true });
      await its.sleep(5_000);
      its.kill(guest);
    });
    await cluster.until(() => one.failure !== undefined);
    expect(one.failure).toContain('to keep this one, rename /data/stray to /data/alone');
    goOnAlone(cluster, one);
    await cluster.sleep(15_000);
    expect(await cluster.ask(one, 'GET precious')).toBe('"1"');
    expect(one.lines.filter((line) => line.includes('Find out which cluster is the right one'))).toHaveLength(1);
  });

  it('ignores the claim of a member that was down when this node was removed', async () => {
    const { cluster, one } = await joined('stale claim');
    const leader = await cluster.leader();
    const stale = cluster.nodes.find((node) => node !== one && node !== leader && node.id < 5)!;
    cluster.kill(stale);
    await cluster.sleep(2_000);
    expect(await change(cluster, { request: 'remove', id: 1 })).toEqual({ done: true });
    await cluster.until(() => one.failure !== undefined);
    cluster.kill(one);
    wipe(one);
    startAgain(cluster, one);
    expect(await cluster.ask(one, 'SET new 1')).toBe('OK');
    startAgain(cluster, stale);
    await cluster.sleep(20_000);
    expect(one.failure).toBeUndefined();
    expect(await cluster.ask(one, 'GET new')).toBe('"1"');
  });

  it('stops with a reason at every start if its own cluster has accepted writes, until an operator decides', async () => {
    const { cluster, one } = await strayed('stray with data', async (its, node) => {
      expect(await its.ask(node, 'SET b new')).toBe('OK');
      // A restart does not make the cluster older.
      its.kill(node);
      startAgain(its, node);
      expect(await its.ask(node, 'GET b')).toBe('"new"');
    });
    const reason =
      /the cluster of the node at node[23]:8080 \([0-9a-f]{32}\) knows node 1 at node1:8080 with another data directory. What was written since this one began alone is in \/data: to go back to that cluster/;
    for (let time = 1; time <= 2; time++) {
      await cluster.until(() => one.failure !== undefined);
      expect(one.failure).toMatch(reason);
      cluster.kill(one);
      // A flag that is passed at every start does not count as an operator's decision.
      one.host.restart();
      cluster.start(one, { peers: [{ id: 1, address: 'node1:8080' }] });
    }
    await cluster.until(() => one.failure !== undefined);
    goOnAlone(cluster, one);
    await cluster.sleep(5_000);
    expect(await cluster.ask(one, 'GET b')).toBe('"new"');
    await goBack(cluster, one);
    expect(await cluster.ask(one, 'GET a')).toBe('"old"');
  });

  it('stops even if it is a follower in its new cluster, so that only the old cluster serves', async () => {
    const { cluster, one } = await strayed('stray that follows', async (its, node) => {
      await joinedByFour(its);
      expect(await its.ask(node, 'SET b new')).toBe('OK');
      await exchange(its, node, { request: 'transfer', to: 4 });
    });
    await cluster.until(() => one.failure !== undefined);
    expect(one.failure).toContain('What was written since this one began alone is in /data');
    expect(await cluster.ask(cluster.node(2), 'GET a')).toBe('"old"');
    expect(await cluster.ask(cluster.node(4), 'SET b newer')).toMatch(/^(ERR|UNKNOWN) /);
  });

  it('if a full disk prevents saving why the node stopped, the error warns against restarting it', async () => {
    const { cluster, one } = await strayed('stray on a full disk', async (its, node) => {
      expect(await its.ask(node, 'SET b new')).toBe('OK');
      refuseNotes([node], 'stray');
    });
    await cluster.until(() => one.failure !== undefined);
    expect(one.failure).toContain('cannot write /data/stray');
    expect(one.failure).not.toContain('rename');
  });

  it('a bootstrapped cluster is marked as new even if the disk was full during the bootstrap', async () => {
    const cluster = new SimCluster('new on a full disk', kinds);
    const one = cluster.node(1);
    const freeSpace = refuseNotes([one], 'began');
    cluster.start(one, aloneOptions);
    expect(await cluster.ask(one, 'SET a 1')).toBe('OK');
    freeSpace();
    await cluster.sleep(2_000);
    expect(one.disk.exists('/data/began')).toBe(true);
    await cluster.sleep(600_000);
    expect(one.disk.exists('/data/began')).toBe(false);
  });

  it('a bootstrapped cluster is marked as new until it has served for ten minutes', async () => {
    const cluster = await alone('newness');
    const one = cluster.node(1);
    await cluster.sleep(500_000);
    cluster.kill(one);
    startAgain(cluster, one);
    await cluster.sleep(598_000);
    expect(one.disk.exists('/data/began')).toBe(true);
    await cluster.sleep(5_000);
    expect(one.disk.exists('/data/began')).toBe(false);
  });

  it('keeps its new cluster once that cluster has data and has served for a long time', async () => {
    for (let seed = 0; seed < 12; seed++) {
      const { cluster, one } = await strayed(`stray at a start ${seed}`, async (its, node) => {
        expect(await its.ask(node, 'SET b new')).toBe('OK');
        its.kill(node);
        node.disk.unlink('/data/began');
      });
      await cluster.leader();
      await cluster.sleep(cluster.random.between(0, 500));
      startAgain(cluster, one);
      await cluster.sleep(5_000);
      expect(one.failure).toBeUndefined();
      expect(await cluster.ask(one, 'GET b'), `seed ${seed}`).toBe('"new"');
    }
  });
});

describe('a member that was removed while it was away', () => {
  it('stops even if all members restart together and do not yet know the commit index', async () => {
    const cluster = await three('removed, all back');
    const leader = await cluster.leader();
    const gone = cluster.nodes.find(({ id }) => id !== leader.id && id < 4)!;
    cluster.kill(gone);
    await cluster.sleep(3_000);
    expect(await change(cluster, { request: 'remove', id: gone.id })).toEqual({ done: true });
    await cluster.sleep(5_000);
    const others = cluster.nodes.filter((node) => node !== gone && node.id < 4);
    for (const node of others) cluster.kill(node);
    for (const node of [gone, ...others]) {
      node.host.restart();
      cluster.start(node, initialMembers(cluster));
    }
    await cluster.until(() => gone.failure !== undefined);
    expect(gone.failure).toContain('it was removed from the cluster');
  });
});

describe('a copy of a directory from before other nodes joined', () => {
  /**
   * A cluster of nodes 1, 2 and 3, in which node 1 has started `starts` times more since the copy, and gets the copy
   * back. `inSnapshot`: the record of the members is in a snapshot.
   */
  async function restored(seed: string, starts: number, inSnapshot = false) {
    const cluster = await alone(seed, inSnapshot ? { snapshotLogBytes: 65_536, segmentBytes: 65_536 } : {});
    const one = cluster.node(1);
    await cluster.sleep(500);
    const backup = one.disk.fork(one.diskOptions);
    const others = [2, 3].map((id) => cluster.node(id));
    for (const node of others) cluster.start(node, joining(1));
    await voters(cluster, [1, 2, 3]);
    expect(await cluster.ask(one, 'SET k new')).toBe('OK');
    if (inSnapshot) {
      for (let i = 0; i < 60; i++) await cluster.ask(one, `SET large ${'y'.repeat(20_000)}`);
      await cluster.sleep(3_000);
    }
    for (let i = 0; i < starts; i++) {
      cluster.kill(one);
      startAgain(cluster, one);
      await voters(cluster, [1, 2, 3]);
    }
    cluster.kill(one);
    one.disk = backup;
    return { cluster, one, others };
  }

  it('the node stops at every start with an error that explains what to do', async () => {
    // The others refuse a copy with fewer starts than the directory that they know, and accept any other.
    for (const starts of [0, 1, 3]) {
      const { cluster, one } = await restored(`old copy ${starts}`, starts);
      one.host.restart();
      cluster.start(one, starts === 1 ? { peers: cluster.peers.slice(0, 1) } : aloneOptions);
      await cluster.until(() => one.failure !== undefined, 2_000);
      expect(one.failure).toContain('is an old copy, from before others joined the cluster');
      for (let i = 0; i < 3; i++) {
        cluster.kill(one);
        startAgain(cluster, one);
        await cluster.until(() => one.failure !== undefined, 20);
        expect(one.failure).toContain('start it with the newest copy of its directory, or with a new --data-dir');
      }
      await goBack(cluster, one);
      expect(await cluster.ask(one, 'GET k')).toBe('"new"');
    }
  });

  it('once an operator chooses to keep the copy, the node serves alone even if old members dial it', async () => {
    for (const inSnapshot of [false, true]) {
      const { cluster, one, others } = await restored(`old copy that goes on ${inSnapshot}`, 0, inSnapshot);
      startAgain(cluster, one);
      await cluster.until(() => one.failure !== undefined);
      for (const node of others) cluster.kill(node);
      goOnAlone(cluster, one);
      expect(await cluster.ask(one, 'SET k later')).toBe('OK');
      for (const node of others) startAgain(cluster, node);
      await cluster.sleep(10_000);
      expect(one.failure).toBeUndefined();
      expect(await cluster.ask(one, 'GET k')).toBe('"later"');
    }
  });

  it('the node stops even if the only other member has restarted and does not know the commit index', async () => {
    const cluster = await alone('old copy of two');
    const [one, two] = [cluster.node(1), cluster.node(2)];
    const backup = one.disk.fork(one.diskOptions);
    cluster.start(two, joining(1));
    await voters(cluster, [1, 2]);
    for (const node of [one, two]) cluster.kill(node);
    one.disk = backup;
    startAgain(cluster, one);
    startAgain(cluster, two);
    await cluster.until(() => one.failure !== undefined, 3_000);
    expect(one.failure).toContain('is an old copy');
  });
});

describe('the only voter of a cluster', () => {
  it('continues after a power loss at any moment while another node joins', async () => {
    for (let afterMs = 4; afterMs <= 80; afterMs += 2) {
      const cluster = await alone(`only voter ${afterMs}`);
      const [one, two] = [cluster.node(1), cluster.node(2)];
      cluster.start(two, joining(1));
      await cluster.sleep(afterMs);
      cluster.powerOff(one);
      await cluster.sleep(cluster.random.between(0, 1_000));
      startAgain(cluster, one);
      // Node 2 may have asked just before, and then waits for the answer.
      await voters(cluster, [1, 2], 30_000);
      cluster.assertHealthy();
    }
  });
});

it('a voter started from an old copy of its data directory ignores the voter count of an unrelated cluster', async () => {
  const cluster = await alone('voters of another cluster');
  const [one, two, three] = [cluster.node(1), cluster.node(2), cluster.node(3)];
  cluster.start(two, joining(1));
  await voters(cluster, [1, 2]);
  cluster.start(three, joining(1));
  await cluster.until(() => two.lines.some((line) => line.includes('3=node3:8080 (learner)')));
  cluster.kill(three);
  await cluster.sleep(500);
  const old = two.disk.fork(two.diskOptions);
  three.host.restart();
  cluster.start(three, joining(1));
  await voters(cluster, [1, 2, 3]);
  await exchange(cluster, await cluster.leader(), { request: 'transfer', to: 1 });
  expect(await change(cluster, { request: 'remove', id: 3 })).toEqual({ done: true });
  cluster.kill(three);
  wipe(three);
  three.host.restart();
  // Another cluster begins at the address of node 3, with a longer log.
  cluster.start(three, { peers: [{ id: 3, address: 'node3:8080' }] });
  for (let i = 0; i < 60; i++) expect(await cluster.ask(three, `SET key${i} 1`)).toBe('OK');
  for (const [id, all] of [
    [4, [3, 4]],
    [5, [3, 4, 5]],
  ] as const) {
    cluster.start(cluster.node(id), joining(3));
    await voters(cluster, all);
  }
  for (let i = 0; i < 5; i++) expect(await cluster.ask(one, `SET key${i} 1`)).toBe('OK');
  await cluster.sleep(100);
  cluster.kill(two);
  two.disk = old;
  startAgain(cluster, two);
  await cluster.until(() => two.failure !== undefined);
  expect(two.failure).toContain('/data lacks entries that node 2 had acknowledged');
  expect(two.disk.exists('/data/damaged')).toBe(false);
});
