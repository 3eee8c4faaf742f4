/**
 * The leader's side of a snapshot transfer, to a member that needs entries that the log no longer has (§7).
 *
 * ## Concept
 *
 * Raft orders a snapshot for a member. The leader offers its newest one, again and again with growing pauses. The
 * member pulls it chunk by chunk, beginning after what it has already. It says when it is done, and the leader tells
 * Raft.
 *
 *     order ─▶ offer … ─▶ want, chunk, want, chunk … ─▶ done ─▶ raft.snapshotSent
 *
 * ## Invariants
 *
 * - Each order gets one answer, or none if this node ceases to lead.
 * - A broken link, or a time without progress, fails the order. Raft then orders again, and the leader does not repeat
 *   what has arrived.
 * - A node whose state is known to be wrong sends no snapshot of it. Orders wait until its state is right again, or
 *   another node leads.
 * - Each transfer reads through one open reader: a newer snapshot replaces the file on disk, but not the content being
 *   sent. The old file keeps its disk space meanwhile. When the log needs that space, it closes the reader. The
 *   transfer then fails, and the member gets the newer snapshot: clients come first.
 */

import { BLOCK_CONTENT } from '../../log/snapshots/snapshot-file.js';
import { LogError, type SnapshotInfo, type SnapshotReader } from '../../log/types.js';
import type { NodeId, SnapshotOrder } from '../../raft/types.js';
import type { SnapshotDone, SnapshotRequest } from '../../transport/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';

export interface SnapshotSendingDependencies
  extends Pick<ReplicaCore, 'now' | 'raft' | 'options' | 'log' | 'store' | 'wake'> {
  readonly consensus: Pick<Consensus, 'sendToPeer' | 'raftForInput'>;
}

/**
 * The content bytes per chunk: one block of the snapshot file, so each block is read, verified and written only once.
 */
export const chunkBytes = BLOCK_CONTENT;
/** The initial and the maximum pause before the leader repeats a snapshot offer. */
const firstPauseMs = 200;
const longestPauseMs = 2_000;
/** A snapshot transfer fails after this long without progress. */
const timeoutMs = 10_000;
/**
 * How long after a transfer the log retains the entries that follow the snapshot, so that the member can catch up. The
 * timer restarts whenever the member makes progress.
 */
const retainLogMs = 10_000;
/** Caps the total log retention for a member that never catches up, at 4 minutes per GiB of its snapshot. */
const catchUpMsPerByte = 240_000 / 1024 ** 3;

/**
 * A member that needs the entries after `index`. The log keeps them up to the time `until`, which is extended whenever
 * the member makes progress, but not beyond `deadline`.
 */
interface CatchingUpMember {
  index: number;
  until: number;
  readonly deadline: number;
}

interface OutgoingTransfer {
  readonly to: NodeId;
  readonly least: number;
  /** True if Raft ordered the transfer and awaits the result; false if the member asked for it. */
  readonly ordered: boolean;
  /** The snapshot being sent. Undefined until there is one that is new enough. */
  openSnapshot: { readonly info: SnapshotInfo; readonly key: number; readonly reader: SnapshotReader } | undefined;
  offerAt: number;
  pauseMs: number;
  /** Time of the last progress, and the offset that the member asked for last. */
  lastProgressAt: number;
  offset: number;
}

interface Owner {
  readonly hasDiverged: boolean;
  readonly isTaking: boolean;
  take(): void;
}

export class SnapshotSending {
  readonly #replica: SnapshotSendingDependencies;
  readonly #snapshots: Owner;
  /** The term in which this node leads; 0: it does not lead. */
  #term = 0;
  readonly #transfers = new Map<NodeId, OutgoingTransfer>();
  /** The snapshot index last logged for each member, so that repeated offers are logged only once. */
  readonly #loggedSnapshotIndexes = new Map<NodeId, number>();
  readonly #catchingUpMembers = new Map<NodeId, CatchingUpMember>();

  constructor(replica: SnapshotSendingDependencies, snapshots: Owner) {
    this.#replica = replica;
    this.#snapshots = snapshots;
  }

  /**
   * The log must keep all entries after this index, for the members that are receiving a snapshot or catching up after
   * one.
   */
  get retainAfterIndex(): number {
    const now = this.#replica.now();
    let oldestIndex = Number.POSITIVE_INFINITY;
    for (const { openSnapshot } of this.#transfers.values())
      oldestIndex = Math.min(oldestIndex, openSnapshot?.info.index ?? oldestIndex);
    for (const { index, until } of this.#catchingUpMembers.values())
      if (now < until) oldestIndex = Math.min(oldestIndex, index);
    return oldestIndex;
  }

  /** Sets the term in which this node leads (0 if it does not), and drops the transfers of earlier terms. */
  setLeaderTerm(term: number): void {
    if (term === this.#term) return;
    this.#term = term;
    this.stop();
  }

  /** Starts a transfer for a diverged member, unless one to that member is already in progress. */
  request(order: SnapshotOrder): void {
    if (this.#term !== 0 && !this.#transfers.has(order.to)) this.order(order, false);
  }

  /** Starts a snapshot transfer to a member, by default on Raft's order. */
  order({ to, least }: SnapshotOrder, ordered = true): void {
    this.#drop(to);
    const now = this.#replica.now();
    const transfer = {
      to,
      least,
      ordered,
      openSnapshot: undefined,
      offerAt: now,
      pauseMs: firstPauseMs,
      lastProgressAt: now,
      offset: -1,
    };
    this.#transfers.set(to, transfer);
    this.#offerOrTimeOut(transfer, now);
  }

  /** Repeats snapshot offers, and fails the transfers that make no progress. */
  tick(now: number): void {
    if (this.#catchingUpMembers.size > 0) this.#trackCatchUp(now);
    if (this.#transfers.size === 0) return;
    for (const transfer of [...this.#transfers.values()]) this.#offerOrTimeOut(transfer, now);
  }

  #trackCatchUp(now: number): void {
    const peers = this.#replica.raft?.peers();
    for (const [to, catchingUpMember] of this.#catchingUpMembers) {
      const match = peers?.find(({ id }) => id === to)?.match ?? 0;
      if (now >= catchingUpMember.until) this.#catchingUpMembers.delete(to);
      else if (match > catchingUpMember.index) {
        catchingUpMember.index = match;
        catchingUpMember.until = Math.min(now + retainLogMs, catchingUpMember.deadline);
      }
    }
  }

  #offerOrTimeOut(transfer: OutgoingTransfer, now: number): void {
    if (!transfer.openSnapshot && this.#snapshots.isTaking) transfer.lastProgressAt = now;
    if (now - transfer.lastProgressAt >= timeoutMs) {
      this.#replica.options.log('warn', `gave up sending node ${transfer.to} a snapshot: no progress`, {
        event: 'snapshot.sending-stalled',
        peer: transfer.to,
      });
      this.#finishTransfer(transfer, false);
      return;
    }
    if (now < transfer.offerAt) return;
    transfer.offerAt = now + transfer.pauseMs;
    transfer.pauseMs = Math.min(2 * transfer.pauseMs, longestPauseMs);
    if (transfer.openSnapshot === undefined && !this.#open(transfer)) return;
    const { info, key } = transfer.openSnapshot!;
    this.#replica.consensus.sendToPeer(transfer.to, { type: 'snapshotOffer', index: info.index, key, info });
  }

  /** Opens the newest snapshot if it is new enough; otherwise takes a newer one first. */
  #open(transfer: OutgoingTransfer): boolean {
    const { log, store, options } = this.#replica;
    if (this.#snapshots.hasDiverged) return false;
    const newestSnapshotIndex = log.snapshot?.index ?? 0;
    if (newestSnapshotIndex < Math.max(1, transfer.least)) {
      this.#snapshots.take();
      return false;
    }
    const reader = this.#readOrFail(transfer, () => log.openSnapshot());
    if (!reader) return false;
    const { info } = reader;
    transfer.openSnapshot = { info, key: store.crc32c(info.meta) >>> 0, reader };
    const level = this.#loggedSnapshotIndexes.get(transfer.to) === info.index ? 'debug' : 'info';
    this.#loggedSnapshotIndexes.set(transfer.to, info.index);
    options.log(level, `node ${transfer.to} gets the snapshot of entry ${info.index}: ${info.size} bytes`, {
      event: 'snapshot.sending',
      peer: transfer.to,
      index: info.index,
      bytes: info.size,
    });
    return true;
  }

  /** Answers a member's request for a chunk. */
  onChunkRequest(message: SnapshotRequest): void {
    const transfer = this.#transferFor(message);
    if (!transfer) return;
    const { offset } = message;
    const { info, key, reader } = transfer.openSnapshot!;
    const { consensus, store } = this.#replica;
    const now = this.#replica.now();
    if (offset >= info.size) {
      // This request is a keep-alive: the member is still verifying data from an earlier transfer.
      transfer.lastProgressAt = now;
      return;
    }
    if (offset !== transfer.offset) {
      transfer.offset = offset;
      transfer.lastProgressAt = now;
      transfer.pauseMs = firstPauseMs;
    }
    // Postpone repeating the offer, since the member has evidently received it.
    transfer.offerAt = now + longestPauseMs;
    const bytes = new Uint8Array(Math.min(chunkBytes, info.size - offset));
    if (this.#readOrFail(transfer, () => reader.read(offset, bytes)) === undefined) return;
    const crc = store.crc32c(bytes) >>> 0;
    consensus.sendToPeer(transfer.to, { type: 'snapshotChunk', index: info.index, key, offset, crc, bytes });
  }

  /** Handles a member's report that it has the snapshot, or cannot take it. */
  done(message: SnapshotDone): void {
    const transfer = this.#transferFor(message);
    if (transfer) this.#finishTransfer(transfer, message.ok);
  }

  /** Fails the transfer to a member whose link broke. */
  onLinkDown(peer: NodeId): void {
    const transfer = this.#transfers.get(peer);
    if (transfer) this.#finishTransfer(transfer, false);
  }

  /** Fails all transfers, because this node's state has diverged. */
  fail(): void {
    for (const transfer of [...this.#transfers.values()]) this.#finishTransfer(transfer, false);
  }

  /** Drops all transfers, without reporting a result to Raft. */
  stop(): void {
    for (const to of [...this.#transfers.keys()]) this.#drop(to);
  }

  #transferFor({ from, index, key }: SnapshotRequest | SnapshotDone): OutgoingTransfer | undefined {
    const transfer = this.#transfers.get(from);
    return transfer?.openSnapshot?.key === key && transfer.openSnapshot.info.index === index ? transfer : undefined;
  }

  #finishTransfer(transfer: OutgoingTransfer, ok: boolean): void {
    const index = transfer.openSnapshot?.info.index ?? 0;
    const until = this.#replica.now() + retainLogMs;
    if (transfer.openSnapshot)
      this.#catchingUpMembers.set(transfer.to, {
        index,
        until,
        deadline: until + catchUpMsPerByte * transfer.openSnapshot.info.size,
      });
    this.#drop(transfer.to);
    if (!transfer.ordered) return;
    this.#replica.consensus.raftForInput()?.snapshotSent(transfer.to, ok, index);
    this.#replica.wake();
  }

  #drop(to: NodeId): void {
    this.#transfers.get(to)?.openSnapshot?.reader.close();
    this.#transfers.delete(to);
  }

  /** Calls `read`, and fails the transfer if the snapshot is unreadable. Takes a new snapshot if it is corrupt. */
  #readOrFail<T>(transfer: OutgoingTransfer, read: () => T): T | undefined {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof LogError) || error.code === 'disk') throw error;
      const { log } = this.#replica.options;
      if (error.code === 'superseded') {
        log(
          'info',
          `node ${transfer.to} gets a newer snapshot, because the disk has no space for the old one any more`,
          { event: 'snapshot.sending-restarted', peer: transfer.to },
        );
        this.#finishTransfer(transfer, false);
        return undefined;
      }
      log('warn', `takes another snapshot, because the newest one is corrupt: ${error.message}`, {
        event: 'snapshot.corrupt',
      });
      this.#finishTransfer(transfer, false);
      this.#snapshots.take();
      return undefined;
    }
  }
}
