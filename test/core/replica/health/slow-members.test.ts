import { describe, expect, it } from 'vitest';
import { parseVitals } from '../../../../src/core/replica/health/comparison.js';
import { handOver } from '../../../../src/core/replica/health/handover.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { memberWarnings } from '../../../../src/shared/base/member-warnings.js';
import { type Conditions, calm } from '../../../../src/testing/sim/network.js';
import type { SimCluster, SimNode, SimulateOptions } from '../../../../src/testing/sim/sim.js';
import { latePackets, slowdowns } from '../../../../tools/sim/faults/slow-members.js';
import { checkRecovery, namedMembers } from '../../../../tools/sim/recovery.js';
import { inCluster } from '../../../client/coordination/support.js';
import { sized } from '../../../support/size.js';

type Members = { cluster: SimCluster; leader: SimNode; follower: SimNode };

/** Starts when the members know their distances. */
const withMembers = (program: (members: Members) => Promise<void>, options: SimulateOptions = {}) =>
  inCluster(
    async (cluster) => {
      await cluster.sleep(1_000);
      const leader = await cluster.leader();
      await program({ cluster, leader, follower: cluster.nodes.find((node) => node !== leader)! });
    },
    { limitMs: 2 * 86_400_000, ...options },
  );

const runtimeOf = (node: SimNode) => node.running as NodeRuntime;
const countLines = ({ lines }: SimNode, text: string): number => lines.filter((line) => line.includes(text)).length;
const handovers = ({ nodes }: SimCluster) => nodes.reduce((sum, node) => sum + countLines(node, 'transferring'), 0);

async function write(cluster: SimCluster, ms: number, pauseMs = 200, value = 'v'): Promise<void> {
  const db = cluster.db();
  for (const endMs = cluster.now + ms; cluster.now < endMs; await cluster.sleep(pauseMs)) await db.set('k', value);
  await db.close();
}

function setLinks({ nodes, world }: SimCluster, conditionsOf: (a: SimNode, b: SimNode) => Partial<Conditions>): void {
  for (const a of nodes)
    for (const b of nodes) world.network.between(a.host, b.host, { ...calm, ...conditionsOf(a, b) });
}

const warningsOf = async (cluster: SimCluster, nodes = cluster.nodes) =>
  memberWarnings(await Promise.all(nodes.map(async (node) => JSON.parse((await cluster.ask(node, 'STATUS'))!))));

const onlyThreeInGate = (nodes: number) => ({ tags: nodes === 3 ? [] : ['slow'] });

describe.each(Object.entries(slowdowns))('with %s', (_, slowdown) => {
  for (const nodes of [3, 5])
    it.each(['leader', 'follower'] as const)(
      `a %s of ${nodes} is named, and costs a client nothing after 10 s`,
      onlyThreeInGate(nodes),
      async (role) => {
        for (let seed = 1; seed <= sized(1, 10); seed++)
          await withMembers(
            ({ cluster, [role]: sick }) => checkRecovery(cluster, sick, () => slowdown(cluster, sick)),
            {
              nodes,
              seed,
            },
          );
      },
    );
});

describe.each(['a slow disk', 'a hung disk'] as const)('with %s and a short log', (fault) => {
  it.each(['leader', 'follower'] as const)('a %s keeps answering, and needs no snapshot', (role) =>
    withMembers(
      async ({ cluster, [role]: sick }) => {
        const writing = write(cluster, 12_000, 50);
        await checkRecovery(cluster, sick, () => slowdowns[fault](cluster, sick));
        await writing;
        expect(cluster.nodes.some((node) => countLines(node, 'took a snapshot') > 2)).toBe(true);
        expect(countLines(sick, 'gets the snapshot')).toBe(0);
      },
      { options: { appendBytes: 600, snapshotLogBytes: 8_192, segmentBytes: 8_192 } },
    ));
});

describe.each([2, 3, 5])('%i members', (nodes) => {
  const options = onlyThreeInGate(nodes);

  it.each<[string, (cluster: SimCluster) => unknown]>([
    ['equally slow disks', (cluster) => cluster.nodes.map((node) => node.slowDisk(280, 320))],
    ['equally late packets', (cluster) => setLinks(cluster, () => ({ delayMs: [50, 60] }))],
    ['nothing wrong', () => {}],
  ])('keep their leader and name nobody with %s', options, (_, begin) =>
    withMembers(
      async ({ cluster }) => {
        begin(cluster);
        await write(cluster, sized(70_000, 300_000));
        expect(cluster.nodes.flatMap(({ lines }) => lines).filter((line) => /is slow|transferring/.test(line))).toEqual(
          [],
        );
      },
      { nodes },
    ),
  );

  it('keep their leader when the load fills its links', options, () =>
    withMembers(
      async ({ cluster }) => {
        setLinks(cluster, () => ({ bytesPerMs: 3_000, windowBytes: 1_000_000 }));
        await Promise.all([1, 2, 3].map(() => write(cluster, 12_000, 0, 'v'.repeat(200_000))));
        expect(handovers(cluster)).toBe(0);
      },
      { nodes, options: { electionMs: [2_000, 4_000] } },
    ),
  );

  it.each(['late packets', 'a slow disk', 'loss'] as const)(
    'yield at most once each if every leader has %s',
    options,
    (name) =>
      withMembers(
        async ({ cluster }) => {
          if (name === 'loss') setLinks(cluster, () => ({ lossChance: 0.02 }));
          const yielded: number[] = [];
          for (const endMs = cluster.now + sized(120_000, 890_000); cluster.now < endMs; ) {
            const leader = await cluster.leader();
            const attempts = countLines(leader, 'transferring');
            const heal = name === 'loss' ? undefined : slowdowns[name](cluster, leader);
            while (cluster.now < endMs && runtimeOf(leader).replica.raft!.role === 'leader') await write(cluster, 500);
            heal?.();
            if (countLines(leader, 'transferring') > attempts) yielded.push(leader.id);
          }
          expect(yielded).toEqual([...new Set(yielded)]);
          if (name !== 'loss' && nodes > 2) expect(yielded).toHaveLength(nodes - 1);
        },
        { nodes },
      ),
  );
});

it('a healthy cluster exchanges no vitals', () =>
  withMembers(async ({ cluster }) => {
    const requests: unknown[] = [];
    for (const node of cluster.nodes)
      runtimeOf(node).replica.peers.askOne = async (_, args) => void requests.push(args);
    await write(cluster, sized(60_000, 86_400_000), 10_000);
    expect([requests, handovers(cluster)]).toEqual([[], 0]);
  }));

it('one stall of the leader is no fault', () =>
  withMembers(
    async ({ cluster, leader }) => {
      leader.host.pause();
      await cluster.sleep(1_900);
      leader.host.resume();
      await write(cluster, 10_000);
      expect(countLines(leader, 'is slow')).toBe(0);
    },
    { options: { electionMs: [3_000, 4_000] } },
  ));

it.each([1_500, 2_500])('a delay of %i ms causes no handover, so one is left for a lasting fault', (ms) =>
  withMembers(async ({ cluster, leader }) => {
    const heal = latePackets(120)(cluster, leader);
    await cluster.sleep(ms);
    heal();
    await write(cluster, 20_000);
    expect([handovers(cluster), await cluster.leader()]).toEqual([0, leader]);
    latePackets(120)(cluster, leader);
    await write(cluster, 10_000);
    expect(await cluster.leader()).not.toBe(leader);
  }));

it.each([
  1, 2, 3, 4, 5,
])('a member at a round trip of 500 ms takes the leadership, keeps it and returns it (%i)', (seed) =>
  withMembers(
    async ({ cluster, leader, follower }) => {
      cluster.kill(follower);
      setLinks(cluster, (a, b) => (a === follower || b === follower ? { delayMs: [250, 250] } : {}));
      cluster.restart(follower);
      await write(cluster, 6_000);
      const transfer = (from: SimNode, to: SimNode) => handOver(runtimeOf(from).replica, to.id, 3_000);
      expect(await transfer(leader, follower)).toEqual({ ok: true, leader: follower.id });
      await write(cluster, 15_000);
      expect(namedMembers(cluster)).toBe('');
      const writing = write(cluster, 3_000, 0);
      await cluster.sleep(1_700);
      expect(await transfer(follower, leader)).toEqual({ ok: true, leader: leader.id });
      await writing;
    },
    { seed },
  ));

it.each(['late packets', 'a slow disk'] as const)('--keep-leader keeps a leader with %s, and still names it', (name) =>
  withMembers(
    async ({ cluster, leader }) => {
      slowdowns[name](cluster, leader);
      await write(cluster, 20_000);
      expect([handovers(cluster), namedMembers(cluster)]).toEqual([0, `${leader.id}`]);
    },
    { options: { keepLeader: true } },
  ));

it('a leader with a slow disk hands over within 8 s, also after many fast writes', () =>
  withMembers(async ({ cluster, leader }) => {
    await write(cluster, 2_000, 20);
    slowdowns['a slow disk'](cluster, leader);
    await write(cluster, 8_000);
    expect(await cluster.leader()).not.toBe(leader);
  }));

it('a disk that is slow for 3 s causes no handover', () =>
  withMembers(async ({ cluster, leader }) => {
    await write(cluster, 2_000, 20);
    const heal = leader.slowDisk(500, 500);
    await write(cluster, 3_000);
    heal();
    await write(cluster, 15_000);
    expect(handovers(cluster)).toBe(0);
  }));

it('a handover that flapping links have interrupted is repeated in another phase', () =>
  withMembers(
    ({ cluster, leader }) => checkRecovery(cluster, leader, () => slowdowns['flapping links'](cluster, leader)),
    { seed: 8 },
  ));

it('a stopping leader does not choose a slow successor', () =>
  withMembers(async ({ cluster, leader, follower }) => {
    latePackets(100)(cluster, follower);
    await cluster.sleep(8_000);
    expect(await handOver(runtimeOf(leader).replica, 0, 3_000)).toEqual({
      ok: true,
      leader: 6 - leader.id - follower.id,
    });
  }));

it('a malformed report is ignored', () =>
  withMembers(async ({ cluster, leader, follower }) => {
    const disk = { often: 900, longest: 900, latest: 900, base: 1 };
    const valid = { links: { 1: disk }, disk, lastWriteMs: 900, busyMs: 0, hasYielded: false };
    const changes = [{ links: null }, { links: { 1: null } }, { disk: { ...disk, often: '9' } }, { busyMs: -1 }];
    for (const json of ['', '{', 'null', '[]', ...changes.map((change) => JSON.stringify({ ...valid, ...change }))]) {
      expect(parseVitals(json)).toBeUndefined();
      expect(parseVitals(await runtimeOf(follower).replica.peers.askOne(leader.id, ['vitals', json]))).toBeDefined();
      await write(cluster, 1_000);
    }
    expect([parseVitals(JSON.stringify(valid)), namedMembers(cluster)]).toEqual([valid, '']);
  }));

it.each([
  [2, 'cannot lose another member'],
  [3, 'can still lose a member, but without a healthy one, every request would be slow'],
  [5, 'can still lose a member'],
])('the log and the status of %i members say what is slow, and that the cluster %s', (nodes, tolerance) =>
  withMembers(
    async ({ cluster, leader, follower }) => {
      const heal = follower.slowDisk(500, 500);
      await write(cluster, 8_000);
      const delay = 'a disk write often takes 50. ms or more, and \\d+ ms on another member';
      const warning = expect.stringMatching(`node ${follower.id} is slow: ${delay}; the cluster ${tolerance}$`);
      expect(await warningsOf(cluster)).toEqual([warning]);
      heal();
      await write(cluster, 20_000);
      expect(leader.lines.filter((line) => line.includes('slow'))).toEqual([
        warning,
        expect.stringMatching('no longer'),
      ]);
    },
    { nodes },
  ));

it('a member is called cut off while it is, and never slow for that or for a restart', () =>
  withMembers(async ({ cluster, leader, follower }) => {
    cluster.partition(follower);
    await write(cluster, 10_000);
    expect(await warningsOf(cluster)).toEqual([expect.stringMatching(`^node ${follower.id} is cut off.*cannot lose`)]);
    cluster.heal();
    await write(cluster, 10_000);
    cluster.kill(follower);
    await write(cluster, 5_000);
    cluster.restart(follower);
    await write(cluster, 10_000);
    expect([await warningsOf(cluster), countLines(leader, 'slow')]).toEqual([[], 0]);
  }));

it('a hung disk stays named while nothing is written', () =>
  withMembers(async ({ cluster, follower }) => {
    follower.slowDisk(60_000, 60_000);
    await write(cluster, 1_000);
    await cluster.sleep(40_000);
    expect(namedMembers(cluster)).toBe(`${follower.id}`);
  }));

it.each([0, 4])('a transfer to a frozen member holds writes for one election timeout, after %i freezes', (freezes) =>
  withMembers(async ({ cluster, leader, follower }) => {
    const db = cluster.db({ nodes: [leader] });
    for (let n = 0; n < freezes; n++) {
      follower.host.pause();
      await cluster.sleep(1_300);
      follower.host.resume();
      await cluster.sleep(200);
    }
    follower.host.pause();
    await cluster.sleep(freezes > 0 ? 0 : 1_400);
    const beganMs = cluster.now;
    expect(runtimeOf(leader).replica.consensus.transfer(follower.id)).toBeUndefined();
    await db.set('k', 'v');
    expect(cluster.now - beganMs).toBeLessThan(500);
  }));

it('a successor that dies in its election costs nearby members only one election timeout', () =>
  withMembers(
    async ({ cluster, leader, follower }) => {
      await write(cluster, 2_000);
      const raftOf = (node: SimNode) => runtimeOf(node).replica.raft!;
      const { term } = raftOf(leader);
      const others = cluster.nodes.filter((node) => node !== follower);
      for (const { host } of others) cluster.world.network.between(host, follower.host, { ...calm, delayMs: [5, 5] });
      void handOver(runtimeOf(leader).replica, follower.id, 1_000);
      await cluster.until(() => others.every((node) => raftOf(node).term > term));
      cluster.powerOff(follower);
      const diedAt = cluster.now;
      await cluster.until(() => others.some((node) => raftOf(node).role === 'candidate'));
      expect(cluster.now - diedAt).toBeLessThan(1_500);
    },
    { options: { electionMs: [1_000, 1_400] } },
  ));

it('the last report of a dead member expires, and the exchange ends', () =>
  withMembers(async ({ cluster, leader, follower }) => {
    follower.slowDisk(500, 500);
    await write(cluster, 5_000);
    cluster.kill(follower);
    await cluster.sleep(15_000);
    const requests: unknown[] = [];
    runtimeOf(leader).replica.peers.askOne = async (_, args) => void requests.push(args);
    await cluster.sleep(3_000);
    expect(requests).toEqual([]);
  }));

it.each([150, 350, 450, 550, 750, 950])('a leader hands over if its links go down at %i ms of each second', (phaseMs) =>
  withMembers(
    async ({ cluster, leader }) => {
      await cluster.sleep(1_000 + phaseMs - (cluster.now % 1_000));
      slowdowns['flapping links'](cluster, leader);
      await write(cluster, 10_000);
      expect(runtimeOf(leader).replica.raft!.role).not.toBe('leader');
    },
    // With these timeouts, an election rarely comes first.
    { options: { electionMs: [400, 5_000] } },
  ));
