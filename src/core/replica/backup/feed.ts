/**
 * The log feed: sends the entries that this node has applied to a continuous backup (src/apps/archive/). Any member
 * can.
 *
 * The client sends `@cluster {"request":"log","cluster":"…","after":N}`, or only the request, to begin at the present.
 * After the answer `{"done":true,"cluster":"…","after":N}`, frames (file.ts) follow until the connection ends:
 *
 *     (entry* mark)*       one mark each second; `failure` may replace any frame
 *
 * A refusal has the code `compacted` if the node no longer has the entries, and `other-cluster` if it belongs to
 * another cluster. The client reports the date of each mark that it has stored with `storedLine`.
 *
 * ## Invariants
 *
 * - A mark is confirmed by a read index. So a node that is cut off sends none, and does not look like an idle cluster.
 * - A mark never lies inside a chain, and the round of an interrupted chain is sent as a no-op. So a client applies all
 *   that precedes a mark as it is, and can resume after any mark on any member.
 * - A feed keeps the entries that it has not sent in the log, until it is too far behind or the disk needs the space.
 */

import { assert } from '../../../shared/base/assert.js';
import { toHex } from '../../../shared/base/bytes.js';
import type { LogRequest } from '../../../shared/protocol/cluster.js';
import { recordToApply } from '../../store/rounds.js';
import type { Applier } from '../applier.js';
import type { ReplicaCore } from '../host.js';
import type { Snapshots } from '../snapshots/snapshots.js';
import { FrameKind } from './file.js';
import { FrameSender, type Receiver, type SendingDependencies, type Steps, UnavailableError } from './sending.js';

interface OwnDependencies extends Pick<ReplicaCore, 'options' | 'env' | 'log' | 'now' | 'store'> {
  readonly applier: Pick<Applier, 'isBusy' | 'canServeRead'>;
  readonly backups: { archivedMs: number | undefined };
  readonly snapshots: Pick<Snapshots, 'stagedBytes'>;
}

export type FeedDependencies = OwnDependencies & SendingDependencies;

const markEveryMs = 1_000;
const stepBytes = 256 * 1024;
/** A feed keeps entries in the log until it is behind by this multiple of `snapshotLogBytes`. */
export const maxLagRatio = 4;
const maxLineChars = 32;

export interface Mark {
  readonly index: number;
  /** The state hash after that entry. */
  readonly stateHash: string;
  /** Every write that was acknowledged before this date is in an entry up to `index`. */
  readonly dateMs: number;
}

export const storedLine = (dateMs: number): string => `stored ${dateMs}\n`;

export class Feed extends FrameSender<FeedDependencies> {
  protected readonly subject = 'log feed';
  readonly #request: LogRequest;
  /** The index of the last entry that the client has been sent. */
  #sentIndex: number;
  /** `Snapshots.stagedBytes` at the last `Mark` that was sent. */
  #stagedBytes: number;
  /** The incomplete last line received from the client. */
  #partialLine = '';

  constructor(replica: FeedDependencies, receiver: Receiver, onClosed: () => void, request: LogRequest) {
    super(replica, receiver, onClosed);
    this.#request = request;
    this.#sentIndex = request.after ?? Number.POSITIVE_INFINITY;
    this.#stagedBytes = replica.snapshots.stagedBytes;
  }

  /** The log should keep all entries after this index. */
  get retainAfterIndex(): number {
    const { snapshots, options } = this.replica;
    const isTooFarBehind = snapshots.stagedBytes - this.#stagedBytes > maxLagRatio * options.snapshotLogBytes;
    return isTooFarBehind ? Number.POSITIVE_INFINITY : this.#sentIndex;
  }

  protected onData(bytes: Uint8Array): void {
    const lines = (this.#partialLine + Buffer.from(bytes).toString('latin1')).split('\n');
    this.#partialLine = lines.pop()!.slice(0, maxLineChars);
    if (this.phase !== 'frames') return;
    for (const line of lines) {
      const date = /^stored (\d{1,15})$/.exec(line)?.[1];
      if (date) this.replica.backups.archivedMs = Math.min(Number(date), this.replica.env.clock.wall());
    }
  }

  protected release(): void {
    this.#sentIndex = Number.POSITIVE_INFINITY;
  }

  protected *run(): Steps {
    const { log, snapshots } = this.replica;
    this.#checkCluster();
    let mark = yield* this.#nextMark();
    this.#checkCluster();
    this.#sentIndex = this.#request.after ?? mark.index;
    this.#checkLog();
    yield this.accept({ cluster: toHex(log.bootstrap!.clusterId), after: this.#sentIndex });
    for (;;) {
      const { stagedBytes } = snapshots;
      const dueAt = this.replica.now() + markEveryMs;
      while (this.#sentIndex < mark.index) yield this.#entriesUpTo(mark.index);
      assert(this.#sentIndex === mark.index, 'feed: a mark does not follow its last entry');
      yield this.encoder.frame(FrameKind.mark, Buffer.from(JSON.stringify(mark)));
      this.#stagedBytes = stagedBytes;
      yield Math.max(0, dueAt - this.replica.now());
      mark = yield* this.#nextMark();
    }
  }

  *#nextMark(): Steps<Mark> {
    const { applier, store } = this.replica;
    const { after = 0 } = this.#request;
    const { requestedAtMs } = yield* this.catchUp(
      (index) => !applier.isBusy && applier.canServeRead(index) && store.applied >= after,
    );
    return { index: store.applied, stateHash: store.stats().stateHash, dateMs: requestedAtMs };
  }

  #checkCluster(): void {
    const { bootstrap } = this.replica.log;
    const ownClusterId = bootstrap && toHex(bootstrap.clusterId);
    if (ownClusterId && ownClusterId !== (this.#request.cluster ?? ownClusterId))
      throw new UnavailableError('other-cluster', `it belongs to cluster ${ownClusterId}`);
  }

  #checkLog(): void {
    if (this.#sentIndex + 1 < this.replica.log.firstIndex())
      throw new UnavailableError('compacted', `its log no longer has entry ${this.#sentIndex + 1}`);
  }

  /** Encodes the next unsent entries as frames, up to index `lastIndex` and about `stepBytes`. */
  #entriesUpTo(lastIndex: number): Uint8Array {
    const { log } = this.replica;
    this.#checkLog();
    const entries = log.entries(this.#sentIndex + 1, lastIndex, stepBytes);
    this.#sentIndex += entries.length;
    const frames = entries.map((entry) => this.encoder.frame(FrameKind.entry, recordToApply(entry, log, lastIndex)));
    return frames.length === 1 ? frames[0]! : Buffer.concat(frames);
  }
}
