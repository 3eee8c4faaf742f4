import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { Readiness } from '../../../../src/core/replica/health/readiness.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { fake } from '../../../support/fake.js';
import { change } from '../../../support/sim-clusters.js';

const probed = { httpPort: 9090 };
const obstacleOf = (node: SimNode): string | undefined => node.running!.obstacle;
const isReady = (node: SimNode): boolean => node.running !== undefined && obstacleOf(node) === undefined;

async function ready(seed: string, options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], { ...probed, ...options });
  cluster.startAll();
  const nodes = [1, 2, 3].map((id) => cluster.node(id));
  await cluster.until(() => nodes.every(isReady), 120_000);
  const leader = await cluster.leader();
  return { cluster, nodes, leader, follower: nodes.find((node) => node !== leader)! };
}

describe('readiness', () => {
  it('is maintained in an idle cluster without any log writes', async () => {
    const { cluster, nodes, leader } = await ready('idle');
    await cluster.sleep(5_000);
    const { commit } = await cluster.status(leader);
    for (let i = 0; i < 120; i++) {
      await cluster.sleep(170);
      expect(nodes.map(obstacleOf)).toEqual([undefined, undefined, undefined]);
    }
    expect((await cluster.status(leader)).commit).toBe(commit);
  });

  it.each([
    ['leader', 'quorum'],
    ['follower', 'quorum'],
    ['leader', 'lease'],
    ['follower', 'stale'],
  ] as const)('a partitioned %s with --read %s becomes unready within 5 s, and ready again after the partition', async (role, read) => {
    const { cluster, nodes, ...roles } = await ready(`cut-${role}-${read}`, { read });
    const cut = roles[role];
    cluster.partition(cut);
    await cluster.sleep(5_000);
    expect(obstacleOf(cut)).toMatch(/^no majority was confirmed within 5 s/);
    expect(nodes.filter(isReady)).toEqual(nodes.filter((node) => node !== cut));
    cluster.heal();
    await cluster.until(() => isReady(cut), 10_000);
  });

  it('a leader without a majority becomes unready within 5 s, even before it steps down', async () => {
    const { cluster, leader } = await ready('patient', { electionMs: [9_000, 10_000] });
    cluster.partition(leader);
    await cluster.sleep(5_000);
    expect((await cluster.status(leader)).role).toBe('leader');
    expect(obstacleOf(leader)).toBe('no majority was confirmed within 5 s');
  });

  it('requires being a voter, having a healthy state, and having applied all confirmed entries', () => {
    const raft = {
      isVoter: true,
      abstaining: false,
      leader: 1,
      readIndex: (id: number) => readiness.onReadIndex(id, 9),
    };
    const [store, snapshots] = [{ applied: 8 }, { hasDiverged: false, loading: false }];
    const parts = {
      raft,
      store,
      snapshots,
      consensus: { raftForInput: () => raft },
      freeSpace: { isCutOff: false },
      rejoining: { refusesClients: false },
      versions: { allowsWrites: true },
    };
    const readiness: Readiness = new Readiness(fake({ ...parts, options: probed, now: () => 0, wake() {} }));
    readiness.tick(0);
    expect(readiness.notReadyReason).toBe('this node catches up: it has applied entry 8 of 9');
    store.applied = 9;
    expect(readiness.notReadyReason).toBeUndefined();
    parts.versions.allowsWrites = false;
    expect(readiness.notReadyReason).toBe('the leader has not raised the data version yet, so writes wait');
    parts.freeSpace.isCutOff = true;
    expect(readiness.notReadyReason).toBe('the disk of this node is full, and it has fallen behind');
    parts.rejoining.refusesClients = true;
    expect(readiness.notReadyReason).toBe('this node was restored, and waits for the other nodes');
    parts.rejoining.refusesClients = false;
    snapshots.loading = true;
    expect(readiness.notReadyReason).toBe('this node loads a snapshot');
    snapshots.hasDiverged = true;
    expect(readiness.notReadyReason).toBe('the state of this node differs from that of the majority');
    raft.abstaining = true;
    expect(readiness.notReadyReason).toBe('this node repairs its log');
    raft.isVoter = false;
    expect(readiness.notReadyReason).toBe('this node is not a voter');
  });

  it('a node is not ready before it joins a cluster or after it is removed', async () => {
    const lonely = new SimCluster('lonely', ['wasm', 'wasm', 'wasm'], probed);
    lonely.start(lonely.node(2));
    await lonely.sleep(2_000);
    expect(obstacleOf(lonely.node(2))).toBe('this node belongs to no cluster yet');

    const { cluster, follower } = await ready('removed');
    const running = follower.running!;
    await change(cluster, { request: 'remove', id: follower.id });
    await cluster.until(() => /was removed/.test(running.obstacle ?? ''));
  });
});
