/** Hands over the leadership (dissertation §3.10), because an operator asks for it or the node is about to stop. */

import type { NodeId } from '../../raft/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';

interface Dependencies extends Pick<ReplicaCore, 'raft' | 'wake' | 'env' | 'id'> {
  readonly consensus: Pick<Consensus, 'transfer'>;
  readonly slowMembers: { has(id: NodeId): boolean };
}

const pollMs = 20;

type Handover = { readonly ok: true; readonly leader: NodeId } | { readonly ok: false; readonly error: string };

/**
 * Hands over to `to`, or to the most suitable voter if that is 0. Waits up to `timeoutMs` for another node to lead.
 */
export async function handOver(replica: Dependencies, to: NodeId, timeoutMs: number): Promise<Handover> {
  const { raft } = replica;
  if (raft?.role !== 'leader') return { ok: false, error: 'this node does not lead' };
  const successor = to || raft.chooseSuccessor((id) => !replica.slowMembers.has(id)) || raft.chooseSuccessor();
  if (successor === 0) return { ok: false, error: 'there is no other voter that could lead' };
  if (replica.consensus.transfer(successor) === 'not-eligible')
    return {
      ok: false,
      error: `node ${successor} is not a voter that can become leader; see: distributed cluster status`,
    };
  replica.wake();
  for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs += pollMs) {
    await new Promise<void>((resolve) => replica.env.timers.after(pollMs, resolve));
    if (raft.leader !== 0 && raft.leader !== replica.id) return { ok: true, leader: raft.leader };
  }
  return { ok: false, error: `node ${successor} did not take over; node ${replica.id} may still lead` };
}
