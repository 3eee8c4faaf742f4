/**
 * A second connection, on which the pages of tables overtake the client's pending writes to tables.
 *
 * On one connection, reads and writes take turns: each page would wait for a commit, and each write for a read barrier,
 * so few of them could share either. This connection opens when a page first meets such a write.
 *
 * Invariants:
 * - A read overtakes only reads, and writes that allow it (`RequestOptions.isOvertakable`).
 * - It sees every acknowledged write, because this connection uses no node with `--read stale`.
 * - No call waits for this connection to open. If it is lost, its reads fail with `aborted`.
 */
import { DistributedError } from './errors.js';
import { Pipeline, type PipelineHost } from './pipeline.js';

/** The least time between two attempts to connect. */
const connectIntervalMs = 10_000;

export class ReadConnection {
  readonly pipeline: Pipeline;
  readonly #main: Pipeline;
  #nextConnectMs = Number.NEGATIVE_INFINITY;

  constructor({ members, timeoutMs, extendsDeadlines }: PipelineHost, main: Pipeline) {
    const giveUp = () => new DistributedError('aborted', 'the second connection for reads has no node');
    this.pipeline = new Pipeline({ members, timeoutMs, extendsDeadlines, giveUp });
    this.#main = main;
  }

  /** Whether a read should take this connection now. Begins to connect if only that is missing. */
  admits(nowMs: number): boolean {
    const { pipeline } = this;
    if (!this.#main.hasOnlyOvertakableWrites || this.#main.readsStale) return false;
    if (pipeline.isBound) return !pipeline.readsStale && pipeline.node!.takesFollow;
    if (nowMs >= this.#nextConnectMs) {
      this.#nextConnectMs = nowMs + connectIntervalMs;
      pipeline.call('read', ['PING'], { isBackground: true, timeoutMs: connectIntervalMs }).catch(() => {});
    }
    return false;
  }

  /** Called when the main pipeline has reconnected. The same failure may have broken this connection unnoticed. */
  reset(): void {
    if (this.pipeline.isConnected) this.pipeline.reset();
  }
}
