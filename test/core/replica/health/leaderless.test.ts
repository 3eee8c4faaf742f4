/** What a node without a leader tells its operator: what it knows, and no more. */
import { describe, expect, it } from 'vitest';
import { type Follower, LeaderlessWarning } from '../../../../src/core/replica/health/leaderless.js';
import type { SimNode } from '../../../../src/testing/sim/cluster.js';
import { three } from '../../../support/sim-clusters.js';

const told = (node: SimNode): string[] =>
  node.lines.filter((line) => line.includes('no leader: ')).map((line) => line.replace(/^\S+ /, ''));

/** What node 1 of `voters` reports if it has links to `here` only. */
function says(voters: readonly number[], links: readonly number[], abstaining = false): string[] {
  const lines: string[] = [];
  const leaderless = new LeaderlessWarning((_level, text) => lines.push(text));
  const membership = { index: 0, committed: true, membership: { voters, outgoing: [], learners: [] } };
  const raft: Follower = { leader: 0, abstaining, membership };
  for (const now of [0, 1_000, 3_000, 4_000]) leaderless.tick(now, raft, 1, (peer) => links.includes(peer));
  return lines;
}

describe('a node without a leader', () => {
  it('logs that the other voters may still have a leader, if only its own link to the leader is down', async () => {
    const cluster = await three('one link');
    const leader = await cluster.leader();
    const [cutOff, other] = cluster.nodes.slice(0, 3).filter((node) => node !== leader) as [SimNode, SimNode];
    cluster.world.network.partition([leader.host], [cutOff.host]);
    await cluster.sleep(20_000);
    expect(told(cutOff)).toEqual([
      `warn no leader: this node has no link to node ${leader.id}, which may lead the other voters`,
    ]);
    expect(told(other)).toEqual([]);
    cluster.heal();
    expect(await cluster.ask(cutOff, 'GET begun')).toBe('"1"');
  });

  it('logs once which voters are missing, or why the reachable voters elect no leader', () => {
    expect(says([1, 2, 3], [])).toEqual([
      'no leader: 1 of 3 voters are reachable, and 2 are needed; unreachable: node 2, 3',
    ]);
    expect(says([1, 2, 3], [2, 3])).toEqual([
      'no leader: all 3 voters are reachable, but none has won an election; one that repairs its log does not vote',
    ]);
    expect(says([1, 2, 3], [2], true)).toEqual([
      'no leader: this node repairs its log, and does not vote until that is done',
    ]);
    expect(says([1, 2, 3, 4, 5], [2, 3])).toEqual([
      'no leader: this node has no link to node 4, 5, one of which may lead the other voters',
    ]);
  });
});
