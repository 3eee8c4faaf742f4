/**
 * Sends heartbeats from within long synchronous work. No timer fires while the leader runs a script, and under a CPU
 * quota some tens of milliseconds of work can span several throttling pauses. Followers would start an election
 * meanwhile.
 *
 * Invariant: only work with a bounded budget reads this clock, so a leader that hangs is still replaced.
 */
import type { Clock } from '../../../shared/env/env.js';
import type { ReplicaCore } from '../host.js';
import type { Links } from '../links.js';

interface Dependencies extends Pick<ReplicaCore, 'options' | 'env' | 'raft'> {
  readonly links: Pick<Links, 'send' | 'flush'>;
}

/** A tick is overdue after this many heartbeat intervals. */
const overdueIntervals = 1.25;

export class KeepAlive implements Pick<Clock, 'monotonic' | 'cpu'> {
  readonly #replica: Dependencies;
  #dueAt = Number.POSITIVE_INFINITY;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** Records when heartbeats were last sent. */
  recordHeartbeat(now: number): void {
    this.#dueAt = now + overdueIntervals * this.#replica.options.heartbeatMs;
  }

  /** Reads the clock, and sends heartbeats if they are overdue. */
  monotonic(): number {
    const now = this.#replica.env.clock.monotonic();
    if (now < this.#dueAt) return now;
    const { raft, links } = this.#replica;
    this.recordHeartbeat(now);
    for (const message of raft?.keepAlive() ?? []) links.send(message);
    links.flush();
    return now;
  }

  cpu(): number {
    return this.#replica.env.clock.cpu();
  }
}
