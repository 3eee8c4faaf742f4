/** TTLs run on during a long time without a leader, as far as a majority has measured it. */
import { expect, it, type MockInstance, vi } from 'vitest';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const replicaOf = (node: SimNode) => (node.running as NodeRuntime).replica;

async function started(size = 3, seed: string | number = 'outages', options = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, Array(size).fill('wasm'), options);
  cluster.startAll();
  await cluster.leader();
  await cluster.sleep(2_000);
  return cluster;
}

const integer = async (cluster: SimCluster, line: string) =>
  Number((await cluster.ask(await cluster.leader(), line))!.split(' ')[1]);

/** Sets a key, and returns a function that tells by how much its TTL is longer than in real time. */
async function timedKey(cluster: SimCluster, key = 'k'): Promise<() => Promise<number>> {
  const endMs = cluster.now + 30 * dayMs;
  expect(await cluster.ask(await cluster.leader(), `SET ${key} v PX ${30 * dayMs}`)).toBe('OK');
  return async () => (await integer(cluster, `PTTL ${key}`)) + cluster.now - endMs;
}

async function stopFor(cluster: SimCluster, ms: number, nodes = cluster.nodes, meanwhile = () => {}): Promise<void> {
  for (const node of nodes) cluster.powerOff(node);
  meanwhile();
  await cluster.sleep(ms);
  for (const node of nodes) cluster.restart(node);
}

const freezeFor = (how: 'suspend' | 'pause') => async (cluster: SimCluster, ms: number) => {
  for (const { host } of cluster.nodes) host[how]();
  await cluster.sleep(ms);
  for (const { host } of cluster.nodes) host.resume();
};

const outages = { stop: stopFor, suspension: freezeFor('suspend'), pause: freezeFor('pause') };
const cases = [1, 3].flatMap((size) => Object.entries(outages).map(([name, outage]) => ({ size, name, outage })));

it.each(cases)('a $name of $size nodes for eight hours counts, before the first read or write', async (one) => {
  const cluster = await started(one.size);
  const node = cluster.node(one.size);
  const dateMs = node.host.clock.wall() + dayMs;
  const excessMs = await timedKey(cluster);
  for (const line of [`SET offer v PXAT ${dateMs}`, 'SET code 1234 EX 300', 'SET other 1 EX 300'])
    expect(await cluster.ask(node, line)).toBe('OK');
  await one.outage(cluster, 8 * hourMs);
  const replies = await Promise.all(['GET code', 'SET other 2 NX EX 300'].map((line) => cluster.ask(node, line)));
  expect([...replies, await cluster.ask(node, 'GET other')]).toEqual(['(nil)', 'OK', '"2"']);
  for (const ms of [await excessMs(), (await integer(cluster, 'PEXPIRETIME offer')) - dateMs]) {
    expect(ms).toBeGreaterThanOrEqual(-1);
    expect(ms).toBeLessThan(300);
  }
  cluster.assertHealthy();
});

it.each(['quorum', 'lease'] as const)('a suspension under load counts, with --read %s', async (read) => {
  for (let seed = 1; seed <= 5; seed++) {
    const cluster = await started(3, seed, { read, electionMs: [20_000, 30_000] });
    const leader = await cluster.leader();
    const reader = cluster.client(cluster.nodes.find((node) => node !== leader)!);
    await cluster.ask(leader, 'SET code 1234 EX 300');
    const { lastIndex } = replicaOf(leader).raft!;
    cluster.client(leader).send('SET a b', () => {});
    // The new entry is on its way to the followers.
    await cluster.until(() => replicaOf(leader).raft!.lastIndex > lastIndex);
    await outages.suspension(cluster, hourMs);
    let reply: string | undefined;
    reader.send('GET code', (text) => (reply = text));
    // No election timeout has to pass.
    await cluster.until(() => reply !== undefined, 2_000);
    expect(reply).toBe('(nil)');
  }
});

it('a failover does not count, whatever the wall clocks do meanwhile', async () => {
  const cluster = await started();
  const excessMs = await timedKey(cluster);
  for (const { host } of cluster.nodes) host.jump(dayMs);
  cluster.kill(await cluster.leader());
  const killedAt = cluster.now;
  await cluster.leader();
  expect(await excessMs()).toBeGreaterThan(cluster.now - killedAt - 20);
});

it.each([1, 3])('wall clocks that are set while %i nodes run count neither then nor at a restart', async (size) => {
  const cluster = await started(size);
  const excessMs = await timedKey(cluster);
  for (const jumpMs of [dayMs, -3 * dayMs]) {
    for (const { host } of cluster.nodes) host.jump(jumpMs);
    await cluster.sleep(2_500);
    await stopFor(cluster, hourMs);
    expect(Math.abs((await excessMs()) - 300)).toBeLessThanOrEqual(300);
  }
});

it.each([dayMs, -dayMs])('one clock that jumps by %i ms while all nodes are stopped changes nothing', async (ms) => {
  const cluster = await started();
  for (const { host, id } of cluster.nodes) {
    const excessMs = await timedKey(cluster, `k${id}`);
    await stopFor(cluster, hourMs, cluster.nodes, () => host.jump(ms));
    expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
    await cluster.sleep(2_000);
  }
});

const setClocks = (cluster: SimCluster, ms: number) => () => {
  for (const { host } of cluster.nodes) host.jump(ms);
};

async function settle(cluster: SimCluster): Promise<void> {
  await cluster.leader();
  await cluster.sleep(2_500);
}

it.each([1, 3])('%i nodes keep their keys after a run with clocks that were ten days behind', async (size) => {
  const cluster = await started(size);
  const excessMs = await timedKey(cluster);
  await stopFor(cluster, 1_000, cluster.nodes, setClocks(cluster, -10 * dayMs));
  await settle(cluster);
  // A restart with the same wrong clock forgets nothing.
  await stopFor(cluster, hourMs);
  await settle(cluster);
  await stopFor(cluster, hourMs, cluster.nodes, setClocks(cluster, 10 * dayMs));
  expect(await excessMs()).toBeGreaterThanOrEqual(0);
  expect(await excessMs()).toBeLessThan(5_000);
  await settle(cluster);
  await stopFor(cluster, 20 * dayMs);
  expect(await excessMs()).toBeLessThan(5_000);
});

it('a clock that was set back while its node ran may be corrected across a reboot, also after a restart', async () => {
  const cluster = await started(1);
  const excessMs = await timedKey(cluster);
  setClocks(cluster, -dayMs)();
  await settle(cluster);
  cluster.kill(cluster.node(1));
  cluster.restart(cluster.node(1));
  await settle(cluster);
  await stopFor(cluster, hourMs, cluster.nodes, setClocks(cluster, dayMs));
  // The restart was too short to count.
  expect(Math.abs((await excessMs()) - 2_500)).toBeLessThanOrEqual(2_500);
});

it.each([2 * hourMs, -2 * hourMs])('within one boot, a clock that moves by %i ms changes nothing', async (ms) => {
  const cluster = await started(1);
  const excessMs = await timedKey(cluster);
  cluster.kill(cluster.node(1));
  setClocks(cluster, ms)();
  await cluster.sleep(hourMs);
  cluster.restart(cluster.node(1));
  expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
});

it('a system that names no boots measures by its wall clock', async () => {
  const cluster = await started(1);
  cluster.node(1).host.namesBoots = false;
  await stopFor(cluster, 1_000);
  const excessMs = await timedKey(cluster);
  await settle(cluster);
  await stopFor(cluster, hourMs);
  expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
});

it('an answer of an earlier campaign confirms no outage', async () => {
  const cluster = await started();
  const [first, second, third] = cluster.nodes as [SimNode, SimNode, SimNode];
  const excessMs = await timedKey(cluster);
  for (const node of cluster.nodes) cluster.powerOff(node);
  // Only the first node stands for election.
  cluster.optionsOf = (node) => (node === first ? {} : { electionMs: [60_000, 70_000] });
  second.host.jump(dayMs);
  for (const node of [first, second]) cluster.restart(node);
  await cluster.sleep(2_000);
  cluster.powerOff(second);
  second.host.jump(-dayMs);
  await cluster.sleep(1_500);
  third.host.jump(dayMs);
  cluster.restart(third);
  expect(await excessMs()).toBeGreaterThanOrEqual(0);
  expect(first.lines.join('\n')).toMatch(/warn TTLs count no outage, .*node 2: none, node 3: 864\d\d s/);
});

it('an outage counts if one clock is a day behind, and the third member starts 2 s late', async () => {
  const cluster = await started();
  const excessMs = await timedKey(cluster);
  cluster.powerOff(cluster.node(3));
  await stopFor(cluster, hourMs, cluster.nodes.slice(0, 2), () => cluster.node(2).host.jump(-dayMs));
  await cluster.sleep(2_000);
  cluster.restart(cluster.node(3));
  expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
  expect((await cluster.leader()).lines.join('\n')).toMatch(
    /TTLs count 360\d s without a leader \(node 1: 360\d s, node 2: (none|-\d+ s), node 3: 360\d s\)/,
  );
});

it('an election waits at most 3 s for a member that could confirm an outage', async () => {
  const cluster = await started(3, 'outages', { electionMs: [10_000, 11_000] });
  await timedKey(cluster);
  cluster.powerOff(cluster.node(3));
  await stopFor(cluster, hourMs, cluster.nodes.slice(0, 2), () => cluster.node(2).host.jump(-dayMs));
  await cluster.leader(14_500);
});

it('a lone node without a free byte wakes from sleep without an entry, and keeps reading', async () => {
  const cluster = await started(1);
  const node = cluster.node(1);
  await cluster.ask(node, 'SET code 1234 EX 30');
  const excessMs = await timedKey(cluster);
  node.disk.capacity = 0;
  while ((await cluster.ask(node, `SET filler ${'x'.repeat(50_000)}`)) === 'OK');
  await outages.suspension(cluster, hourMs);
  expect(await cluster.ask(node, 'GET code')).toBe('(nil)');
  await cluster.sleep(100);
  const { term, lastIndex } = replicaOf(node).raft!;
  for (let count = 0; count < 50; count++) {
    await outages.suspension(cluster, hourMs);
    expect([await cluster.ask(node, 'GET code'), await cluster.ask(node, 'GET k')]).toEqual(['(nil)', '"v"']);
  }
  expect([replicaOf(node).raft!.term, replicaOf(node).raft!.lastIndex]).toEqual([term, lastIndex]);
  expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
});

it('the wrong clocks of two members, at two reboots, do not add up to a majority', async () => {
  const cluster = await started();
  const excessMs = await timedKey(cluster);
  for (const { host } of cluster.nodes.slice(0, 2)) {
    await stopFor(cluster, 1_000, cluster.nodes, () => host.jump(dayMs));
    await settle(cluster);
  }
  expect(await excessMs()).toBeGreaterThanOrEqual(0);
});

it('a write that waits for the leader takes effect after the outage has been counted', async () => {
  const cluster = await started();
  const clients = cluster.nodes.map((node) => cluster.client(node));
  for (const [at, client] of clients.entries()) await client.ask(`SET k${at} old EX 300`);
  await outages.suspension(cluster, hourMs);
  const replies = await Promise.all(clients.map((client, at) => client.ask(`SET k${at} new NX EX 300`)));
  expect([...replies, await clients[0]!.ask('MGET k0 k1 k2')]).toEqual(['OK', 'OK', 'OK', '["new","new","new"]']);
});

it('an outage counts once, however many leaders follow', async () => {
  const cluster = await started();
  const excessMs = await timedKey(cluster);
  await stopFor(cluster, hourMs);
  for (let count = 0; count < 3; count++) await stopFor(cluster, 1_000, [await cluster.leader()]);
  expect(await excessMs()).toBeGreaterThan(0);
  expect(await excessMs()).toBeLessThan(10_000);
});

const pausesOfLogTime = {
  failovers: async (cluster: SimCluster) => stopFor(cluster, 2_000, [await cluster.leader()]),
  'clocks that were set back': async (cluster: SimCluster) => {
    for (const { host } of cluster.nodes) if (host.state === 'running') host.jump(-60_000);
    await stopFor(cluster, 2_000, [await cluster.leader()]);
  },
  'a long request': async (cluster: SimCluster) => {
    const { consensus, raft } = replicaOf(await cluster.leader());
    consensus.logTime.holdAt(raft!.term, consensus.logTime.now(raft!.term));
    await cluster.sleep(3_000);
    consensus.logTime.holdAt(raft!.term, Number.POSITIVE_INFINITY);
    await cluster.sleep(10_000);
  },
};

it.each(Object.entries(pausesOfLogTime))('a member that has missed %s confirms no wrong clock', async (_, pause) => {
  const cluster = await started();
  const leader = await cluster.leader();
  const [away, wrong] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
  await timedKey(cluster, 'earlier');
  cluster.powerOff(away);
  await pause(cluster);
  const excessMs = await timedKey(cluster);
  cluster.powerOff(leader);
  await stopFor(cluster, hourMs, [wrong], () => wrong.host.jump(dayMs));
  cluster.restart(away);
  expect(await excessMs()).toBeGreaterThanOrEqual(0);
});

it.each([
  'leader',
  'follower',
])('an outage counts if the %s stopped first, and returns with one other', async (role) => {
  const cluster = await started();
  const leader = await cluster.leader();
  const first = role === 'leader' ? leader : cluster.nodes.find((node) => node !== leader)!;
  await timedKey(cluster, 'earlier');
  cluster.powerOff(first);
  await cluster.sleep(10_000);
  const excessMs = await timedKey(cluster);
  const [second, third] = cluster.nodes.filter((node) => node !== first) as [SimNode, SimNode];
  cluster.powerOff(third);
  await stopFor(cluster, 8 * hourMs, [second]);
  cluster.restart(first);
  expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
});

it('a pause of log time shortly before an outage is not added to it', async () => {
  const cluster = await started();
  await timedKey(cluster, 'earlier');
  await pausesOfLogTime['a long request'](cluster);
  const excessMs = await timedKey(cluster);
  await stopFor(cluster, hourMs);
  expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
});

it.each(['missing', 'damaged'])('a node whose file `clock` is %s starts, and measures the next outage', async (how) => {
  const cluster = await started(1);
  const { disk } = cluster.node(1);
  const excessMs = await timedKey(cluster);
  await stopFor(cluster, hourMs, cluster.nodes, () => {
    const text = Buffer.from(disk.content('/data/clock')).toString();
    if (how === 'missing') disk.unlink('/data/clock');
    else disk.plant('/data/clock', Buffer.from(text.replace(/ -\d/, ' -0')));
  });
  await cluster.leader();
  await cluster.sleep(1_000);
  await stopFor(cluster, dayMs);
  expect(Math.round((await excessMs()) / 60_000)).toBe(60);
});

it('a file `clock` of an earlier term measures nothing', async () => {
  const cluster = await started(1);
  const { disk } = cluster.node(1);
  await timedKey(cluster, 'earlier');
  const earlier = disk.content('/data/clock').slice();
  await stopFor(cluster, hourMs, cluster.nodes, () => disk.unlink('/data/clock'));
  const excessMs = await timedKey(cluster);
  await stopFor(cluster, 1_000, cluster.nodes, () => disk.plant('/data/clock', earlier));
  expect(await excessMs()).toBeGreaterThan(0);
});

it('no new cluster begins with the file `clock` of another', async () => {
  const cluster = await started(1);
  const node = cluster.node(1);
  await stopFor(cluster, hourMs, cluster.nodes, () => {
    for (const name of node.disk.list('/data')) if (name !== 'clock') node.disk.unlink(`/data/${name}`);
  });
  await cluster.until(() => node.failure !== undefined);
  expect(node.failure).toContain('clock');
});

it('writes the file `clock` for no entry of a term, and again after a write has failed', async () => {
  const cluster = await started(1);
  const node = cluster.node(1);
  const realOpen = node.disk.open.bind(node.disk);
  const closes: MockInstance[] = [];
  const open = vi.spyOn(node.disk, 'open').mockImplementation((path, options) => {
    const file = realOpen(path, options);
    if (path.endsWith('/clock')) closes.push(vi.spyOn(file, 'close'));
    return file;
  });
  const writes = () => open.mock.calls.filter(([path]) => path.endsWith('/clock')).length;
  const excessMs = await timedKey(cluster);
  for (let count = 0; count < 100; count++, await cluster.sleep(500)) await cluster.ask(node, 'INCR n');
  expect(writes()).toBe(0);
  node.disk.unlink('/data/clock');
  node.disk.capacity = 0;
  node.host.jump(dayMs);
  await cluster.sleep(10_000);
  expect(writes()).toBeLessThan(25);
  node.disk.capacity = Number.POSITIVE_INFINITY;
  await cluster.sleep(2_000);
  expect(new Set(closes.map(({ mock }) => mock.calls.length))).toEqual(new Set([1]));
  await stopFor(cluster, hourMs);
  expect(Math.abs((await excessMs()) - 150)).toBeLessThanOrEqual(150);
  cluster.assertHealthy();
});
