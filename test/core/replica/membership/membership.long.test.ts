/** Members leave, lose their directories, stay away and hand over the leadership. */
import { describe, expect, it } from 'vitest';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';
import {
  alone,
  aloneOptions,
  change,
  initialMembers,
  joining,
  Load,
  statusOf,
  three,
  voters,
  wipe,
} from '../../../support/sim-clusters.js';

describe('removal', () => {
  it('a removed follower stops with an explanation, and can rejoin only after an invitation', async () => {
    const cluster = await three('leave');
    const leader = await cluster.leader();
    const gone = cluster.nodes.find(({ id }) => id !== leader.id && id < 4)!;
    const rest = [1, 2, 3].filter((id) => id !== gone.id);
    expect(await change(cluster, { request: 'remove', id: gone.id })).toEqual({ done: true });
    await cluster.until(() => gone.failure !== undefined, 5_000);
    expect(gone.failure).toContain(`node ${gone.id} stops: it was removed from the cluster`);
    await voters(cluster, rest);
    // After a restart with its old directory, the node is refused, asks why, and stops.
    gone.host.kill();
    gone.host.restart();
    cluster.start(gone, initialMembers(cluster));
    await cluster.until(() => gone.failure !== undefined, 10_000);
    expect(gone.failure).toContain('it was removed from the cluster');
    const add = { request: 'add', id: gone.id, address: `node${gone.id}:8080` } as const;
    for (let time = 1; time <= 2; time++) expect(await change(cluster, add)).toEqual({ done: true, kind: 'invited' });
    gone.host.kill();
    gone.host.restart();
    wipe(gone);
    cluster.start(gone, joining(leader.id));
    await voters(cluster, [1, 2, 3]);
    expect(await change(cluster, add)).toEqual({ done: true, kind: 'voter' });
  });

  it('removing the leader under load fails no request and loses no acknowledged write', async () => {
    const cluster = await three('leader leaves');
    const leader = await cluster.leader();
    const rest = [1, 2, 3].filter((id) => id !== leader.id);
    const load = new Load(cluster, rest);
    await cluster.sleep(300);
    expect(await change(cluster, { request: 'remove', id: leader.id })).toEqual({ done: true });
    await cluster.until(() => leader.failure !== undefined, 5_000);
    expect(leader.failure).toContain('it was removed');
    await voters(cluster, rest);
    await cluster.sleep(300);
    await load.stop();
    expect(load.failed).toBe(0);
    expect(load.longestMs).toBeLessThan(1_500);
    await load.check(rest);
  });

  it('a node that was removed while down stops at its next start', async () => {
    const cluster = await three('down');
    const leader = await cluster.leader();
    const gone = cluster.nodes.find(({ id }) => id !== leader.id && id < 4)!;
    cluster.kill(gone);
    expect(await change(cluster, { request: 'remove', id: gone.id })).toEqual({ done: true });
    await cluster.sleep(5_000);
    gone.host.restart();
    cluster.start(gone, initialMembers(cluster));
    await cluster.until(() => gone.failure !== undefined, 10_000);
    expect(gone.failure).toContain('it was removed from the cluster');
  });

  it('is refused if it would leave no voter, or no reachable majority', async () => {
    const cluster = await three('majority');
    const leader = await cluster.leader();
    const [second, third] = cluster.nodes.filter(({ id }) => id !== leader.id && id < 4) as [SimNode, SimNode];
    cluster.kill(third);
    await cluster.sleep(1_000);
    expect(await change(cluster, { request: 'remove', id: second.id })).toMatchObject({
      error: expect.stringContaining('no majority'),
      again: true,
    });
    expect(await change(cluster, { request: 'remove', id: third.id })).toEqual({ done: true });
    expect(await change(cluster, { request: 'remove', id: second.id })).toEqual({ done: true });
    expect(await change(cluster, { request: 'remove', id: leader.id })).toMatchObject({
      error: expect.stringContaining('the last voter'),
    });
    expect(await cluster.ask(leader, 'GET begun')).toBe('"1"');
  });
});

describe('a new data directory that replaces a lost one', () => {
  it('is admitted under load, and nothing acknowledged is lost', async () => {
    const cluster = await three('lost');
    const leader = await cluster.leader();
    const [other, lost] = cluster.nodes.filter(({ id }) => id !== leader.id && id < 4) as [SimNode, SimNode];
    const load = new Load(cluster, [leader.id, other.id]);
    await cluster.sleep(300);
    cluster.kill(lost);
    wipe(lost);
    lost.host.restart();
    cluster.start(lost, initialMembers(cluster));
    await cluster.until(() => lost.lines.some((line) => line.includes('is a voter now')), 10_000);
    await voters(cluster, [1, 2, 3]);
    await cluster.sleep(300);
    await load.stop();
    expect(load.failed).toBe(0);
    await load.check([1, 2, 3]);
    // The node counts again: with it, one other is enough.
    cluster.kill(other);
    expect(await cluster.ask(lost, 'INCR key1')).toMatch(/^\(integer\)/);
    cluster.restart(other);
    await voters(cluster, [1, 2, 3]);
  });

  it('is admitted only once the other members have a majority', async () => {
    const cluster = await three('lost two');
    const leader = await cluster.leader();
    const [other, lost] = cluster.nodes.filter(({ id }) => id !== leader.id && id < 4) as [SimNode, SimNode];
    for (const node of [other, lost]) cluster.kill(node);
    wipe(lost);
    lost.host.restart();
    cluster.start(lost, initialMembers(cluster));
    await cluster.sleep(5_000);
    expect(lost.failure).toBeUndefined();
    expect(await cluster.ask(leader, 'GET begun')).toMatch(/^ERR (no-leader|timeout)/);
    other.host.restart();
    cluster.start(other, initialMembers(cluster));
    await voters(cluster, [1, 2, 3], 20_000);
    expect(await cluster.ask(lost, 'GET begun')).toBe('"1"');
  });

  it('the node finds another member to ask if its --join target was removed', async () => {
    const cluster = await three('join through a removed node');
    const leader = await cluster.leader();
    const [gone, lost] = cluster.nodes.filter(({ id }) => id !== leader.id && id < 4) as [SimNode, SimNode];
    expect(await change(cluster, { request: 'remove', id: gone.id })).toEqual({ done: true });
    cluster.kill(gone);
    cluster.kill(lost);
    wipe(lost);
    lost.host.restart();
    cluster.start(lost, joining(gone.id));
    const told = (): string | undefined => lost.lines.find((line) => line.includes('no node in --join answers'));
    await cluster.until(() => told() !== undefined);
    expect(told()).toContain(`the node at node${leader.id}:8080 knows node ${lost.id}`);
  });

  it('is admitted even if the node dies between the removal of the old directory and the addition of the new one', async () => {
    const cluster = await three('dies between');
    const leader = await cluster.leader();
    const lost = cluster.nodes.slice(0, 3).find((node) => node !== leader)!;
    cluster.kill(lost);
    wipe(lost);
    lost.host.restart();
    cluster.start(lost, initialMembers(cluster));
    const isOut = (line: string) => line.includes('members: ') && !line.includes(`${lost.id}=`);
    await cluster.until(() => leader.lines.some(isOut), 10_000);
    cluster.kill(lost);
    wipe(lost);
    // With the leader, the cluster forgets the request, and no member dials the node any more.
    cluster.kill(leader);
    leader.host.restart();
    cluster.start(leader, initialMembers(cluster));
    await cluster.sleep(10_000);
    lost.host.restart();
    cluster.start(lost, initialMembers(cluster));
    await voters(cluster, [1, 2, 3], 20_000);
    expect(await cluster.ask(lost, 'GET begun')).toBe('"1"');
  });

  it('is also admitted for a node that was not an initial member', async () => {
    const cluster = await alone('lost joiner');
    for (const id of [2, 3]) cluster.start(cluster.node(id), joining(1));
    await voters(cluster, [1, 2, 3]);
    const one = cluster.node(1);
    // The initial member does not name a node to ask; the members know its address.
    cluster.kill(one);
    wipe(one);
    one.host.restart();
    cluster.start(one, aloneOptions);
    await voters(cluster, [1, 2, 3], 20_000);
    expect(await cluster.ask(one, 'GET begun')).toBe('"1"');
    const two = cluster.node(2);
    cluster.kill(two);
    wipe(two);
    two.host.restart();
    cluster.start(two, joining(3));
    await voters(cluster, [1, 2, 3], 20_000);
    expect(await cluster.ask(two, 'GET begun')).toBe('"1"');
  });
});

describe('a member that was away', () => {
  it('catches up even if every member that it knew has been replaced or removed', async () => {
    const cluster = await three('away');
    const [one, two, away] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    cluster.kill(away);
    await cluster.sleep(1_000);
    // Node 2 gets a new directory, node 1 is removed, and node 4 joins: node 3 knows none of the directories.
    cluster.kill(two);
    wipe(two);
    two.host.restart();
    away.host.restart();
    cluster.start(away, initialMembers(cluster));
    cluster.start(two, initialMembers(cluster));
    await voters(cluster, [1, 2, 3], 20_000);
    cluster.kill(away);
    cluster.start(cluster.node(4), joining(1, 2));
    await voters(
      cluster,
      [1, 2, 3, 4].filter((id) => id !== 3),
      20_000,
    ).catch(() => undefined);
    expect(await change(cluster, { request: 'remove', id: 1 })).toEqual({ done: true });
    await cluster.until(() => one.failure !== undefined, 10_000);
    expect(await cluster.ask(two, 'SET while away')).toBe('OK');
    away.host.restart();
    cluster.start(away, initialMembers(cluster));
    await voters(cluster, [2, 3, 4], 20_000);
    expect(await cluster.ask(away, 'GET while')).toBe('"away"');
  });

  it('catches up from an unknown leader, even if its own log has a later membership change', async () => {
    const cluster = await three('later change');
    const away = await cluster.leader();
    const others = [1, 2, 3].filter((id) => id !== away.id);
    await cluster.sleep(2_500);
    const clients = Array.from({ length: 13 }, () => cluster.client(away));
    await cluster.sleep(20);
    cluster.partition(away);
    // None of these is ever committed.
    for (const [i, client] of clients.entries()) {
      client.send(i < 12 ? 'SET a b' : `@cluster {"request":"script","source":"${btoa('return 1')}"}`, () => {});
      await cluster.sleep(8);
    }
    const stale = (await statusOf(cluster, away)).asOf;
    await cluster.sleep(2_000);
    cluster.kill(away);
    cluster.heal();
    cluster.start(cluster.node(4), joining(...others));
    await cluster.sleep(5_000);
    expect(await change(cluster, { request: 'transfer', to: 4 })).toEqual({ leader: 4 });
    expect((await statusOf(cluster, cluster.node(4))).asOf).toBeLessThanOrEqual(stale);
    away.host.restart();
    cluster.start(away, initialMembers(cluster));
    await voters(cluster, [1, 2, 3, 4]);
  });
});

describe('after log compaction', () => {
  const options = { snapshotLogBytes: 65_536, segmentBytes: 65_536 };
  /** Writes so much that nodes take snapshots and drop the beginning of the log. */
  async function fill(cluster: SimCluster, node: SimNode): Promise<void> {
    for (let i = 0; i < 40; i++) expect(await cluster.ask(node, `SET fill${i % 3} ${'v'.repeat(10_000)}`)).toBe('OK');
    await cluster.until(() => node.lines.length > 0 && node.disk.list('/data').some((name) => /\.snap$/.test(name)));
  }

  it('a new node, or a member with a new data directory, gets the data and the member list from a snapshot', async () => {
    const cluster = await alone('joins by snapshot', options);
    const [one, two, three_, four] = [1, 2, 3, 4].map((id) => cluster.node(id)) as [SimNode, SimNode, SimNode, SimNode];
    for (const node of [two, three_]) cluster.start(node, joining(1));
    await voters(cluster, [1, 2, 3]);
    await fill(cluster, one);
    cluster.start(four, joining(2));
    await voters(cluster, [1, 2, 3, 4], 20_000);
    expect(four.lines.some((line) => line.includes('loaded the snapshot'))).toBe(true);
    expect(await cluster.ask(four, 'GET begun')).toBe('"1"');
    cluster.kill(one);
    wipe(one);
    one.host.restart();
    cluster.start(one, aloneOptions);
    await voters(cluster, [1, 2, 3, 4], 20_000);
    expect(one.lines.some((line) => line.includes('loaded the snapshot'))).toBe(true);
    // They find each other again by their snapshots alone.
    await fill(cluster, two);
    for (const node of [one, two, three_, four]) cluster.powerOff(node);
    for (const node of [one, two, three_, four]) {
      node.host.restart();
      cluster.start(node, aloneOptions);
    }
    await voters(cluster, [1, 2, 3, 4], 20_000);
    expect(await cluster.ask(one, 'GET begun')).toBe('"1"');
    cluster.assertHealthy();
  });

  it('a returning member learns of membership changes, including its own removal', async () => {
    const cluster = await three('away by snapshot', options);
    const leader = await cluster.leader();
    const [away, other] = cluster.nodes.filter(({ id }) => id !== leader.id && id < 4) as [SimNode, SimNode];
    cluster.kill(away);
    cluster.start(cluster.node(4), joining(leader.id));
    await cluster.until(() => cluster.node(4).lines.some((line) => line.includes('is a voter now')), 20_000);
    await fill(cluster, leader);
    await fill(cluster, other);
    away.host.restart();
    cluster.start(away, initialMembers(cluster));
    await voters(cluster, [1, 2, 3, 4], 20_000);
    cluster.kill(away);
    expect(await change(cluster, { request: 'remove', id: away.id })).toEqual({ done: true });
    await fill(cluster, leader);
    await cluster.sleep(5_000);
    away.host.restart();
    cluster.start(away, initialMembers(cluster));
    await cluster.until(() => away.failure !== undefined, 10_000);
    expect(away.failure).toContain('it was removed from the cluster');
  });
});

describe('leadership is handed over', () => {
  it('to the requested voter or else the best candidate, but never to a non-voter', async () => {
    const cluster = await three('transfer');
    const first = await cluster.leader();
    const to = first.id === 2 ? 3 : 2;
    expect(await change(cluster, { request: 'transfer', to })).toEqual({ leader: to });
    expect((await cluster.leader()).id).toBe(to);
    expect(await change(cluster, { request: 'transfer', to })).toEqual({ leader: to });
    const answer = await change(cluster, { request: 'transfer' });
    expect(answer.leader).not.toBe(to);
    expect(await change(cluster, { request: 'transfer', to: 5 })).toMatchObject({
      error: expect.stringContaining('node 5 is not a voter'),
    });
  });

  it('when the leader stops: another node leads at once, and no request fails', async () => {
    const cluster = await three('stop');
    const leader = await cluster.leader();
    const rest = [1, 2, 3].filter((id) => id !== leader.id);
    const load = new Load(cluster, rest);
    await cluster.sleep(300);
    const began = cluster.now;
    let stopped = false;
    void leader.running!.stop().then(() => {
      stopped = true;
    });
    await cluster.until(() => stopped, 3_000);
    expect(cluster.now - began).toBeLessThan(1_500);
    await cluster.sleep(500);
    await load.stop();
    expect(load.failed).toBe(0);
    // Shorter than any election timeout.
    expect(load.longestMs).toBeLessThan(400);
    await load.check(rest);
  });

  it('when the leader’s disk has become slow', async () => {
    const cluster = await three('slow');
    const leader = await cluster.leader();
    const load = new Load(cluster, [1, 2, 3]);
    leader.diskDelayMs = [280, 320];
    await cluster.until(() => leader.lines.some((line) => line.includes('transferring leadership')), 15_000);
    await cluster.sleep(1_000);
    expect((await cluster.leader()).id).not.toBe(leader.id);
    await load.stop();
    expect(load.failed).toBe(0);
  });
});
