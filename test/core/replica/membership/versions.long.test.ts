/**
 * Rolling upgrades: members with different programs have the same state at every index
 * (src/core/replica/membership/versions.ts).
 */

import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { Versions } from '../../../../src/core/replica/membership/versions.js';
import { type VersionRange, versions } from '../../../../src/core/store/store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { MIN_WRITE_VERSION } from '../../../../src/shared/protocol/data-versions.js';
import { RELEASE } from '../../../../src/shared/protocol/release.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { withOldData } from '../../../../tools/sim/old-data.js';
import { fake } from '../../../support/fake.js';
import { NextStore, nextVersion } from '../../../support/next-store.js';

const next: Partial<NodeOptions> = { makeStore: (options) => new NextStore(options) };
/** A later program, which no longer knows earlier versions. */
const later: Partial<NodeOptions> = {
  makeStore: (options) => new NextStore(options, { oldest: nextVersion, newest: nextVersion }),
};
const small = { snapshotLogBytes: 65_536, segmentBytes: 16_384 };

interface Found {
  readonly applied: number;
  readonly stateHash: string;
  readonly version: { readonly active: number; readonly oldest: number; readonly newest: number };
}

async function three(seed: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm', 'js'], options);
  const peers = cluster.peers.slice(0, 3);
  for (const id of [1, 2, 3]) cluster.start(cluster.node(id), { peers });
  expect(await cluster.ask(cluster.node(1), 'SET begun 1')).toBe('OK');
  return cluster;
}

/** Restarts the node with another program. */
async function exchange(cluster: SimCluster, node: SimNode, program: Partial<NodeOptions>): Promise<void> {
  cluster.kill(node);
  node.host.restart();
  cluster.start(node, { peers: cluster.peers.slice(0, 3), ...program });
  await cluster.until(() => node.host.state === 'running' || node.failure !== undefined);
}

/** Waits until all have applied the same entries, and checks that they have the same state. */
async function settled(cluster: SimCluster, ids = [1, 2, 3]): Promise<Found> {
  for (const end = cluster.now + 10_000; cluster.now < end; await cluster.sleep(50)) {
    const all: Found[] = [];
    for (const id of ids) all.push(JSON.parse((await cluster.ask(cluster.node(id), 'STATUS')) ?? '{}') as Found);
    const [first] = all as [Found];
    if (!all.every(({ applied }) => applied === first.applied)) continue;
    expect(new Set(all.map(({ stateHash }) => stateHash)).size, `at ${first.applied}`).toBe(1);
    expect(new Set(all.map(({ version }) => version.active)).size).toBe(1);
    return first;
  }
  throw new Error('they do not come to the same index');
}

/** Clients of all nodes write until the returned function is called. */
function writing(cluster: SimCluster): () => Promise<number> {
  let over = false;
  let written = 0;
  const loops = [1, 2, 3].map(async (id) => {
    for (let n = 0; !over; n++) {
      const node = cluster.node(id);
      if (node.host.state !== 'running') await cluster.sleep(20);
      else if ((await cluster.ask(node, `SET key${(n % 50) * 3 + id} old-${n}-${'x'.repeat(200)}`, 20_000)) === 'OK')
        written++;
    }
  });
  return async () => {
    over = true;
    await Promise.all(loops);
    return written;
  };
}

describe('a release with a newer data version', () => {
  it.each([
    ['from the log', {}],
    ['from snapshots', small],
  ])("a rolling upgrade under writes keeps all members' states equal, even after a restart %s", async (_, options) => {
    const cluster = await three(`rolling ${Object.keys(options).length}`, options);
    const stop = writing(cluster);
    await cluster.sleep(2_000);
    for (const id of [1, 2, 3]) {
      expect(await cluster.ask(cluster.node(id === 3 ? 2 : 3), `SET before${id} old`)).toBe('OK');
      await exchange(cluster, cluster.node(id), { ...next, ...options });
      await cluster.sleep(3_000);
    }
    await cluster.sleep(3_000);
    expect(await cluster.ask(cluster.node(1), 'SET after old')).toBe('OK');
    expect(await stop()).toBeGreaterThan(500);
    expect((await settled(cluster)).version).toEqual({ active: nextVersion, oldest: 1, newest: nextVersion });
    const { stateHash } = await settled(cluster);
    for (const id of [1, 2, 3]) {
      expect(await cluster.ask(cluster.node(id), 'MGET before1 before2 before3 after')).toBe(
        '["old","old","old","new"]',
      );
      expect(
        cluster.node(id).lines.filter((line) => line.includes(`version ${nextVersion} is active`)).length,
      ).toBeGreaterThan(0);
    }
    for (const id of [1, 2, 3]) cluster.kill(cluster.node(id));
    for (const id of [1, 2, 3]) {
      cluster.node(id).host.restart();
      cluster.start(cluster.node(id), { peers: cluster.peers.slice(0, 3), ...next, ...options });
    }
    await cluster.leader();
    expect(await settled(cluster)).toMatchObject({ stateHash, version: { active: nextVersion } });
    cluster.assertHealthy();
  });

  it('can be rolled back until every member runs it, because the data version does not rise while a member is down', async () => {
    const cluster = await three('back');
    for (const id of [1, 2]) await exchange(cluster, cluster.node(id), next);
    await cluster.sleep(5_000);
    cluster.kill(cluster.node(3));
    await cluster.sleep(5_000);
    expect(await cluster.ask(cluster.node(1), 'SET a old')).toBe('OK');
    expect((await settled(cluster, [1, 2])).version.active).toBe(versions.newest);
    await exchange(cluster, cluster.node(2), {});
    await exchange(cluster, cluster.node(3), next);
    await cluster.sleep(5_000);
    expect((await settled(cluster)).version.active).toBe(versions.newest);
    expect(await cluster.ask(cluster.node(2), 'GET a')).toBe('"old"');
    await exchange(cluster, cluster.node(2), next);
    await cluster.sleep(5_000);
    expect((await settled(cluster)).version.active).toBe(nextVersion);
    cluster.assertHealthy();
  });

  it.each([
    ['its log', {}, false],
    ['a snapshot of its own', small, false],
    ['entries that it receives', {}, true],
    ['a snapshot that it receives', small, true],
  ])('once the new data version is active, an older release stops with an explanation before it applies %s', async (what, options, away) => {
    const cluster = await three(`older, ${what}`, options);
    const program = { ...next, ...options };
    for (const id of [1, 2, 3]) await exchange(cluster, cluster.node(id), program);
    const leader = await cluster.leader();
    const laggard = cluster.node(leader.id === 3 ? 2 : 3);
    const here = [1, 2, 3].filter((id) => !away || id !== laggard.id);
    if (away) {
      // The node says that it knows the version, and is cut off before it learns that this version is active.
      await exchange(cluster, laggard, program);
      const links = leader.lines.length;
      await cluster.until(() =>
        leader.lines.slice(links).some((line) => line.includes(`linked to node ${laggard.id}`)),
      );
      cluster.partition(laggard);
    }
    await cluster.sleep(4_000);
    for (let n = 0; n < 400; n++)
      expect(await cluster.ask(cluster.node(1), `SET key${n % 40} old-${'x'.repeat(400)}`)).toBe('OK');
    expect((await settled(cluster, here)).version.active).toBe(nextVersion);
    cluster.heal();
    await exchange(cluster, laggard, options);
    await cluster.until(() => laggard.failure !== undefined);
    expect(laggard.failure).toContain(
      `Error: the cluster is at version ${nextVersion}, and this program knows 1 to ${versions.newest}: ` +
        'start this node with a newer program, nothing is lost\n',
    );
    expect(laggard.lines.some((line) => line.includes('in place of its log'))).toBe(away && options === small);
    await exchange(cluster, laggard, program);
    await settled(cluster);
    cluster.assertHealthy();
  });

  it('stops with an explanation if the cluster uses a data version that it no longer supports', async () => {
    const cluster = await three('forgotten');
    const second = cluster.node(2);
    await exchange(cluster, second, later);
    await cluster.until(() => second.failure !== undefined);
    expect(second.failure).toContain(
      `Error: the cluster is at version ${versions.newest}, and this program knows ${nextVersion}: ` +
        'start this node with an older program, nothing is lost\n',
    );
    await exchange(cluster, second, next);
    await settled(cluster);
    cluster.assertHealthy();
  });

  it('an upgraded cluster refuses a join request from an older release', async () => {
    const cluster = await three('joiner');
    for (const id of [1, 2, 3]) await exchange(cluster, cluster.node(id), next);
    await cluster.sleep(5_000);
    const joiner = cluster.node(4);
    cluster.start(joiner, { peers: undefined, join: ['node1:8080'] });
    await cluster.until(() => joiner.failure !== undefined);
    expect(joiner.failure).toContain(
      `the cluster is at version ${nextVersion}, which the program of node 4 does not know`,
    );
  });
});

/** The versions of node 1, whose program knows some and which has links to the peers in `up`. */
function versionsOf(known: VersionRange, up: ReadonlySet<number>) {
  const store = { versions: known, system: () => undefined, applied: 9, catchingUp() {} };
  const proposed: number[] = [];
  const members = { voters: [1, 2, 3], outgoing: [], learners: [] };
  const raft = { role: 'leader' as const, membership: { index: 10, membership: members, committed: true } };
  const node = new Versions(
    fake({
      id: 1,
      options: { log: () => {} },
      store,
      roster: { members: [] },
      consensus: { raft, proposeMembers: (_, { version }) => proposed.push(version!) },
      links: { isUp: (peer) => up.has(peer) },
    }),
  );
  return { node, proposed, store };
}

describe('a cluster with data of an earlier version', () => {
  it.each([1, 6, 12])('raises version %i without an absent member, which catches up later', async (version) => {
    const makeStore: NodeOptions['makeStore'] = (options) => withOldData(new WasmStore(options), version);
    const cluster = new SimCluster(`old ${version}`, ['wasm', 'wasm', 'wasm'], { makeStore });
    cluster.startAll();
    const leader = await cluster.leader();
    const absent = cluster.nodes.find((node) => node !== leader)!;
    cluster.kill(absent);
    const lines = ['SET a 1', 'EXPIRE a 100', 'HSET h f v', 'HEXPIRE h 100 FIELDS 1 f'];
    const clients = lines.map(() => cluster.client(leader));
    const replies = await Promise.all(lines.map((line, i) => clients[i]!.ask(line)));
    expect(replies.filter((reply) => /^(ERR|UNKNOWN)/.test(reply!))).toEqual([]);
    expect((await settled(cluster, [leader.id])).version.active).toBe(MIN_WRITE_VERSION);
    cluster.restart(absent);
    expect(await cluster.ask(absent, 'HGET h f')).toBe('"v"');
    // Later versions need every member. The leader looks once a second.
    await cluster.sleep(1_100);
    expect((await settled(cluster)).version.active).toBe(versions.newest);
    cluster.assertHealthy();
  });
});

describe('a node whose leader leaves the data version at 12', () => {
  it('serves reads, refuses writes without effect, and writes once the version is raised', async () => {
    const makeStore: NodeOptions['makeStore'] = (options) => withOldData(new WasmStore(options), 12);
    const cluster = new SimCluster('not raised', ['wasm', 'wasm', 'wasm'], { makeStore });
    const { highestCommon } = Versions.prototype;
    const held = vi.spyOn(Versions.prototype, 'highestCommon').mockReturnValue(12);
    onTestFinished(() => held.mockRestore());
    cluster.startAll();
    const leader = await cluster.leader();
    for (const node of cluster.nodes) {
      for (const line of ['SET a 1', 'HSET h f v']) expect(await cluster.ask(node, line)).toMatch(/^ERR no-leader /);
      expect(await cluster.ask(node, 'GET a')).toBe('(nil)');
    }
    held.mockImplementation(highestCommon);
    expect(await cluster.ask(leader, 'INCR n')).toBe('(integer) 1');
    expect(await cluster.ask(leader, 'EXISTS a h')).toBe('(integer) 0');
    cluster.assertHealthy();
  });
});

it('nodes refuse a peer of release 0.12 and name the remedy, until it is restarted with this release', async () => {
  const cluster = await three('outdated');
  const outdated = cluster.node(3);
  await exchange(cluster, outdated, {});
  await cluster.until(() => outdated.running !== undefined);
  const { node } = outdated.running as NodeRuntime;
  const status = node.statusReply.bind(node);
  node.statusReply = () => status().replace(RELEASE, '0.12.0');
  const refusal = 'node 3 runs release 0.12.0; upgrade all members to 0.13 first, or stop them all';
  await cluster.until(() => [1, 2, 3].every((id) => cluster.node(id).lines.join().includes(refusal)));
  expect(await cluster.ask(cluster.node(1), 'SET a 1')).toBe('OK');
  expect(await cluster.ask(outdated, 'GET a')).toMatch(/^ERR no-leader /);
  await exchange(cluster, outdated, {});
  expect(await cluster.ask(outdated, 'GET a')).toBe('"1"');
});

describe('a new cluster', () => {
  it('starts with the highest data version that all members support, and with 13 if one is unreachable', () => {
    const { node } = versionsOf({ oldest: 1, newest: 16 }, new Set([2]));
    node.validateHello({ id: 2, nonce: 0, versions: { oldest: 1, newest: 15 } });
    expect([[1], [1, 2], [1, 2, 3]].map((members) => node.highestCommon(members))).toEqual([16, 15, 13]);
  });
});

describe('a leader', () => {
  it('raises the data version to the highest that all members support, once the last membership change is applied', () => {
    const up = new Set([2]);
    const { node, proposed, store } = versionsOf({ oldest: 1, newest: 15 }, up);
    node.validateHello({ id: 2, nonce: 0, versions: { oldest: 1, newest: 15 } });
    node.validateHello({ id: 3, nonce: 0, versions: { oldest: 1, newest: 14 } });
    node.tick();
    store.applied = 10;
    // A member without a link may come back with another program.
    node.tick();
    up.add(3);
    node.tick();
    expect(proposed).toEqual([13, 14]);
  });

  it('refuses a peer that stays below data version 13', () => {
    const { node } = versionsOf(versions, new Set());
    const refusal = node.validateHello({ id: 2, nonce: 0, versions: { oldest: 1, newest: 12 } });
    expect(refusal?.reason).toMatch(/node 2 stays at data version 12; upgrade all members to 0.13 first/);
  });
});
