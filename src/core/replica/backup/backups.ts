/**
 * Sends this node's state to administrators that save a backup or export keys. Any member can, leader or not.
 *
 *     read index ─▶ applied ─▶ answer ─▶ a snapshot that includes the index ─▶ its file, block by block ─▶ end
 *
 * A node without disk space for a snapshot sends the same frames (transfer.ts) from its memory (pinned-state.ts).
 *
 * ## Invariants
 *
 * - The node asks for the read index after the request has arrived, and sends a state at or after that index. So a
 *   backup holds every write that was acknowledged before it began, whatever `--read` says.
 * - A slow reader delays no write (sending.ts): if the node needs the disk space or the memory held by unsent data,
 *   the backup fails.
 */

import { toHex } from '../../../shared/base/bytes.js';
import type { LogRequest } from '../../../shared/protocol/cluster.js';
import { NodeError } from '../../config/options.js';
import { BLOCK_CONTENT } from '../../log/snapshots/snapshot-file.js';
import type { SnapshotReader } from '../../log/types.js';
import { refreshKey } from '../../store/history.js';
import type { SnapshotState } from '../../store/snapshot.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import { versionIn } from '../membership/versions.js';
import { settingsIn } from '../settings.js';
import type { PinnedState } from '../snapshots/pinned-state.js';
import { decodeSnapshotMeta } from '../snapshots/snapshot-meta.js';
import type { Snapshots } from '../snapshots/snapshots.js';
import { Feed, type FeedDependencies } from './feed.js';
import { FrameKind } from './file.js';
import { type Barrier, FrameSender, type Receiver, type Steps } from './sending.js';
import { SAVED } from './transfer.js';

interface OwnDependencies extends Pick<ReplicaCore, 'env' | 'options' | 'store' | 'log' | 'now'> {
  readonly backups: Backups;
  readonly consensus: Pick<Consensus, 'logTime'>;
  readonly snapshots: Pick<Snapshots, 'isTaking' | 'take' | 'stalledMs' | 'pin'>;
}

type Dependencies = OwnDependencies & FeedDependencies;

/**
 * The maximum number of concurrent backups. Each takes two file descriptors and a few blocks of memory. At the limit, a
 * new transfer closes the one that has stalled longest. Log feeds are counted separately, with the same limit.
 */
export const maxTransfers = 8;
/** While a snapshot is being written, the client gets a keep-alive frame at this interval. */
const keepAliveMs = 1_000;
/** How long a backup waits for a snapshot that makes no progress. The snapshot's total duration is not limited. */
const snapshotTimeoutMs = 120_000;

export class Backups {
  readonly #replica: Dependencies;
  readonly #transfers = new Set<Transfer>();
  readonly #feeds = new Set<Feed>();
  #isStopped = false;
  /** The wall-clock time when a client last reported saving a backup from this node, if ever. */
  lastSavedMs: number | undefined;
  /** The latest time that a log feed client has reported as restorable, if any. */
  archivedMs: number | undefined;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** Takes over a connection that has asked for a backup. */
  serve(receiver: Receiver): void {
    this.#start(this.#transfers, (onClosed) => new Transfer(this.#replica, receiver, onClosed));
  }

  /** Takes over a connection that has asked for the log. */
  feed(receiver: Receiver, request: LogRequest): void {
    this.#start(this.#feeds, (onClosed) => new Feed(this.#replica, receiver, onClosed, request));
  }

  #start<T extends FrameSender>(openSenders: Set<T>, create: (onClosed: () => void) => T): void {
    if (openSenders.size >= maxTransfers)
      [...openSenders].sort((a, b) => a.lastProgressAt - b.lastProgressAt)[0]!.close();
    const sender: T = create(() => void openSenders.delete(sender));
    openSenders.add(sender);
    sender.start();
    if (this.#isStopped) sender.close();
  }

  /** The log should keep all entries after this index, for the feeds. */
  get retainAfterIndex(): number {
    return Math.min(...[...this.#feeds].map((feed) => feed.retainAfterIndex));
  }

  /** Receives Raft's read index, or -1 if no node could answer. `logTime` is the leader's, if known. */
  onReadIndex(id: number, index: number, logTime: number | undefined): void {
    if (this.#transfers.size + this.#feeds.size === 0) return;
    for (const transfer of this.#transfers) transfer.onReadIndex(id, index, logTime);
    for (const feed of this.#feeds) feed.onReadIndex(id, index, logTime);
  }

  stop(): void {
    this.#isStopped = true;
    for (const sender of [...this.#transfers, ...this.#feeds]) sender.close();
  }
}

class Transfer extends FrameSender<Dependencies> {
  protected readonly subject = 'backup';
  #reader: SnapshotReader | undefined;
  #pinnedState: PinnedState | undefined;
  /** The beginning of what the client has sent after its request. */
  #receivedText = '';

  protected onData(bytes: Uint8Array): void {
    if (this.#receivedText.length < SAVED.length)
      this.#receivedText += String.fromCharCode(...bytes.subarray(0, SAVED.length));
    if (this.phase !== 'sent' || this.#receivedText !== SAVED) return;
    const { backups, env, options } = this.replica;
    const { client } = this.receiver;
    this.close();
    backups.lastSavedMs = env.clock.wall();
    options.log('info', `${client} has saved a backup`, { event: 'backup.saved', client });
  }

  protected release(): void {
    this.#reader?.close();
    this.#reader = undefined;
    this.#pinnedState?.close();
  }

  protected *run(): Steps {
    const { store } = this.replica;
    // This check is safe before the barrier: databases are never disabled, and the backup is at least this recent.
    const databases = settingsIn(store).databases === 'on';
    const barrier = yield* this.catchUp((index) => store.applied >= index);
    yield this.accept({ databases });
    yield* this.#awaitState(barrier.index);
    yield* this.#pinnedState ? this.#fromMemory(this.#pinnedState, barrier) : this.#fromDisk(barrier);
    const end = this.encoder.frame(FrameKind.end);
    // Write the end frame directly instead of yielding it, because the client may report success as soon as it arrives.
    this.receiver.socket.write(end);
  }

  /** Waits for an on-disk snapshot that includes entry `index`. If none can be taken, pins the in-memory state. */
  *#awaitState(index: number): Steps {
    const { replica } = this;
    const { log, snapshots, store, env, options } = replica;
    let hasTriedSnapshot = false;
    while ((log.snapshot?.index ?? 0) < Math.max(index, 1)) {
      // Take a snapshot only if it surely fits, or it could use up the disk space that the log needs.
      const mayBegin = !hasTriedSnapshot && !snapshots.isTaking && log.hasSpace;
      if (mayBegin && env.disk.free(options.dataDir) >= store.stats().logicalBytes) {
        snapshots.take();
        hasTriedSnapshot = snapshots.isTaking;
      }
      const isStuck = snapshots.stalledMs > snapshotTimeoutMs;
      if (!snapshots.isTaking || isStuck) this.#pinnedState = snapshots.pin();
      if (this.#pinnedState) return;
      if (isStuck) throw new NodeError(`its disk has written nothing of a snapshot for ${snapshotTimeoutMs / 1_000} s`);
      yield replica.now() - this.lastProgressAt >= keepAliveMs ? this.encoder.frame(FrameKind.alive) : undefined;
    }
  }

  #header(state: SnapshotState, dataVersion: number, { wallMs, logTimeMs, requestedAtMs }: Barrier): Uint8Array {
    const { env, log, consensus, store } = this.replica;
    const nowMs = env.clock.wall();
    // Log time stands still between entries, so the state of an idle cluster has the date of its last entry.
    const dateMs = Math.floor(Math.min(wallMs + state.logTimeMs - logTimeMs, nowMs));
    // Date the backup by the later of the request time and the last entry's timestamp (or `dateMs` if that entry is
    // unreadable). The state has all writes acknowledged before that time, and none sent after it.
    const savedMs = Math.max(requestedAtMs, Math.min(consensus.logTime.stampedAt(state.applied) ?? dateMs, nowMs));
    const cluster = toHex(log.bootstrap!.clusterId);
    // The store is at least as recent as the state.
    const lacksEtcdLeases = !store.loading && store.revisionOf(refreshKey, 0) === 0;
    return this.encoder.header({ dataVersion, dateMs, savedMs, cluster, lacksEtcdLeases, state });
  }

  *#fromDisk(barrier: Barrier): Steps {
    const reader = this.replica.log.openSnapshot()!;
    this.#reader = reader;
    const { state, version } = decodeSnapshotMeta(reader.info)!;
    yield this.#header(state, version, barrier);
    const block = new Uint8Array(BLOCK_CONTENT);
    for (let offset = 0; offset < reader.size; offset += block.length)
      yield this.encoder.frame(FrameKind.records, block.subarray(0, reader.read(offset, block)));
  }

  *#fromMemory(pinnedState: PinnedState, barrier: Barrier): Steps {
    const { options, store } = this.replica;
    const { client } = this.receiver;
    options.log('info', `cannot write a snapshot, so ${client} gets its backup from memory`, {
      event: 'backup.from-memory',
      client,
    });
    yield this.#header(pinnedState.state, versionIn(store), barrier);
    for (let chunk = pinnedState.next(BLOCK_CONTENT); chunk; chunk = pinnedState.next(BLOCK_CONTENT))
      yield this.encoder.frame(FrameKind.records, chunk);
  }
}
