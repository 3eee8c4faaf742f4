/**
 * Takes snapshots of a node's own state, so that its log stays short.
 *
 * ## Concept
 *
 * Every member takes its own snapshots of what it has applied, and shortens its own log. When the log has grown enough,
 * the node pins the store's published revision, and writes it out between loop iterations, a chunk at a time, while
 * writes go on. Then the snapshot gets its final name, and the log drops the entries that it covers.
 *
 *     log grown ─▶ pin ─▶ chunk, write, chunk, write … ─▶ unpin ─▶ finish ─▶ compact
 *
 * The log may grow to `snapshotLogBytes`, or to twice the newest snapshot if that is more: so a node does not write a
 * large state again and again for a little log. On a small disk the log gets less (src/core/log/space/space.ts). If it
 * finds no space for its next segment, the node takes a snapshot at once. Otherwise a node that has restarted replays
 * its log first, because an earlier snapshot would let it drop little of that log.
 *
 * ## Invariants
 *
 * - The node takes one snapshot at a time, and none while it installs or loads one from another member.
 * - Entries that are not applied yet stay in the log.
 * - While a snapshot is being sent, all entries after its last one stay in the log, so that the receiver can continue
 *   from there.
 * - A full disk, or a newer snapshot that arrived in the meantime, is no failure: the node tries again later.
 * - The node begins no snapshot that cannot fit on the disk. It would fill the disk for a while, for nothing.
 *
 * ## Free space
 *
 * The size of a snapshot is known only when it is written. It lies between `minShare` of the logical bytes and all of
 * them. With less free space, no snapshot begins. In between the node has to try, because only a newer snapshot lets it
 * shorten its log, and so free space. When space becomes free, the node tries again soon, before the log takes it.
 */

import { assert } from '../../../shared/base/assert.js';
import { BLOCK_CONTENT, MAX_WRITE_BLOCKS } from '../../log/snapshots/snapshot-file.js';
import { LogError, type NewSnapshot, type SnapshotWriter } from '../../log/types.js';
import type { Applier } from '../applier.js';
import type { ReplicaCore } from '../host.js';
import type { Roster } from '../membership/roster.js';
import { versionIn } from '../membership/versions.js';
import type { Meters } from '../metrics/meters.js';
import { PinnedState, type PinnedStateDependencies } from './pinned-state.js';
import { encodeSnapshotMeta, NONCE_BYTES } from './snapshot-meta.js';

interface OwnDependencies extends Pick<ReplicaCore, 'log' | 'options' | 'store' | 'env' | 'guard'> {
  readonly applier: Pick<Applier, 'onMemoryFreed' | 'isBusy'>;
  readonly meters: Pick<Meters, 'snapshotsTaken'>;
  readonly roster: Pick<Roster, 'applied'>;
}

export type SnapshotTakingDependencies = OwnDependencies & PinnedStateDependencies;

/** The minimum and maximum snapshot bytes that one step writes. An idle node writes the minimum. */
const minStepBytes = 65_536;
const maxStepBytes = MAX_WRITE_BLOCKS * BLOCK_CONTENT;
/** The maximum chunks per step, which bounds a step's duration. A chunk has at most a few thousand records. */
const maxStepChunks = 16;
/**
 * Paces a snapshot: it writes this many bytes per byte of new entries, carrying any shortfall over to later steps.
 * Otherwise a busy node, with few loop iterations, would accumulate log and old versions for too long.
 */
const bytesPerEntryByte = 4;
/**
 * The node checks whether a snapshot is due after this many bytes of applied entries, or after this share of what the
 * log may grow to, whichever is less.
 */
const checkIntervalBytes = 4 * 1024 ** 2;
const checkIntervalShare = 1 / 4;
/**
 * The bounds of the log size that triggers a snapshot, as multiples of the newest snapshot's size. Write amplification
 * is 2 (segments are prefilled) plus 1 / ratio for snapshots. But a longer log takes longer to replay.
 */
const minLogRatio = 1 / 2;
const maxLogRatio = 2;
/**
 * Above `minLogRatio`, the log may use only this share of its allowed disk space, since other programs may need space.
 */
const spareDiskShare = 1 / 4;
/** The most that the log may grow to because the disk has spare space, so that replay does not dominate startup. */
const maxSpareBytes = 4 * 1024 ** 3;
/** A snapshot's size is at least this share of the state's logical bytes. Exported for its test. */
export const minShare = 0.43;
/**
 * The retry delay after a snapshot ran out of disk space. It is randomized up to twice this value, in case other nodes
 * share the disk. The retry also waits for more free space.
 */
const pauseMs = 1_000;
/** A snapshot that ran out of disk space is retried once `#freeShare` has grown by this factor. */
const retryGrowthFactor = 1.1;
/** After this time a snapshot is retried even without more free space, because the reported free space may be wrong. */
const retryMs = 60_000;

interface ActiveSnapshot {
  readonly info: NewSnapshot;
  readonly writer: SnapshotWriter;
  readonly keys: number;
  readonly since: number;
  pinned: boolean;
  /** The bytes that the snapshot must still write to keep up with new entries (see `bytesPerEntryByte`). */
  behindBytes: number;
}

export class SnapshotTaking {
  readonly #replica: SnapshotTakingDependencies;
  readonly #retainAfterIndex: () => number;
  /** The last log index when the node started. */
  readonly #replayEndIndex: number;
  /** Bytes of entries that the store received since the last `tick`. */
  #bytesSinceCheck = 0;
  #activeSnapshot: ActiveSnapshot | undefined;
  /** When the current snapshot last made progress. */
  lastProgressAt = 0;
  /** The last state that was pinned for a backup. */
  backupPin: PinnedState | undefined;
  /** While true, no snapshot begins. */
  #suspended = false;
  /** The number of consecutive snapshots that ran out of space, and the time and `#freeShare` of the last failure. */
  #failures = 0;
  #failedAt = 0;
  #freeShareAtFailure = 0;
  #pauseMs = pauseMs;

  /** `retainAfterIndex`: the log must keep all entries after this index. */
  constructor(replica: SnapshotTakingDependencies, retainAfterIndex: () => number) {
    this.#replica = replica;
    this.#retainAfterIndex = retainAfterIndex;
    this.#replayEndIndex = replica.log.lastIndex();
  }

  get isInProgress(): boolean {
    return this.#activeSnapshot !== undefined;
  }

  /** Whether the store keeps old versions for a snapshot in progress, or for a backup. */
  get pinned(): boolean {
    return Boolean(this.#activeSnapshot?.pinned || this.backupPin?.isOpen);
  }

  /**
   * Pins the state for a backup, unless the store's only snapshot slot is in use. The store must not be applying an
   * entry.
   */
  pin(): PinnedState | undefined {
    this.backupPin?.closeIfStalled();
    if (this.pinned || this.#suspended) return undefined;
    this.backupPin = new PinnedState(this.#replica);
    return this.backupPin;
  }

  /** Called when `bytes` of entries are staged in the store. */
  onStaged(bytes: number): void {
    this.#bytesSinceCheck += bytes;
    if (this.#activeSnapshot) this.#activeSnapshot.behindBytes += bytesPerEntryByte * bytes;
  }

  /** Whether enough entries have been applied since the last `tick` to check again if a snapshot is due. */
  get hasGrown(): boolean {
    const { log, options } = this.#replica;
    const logBytes = Math.min(options.snapshotLogBytes, log.freeSpace.logBytes);
    return this.#bytesSinceCheck >= Math.min(checkIntervalBytes, checkIntervalShare * logBytes);
  }

  /** The log size since the newest snapshot that triggers the next snapshot. */
  get #maxLogBytes(): number {
    const { log, options } = this.#replica;
    const [snapshotBytes, diskBytes] = [log.snapshot?.size ?? 0, log.freeSpace.logBytes];
    // Assume no spare space on a disk of unknown size. With `--ephemeral`, the disk is the node's memory.
    const spareBytes = Number.isFinite(diskBytes)
      ? Math.min(maxLogRatio * snapshotBytes, spareDiskShare * diskBytes, maxSpareBytes)
      : 0;
    return Math.min(Math.max(options.snapshotLogBytes, minLogRatio * snapshotBytes, spareBytes), diskBytes);
  }

  /** Takes a snapshot if the log has grown enough. The store must not be partway through applying an entry. */
  tick(): void {
    this.#bytesSinceCheck = 0;
    if (this.#suspended) return;
    const { log, store } = this.#replica;
    // Keeps space on the disk for one snapshot, whose size is at most the logical bytes of all records.
    log.reserve(store.stats().logicalBytes);
    this.#compact();
    // A new leader may have truncated the log.
    const hasReplayed = store.applied >= Math.min(this.#replayEndIndex, log.lastIndex());
    const isDue = (hasReplayed && log.logBytes > this.#maxLogBytes) || log.freeSpace.pressed;
    if (isDue && store.applied > (log.snapshot?.index ?? 0)) this.take();
  }

  /**
   * Takes a snapshot of the applied state, unless one is in progress. It may repeat the index of the last snapshot. The
   * store must not be partway through applying an entry.
   */
  take(): void {
    const { log, store, env, roster } = this.#replica;
    const now = env.clock.monotonic();
    if (this.#activeSnapshot || this.#suspended || !this.#mayFit(now)) return;
    if (store.applied < Math.max(1, log.snapshot?.index ?? 0)) return;
    // Let a backup keep its pin, unless the log urgently needs a snapshot and that snapshot is sure to fit.
    this.backupPin?.closeIfStalled();
    if (this.pinned && !(log.freeSpace.pressed && this.#freeShare >= 1)) return;
    this.backupPin?.close('it needs a snapshot to free disk space');
    assert(!this.#replica.applier.isBusy, 'snapshots: a snapshot begins inside an entry or a chain');
    const state = store.snapshotBegin();
    const { identity } = log.dataDir;
    const contents = { state, members: roster.applied, version: versionIn(store) };
    const { applied: index, logTimeMs: logTime, stateHash } = state;
    const meta = encodeSnapshotMeta(contents, identity, env.random.bytes(NONCE_BYTES));
    const info = { index, term: log.term(index), logTime, stateHash, meta };
    try {
      const writer = log.beginSnapshot(info);
      this.#activeSnapshot = { info, writer, keys: state.keys, since: now, pinned: true, behindBytes: 0 };
    } catch (error) {
      store.snapshotEnd();
      this.#onError(error);
      return;
    }
    this.#scheduleStep(this.#activeSnapshot);
  }

  /** The free space on the disk, as a share of the logical bytes. */
  get #freeShare(): number {
    const { env, options, store } = this.#replica;
    return env.disk.free(options.dataDir) / Math.max(1, store.stats().logicalBytes);
  }

  /** Whether a snapshot is worth trying: it might fit on the disk, and any backoff after a failure has passed. */
  #mayFit(now: number): boolean {
    const share = this.#freeShare;
    if (share < minShare) return false;
    if (this.#failures === 0) return true;
    // Another program may have filled the disk for a moment, so a single failure says little.
    const hasMoreSpace = share > this.#freeShareAtFailure * retryGrowthFactor || (this.#failures === 1 && share >= 1);
    return now - this.#failedAt >= (hasMoreSpace ? this.#pauseMs : retryMs);
  }

  /** Abandons the snapshot in progress, and begins none until `resume`. */
  suspend(): void {
    this.#suspended = true;
    this.backupPin?.close();
    const activeSnapshot = this.#activeSnapshot;
    if (!activeSnapshot) return;
    activeSnapshot.writer.abort();
    this.#clearActive(activeSnapshot);
  }

  resume(): void {
    this.#suspended = false;
  }

  /** Writes the next chunk after pending I/O. */
  #scheduleStep(activeSnapshot: ActiveSnapshot): void {
    this.lastProgressAt = this.#replica.env.clock.monotonic();
    this.#replica.env.timers.defer(() => {
      if (this.#activeSnapshot === activeSnapshot) this.#replica.guard(() => this.#step(activeSnapshot));
    });
  }

  #step(activeSnapshot: ActiveSnapshot): void {
    const chunk = this.#read(activeSnapshot);
    if (chunk === undefined) this.#finish(activeSnapshot);
    else if (chunk.length === 0) this.#scheduleStep(activeSnapshot);
    else
      activeSnapshot.writer.write(chunk, (error) =>
        this.#onWritten(activeSnapshot, error, () => this.#scheduleStep(activeSnapshot)),
      );
  }

  /** Reads the snapshot content for one step. Returns undefined once all records have been read. */
  #read(activeSnapshot: ActiveSnapshot): Uint8Array | undefined {
    const chunks: Uint8Array[] = [];
    let freeBytes = Math.min(minStepBytes + activeSnapshot.behindBytes, maxStepBytes);
    do {
      const chunk = this.#replica.store.snapshotNext(freeBytes);
      if (chunk === undefined) break;
      chunks.push(chunk);
      freeBytes -= chunk.length;
      activeSnapshot.behindBytes = Math.max(activeSnapshot.behindBytes - chunk.length, 0);
    } while (freeBytes > minStepBytes && chunks.length < maxStepChunks);
    return chunks.length > 1 ? Buffer.concat(chunks) : chunks[0];
  }

  #finish(activeSnapshot: ActiveSnapshot): void {
    const { info, writer, keys } = activeSnapshot;
    this.#unpin(activeSnapshot);
    writer.finish({ count: keys, stateHash: info.stateHash }, (error) =>
      this.#onWritten(activeSnapshot, error, () => {
        this.#clearActive(activeSnapshot);
        this.#failures = 0;
        this.#replica.meters.snapshotsTaken++;
        const { log, env, options } = this.#replica;
        const ms = Math.round(env.clock.monotonic() - activeSnapshot.since);
        options.log('info', `took a snapshot of entry ${info.index}: ${log.snapshot?.size} bytes in ${ms} ms`, {
          event: 'snapshot.taken',
          index: info.index,
          bytes: log.snapshot?.size,
          ms,
        });
        this.#compact();
      }),
    );
  }

  /** Called when the writer has finished a step. */
  #onWritten(activeSnapshot: ActiveSnapshot, error: LogError | undefined, next: () => void): void {
    if (this.#activeSnapshot !== activeSnapshot) return;
    this.#replica.guard(() => {
      if (!error) {
        next();
        return;
      }
      this.#clearActive(activeSnapshot);
      this.#onError(error);
    });
  }

  #clearActive(activeSnapshot: ActiveSnapshot): void {
    this.#activeSnapshot = undefined;
    this.#unpin(activeSnapshot);
  }

  #unpin(activeSnapshot: ActiveSnapshot): void {
    if (!activeSnapshot.pinned) return;
    activeSnapshot.pinned = false;
    this.#replica.store.snapshotEnd();
    this.#replica.applier.onMemoryFreed();
  }

  /**
   * Handles a snapshot error. Tolerates a full disk, or a newer snapshot from another member. Other errors stop the
   * node.
   */
  #onError(error: unknown): void {
    if (!(error instanceof LogError)) throw error;
    if (error.code === 'full') {
      this.#failures++;
      this.#failedAt = this.#replica.env.clock.monotonic();
      this.#freeShareAtFailure = this.#freeShare;
      this.#pauseMs = pauseMs * (1 + this.#replica.env.random.float());
      this.#replica.options.log('warn', `no space for a snapshot, will try again when there is: ${error.message}`, {
        event: 'snapshot.no-space',
      });
    } else if (error.code !== 'superseded') throw error;
  }

  /**
   * Drops the entries that the newest snapshot covers, except those not applied yet, and those that a member, a
   * backup or a retry needs.
   */
  #compact(): void {
    const { log, store } = this.#replica;
    // Keep unapplied entries: a received snapshot may be ahead of the store, which then catches up from the log.
    const newestIndex = Math.min(log.snapshot?.index ?? 0, store.applied);
    // When space is short, also drop entries that a lagging member needs; it will get a newer snapshot. Otherwise one
    // stuck member could fill every disk.
    const lacksSpace = log.freeSpace.pressed || !log.hasSpace;
    log.compact(lacksSpace ? newestIndex : Math.min(newestIndex, this.#retainAfterIndex()));
    assert(log.firstIndex() <= store.applied + 1, 'snapshots: the log has dropped entries that are not applied');
  }
}
