/**
 * What a node counts only for its metrics (table.ts). Durations are taken once for a batch or a tick, never for a
 * command; the kernel counts commands (assembly/front/command-stats.ts).
 */
import type { Clock } from '../../../shared/env/env.js';
import type { NodeId } from '../../raft/types.js';
import { errorCode, errorKind } from '../../store/command-stats.js';

/** The durations of a histogram, in seconds. */
export interface Distribution {
  readonly count: number;
  readonly sum: number;
  /** Cumulative counts for each upper bound. The rest, up to `count`, exceeded the last bound. */
  readonly buckets: readonly (readonly [seconds: number, count: number])[];
}

const boundsMs = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000];

/** The shortest duration that LATENCY LATEST reports. */
export const spikeMs = 100;
/** The most distinct error codes that are counted, because scripts can invent codes. Further codes count as ERR. */
const maxErrorCodes = 128;

export interface Spike {
  readonly wallMs: number;
  readonly latestMs: number;
  readonly maxMs: number;
}

export class Histogram {
  readonly #counts = new Float64Array(boundsMs.length + 1);
  #sumMs = 0;
  readonly #onSpike: ((ms: number) => void) | undefined;

  constructor(onSpike?: (ms: number) => void) {
    this.#onSpike = onSpike;
  }

  add(ms: number): void {
    if (ms >= spikeMs) this.#onSpike?.(ms);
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
  readonly commits = new Histogram((ms) => this.recordSpike('commit', ms));
  readonly reads = new Histogram((ms) => this.recordSpike('read', ms));
  readonly diskWrites = new Histogram((ms) => this.recordSpike('disk-write', ms));
  readonly loopDelays = new Histogram((ms) => this.recordSpike('event-loop', ms));
  readonly reservations = new Histogram((ms) => this.recordSpike('reservation', ms));
  readonly longRuns = new Histogram();
  readonly longWaits = new Histogram();
  /** Latency spikes by event name. */
  readonly spikes = new Map<string, Spike>();
  /** The errors that the node has answered itself, without the kernel, by kind. */
  readonly errors = new Map<string, number>();
  /** The counts of `errors` by RESP error code. */
  readonly errorCodes = new Map<string, number>();
  /** Key hits and misses of the executor's reads. */
  hits = 0;
  misses = 0;
  slowRequests = 0;
  internalErrors = 0;
  leaderChanges = 0;
  snapshotsTaken = 0;
  snapshotsInstalled = 0;
  hashMismatches = 0;
  /** How often the leader has asked this node to confirm a read round. */
  askedRounds = 0;
  readonly #clock: Clock;
  /** The last term whose leader this node has known. */
  #lastLeaderTerm = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records the latency of an applied entry whose first command arrived at `since`. */
  committed(since: number): void {
    this.commits.add(this.#clock.monotonic() - since);
  }

  /** Records the latency of a read batch whose first read arrived at `since`. */
  read(since: number): void {
    this.reads.add(this.#clock.monotonic() - since);
  }

  /** Records an event that took at least `spikeMs`. */
  recordSpike(event: string, ms: number): void {
    const maxMs = Math.max(ms, this.spikes.get(event)?.maxMs ?? 0);
    this.spikes.set(event, { wallMs: this.#clock.wall(), latestMs: ms, maxMs });
  }

  /** Counts a leader change once per term, so that losing and regaining the same leader does not count. */
  recordLeader(leader: NodeId, term: number): void {
    if (leader === 0 || term === this.#lastLeaderTerm) return;
    this.#lastLeaderTerm = term;
    this.leaderChanges++;
  }

  /** Counts the reply if it is an error. A rejected promise is left to the caller. */
  readonly recordReply = (reply: string | Promise<string>): void => {
    if (typeof reply !== 'string') {
      reply.then(this.recordReply, () => {});
      return;
    }
    const kind = errorKind(reply);
    if (kind === undefined) return;
    this.errors.set(kind, (this.errors.get(kind) ?? 0) + 1);
    const replyCode = errorCode(reply);
    const code = this.errorCodes.has(replyCode) || this.errorCodes.size < maxErrorCodes ? replyCode : 'ERR';
    this.errorCodes.set(code, (this.errorCodes.get(code) ?? 0) + 1);
  };
}
