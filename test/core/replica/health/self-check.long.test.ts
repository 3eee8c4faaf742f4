/**
 * Replicas compare their states. A replica that differs from a majority loads a new state, and answers no read
 * meanwhile.
 */
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { NodeObserver } from '../../../../src/core/config/observer.js';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import type { Raft } from '../../../../src/core/raft/raft.js';
import { SelfCheck } from '../../../../src/core/replica/health/self-check.js';
import { Rebuild } from '../../../../src/core/replica/snapshots/rebuild.js';
import type { Store } from '../../../../src/core/store/store.js';
import { SimDisk } from '../../../../src/shared/env/sim-disk.js';
import { SimCluster, type SimNode, type StoreKind } from '../../../../src/testing/sim/cluster.js';
import { fake } from '../../../support/fake.js';
import { overwrite } from '../../../support/snapshots.js';
import { set } from '../../store/payloads.js';

afterEach(() => vi.restoreAllMocks());

interface Scene {
  readonly cluster: SimCluster;
  readonly stores: Map<SimNode, Store>;
  readonly rafts: Map<SimNode, Raft>;
}

/** Nodes take snapshots early. */
const short = { snapshotLogBytes: 65_536, segmentBytes: 16_384 };

const three = (seed: string, options: Partial<NodeOptions> = {}): Promise<Scene> =>
  started(seed, ['wasm', 'js', 'wasm'], options);
const five = (seed: string, options: Partial<NodeOptions> = {}): Promise<Scene> =>
  started(seed, ['js', 'wasm', 'js', 'js', 'js'], options);

/** A cluster, and the store and Raft of each of its nodes. */
async function started(seed: string, kinds: readonly StoreKind[], options: Partial<NodeOptions>): Promise<Scene> {
  const cluster = new SimCluster(seed, kinds, options);
  const stores = new Map<SimNode, Store>();
  const rafts = new Map<SimNode, Raft>();
  const nothing = (): void => {};
  cluster.observe = (node): NodeObserver => ({
    ...{ received: nothing, ready: nothing, saved: nothing, persisted: nothing, installed: nothing },
    began: (raft) => void rafts.set(node, raft),
    applied: (store) => void stores.set(node, store),
  });
  cluster.startAll();
  expect(await cluster.ask(cluster.node(1), 'SET a right')).toBe('OK');
  await cluster.leader();
  return { cluster, stores, rafts };
}

/** Writes until all nodes have applied the next entry that they compare. */
async function pass(cluster: SimCluster, node: SimNode): Promise<void> {
  const { applied } = await cluster.status(node);
  const client = cluster.client(node);
  const entries = 1_024 - (applied % 1_024) + 1;
  for (let i = 0; i < entries; i++) expect(await client.ask(`SET key${i % 20} ${i}`, 20_000)).toBe('OK');
  client.close();
  await cluster.sleep(100);
}

const logged = (node: SimNode, text: string): boolean => node.lines.some((line) => line.includes(text));

async function agreed(cluster: SimCluster): Promise<boolean> {
  const hashes = await Promise.all(cluster.nodes.map((node) => cluster.status(node)));
  return new Set(hashes.map(({ stateHash, applied }) => `${applied} ${stateHash}`)).size === 1;
}

describe('a replica whose state has diverged', () => {
  it.each([
    1, 2,
  ])("a diverged follower stops serving until it has saved its state as evidence and loaded the majority's (node %i)", async (id) => {
    const { cluster, stores } = await three(`follower ${id}`);
    const leader = await cluster.leader();
    const bad = cluster.nodes.filter((node) => node !== leader)[id - 1]!;
    stores.get(bad)!.run(set('a', 'wrong'));
    const reader = cluster.client(bad);
    expect(await reader.ask('GET a', 5_000)).toBe('"wrong"');
    await pass(cluster, leader);
    expect(logged(bad, 'is not that of nodes')).toBe(true);
    // Every answer from now on is right.
    expect(await reader.ask('GET a', 20_000)).toBe('"right"');
    expect(await reader.ask('SET b 1', 20_000)).toBe('OK');
    expect(logged(bad, 'loaded the snapshot')).toBe(true);
    const evidence = bad.disk.list('/data').filter((name) => name.startsWith('diverged-'));
    expect(evidence).toHaveLength(1);
    expect(Buffer.from(bad.disk.content(`/data/${evidence[0]}`)).includes('wrong')).toBe(true);
    await cluster.sleep(1_000);
    expect(await agreed(cluster)).toBe(true);
    for (const node of cluster.nodes) expect(node.running!.metrics().distributed_state_hash_mismatches_total).toBe(1);
    cluster.assertHealthy();
  });

  it('skips saving its state as evidence if the disk space is needed for the repair snapshot', async () => {
    const { cluster, stores } = await three('no room for both');
    const leader = await cluster.leader();
    const bad = cluster.nodes.find((node) => node !== leader)!;
    const large = 'v'.repeat(10_000);
    for (let i = 0; i < 200; i++) expect(await cluster.ask(leader, `SET large${i} ${large}`)).toBe('OK');
    await cluster.sleep(1_000);
    stores.get(bad)!.run(set('a', 'wrong'));
    bad.disk.capacity = 2 ** 40;
    bad.disk.capacity -= bad.disk.free('/data') - 3_800_000;
    await pass(cluster, leader);
    await cluster.until(() => logged(bad, 'loaded the snapshot'));
    expect(logged(bad, 'cannot keep its state as evidence: /data has no space for it beside the snapshot')).toBe(true);
    expect(bad.disk.list('/data').filter((name) => name.startsWith('diverged-'))).toEqual([]);
    expect(await cluster.ask(bad, 'GET a')).toBe('"right"');
    cluster.assertHealthy();
  });

  it('transfers leadership if it is the leader, because only another leader can send it a correct state', async () => {
    const { cluster, stores } = await three('leader');
    const bad = await cluster.leader();
    const other = cluster.nodes.find((node) => node !== bad)!;
    stores.get(bad)!.run(set('a', 'wrong'));
    await pass(cluster, other);
    await cluster.until(() => logged(bad, 'loaded the snapshot'));
    expect(await cluster.ask(bad, 'GET a')).toBe('"right"');
    expect((await cluster.status(bad)).role).toBe('follower');
    await cluster.sleep(1_000);
    expect(await agreed(cluster)).toBe(true);
    cluster.assertHealthy();
  });

  it('keeps its state when no majority agrees, and all nodes report the difference', async () => {
    const { cluster, stores } = await three('no majority');
    const leader = await cluster.leader();
    const [one, two] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    stores.get(one)!.run(set('a', 'wrong'));
    stores.get(two)!.run(set('a', 'worse'));
    await pass(cluster, leader);
    await cluster.sleep(5_000);
    for (const node of cluster.nodes) {
      expect(logged(node, 'there is no majority')).toBe(true);
      expect(logged(node, 'loaded the snapshot')).toBe(false);
    }
    cluster.assertHealthy();
  });

  it('keeps acknowledging entries, so it still counts towards a majority', async () => {
    const { cluster, stores } = await three('goes on');
    const leader = await cluster.leader();
    const [bad, third] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    stores.get(bad)!.run(set('a', 'wrong'));
    await pass(cluster, leader);
    cluster.kill(third);
    expect(await cluster.ask(leader, 'SET c 1', 5_000)).toBe('OK');
    expect(await cluster.ask(bad, 'GET c', 20_000)).toBe('"1"');
    expect(await cluster.ask(bad, 'GET a')).toBe('"right"');
    cluster.assertHealthy();
  });

  it('a diverged leader that cannot transfer leadership sends no snapshot to other members', async () => {
    const { cluster, stores, rafts } = await five('gives', short);
    const bad = await cluster.leader();
    const rest = cluster.nodes.filter((node) => node !== bad);
    const [good, far] = [rest[0]!, rest[3]!];
    cluster.partition(far);
    stores.get(bad)!.run(set('a', 'wrong'));
    await overwrite(cluster, good, 400);
    await cluster.sleep(2_500);
    vi.spyOn(rafts.get(bad)!, 'transfer').mockReturnValue('not-eligible');
    await pass(cluster, good);
    expect(logged(bad, 'is not that of nodes')).toBe(true);
    // No log has the entries that this member needs.
    cluster.heal();
    await cluster.sleep(5_000);
    expect(await cluster.ask(far, 'GET a STALE')).toContain('"right"');
    vi.restoreAllMocks();
    await cluster.until(() => logged(far, 'loaded the snapshot') && logged(bad, 'loaded the snapshot'));
    expect([await cluster.ask(far, 'GET a'), await cluster.ask(bad, 'GET a')]).toEqual(['"right"', '"right"']);
    await cluster.sleep(1_000);
    expect(await agreed(cluster)).toBe(true);
    cluster.assertHealthy();
  });

  it('a diverged leader transfers leadership to another healthy member if its first choice is down', async () => {
    const { cluster, stores } = await five('dead successor');
    const bad = await cluster.leader();
    stores.get(bad)!.run(set('a', 'wrong'));
    cluster.onLine = (node, _level, text) => {
      const first = / is not that of nodes (\d+)/.exec(text);
      if (node === bad && first) cluster.kill(cluster.node(Number(first[1])));
    };
    await pass(cluster, cluster.nodes.filter((node) => node !== bad).at(-1)!);
    await cluster.until(() => logged(bad, 'loaded the snapshot'), 20_000);
    expect(await cluster.ask(bad, 'GET a')).toBe('"right"');
    cluster.assertHealthy();
  });

  it("compares states again if it does not know whether the new leader's state is correct", async () => {
    const { cluster, stores } = await five('new leader');
    const leader = await cluster.leader();
    const [bad, far] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    cluster.partition(far);
    stores.get(bad)!.run(set('a', 'wrong'));
    cluster.onLine = (node, _level, text) => {
      if (node !== bad || !text.includes('is not that of nodes')) return;
      cluster.heal();
      cluster.partition(bad);
    };
    await pass(cluster, leader);
    cluster.onLine = () => {};
    await cluster.sleep(2_000);
    await cluster.ask(leader, `@cluster {"request":"transfer","to":${far.id}}`);
    expect(await cluster.leader()).toBe(far);
    cluster.heal();
    await cluster.until(() => logged(bad, 'loaded the snapshot'), 10_000);
    expect(await cluster.ask(bad, 'GET a')).toBe('"right"');
    expect((await cluster.status(far)).role).toBe('leader');
    cluster.assertHealthy();
  });

  it('is not trusted after a restart either, because its own snapshot may be wrong', async () => {
    const { cluster, stores } = await three('restart', short);
    const leader = await cluster.leader();
    const bad = cluster.nodes.find((node) => node !== leader)!;
    stores.get(bad)!.run(set('a', 'wrong'));
    await overwrite(cluster, leader, 400);
    await cluster.sleep(2_500);
    cluster.onLine = (node, _level, text) => {
      if (node === bad && text.includes('is not that of nodes')) cluster.kill(bad);
    };
    await pass(cluster, leader);
    cluster.onLine = () => {};
    expect(bad.disk.list('/data')).toContain('diverged');
    expect(bad.disk.list('/data').some((name) => name.endsWith('.snap'))).toBe(true);
    cluster.restart(bad);
    expect(await cluster.ask(bad, 'GET a')).toBe('"right"');
    expect(bad.disk.list('/data')).not.toContain('diverged');
    await cluster.sleep(1_000);
    expect(await agreed(cluster)).toBe(true);
    cluster.assertHealthy();
  });

  it('finishes saving its state as evidence before it loads an incoming snapshot', async () => {
    const { cluster, stores } = await three('evidence', short);
    const leader = await cluster.leader();
    const bad = cluster.nodes.find((node) => node !== leader)!;
    stores.get(bad)!.run(set('a', 'wrong'));
    const held: (() => void)[] = [];
    let holds = true;
    const open = bad.disk.open.bind(bad.disk);
    vi.spyOn(bad.disk, 'open').mockImplementation((path, options) => {
      const file = open(path, options);
      const write = file.write.bind(file);
      if (path.includes('diverged-'))
        file.write = (...all) => void (holds ? held.push(() => write(...all)) : write(...all));
      return file;
    });
    await pass(cluster, leader);
    await cluster.until(() => held.length > 0);
    cluster.partition(bad);
    await overwrite(cluster, leader, 400);
    await cluster.sleep(2_500);
    cluster.heal();
    await cluster.until(() => logged(bad, 'in place of its log'));
    await cluster.sleep(1_000);
    cluster.assertHealthy();
    holds = false;
    for (const write of held) write();
    await cluster.until(() => logged(bad, 'loaded the snapshot'));
    expect(logged(bad, 'as evidence')).toBe(true);
    expect(await cluster.ask(bad, 'GET a')).toBe('"right"');
    cluster.assertHealthy();
  });
});

describe('rebuilding a diverged state', () => {
  it('is given up after too many attempts within an hour, and resumes at the next start', () => {
    const disk = new SimDisk({ schedule: () => {}, random: () => 0 });
    disk.mkdir('/data');
    const made = (): Rebuild => new Rebuild(fake({ env: { disk }, options: { dataDir: '/data', log: () => {} } }));
    const rebuild = made();
    expect(rebuild.resume(0)).toBe(false);
    for (const n of [1, 2, 3]) {
      expect(rebuild.begin(n * 1_024, [1, 2], n)).toBe(true);
      rebuild.finish();
      expect(made().resume(0)).toBe(false);
    }
    expect(() => rebuild.begin(4_096, [1, 2], 4)).toThrow('for the 4th time in an hour');
    const next = made();
    expect([next.resume(5), next.inProgress, next.isEvidencePending]).toEqual([true, true, true]);
  });
});

describe('the comparison of states', () => {
  it('is decided by a majority of voters, not by learners or by the first answer', () => {
    const diverged: (readonly number[])[] = [];
    let wrong = false;
    const check = new SelfCheck(
      fake({
        id: 1,
        options: { log: () => {} },
        meters: { hashMismatches: 0 },
        consensus: { membership: { voters: [1, 2, 3], outgoing: [], learners: [4, 5] }, sendToPeer: () => {} },
        snapshots: {
          get hasDiverged() {
            return wrong;
          },
          diverged: (_index, majority) => diverged.push(majority),
        },
      }),
    );
    expect(check.hasNewCheckpoint(1_023)).toBe(false);
    expect(check.hasNewCheckpoint(1_024)).toBe(true);
    for (const id of [4, 5, 2]) check.onHash(id, 1_024, 'b'.repeat(16));
    check.own({ index: 1_024, stateHash: 'a'.repeat(16) });
    expect(check.hasNewCheckpoint(1_100)).toBe(false);
    expect(diverged).toEqual([]);
    check.onHash(3, 1_024, 'b'.repeat(16));
    expect(diverged).toEqual([[2, 3]]);
    check.reset(2_000);
    check.onHash(3, 1_024, 'b'.repeat(16));
    expect(diverged).toHaveLength(1);
    wrong = true;
    check.onHash(2, 2_048, 'c'.repeat(16));
    expect(diverged).toHaveLength(1);
    check.onHash(3, 2_048, 'c'.repeat(16));
    expect(diverged[1]).toEqual([2, 3]);
  });
});
