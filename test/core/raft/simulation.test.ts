import { expect, test } from 'vitest';
import { sized } from '../../support/size.js';
import { Cluster } from './network.js';

type Counts = Cluster['checker']['counts'] & Cluster['faults'];

/** Runs one seed: ticks with faults, then ticks without, in which everything must complete. Returns the cluster. */
function run(seed: number, ticks: number): Cluster {
  const cluster = new Cluster(seed);
  for (let i = 0; i < ticks; i++) cluster.tick();
  cluster.calm();
  const until = (done: () => boolean, what: string): void => {
    // A node without any entry gets at least one entry a tick.
    const deadline = cluster.now + 800 + Math.max(...cluster.members.map(({ host }) => host.lastIndex()));
    while (!done()) {
      if (cluster.now > deadline) throw new Error(`not live: ${what}`);
      cluster.tick();
    }
  };
  until(() => cluster.settled(cluster.checker.committed.length), 'no agreement on a leader and on what is committed');
  let index: number | undefined;
  const proposes = (): boolean => {
    index = cluster.leader?.propose(new Uint8Array(1));
    return index !== undefined;
  };
  until(proposes, 'no node accepts proposals');
  for (const member of cluster.members) cluster.ask(member);
  until(() => cluster.settled(index!), `entry ${index} or a read is not done`);
  return cluster;
}

function runAll(first: number, count: number, ticks: number): Counts {
  const none = new Cluster(0);
  const total: Counts = { ...none.checker.counts, ...none.faults };
  for (let seed = first; seed < first + count; seed++) {
    try {
      const { checker, faults } = run(seed, ticks);
      const counts: Counts = { ...checker.counts, ...faults };
      for (const key of Object.keys(total) as (keyof Counts)[]) total[key] += counts[key];
    } catch (error) {
      throw new Error(`seed ${seed}, ${ticks} ticks: ${error instanceof Error ? error.message : error}`, {
        cause: error,
      });
    }
  }
  return total;
}

test('a cluster under faults keeps every safety property of figure 3, answers no stale read, and recovers', () => {
  const seeds = sized(400, 2_000);
  const counts = runAll(1, seeds, 300);
  // A simulation in which nothing happens would prove nothing.
  expect(counts.elections).toBeGreaterThan(2 * seeds);
  expect(counts.commits).toBeGreaterThan(100 * seeds);
  expect(counts.reads).toBeGreaterThan(50 * seeds);
  expect(counts.crashes).toBeGreaterThan(2.5 * seeds);
  for (const fault of ['lost', 'doubled', 'overtaken'] as const)
    expect(counts[fault], fault).toBeGreaterThan(50 * seeds);
  expect(counts.truncations).toBeGreaterThan(seeds / 4);
  expect(counts.changes).toBeGreaterThan(seeds);
  expect(counts.transfers).toBeGreaterThan(seeds / 2);
  expect(counts.snapshots).toBeGreaterThan(seeds);
  expect(counts.repairs).toBeGreaterThan(seeds / 20);
});

test("a cluster under faults keeps Raft's safety properties over 5,000 ticks", () => {
  // A few seeds make most of the membership changes, so fewer would miss the minimum by chance.
  const seeds = 40;
  const counts = runAll(100_001, seeds, 5000);
  expect(counts.commits).toBeGreaterThan(1_250 * seeds);
  expect(counts.changes).toBeGreaterThan(10 * seeds);
});
