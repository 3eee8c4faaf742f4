/** Warns the operator of a cluster with two voters, which is less available than a single node. */

import type { NodeLog, NodeOptions } from '../../config/options.js';
import type { Membership } from '../../raft/types.js';

/** A cluster that grows to three, or replaces a member, has two voters for a moment. That needs no warning. */
const warnAfterMs = 3_000;

export function warnOfTwoVoters(log: NodeLog): void {
  log('warn', 'a cluster of two stops when either node stops; a cluster of three survives the loss of one', {
    event: 'cluster.of-two',
  });
}

export class TwoVotersWarning {
  readonly #options: Pick<NodeOptions, 'id' | 'log'>;
  #twoVotersSince: number | undefined;
  #hasWarned: boolean;

  constructor(options: Pick<NodeOptions, 'id' | 'log' | 'peers'>) {
    this.#options = options;
    // Two initial members have warned before their bootstrap.
    this.#hasWarned = options.peers?.length === 2;
  }

  /** To be called every second. `membership` is undefined while the node has no cluster. */
  tick(now: number, membership: Membership | undefined): void {
    if (!membership?.voters.includes(this.#options.id)) return;
    const { voters, learners } = membership;
    if (voters.length !== 2) this.#hasWarned = false;
    // A learner is about to become the third voter.
    this.#twoVotersSince = voters.length === 2 && learners.length === 0 ? (this.#twoVotersSince ?? now) : undefined;
    if (this.#hasWarned || now - (this.#twoVotersSince ?? now) < warnAfterMs) return;
    this.#hasWarned = true;
    warnOfTwoVoters(this.#options.log);
  }
}
