/** Reports the steps of a node to the Raft checker. If the checker finds an error, the run fails, not the node. */
import type { NodeObserver } from '../../src/core/config/observer.js';
import type { Entry, Membership } from '../../src/core/raft/types.js';
import type { SimNode } from '../../src/testing/sim/cluster.js';
import type { Aging } from './age.js';
import type { LargeRequestStats } from './census.js';
import type { EntryMark, RaftChecker } from './check/raft.js';
import type { Stage } from './stage.js';

/** FNV-1a. A record's own checksums would not do, because they still look right after a torn write. */
function hashOf(bytes: Uint8Array): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < bytes.length; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
  return hash >>> 0;
}

export function observerFor(
  node: SimNode,
  checker: RaftChecker,
  stage: Stage,
  census: LargeRequestStats,
  aging?: Aging,
): NodeObserver {
  const id = stage.checkerIdOf(node);
  const at = (index: number): number => checker.position(index);
  const mark = ({ index, term, bytes }: Entry): EntryMark => ({ index: at(index), term, id: hashOf(bytes) });
  const guarded = (check: () => void): void => {
    try {
      check();
    } catch (error) {
      stage.fail(error as Error);
    }
  };
  let abstains = false;
  /** The membership from which `deciders` was derived. */
  let lastMembership: Membership | undefined;
  let deciders: readonly (readonly number[])[] = [];
  return {
    began: (raft, log) => {
      // Outside of `watched`: if a read fails, the node must handle the error.
      const [first, last] = [log.firstIndex(), log.lastIndex()];
      const entries = last < first ? [] : log.entries(first, last, Number.POSITIVE_INFINITY);
      guarded(() => {
        stage.leaders.delete(node);
        stage.joint.delete(node);
        checker.began(id, entries.map(mark), raft.term, raft.vote, at(first - 1), raft.abstaining);
        abstains = raft.abstaining;
      });
    },
    ready: (raft, ready) =>
      guarded(() => {
        aging?.ready(ready);
        const leads = raft.role === 'leader';
        const { membership, committed } = raft.membership;
        const joint = membership.outgoing.length > 0;
        if (leads) stage.leaders.add(node);
        else stage.leaders.delete(node);
        if (leads && joint) stage.joint.add(node);
        else stage.joint.delete(node);
        if (abstains && !raft.abstaining) {
          abstains = false;
          checker.markRepaired(id);
          stage.count('repaired');
        }
        if (raft.isVoter && committed && !joint) stage.onBecameVoter(node);
        const before = checker.lastOf(id);
        if (ready.entries.length > 0) checker.appended(id, ready.entries.map(mark), raft.term, leads);
        if (leads) census.appended(ready.entries);
        else if (stage.onHalfAChain && ready.entries.length > 0 && census.isInChain(ready.entries.at(-1)!))
          stage.onHalfAChain();
        if (ready.hardState?.vote === node.id) checker.checkVote(id, raft.term, id, before);
        for (const message of ready.messages) {
          const { type, term, to } = message;
          if (type === 'vote' && !message.pre) checker.asked(id, term, at(message.lastIndex), message.lastTerm);
          if (type === 'voteResponse' && message.granted && !message.pre)
            checker.checkVote(id, term, stage.dataDirOf(to), before);
          // The receiver may have lost its directory since it led this term, so the leader is looked up by the term.
          if (type === 'appendResponse' && message.ok)
            checker.checkAppendAck(
              id,
              checker.leaderOf(term) ?? stage.dataDirOf(to),
              term,
              at(message.index),
              at(raft.commit),
            );
        }
        if (membership !== lastMembership) {
          lastMembership = membership;
          deciders = joint ? [membership.voters, membership.outgoing] : [membership.voters];
        }
        checker.state(id, { term: raft.term, leads, commit: at(raft.commit), deciders });
      }),
    received: (message) =>
      guarded(() => {
        if (message.type !== 'append') return;
        const { term, prevIndex, prevTerm, entries } = message;
        checker.received(id, term, at(prevIndex), prevTerm, at(prevIndex + entries.length));
      }),
    reserved: (verb) => census.reserved(verb),
    saved: ({ term, vote }) => checker.saved(id, term, vote),
    persisted: (index, term) => guarded(() => checker.persisted(id, at(index), term)),
    installed: (index, term) => guarded(() => checker.installed(id, at(index), term)),
    applied: (store) =>
      guarded(() => {
        const { applied, stateHash } = store.stats();
        checker.applied(id, applied, stateHash);
        aging?.applied(store);
      }),
  };
}
