/** Request counts and latencies of a load run. */
import { Histogram } from './statistics.js';

/** A round of the load generator: requests that are sent together, their number, and how many of them are GETs. */
export interface Round {
  readonly bytes: Buffer;
  readonly count: number;
  readonly gets: number;
}

export class LoadStats {
  /** Latencies in microseconds. */
  readonly histogram = new Histogram();
  readonly firstErrors = new Set<string>();
  operations = 0;
  errors = 0;
  sets = 0;
  gets = 0;
  /** Replies that arrive while this is false are not measured. */
  measuring = false;
  /** Requests that started before this time are not measured. */
  measureFrom = Number.NEGATIVE_INFINITY;
  /** When the last measured reply arrived. */
  lastReplyAt = 0;

  /** Records successful replies to requests that started at `startedAtMs`, in ms. */
  recordReplies(count: number, startedAtMs: number): void {
    if (!this.measuring || startedAtMs < this.measureFrom) return;
    this.operations += count;
    this.lastReplyAt = performance.now();
    this.histogram.add((this.lastReplyAt - startedAtMs) * 1000, count);
  }

  /** Records a request that got no reply. Its wait so far counts as its latency, which is a lower bound. */
  recordTimeout(startedAtMs: number): void {
    this.error('no reply in time');
    if (startedAtMs >= this.measureFrom) this.histogram.add((performance.now() - startedAtMs) * 1000);
  }

  /** Counts a round after all its replies have arrived. */
  recordRound(round: Round): void {
    this.gets += round.gets;
    this.sets += round.count - round.gets;
  }

  error(text: string): void {
    this.errors++;
    if (this.firstErrors.size === 3) return;
    // Compare by prefix: `text` is truncated if the rest of the reply is in a later chunk.
    const isKnown = [...this.firstErrors].some((known) => known.startsWith(text));
    if (!isKnown) this.firstErrors.add(text.slice(0, 200));
  }
}
