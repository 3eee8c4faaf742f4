/**
 * Coordinates snapshots. A node takes its own, sends them to members that need one, receives them from the
 * leader, and loads them into its store while everything else continues.
 *
 *     snapshot-taking.ts     takes the node's own snapshots, so that its log stays short
 *     snapshot-sending.ts    as the leader: sends one to a member that needs entries that the log no longer has
 *     snapshot-receiving.ts  as a follower: receives one, until it has replaced the log on disk
 *     restore.ts             loads one from the disk into the store; first-load.ts does that at the start
 *
 * A follower that gets a snapshot goes through three steps. After a crash at any point, the disk has either the old log
 * or the new snapshot.
 *
 * - *Receive*: nothing else changes. The node serves reads from its old state.
 * - *Install*: the snapshot replaces the log, durably. Meanwhile Raft must not append, so `shouldDrop` discards
 *   appends, and votes that could make the node a leader. Raft's clock goes on, so that the node does not keep
 *   following a leader that is gone. Then Raft learns of the snapshot, and continues after its last entry.
 * - *Load*: the store finishes the entries that it has, is emptied, and is filled in slices. Until then the node
 *   applies, parses and reads nothing (`loading`). Clients wait, while the node still ticks, persists, acknowledges and
 *   votes.
 *
 * The node skips the load if its log still has all entries between the last applied one and the snapshot.
 *
 * A node whose state turns out to be wrong (rebuild.ts) is `loading` from that moment. It then accepts the next
 * snapshot that covers what it has applied.
 */

import { assert } from '../../../shared/base/assert.js';
import type { SnapshotInfo } from '../../log/types.js';
import type { Raft } from '../../raft/raft.js';
import type { NodeId, Message as RaftMessage, Ready } from '../../raft/types.js';
import type { RebuildRequest, SnapshotMessage } from '../../transport/types.js';
import type { Application } from '../application.js';
import type { Applier } from '../applier.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import type { Roster } from '../membership/roster.js';
import type { Meters } from '../metrics/meters.js';
import { Backlog, type BacklogDependencies } from './backlog.js';
import type { PinnedState } from './pinned-state.js';
import { Rebuild, type RebuildDependencies } from './rebuild.js';
import { Restore } from './restore.js';
import type { SnapshotContents } from './snapshot-meta.js';
import { SnapshotReceiving, type SnapshotReceivingDependencies } from './snapshot-receiving.js';
import { SnapshotSending, type SnapshotSendingDependencies } from './snapshot-sending.js';
import { SnapshotTaking, type SnapshotTakingDependencies } from './snapshot-taking.js';

interface OwnDependencies
  extends Pick<ReplicaCore, 'now' | 'wake' | 'store' | 'log' | 'options' | 'settle' | 'env' | 'guard'> {
  readonly application: Pick<Application, 'connections' | 'retainAfterIndex'>;
  readonly applier: Pick<Applier, 'isBusy' | 'stagedIndex' | 'loaded'>;
  readonly backups: { readonly retainAfterIndex: number };
  readonly consensus: Pick<Consensus, 'sendToPeer' | 'raftForInput'>;
  readonly meters: Pick<Meters, 'snapshotsInstalled'>;
  readonly roster: Pick<Roster, 'installed'>;
}

type Dependencies = OwnDependencies &
  SnapshotTakingDependencies &
  SnapshotSendingDependencies &
  SnapshotReceivingDependencies &
  RebuildDependencies &
  BacklogDependencies;

export class Snapshots {
  readonly #replica: Dependencies;
  readonly #taking: SnapshotTaking;
  readonly #sending: SnapshotSending;
  readonly #receiving: SnapshotReceiving;
  readonly #rebuild: Rebuild;
  /** True from when a received snapshot is installed on disk until the store has loaded it. */
  isBeingLoaded = false;
  /** Bytes of all entries that the store has received since the node started. */
  stagedBytes = 0;
  #restore: Restore | undefined;
  #backlog: Backlog;

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.#taking = new SnapshotTaking(replica, () =>
      Math.min(this.#sending.retainAfterIndex, replica.backups.retainAfterIndex, replica.application.retainAfterIndex),
    );
    this.#sending = new SnapshotSending(replica, this);
    this.#receiving = new SnapshotReceiving(replica, this);
    this.#rebuild = new Rebuild(replica);
    this.#backlog = new Backlog(replica);
  }

  /** Called when Raft starts. Resumes an interrupted rebuild. */
  begin(): void {
    if (this.#rebuild.resume(this.#replica.now())) this.#stopServing();
  }

  /** Starts a rebuild, because this node's state differs from that of the `majority`. */
  diverged(index: number, majority: readonly NodeId[]): void {
    if (this.isBeingLoaded && !this.hasDiverged) return;
    if (this.#rebuild.begin(index, majority, this.#replica.now())) this.#stopServing();
  }

  /** This node's state is known to be wrong. */
  get hasDiverged(): boolean {
    return this.#rebuild.inProgress;
  }

  #stopServing(): void {
    this.#taking.suspend();
    this.#sending.fail();
    this.#replica.application.connections.hold(true);
    this.#replica.wake();
  }

  /** Handles a diverged member's request for a state hash or a snapshot. Ignored if this node has diverged too. */
  onRebuildRequest({ from, least }: RebuildRequest): void {
    if (this.loading) return;
    if (least > 0) {
      this.#sending.request({ to: from, least });
      return;
    }
    const { index, stateHash: hash } = this.#replica.store.stats().checkpoint;
    if (index > 0) this.#replica.consensus.sendToPeer(from, { type: 'state', index, hash });
  }

  /** Takes a snapshot now, unless the store is partway through applying an entry. */
  take(): void {
    if (!this.#replica.applier.isBusy) this.#taking.take();
  }

  get isTaking(): boolean {
    return this.#taking.isInProgress;
  }

  /** For how long the snapshot in progress has waited for the disk; 0 if there is none. */
  get stalledMs(): number {
    return this.isTaking ? this.#replica.now() - this.#taking.lastProgressAt : 0;
  }

  /** Pins the state for a backup; undefined if that is not possible now. */
  pin(): PinnedState | undefined {
    return this.#replica.applier.isBusy ? undefined : this.#taking.pin();
  }

  /** Closes a backup that pins memory needed by an entry. Entries may wait for the disk, but never for a client. */
  releaseBackupMemory(): void {
    this.#taking.backupPin?.close('its disk is full, and writes need the memory that the backup holds');
  }

  /** True while the store keeps old record versions for a snapshot or a backup. */
  get pinned(): boolean {
    return this.#taking.pinned;
  }

  /** While true, the node must not apply new entries, parse commands or read. */
  get loading(): boolean {
    return this.isBeingLoaded || this.#rebuild.inProgress;
  }

  /** Whether to drop a message that could make Raft append during a snapshot install. The sender retries if needed. */
  shouldDrop({ type }: RaftMessage): boolean {
    return this.#receiving.installing && (type === 'append' || type === 'voteResponse' || type === 'timeoutNow');
  }

  /**
   * Takes a snapshot of this node's state if one is due, and the store is not partway through applying an entry. To be
   * called every second, and after enough applied entries.
   */
  maintain(): void {
    const { applier, log, store } = this.#replica;
    if (this.loading || applier.isBusy) return;
    log.noteApplied(store.applied);
    this.#taking.tick();
  }

  /** Called when `bytes` of entries are staged in the store. */
  onStaged(bytes: number): void {
    this.stagedBytes += bytes;
    this.#taking.onStaged(bytes);
  }

  /** Called after entries are applied. Returns true if the store has grown enough to recheck its memory use. */
  applied(): boolean {
    const { hasGrown } = this.#taking;
    if (hasGrown) this.maintain();
    return hasGrown;
  }

  receive(message: SnapshotMessage): void {
    if (message.type === 'snapshotOffer') this.#receiving.offer(message);
    else if (message.type === 'snapshotChunk') this.#receiving.chunk(message);
    else if (message.type === 'snapshotRequest') this.#sending.onChunkRequest(message);
    else this.#sending.done(message);
  }

  tick(now: number): void {
    this.#sending.tick(now);
    this.#receiving.tick(now);
    this.#backlog.tick(now, this.#restore);
    this.#continueRebuild(now);
  }

  /** Advances a rebuild, unless the evidence is saved and a replacement snapshot is already being loaded. */
  #continueRebuild(now: number): void {
    if (!this.isBeingLoaded || this.#rebuild.isEvidencePending) this.#rebuild.proceed(now);
  }

  /** Handles the snapshot orders and leader changes in Raft's output. */
  handleReady(raft: Raft, { changed, snapshots }: Ready): void {
    if (changed) {
      this.#sending.setLeaderTerm(raft.role === 'leader' ? raft.term : 0);
      this.#receiving.onLeaderChanged(raft.leader);
    }
    for (let i = 0; i < snapshots.length; i++) this.#sending.order(snapshots[i]!);
  }

  /** Called when the link to a member breaks. */
  onLinkDown(peer: NodeId): void {
    this.#sending.onLinkDown(peer);
  }

  /** Abandons all snapshot work, because the node is stopping. */
  stop(): void {
    this.#taking.suspend();
    this.#sending.stop();
    this.#receiving.stop();
    this.#rebuild.stop();
    this.#restore?.close();
    this.#restore = undefined;
  }

  /** Called before a snapshot replaces the log. Until that succeeds or fails, Raft must not append. */
  onInstallStart(): void {
    this.#taking.suspend();
  }

  onInstallFailed(): void {
    if (!this.#rebuild.inProgress) this.#taking.resume();
  }

  /** Called once the snapshot is durable. Raft continues after it at once; the store loads it when it can. */
  installed(info: SnapshotInfo, { members }: SnapshotContents): void {
    assert(this.#restore === undefined, 'snapshots: a snapshot was installed while another one loads');
    const { index, term } = info;
    const { options, log, roster, consensus, applier, application } = this.#replica;
    options.observer?.installed(index, term);
    this.#replica.meters.snapshotsInstalled++;
    consensus.raftForInput()?.installed(index, term, roster.installed(index, members));
    this.isBeingLoaded = this.#rebuild.inProgress || log.firstIndex() > applier.stagedIndex + 1;
    options.log('info', `has the snapshot of entry ${index} in place of its log`, {
      event: 'snapshot.installed',
      index,
    });
    if (this.isBeingLoaded) application.connections.hold(true);
    else this.#taking.resume();
    // Update the roster now, or it would report its old members as those of the new snapshot.
    this.#replica.settle();
    this.#replica.wake();
  }

  /**
   * In each loop iteration: begins to load the installed snapshot once the store has finished its entries. A wrong
   * state is first saved as evidence.
   */
  proceed(now: number): void {
    this.#continueRebuild(now);
    if (!this.isBeingLoaded || this.#rebuild.isEvidencePending || this.#restore || this.#replica.applier.isBusy) return;
    const { store, log, applier } = this.#replica;
    this.#restore = new Restore(store, log.openSnapshot()!);
    // A diverged node may have finished some entries since it accepted the snapshot. It applies them again.
    const isOlder = this.#restore.index < applier.stagedIndex;
    assert(!isOlder || this.hasDiverged, 'snapshots: a snapshot is older than the state that it replaces');
    this.#scheduleLoadStep(this.#restore);
  }

  #scheduleLoadStep(restore: Restore): void {
    this.#replica.env.timers.defer(() => {
      if (this.#restore === restore) this.#replica.guard(() => this.#step(restore));
    });
  }

  #step(restore: Restore): void {
    assert(this.loading && !this.#replica.applier.isBusy, 'snapshots: the store is in use while it loads');
    if (!restore.step()) {
      this.#scheduleLoadStep(restore);
      return;
    }
    this.#restore = undefined;
    this.isBeingLoaded = false;
    this.#backlog = new Backlog(this.#replica);
    this.#rebuild.finish();
    this.#taking.resume();
    const { options, applier, application, wake } = this.#replica;
    options.log('info', `loaded the snapshot of entry ${restore.index}`, {
      event: 'snapshot.loaded',
      index: restore.index,
    });
    applier.loaded(restore.index);
    application.connections.hold(false);
    wake();
  }
}
