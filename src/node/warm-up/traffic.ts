/** Measures the reads and writes that the cluster serves, on this node or on another. */
import type { NodeRuntime } from '../server/main.js';

/** Traffic has ended this long after the last request. A node also waits this long for its first one. */
const quietMs = 1_000;
const heavyPerSecond = 100;

export class Traffic {
  readonly #node: NodeRuntime;
  readonly #startedAt: number;
  #last: { readonly ms: number; readonly requests: number; readonly rounds: number };
  #activeAt = Number.NEGATIVE_INFINITY;
  /** A follower sees the leader's reads only as read rounds. These are the ones that `/readyz` does not explain. */
  #excessRounds = 0;

  constructor(node: NodeRuntime) {
    this.#node = node;
    this.#last = this.#sample();
    this.#startedAt = this.#last.ms;
  }

  #sample() {
    const { replica, store } = this.#node;
    // A store that is loading has no revision. NaN counts as sparse traffic.
    const writes = replica.snapshots.loading ? Number.NaN : store.stats().revision;
    const requests = writes + replica.meters.reads.read().count;
    return { ms: replica.now(), requests, rounds: replica.meters.askedRounds };
  }

  /** The level since the last call. `pending`: no request has ended lately, but one is open or may soon come. */
  measure(): 'none' | 'pending' | 'sparse' | 'heavy' {
    const { replica, roster } = this.#node;
    const now = this.#sample();
    const seconds = (now.ms - this.#last.ms) / 1_000;
    const requests = now.requests - this.#last.requests;
    // Each member's readiness probe causes one round a second.
    const probes = roster.members.length;
    const excessRounds = this.#excessRounds + now.rounds - this.#last.rounds - probes * seconds;
    this.#excessRounds = Math.min(Math.max(0, excessRounds), probes);
    this.#last = now;
    if (requests !== 0 || excessRounds > probes) this.#activeAt = now.ms;
    if (requests > 1 && requests >= heavyPerSecond * seconds) return 'heavy';
    if (now.ms - this.#activeAt < quietMs) return 'sparse';
    return now.ms - this.#startedAt < quietMs || !replica.isIdle ? 'pending' : 'none';
  }
}
