/** Nodes join a cluster, and its members know them. */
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
  Load,
  statusOf,
  three,
  voters,
} from '../../../support/sim-clusters.js';

describe('joining', () => {
  it.each([
    'off',
    'resetkeys ~public:*',
  ])('a cluster whose default user is "%s" admits only invited ids', async (rules) => {
    const cluster = await three('closed');
    const [stranger, admin] = [cluster.node(4), cluster.localClient(cluster.node(1))];
    await change(cluster, { request: 'add', id: 5, address: 'node5:8080' });
    expect(await admin.ask(`ACL SETUSER default ${rules}`)).toBe('OK');
    cluster.start(stranger, joining(1, 2, 3));
    cluster.start(cluster.node(5), joining(2));
    await voters(cluster, [1, 2, 3, 5]);
    expect(stranger.failure).toMatch(/demands a login.*distributed cluster add 4 node4:8080/);
  });

  it('two nodes that join under load become voters within 5 s, and no request fails', async () => {
    const cluster = await alone('join');
    const load = new Load(cluster, [1]);
    await cluster.sleep(500);
    const began = cluster.now;
    cluster.start(cluster.node(2), joining(1));
    cluster.start(cluster.node(3), joining(2, 1));
    await voters(cluster, [1, 2, 3], 5_000);
    expect(cluster.now - began).toBeLessThan(5_000);
    await cluster.sleep(200);
    await load.stop();
    expect(load.failed).toBe(0);
    expect(load.longestMs).toBeLessThan(500);
    await load.check([1, 2, 3]);
    for (const id of [2, 3]) {
      const lines = cluster.node(id).lines.join('\n');
      expect(lines).toMatch(
        /asks node[12]:8080.* to join(?:.|\n)*is a learner(?:.|\n)*has caught up, and is a voter now/,
      );
    }
    // Now any one of them may die.
    cluster.kill(cluster.node(1));
    expect(await cluster.ask(cluster.node(2), 'INCR key1')).toMatch(/^\(integer\)/);
  });

  it('nodes that join at the same moment log no warning, although they do not know each other at first', {
    tags: ['slow'],
  }, async () => {
    const lines: string[] = [];
    for (let i = 0; i < 5; i++) {
      const cluster = await three(`together ${i}`);
      for (const id of [4, 5]) cluster.start(cluster.node(id), joining(1));
      await voters(cluster, [1, 2, 3, 4, 5]);
      lines.push(...cluster.nodes.flatMap((node) => node.lines));
    }
    expect(lines.some((line) => line.includes('the cluster has no member'))).toBe(true);
    expect(lines.filter((line) => line.includes(' warn '))).toEqual([]);
  });

  it('both nodes warn once if the cluster stays at two voters, and again when it returns to two', async () => {
    const cluster = await alone('two voters');
    const warningCounts = () =>
      [1, 2].map((id) => cluster.node(id).lines.filter((line) => / warn .*a cluster of two stops/.test(line)).length);
    cluster.start(cluster.node(2), joining(1));
    await voters(cluster, [1, 2]);
    expect(warningCounts()).toEqual([0, 0]);
    await cluster.sleep(10_000);
    expect(warningCounts()).toEqual([1, 1]);
    cluster.start(cluster.node(3), joining(1));
    await voters(cluster, [1, 2, 3]);
    await cluster.sleep(10_000);
    expect(warningCounts()).toEqual([1, 1]);
    await change(cluster, { request: 'remove', id: 3 });
    await cluster.sleep(10_000);
    expect(warningCounts()).toEqual([2, 2]);
  });

  it('new nodes that all have --join advise --peers once, and the advice works', async () => {
    const cluster = new SimCluster('all join', kinds);
    const nodes = cluster.nodes.slice(0, 3);
    for (const node of nodes) cluster.start(node, joining(1, 2, 3));
    await cluster.sleep(10_000);
    for (const node of nodes) expect(node.lines.filter((line) => line.includes('the same --peers'))).toHaveLength(1);
    for (const node of nodes) cluster.kill(node);
    for (const node of nodes) node.host.restart();
    for (const node of nodes) cluster.start(node, initialMembers(cluster));
    await voters(cluster, [1, 2, 3]);
  });

  it('a node does not advise a new cluster while it waits for the leader of an existing one', async () => {
    const cluster = await three('join without a leader');
    for (const id of [2, 3]) cluster.kill(cluster.node(id));
    await cluster.sleep(3_000);
    for (const id of [4, 5]) cluster.start(cluster.node(id), joining(1, 4, 5));
    await cluster.sleep(10_000);
    expect(cluster.node(4).lines.join('\n')).toContain('node 5 belongs to no cluster yet');
    expect(cluster.node(4).lines.join('\n')).not.toContain('--peers');
  });

  it('nodes can join a single-node cluster whose address has changed since the bootstrap', async () => {
    const cluster = await alone('moved before others join');
    const [old, moved] = [cluster.node(1), cluster.node(4)];
    cluster.kill(old);
    moved.disk = old.disk.fork(moved.diskOptions);
    cluster.start(moved, { ...aloneOptions, id: 1 });
    expect(await cluster.ask(moved, 'SET moved 1')).toBe('OK');
    const joiners = [2, 3].map((id) => cluster.node(id));
    for (const node of joiners) cluster.start(node, joining(4));
    const isIn = async (node: SimNode) => {
      const { members } = await statusOf(cluster, node);
      return members?.filter(({ kind }) => kind === 'voter').length === 3;
    };
    const end = cluster.now + 10_000;
    while (!(await isIn(joiners[0]!)) || !(await isIn(joiners[1]!))) {
      expect(cluster.now, 'both vote').toBeLessThan(end);
      await cluster.sleep(50);
    }
    for (const node of joiners) expect(await cluster.ask(node, 'GET moved')).toBe('"1"');
    cluster.assertHealthy();
  });

  it('no warning is logged when a member dials the new node before its join is answered', async () => {
    const cluster = await alone('early dial');
    cluster.node(1).diskDelayMs = [20, 30];
    cluster.start(cluster.node(2), joining(1));
    await voters(cluster, [1, 2]);
    const told = cluster.nodes.flatMap(({ lines }) => lines).filter((line) => line.includes('has asked to join'));
    expect(told.length).toBeGreaterThanOrEqual(2);
    expect(told.filter((line) => line.includes(' warn '))).toEqual([]);
  });

  it('a node started with --peers after the cluster was bootstrapped is told to use --join', async () => {
    const cluster = await alone('late for the beginning');
    const two = cluster.node(2);
    cluster.start(two, initialMembers(cluster));
    const told = /the cluster has no member 2; to let it in, start it with --join node1:8080 instead of --peers/;
    for (const node of [cluster.node(1), two]) await cluster.until(() => node.lines.some((line) => told.test(line)));
    cluster.kill(two);
    two.host.restart();
    cluster.start(two, joining(1));
    await voters(cluster, [1, 2]);
  });

  it('an initial member is never told to use --join, however late it learns of the bootstrap', {
    tags: ['slow'],
  }, async () => {
    for (let seed = 0; seed < 20; seed++) {
      const cluster = new SimCluster(`beginning ${seed}`, kinds);
      const bootstrap = [1, 2, 3].map((id) => cluster.node(id));
      for (const from of bootstrap)
        for (const to of bootstrap)
          if (from !== to) cluster.world.network.between(from.host, to.host, { ...calm, delayMs: [0, 0] });
      for (const node of bootstrap) cluster.start(node, initialMembers(cluster));
      expect(await cluster.ask(bootstrap[0]!, 'SET a 1')).toBe('OK');
      const told = cluster.nodes.flatMap(({ lines }) => lines.filter((line) => line.includes('instead of --peers')));
      expect(told, `seed ${seed}`).toEqual([]);
    }
  });

  it('a node that waits with --peers says that the others must not be started with --join', async () => {
    const cluster = new SimCluster('each waits for the other', kinds);
    const one = cluster.node(1);
    const others = [2, 3].map((id) => cluster.node(id));
    cluster.start(one, initialMembers(cluster));
    for (const node of others) cluster.start(node, joining(1));
    await cluster.sleep(10_000);
    expect(await cluster.ask(one, 'SET a 1')).toMatch(/^ERR no-leader/);
    expect(one.lines.join('\n')).toContain(
      'waits for all of 2=node2:8080,3=node3:8080 before the cluster begins; start each with the same --peers, and none with --join',
    );
    for (const node of others) {
      cluster.kill(node);
      node.host.restart();
      cluster.start(node, initialMembers(cluster));
    }
    await voters(cluster, [1, 2, 3]);
  });

  it("the first node's damaged log is repaired from later members, even if the surviving entries do not list them", async () => {
    const cluster = await alone('rot of the founder');
    cluster.start(cluster.node(2), joining(1));
    cluster.start(cluster.node(3), joining(1));
    await voters(cluster, [1, 2, 3]);
    const client = cluster.client(cluster.node(2));
    for (let i = 0; i < 30; i++) expect(await client.ask(`SET key${i} 1`, 20_000)).toBe('OK');
    const one = cluster.node(1);
    cluster.kill(one);
    const first = one.disk
      .list('/data')
      .filter((name) => name.startsWith('wal-'))
      .sort()[0]!;
    one.disk.flipBit(`/data/${first}`, (512 + 600) * 8);
    one.host.restart();
    cluster.start(one, aloneOptions);
    await cluster.until(() => one.lines.some((line) => line.includes('the data directory is repaired')));
    await voters(cluster, [1, 2, 3]);
    expect(await cluster.ask(one, 'COUNT')).toBe('(integer) 31');
    cluster.assertHealthy();
  });

  it('a join resumes after the joining node crashes, or after all nodes lose power', { tags: ['slow'] }, async () => {
    for (const afterMs of [5, 20, 50, 90, 150, 400]) {
      const cluster = await alone(`joiner dies ${afterMs}`);
      const two = cluster.node(2);
      cluster.start(two, joining(1));
      await cluster.sleep(afterMs);
      cluster.powerOff(two);
      two.host.restart();
      cluster.start(two, joining(1));
      await voters(cluster, [1, 2], 10_000);
      for (const node of [cluster.node(1), two]) cluster.powerOff(node);
      for (const node of [cluster.node(1), two]) {
        node.host.restart();
        cluster.start(node, aloneOptions);
      }
      expect(await cluster.ask(two, 'GET begun')).toBe('"1"');
      await voters(cluster, [1, 2]);
    }
  });

  it('the next leader completes a join if the current leader dies', async () => {
    for (const afterMs of [10, 30, 60, 100, 200]) {
      const cluster = await three(`leader dies ${afterMs}`);
      const leader = await cluster.leader();
      cluster.start(cluster.node(4), joining(1, 2, 3));
      await cluster.sleep(afterMs);
      cluster.powerOff(leader);
      leader.host.restart();
      cluster.start(leader, initialMembers(cluster));
      await voters(cluster, [1, 2, 3, 4], 20_000);
      cluster.assertHealthy();
    }
  });

  it("the leader refuses a joining node that has another member's id or address, or a removed id", async () => {
    const cluster = await three('refusals');
    const identity = '00112233445566778899aabbccddeeff';
    const ask = (id: number, address: string) => change(cluster, { request: 'join', id, address, identity });
    expect(await ask(2, 'node5:8080')).toMatchObject({
      error: expect.stringContaining('node 2 is a member at node2:8080'),
    });
    expect(await ask(5, 'node2:8080')).toMatchObject({ error: expect.stringContaining('is the address of node 2') });
    expect(await change(cluster, { request: 'remove', id: 3 })).toEqual({ done: true });
    await voters(cluster, [1, 2]);
    expect(await ask(3, 'node3:8080')).toMatchObject({
      error: expect.stringContaining('node 3 was removed from the cluster'),
      again: false,
    });
    cluster.start(cluster.node(4), joining(1));
    await voters(cluster, [1, 2, 4]);
    expect(await ask(5, 'node4:8080')).toMatchObject({ error: expect.stringContaining('is the address of node 4') });
  });

  it('the leader refuses a node that it cannot reach at the claimed address, so a duplicate cannot replace a member', async () => {
    const cluster = await three('twin');
    const leader = await cluster.leader();
    const cut = cluster.nodes.find(({ id }) => id !== leader.id && id < 4)!;
    // This node claims to be the member that is cut off. It runs on another machine and has a directory of its own.
    cluster.partition(cut);
    const twin = cluster.node(5);
    cluster.start(twin, { ...joining(leader.id), id: cut.id, publicHost: `node${cut.id}` });
    await cluster.sleep(8_000);
    expect(twin.lines.join('\n')).toContain(`node ${cut.id} cannot be reached at its address by the leader`);
    expect((await statusOf(cluster, leader)).members.map(({ kind }) => kind)).toEqual(['voter', 'voter', 'voter']);
    cluster.kill(twin);
    cluster.heal();
    await voters(cluster, [1, 2, 3]);
    expect(cut.failure).toBeUndefined();
  });

  it('the leader dials at most 16 joining nodes at a time, once each, and tells further nodes to retry', async () => {
    const cluster = await three('many ask');
    cluster.partition(cluster.node(5));
    const identity = '00112233445566778899aabbccddeeff';
    const ask = (i: number) =>
      change(cluster, { request: 'join', id: 10 + i, address: `node5:${9_000 + i}`, identity });
    const answers = await Promise.all([0, ...Array.from({ length: 20 }, (_, i) => i)].map(ask));
    const told = (text: string) => answers.filter(({ error }) => String(error).includes(text)).length;
    expect([
      told('cannot be reached at its address'),
      told('already, ask again'),
      told('for others, ask again'),
    ]).toEqual([16, 1, 4]);
    expect(answers.every(({ again }) => again)).toBe(true);
    expect(await ask(30)).toMatchObject({ error: expect.stringContaining('cannot be reached at its address') });
  });

  it('a follower redirects requests to the leader, and a node whose join is refused stops with the reason', async () => {
    const cluster = await three('follower');
    const leader = await cluster.leader();
    const follower = cluster.nodes.find(({ id }) => id !== leader.id && id < 4)!;
    expect(await exchange(cluster, follower, { request: 'remove', id: 9 })).toEqual({
      error: expect.stringContaining('does not lead'),
      leader: `node${leader.id}:8080`,
      again: true,
    });
    expect(await change(cluster, { request: 'remove', id: 9 })).toMatchObject({ error: 'the cluster has no member 9' });
    const stranger = cluster.node(5);
    cluster.start(stranger, { ...joining(follower.id), id: 2 });
    await cluster.until(() => stranger.failure !== undefined, 5_000);
    expect(stranger.failure).toContain('node 2 is a member at node2:8080');
  });
});

describe('the list of members', () => {
  it('is the same in STATUS and MEMBERS of every node, and includes learners', async () => {
    const cluster = await alone('told');
    const [one, two] = [cluster.node(1), cluster.node(2)];
    expect(JSON.parse((await cluster.ask(one, 'MEMBERS'))!)).toEqual([{ id: 1, address: 'node1:8080', voter: true }]);
    two.diskDelayMs = [400, 500];
    cluster.start(two, joining(1));
    await cluster.until(() => two.lines.some((line) => line.includes('is a learner')), 20_000);
    expect(JSON.parse((await cluster.ask(one, 'MEMBERS'))!)).toEqual([
      { id: 1, address: 'node1:8080', voter: true },
      { id: 2, address: 'node2:8080', voter: false },
    ]);
    expect(JSON.parse((await cluster.ask(two, 'STATUS'))!)).toMatchObject({ role: 'learner' });
    two.diskDelayMs = [0.1, 0.5];
    await voters(cluster, [1, 2]);
    expect(await cluster.ask(two, 'MEMBERS')).toBe(await cluster.ask(one, 'MEMBERS'));
  });
});
