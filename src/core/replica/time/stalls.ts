/**
 * A leader that cannot commit, as when the disks of a majority hang, keeps leading. But nobody can renew a lease
 * meanwhile, so a long stall is an outage too (log-time.ts).
 *
 * Invariant: once a stall has lasted for `holdAfterMs`, the leader appends no entry that could expire a key, until it
 * has committed its log. The writes that wait are not stamped yet, so the outage does not count against their TTLs.
 */
import type { Application } from '../application.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import { maxPauseMs } from './outages.js';

interface Dependencies extends Pick<ReplicaCore, 'store' | 'options' | 'raft'> {
  readonly application: Pick<Application, 'hasEtcdLeases'>;
  readonly consensus: Pick<Consensus, 'logTime'>;
}

const holdAfterMs = 1_000;

export class Stalls {
  /** Whether new entries must wait. */
  holdsEntries = false;
  readonly #replica: Dependencies;
  /** The commit index that has not moved since `#since`, although the log is longer; -1: there is none. */
  #commit = -1;
  #since = 0;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** To be called before and after the entries of each pass are appended. */
  check(now: number): void {
    const { raft, store, consensus, options, application } = this.#replica;
    if (raft?.role === 'leader' && raft.commit < raft.lastIndex) {
      if (raft.commit !== this.#commit && !this.holdsEntries) this.#since = now;
      this.#commit = raft.commit;
      if (now - this.#since < holdAfterMs) return;
      const { earliestDeadline } = store;
      const isNear =
        earliestDeadline !== undefined && earliestDeadline <= consensus.logTime.now(raft.term) + holdAfterMs;
      this.holdsEntries ||= isNear || application.hasEtcdLeases;
      return;
    }
    const ms = Math.round(now - this.#since);
    if (this.holdsEntries && ms > maxPauseMs && raft?.role === 'leader' && consensus.logTime.postpone(raft.term))
      options.log('warn', `nothing was committed for ${ms} ms, so leases are extended`, {
        event: 'outage.stalled',
        ms,
      });
    this.holdsEntries = false;
    this.#commit = -1;
  }
}
