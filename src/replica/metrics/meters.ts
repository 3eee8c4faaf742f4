/**
 * What a node counts only for its metrics (table.ts). Durations are taken once for a batch or a tick, never for a
 * command; the kernel counts commands (assembly/front/tally.ts).
 */
import type { Clock } from '../../env/env.js';
import type { NodeId } from '../../raft/types.js';
import { errorKind } from '../../store/tally.js';

/** The durations of a histogram, in seconds. */
export interface Distribution {
  readonly count: number;
  readonly sum: number;
  /** How many took at most that long. The rest, up to `count`, took longer than the last bound. */
  readonly buckets: readonly (readonly [seconds: number, count: number])[];
}

const boundsMs = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000];

export class Histogram {
  readonly #counts = new Float64Array(boundsMs.length + 1);
  #sumMs = 0;

  add(ms: number): void {
    let at = 0;
    while (at < boundsMs.length && ms > boundsMs[at]!) at++;
    this.#counts[at]!++;
    this.#sumMs += ms;
  }

  read(): Distribution {
    let count = 0;
    const buckets = boundsMs.map((ms, at) => {
      count += this.#counts[at]!;
      return [ms / 1_000, count] as const;
    });
    return { count: count + this.#counts.at(-1)!, sum: this.#sumMs / 1_000, buckets };
  }
}

export class Meters {
  readonly commits = new Histogram();
  readonly reads = new Histogram();
  readonly diskWrites = new Histogram();
  readonly loopDelays = new Histogram();
  /** The errors that the node has answered itself, without the kernel, by kind. */
  readonly errors = new Map<string, number>();
  leaderChanges = 0;
  snapshotsTaken = 0;
  snapshotsInstalled = 0;
  hashMismatches = 0;
  readonly #clock: Clock;
  /** The last term whose leader this node has known. */
  #ledTerm = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** An entry is applied whose first command arrived at `since`. */
  committed(since: number): void {
    this.commits.add(this.#clock.monotonic() - since);
  }

  /** A batch of reads is answered whose first arrived at `since`. */
  read(since: number): void {
    this.reads.add(this.#clock.monotonic() - since);
  }

  /** A term has one leader, so losing sight of it and finding it again is no change. */
  follows(leader: NodeId, term: number): void {
    if (leader === 0 || term === this.#ledTerm) return;
    this.#ledTerm = term;
    this.leaderChanges++;
  }

  /** Counts the reply if it is an error. A rejection is for the caller to handle. */
  readonly replied = (reply: string | Promise<string>): void => {
    if (typeof reply !== 'string') {
      reply.then(this.replied, () => {});
      return;
    }
    const kind = errorKind(reply);
    if (kind !== undefined) this.errors.set(kind, (this.errors.get(kind) ?? 0) + 1);
  };
}
