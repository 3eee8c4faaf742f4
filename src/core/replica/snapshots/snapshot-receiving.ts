/**
 * A follower's side of a snapshot transfer: it pulls the snapshot that the leader offers, and installs it.
 *
 * ## Concept
 *
 * The follower asks for a few chunks ahead (a window), writes them block by block, and asks again when nothing comes.
 * What it has written is durable: after a broken link, a new leader or a restart it continues from there, if it is
 * offered the same snapshot. When the snapshot is complete, the follower *installs* it: in one durable step it replaces
 * the log up to the snapshot's last entry.
 *
 *     offer ─▶ want … ─▶ chunk, write, want … ─▶ install ─▶ done
 *
 * ## Invariants
 *
 * - Only offers of the leader count, and only for a snapshot with more entries than are known to be committed here.
 * - While the follower installs a snapshot, nothing may append to the log: the node holds back what could make Raft do
 *   so.
 * - The follower answers `snapshotDone` when the snapshot is durable, or not needed, or impossible to take.
 */

import { LogError, type SnapshotInfo, type SnapshotReceiver } from '../../log/types.js';
import type { NodeId } from '../../raft/types.js';
import type { SnapshotChunk, SnapshotOffer } from '../../transport/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import { decodeSnapshotMeta, type SnapshotContents } from './snapshot-meta.js';
import { chunkBytes } from './snapshot-sending.js';

export interface SnapshotReceivingDependencies
  extends Pick<ReplicaCore, 'store' | 'now' | 'options' | 'log' | 'guard' | 'settle'> {
  readonly consensus: Pick<Consensus, 'raft' | 'sendToPeer'>;
}

/**
 * Beyond what it has written to disk, the follower requests as many chunks as have arrived in the last `windowMs`,
 * within these bounds. That fills a distant link, and builds no long queue on a slow one.
 */
const minWindowChunks = 4;
const maxWindowChunks = 32;
const windowMs = 500;
/** The initial and the maximum pause before the follower repeats a chunk request. */
const firstPauseMs = 500;
const longestPauseMs = 4_000;
/** After this time without a chunk the follower stops, until the leader offers the snapshot again. */
const timeoutMs = 10_000;
/** A snapshot that keeps failing causes a warning this often, so that the latest one has the present free space. */
const warningIntervalMs = 60_000;

/** The callbacks for installing a snapshot in place of the log. */
interface Owner {
  readonly hasDiverged: boolean;
  readonly isBeingLoaded: boolean;
  onInstallStart(): void;
  installed(info: SnapshotInfo, contents: SnapshotContents): void;
  onInstallFailed(): void;
}

class IncomingSnapshot {
  readonly from: NodeId;
  readonly info: SnapshotInfo;
  readonly key: number;
  readonly contents: SnapshotContents;
  term: number;
  /** Writes the snapshot to disk. Undefined until the log has verified any part left by an earlier transfer. */
  receiver: SnapshotReceiver | undefined;
  /** Offsets up to which the follower has asked for content, has received it, and has written it. */
  requestedBytes = 0;
  receivedBytes = 0;
  writtenBytes = 0;
  readonly queue: Uint8Array[] = [];
  /** When the latest `maxWindowChunks` chunks arrived. */
  readonly arrivalTimes: number[] = [];
  writing = false;
  lastMessageAt: number;
  askAgainAt: number;
  pauseMs = firstPauseMs;

  constructor({ from, term, key, info }: SnapshotOffer, contents: SnapshotContents, now: number) {
    this.from = from;
    this.info = info;
    this.key = key;
    this.contents = contents;
    this.term = term;
    this.lastMessageAt = now;
    this.askAgainAt = now + firstPauseMs;
  }
}

export class SnapshotReceiving {
  readonly #replica: SnapshotReceivingDependencies;
  readonly #owner: Owner;
  #incoming: IncomingSnapshot | undefined;
  /** A snapshot is replacing the log. */
  installing = false;
  /** The key of the last snapshot that this node rejected, so that repeated offers of it do not fill the log. */
  #lastFailedKey: number | undefined;
  #warnedAt = 0;

  constructor(replica: SnapshotReceivingDependencies, owner: Owner) {
    this.#replica = replica;
    this.#owner = owner;
  }

  #followsLeader(from: NodeId, term: number): boolean {
    const { raft } = this.#replica.consensus;
    return raft !== undefined && raft.leader === from && raft.term === term && raft.role !== 'leader';
  }

  /** Only a snapshot beyond this index is useful. A diverged node also accepts a snapshot at its applied index. */
  get #coveredIndex(): number {
    const { consensus, store } = this.#replica;
    return this.#owner.hasDiverged ? store.applied - 1 : (consensus.raft?.commit ?? 0);
  }

  offer(message: SnapshotOffer): void {
    const { from, term, key, info } = message;
    if (this.installing || this.#owner.isBeingLoaded || !this.#followsLeader(from, term)) return;
    if (info.index <= this.#coveredIndex) {
      this.#sendDone(message, true);
      return;
    }
    const now = this.#replica.now();
    const incoming = this.#incoming;
    if (incoming?.from === from && incoming.key === key && incoming.info.index === info.index) {
      incoming.term = term;
      incoming.lastMessageAt = now;
      if (incoming.receiver) this.#askAgain(incoming, now);
      // Send an empty request as a keep-alive, because verifying a large partial snapshot takes minutes.
      else
        this.#replica.consensus.sendToPeer(from, {
          type: 'snapshotRequest',
          index: info.index,
          key,
          offset: info.size,
        });
      return;
    }
    this.stop();
    const contents = decodeSnapshotMeta(info);
    if (!contents) {
      this.#replica.options.log('warn', `node ${from} offers a snapshot of entry ${info.index} with invalid metadata`, {
        event: 'snapshot.invalid-offer',
        peer: from,
        index: info.index,
      });
      this.#sendDone(message, false);
      return;
    }
    this.#begin(message, contents, now);
  }

  #begin(offer: SnapshotOffer, contents: SnapshotContents, now: number): void {
    const incoming = new IncomingSnapshot(offer, contents, now);
    this.#incoming = incoming;
    const { log, guard } = this.#replica;
    log.receiveSnapshot(offer.info).then(
      (receiver) => {
        if (this.#incoming === incoming) guard(() => this.#open(incoming, receiver));
      },
      (error: unknown) => {
        if (this.#incoming === incoming) guard(() => this.#onError(incoming, error));
      },
    );
  }

  #open(incoming: IncomingSnapshot, receiver: SnapshotReceiver): void {
    const { verified } = receiver;
    incoming.receiver = receiver;
    incoming.requestedBytes = verified;
    incoming.receivedBytes = verified;
    incoming.writtenBytes = verified;
    const { info, from } = incoming;
    const actionText = verified > 0 ? `resumes at byte ${verified} of` : 'gets';
    const level = incoming.key === this.#lastFailedKey ? 'debug' : 'info';
    this.#replica.options.log(
      level,
      `${actionText} the snapshot of entry ${info.index} from node ${from}: ${info.size} bytes`,
      { event: 'snapshot.receiving', peer: from, index: info.index, bytes: info.size },
    );
    this.#advanceTransfer(incoming);
  }

  chunk({ from, index, key, offset, bytes }: SnapshotChunk): void {
    const incoming = this.#incoming;
    if (incoming?.from !== from || incoming.key !== key || incoming.info.index !== index) return;
    if (!incoming.receiver || this.installing) return;
    const now = this.#replica.now();
    // The next chunk may be behind duplicates, and asking again would only add more.
    if (offset < incoming.receivedBytes) incoming.askAgainAt = now + incoming.pauseMs;
    // Ignore an out-of-order chunk: it is a duplicate, or an earlier chunk was lost.
    if (offset !== incoming.receivedBytes || offset + bytes.length > incoming.info.size) return;
    if (incoming.arrivalTimes.push(now) > maxWindowChunks) incoming.arrivalTimes.shift();
    incoming.receivedBytes += bytes.length;
    incoming.lastMessageAt = now;
    incoming.pauseMs = firstPauseMs;
    incoming.askAgainAt = now + firstPauseMs;
    incoming.queue.push(bytes);
    this.#advanceTransfer(incoming);
  }

  /** Writes received chunks, asks for more, and installs the snapshot once it is complete. */
  #advanceTransfer(incoming: IncomingSnapshot): void {
    const { receiver, info } = incoming;
    this.#requestChunks(incoming);
    if (incoming.writing) return;
    const bytes = incoming.queue.shift();
    if (bytes === undefined) {
      if (incoming.writtenBytes === info.size) this.#install(incoming);
      return;
    }
    incoming.writing = true;
    receiver!.write(bytes, (error) => {
      if (this.#incoming !== incoming) return;
      this.#replica.guard(() => {
        incoming.writing = false;
        if (error) {
          this.#onError(incoming, error);
          return;
        }
        incoming.writtenBytes += bytes.length;
        this.#advanceTransfer(incoming);
      });
    });
  }

  #requestChunks(incoming: IncomingSnapshot): void {
    const { from, info, key } = incoming;
    const since = this.#replica.now() - windowMs;
    const windowBytes = chunkBytes * Math.max(minWindowChunks, incoming.arrivalTimes.filter((at) => at > since).length);
    const end = Math.min(info.size, incoming.writtenBytes + windowBytes);
    for (; incoming.requestedBytes < end; incoming.requestedBytes += chunkBytes)
      this.#replica.consensus.sendToPeer(from, {
        type: 'snapshotRequest',
        index: info.index,
        key,
        offset: incoming.requestedBytes,
      });
  }

  #askAgain(incoming: IncomingSnapshot, now: number): void {
    incoming.requestedBytes = incoming.receivedBytes;
    incoming.askAgainAt = now + incoming.pauseMs;
    incoming.pauseMs = Math.min(2 * incoming.pauseMs, longestPauseMs);
    this.#requestChunks(incoming);
  }

  /** Requests missing chunks again, and stops the transfer after `timeoutMs` without a message. */
  tick(now: number): void {
    const incoming = this.#incoming;
    if (!incoming?.receiver || this.installing || incoming.writing) return;
    if (now - incoming.lastMessageAt >= timeoutMs) this.stop();
    else if (now >= incoming.askAgainAt) this.#askAgain(incoming, now);
  }

  /** Called when the leader changes. Stops a transfer from any other node. */
  onLeaderChanged(leader: NodeId): void {
    if (this.#incoming && this.#incoming.from !== leader) this.stop();
  }

  /** Stops receiving; what has arrived stays on the disk. An installation that has begun completes. */
  stop(): void {
    if (this.installing) return;
    this.#incoming?.receiver?.close();
    this.#incoming = undefined;
  }

  #install(incoming: IncomingSnapshot): void {
    const { from, term, info, contents, receiver } = incoming;
    this.#replica.settle();
    if (this.#incoming !== incoming) return;
    if (!this.#followsLeader(from, term) || info.index <= this.#coveredIndex) {
      if (info.index <= this.#coveredIndex) this.#sendDone(incoming, true);
      this.stop();
      return;
    }
    this.installing = true;
    this.#owner.onInstallStart();
    receiver!.install((error) => {
      this.installing = false;
      this.#replica.guard(() => {
        if (error) {
          this.#owner.onInstallFailed();
          this.#onError(incoming, error);
          return;
        }
        this.#incoming = undefined;
        this.#owner.installed(info, contents);
        this.#sendDone(incoming, true);
      });
    });
  }

  /**
   * Handles a failed transfer. After a full disk or a superseded snapshot, the leader retries. After a disk failure,
   * the log stops the node.
   */
  #onError(incoming: IncomingSnapshot, error: unknown): void {
    if (!(error instanceof LogError)) throw error;
    this.#incoming = undefined;
    incoming.receiver?.close();
    if (error.code === 'disk') return;
    const now = this.#replica.now();
    const level = incoming.key === this.#lastFailedKey && now - this.#warnedAt < warningIntervalMs ? 'debug' : 'warn';
    if (level === 'warn') this.#warnedAt = now;
    this.#lastFailedKey = incoming.key;
    this.#replica.options.log(level, `cannot take the snapshot of entry ${incoming.info.index}: ${error.message}`, {
      event: 'snapshot.receiving-failed',
      index: incoming.info.index,
    });
    this.#sendDone(incoming, false);
  }

  #sendDone({ from, info, key }: Pick<IncomingSnapshot, 'from' | 'info' | 'key'>, ok: boolean): void {
    this.#replica.consensus.sendToPeer(from, { type: 'snapshotDone', index: info.index, key, ok });
  }
}
