/**
 * Tells the operator what a node without a leader is waiting for.
 *
 * A node knows which voters it has a link to, and whether it may vote itself. It does not know which leader the others
 * follow. If it has lost only its link to the leader, they still follow that leader, and the cluster is healthy.
 */

import type { NodeLog } from '../../config/options.js';
import type { Raft } from '../../raft/raft.js';
import type { NodeId } from '../../raft/types.js';

/** How long the node must be without a leader before it warns. This is longer than an election takes. */
const warnAfterMs = 3_000;
/** How long the node must be without a leader before it advises recovery. This is longer than a restart takes. */
const adviseAfterMs = 60_000;

/** The part of Raft that this class needs. */
export type Follower = Pick<Raft, 'leader' | 'abstaining' | 'membership'>;

export class LeaderlessWarning {
  readonly #log: NodeLog;
  #leaderlessSince: number | undefined;
  #hasWarned = false;
  #hasAdvised = false;

  constructor(log: NodeLog) {
    this.#log = log;
  }

  /** To be called every second. `isUp`: whether there is a link to a peer. */
  tick(now: number, raft: Follower | undefined, ownId: NodeId, isUp: (peer: NodeId) => boolean): void {
    if (raft?.leader !== 0) {
      this.#leaderlessSince = undefined;
      this.#hasWarned = false;
      this.#hasAdvised = false;
      return;
    }
    this.#leaderlessSince ??= now;
    const isReachable = (id: NodeId): boolean => id === ownId || isUp(id);
    if (!this.#hasAdvised && now - this.#leaderlessSince >= adviseAfterMs && lacksMajority(raft, isReachable)) {
      this.#hasAdvised = true;
      const recoveryHint = 'stop this node, and run: distributed recover --data-dir FOLDER';
      this.#log('warn', `no majority for a minute; if most data directories are lost for good, ${recoveryHint}`, {
        event: 'leader.no-majority',
        unavailable: true,
      });
    }
    if (this.#hasWarned || now - this.#leaderlessSince < warnAfterMs) return;
    this.#hasWarned = true;
    this.#log('warn', `no leader: ${explainNoLeader(raft, isReachable)}`, {
      event: 'leader.missing',
      unavailable: true,
    });
  }
}

function lacksMajority(raft: Follower, isReachable: (id: NodeId) => boolean): boolean {
  const { voters, outgoing } = raft.membership.membership;
  return [voters, outgoing].some((ids) => ids.length > 0 && ids.filter(isReachable).length < majorityOf(ids));
}

function explainNoLeader(raft: Follower, isReachable: (id: NodeId) => boolean): string {
  const { voters: incoming, outgoing } = raft.membership.membership;
  // A joint change also needs a majority of the voters from before it.
  const lacksOutgoingMajority = outgoing.length > 0 && outgoing.filter(isReachable).length < majorityOf(outgoing);
  const voters = lacksOutgoingMajority ? outgoing : incoming;
  const reachableCount = voters.filter(isReachable).length;
  const unreachableVoters = voters.filter((id) => !isReachable(id));
  const quorumSize = majorityOf(voters);
  if (reachableCount < quorumSize)
    return `${reachableCount} of ${voters.length} voters are reachable, and ${quorumSize} are needed; unreachable: node ${unreachableVoters.join(', ')}`;
  if (raft.abstaining) return 'this node repairs its log, and does not vote until that is done';
  if (unreachableVoters.length === 0)
    return `all ${voters.length} voters are reachable, but none has won an election; one that repairs its log does not vote`;
  const pronoun = unreachableVoters.length === 1 ? 'which' : 'one of which';
  return `this node has no link to node ${unreachableVoters.join(', ')}, ${pronoun} may lead the other voters`;
}

function majorityOf(ids: readonly NodeId[]): number {
  return Math.floor(ids.length / 2) + 1;
}
