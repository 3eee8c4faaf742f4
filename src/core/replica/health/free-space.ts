/**
 * Full disks: the cluster accepts clients' writes only while a majority has space for them.
 *
 *     member  tells the leader how large an entry its own disk has space for
 *     leader  tells all members how large an entry a majority has space for, and accepts no larger one with commands
 *     all     refuse their clients' writes meanwhile: ERR disk-full
 *
 * Commands that only delete are accepted for longer than commands that store data. Otherwise a cluster whose data has
 * outgrown its disks could never recover.
 *
 * A member with a full disk continues as long as it can store what the leader sends. After that it is *cut off*: it
 * receives nothing new until it has free space. So it immediately refuses writes, and reads that need entries that it
 * lacks, instead of letting each wait for its timeout. To clients it looks like a node without a leader.
 *
 * Nodes send both reports when they change, when a link comes up, and every second while there is less free space than
 * the largest entry takes, because a message may be lost. A member also reports to each new leader, which answers with
 * its own report.
 *
 * ## Invariants
 *
 * - Entries without commands are always accepted. The log reserves some space for them, so that a leader can still
 *   commit, and reads continue.
 * - Safety does not depend on these checks: an entry that gets past them waits in the log, unacknowledged, until there
 *   is free space.
 */

import type { LogEvent } from '../../../shared/env/log-event.js';
import type { LogLevel } from '../../config/options.js';
import { memberIds } from '../../raft/membership.js';
import type { NodeId } from '../../raft/types.js';
import { onlyDeletes } from '../../store/entry-operations.js';
import { hasCommands } from '../../store/store.js';
import type { EntrySpace, SpaceNotice } from '../../transport/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import type { Outbox, SpaceRefusal } from '../outbox.js';

interface Dependencies extends Pick<ReplicaCore, 'id' | 'log' | 'store' | 'options' | 'wake'> {
  readonly capacity: { readonly ownCapacityBytes: number; readonly arenaLimit: number };
  readonly consensus: Pick<Consensus, 'leader' | 'raft' | 'membership' | 'raftForInput' | 'sendToPeer'>;
  readonly outbox: Pick<Outbox, 'since'>;
  readonly reads: { readonly behindSince: number | undefined };
}

/** Size of the largest chain, which counts as one entry here. */
const maxChainBytes = 1024 ** 3;
const unlimitedSpace: EntrySpace = { entryBytes: maxChainBytes, deletionBytes: maxChainBytes };

/** A leader hands over to a member with free space after its own disk has been full for this long. */
const handOverAfterMs = 1_000;
/** If the leader has already handed over within this time, it first frees space by aborting old snapshot transfers. */
const handOverAgainMs = 600_000;
/** A member without free space is cut off after waiting this long for entries that the others have committed. */
const cutOffAfterMs = 2_000;

export class ClusterSpace {
  readonly #replica: Dependencies;
  /** The free space that each member has reported. A member without a report counts as having unlimited space. */
  readonly #reports = new Map<NodeId, EntrySpace>();
  /** Members without a link. */
  readonly #downPeers = new Set<NodeId>();
  #leader: NodeId = 0;
  /** What a majority has space for, according to the leader. */
  #leaderReport = unlimitedSpace;
  /** The entry sizes that this node currently accepts: those that a majority has space for. */
  #acceptedSizes = unlimitedSpace;
  /** This node will not apply anything new until its disk has free space. */
  isCutOff = false;
  /** The last applied index that `#checkCutOff` saw, and when it last advanced. */
  #lastAppliedIndex = 0;
  #lastProgressAt = 0;
  #ownDiskFullSince: number | undefined;
  #handedOverAt = Number.NEGATIVE_INFINITY;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** Whether this node accepts the entry. */
  accepts(record: Uint8Array): boolean {
    if (!hasCommands(record)) return true;
    if (this.isCutOff) return false;
    const { entryBytes, deletionBytes } = this.#acceptedSizes;
    return record.length <= entryBytes || (record.length <= deletionBytes && onlyDeletes(record));
  }

  /** How large an entry a majority has space for. */
  get accepted(): EntrySpace {
    return this.#acceptedSizes;
  }

  /** What this node refuses: `all` writes, or `data`, which means all except deletions. */
  get refuses(): 'all' | 'data' | undefined {
    if (this.isCutOff) return 'all';
    if (this.#acceptedSizes.entryBytes > 0) return undefined;
    return this.#acceptedSizes.deletionBytes > 0 ? 'data' : 'all';
  }

  /** The reason for a refused write. Clients leave a node that is cut off, as they leave one without a leader. */
  get refusal(): SpaceRefusal {
    return this.isCutOff ? 'no-leader' : 'disk-full';
  }

  /** Sends this node's report to the leader, if another node leads. */
  reportToLeader(): void {
    if (this.#leader !== this.#replica.id) this.#sendReport(this.#leader);
  }

  get #hasOwnSpace(): boolean {
    return this.#replica.log.freeSpace.entryBytes > 0;
  }

  /** Called when the free space on this node's disk changes. */
  onLocalSpaceChanged(): void {
    this.reportToLeader();
    this.#update();
    if (this.#hasOwnSpace) this.#endCutOff('its own disk has free space again: it catches up');
  }

  /** Called when the leader, the term or the membership may have changed. */
  roleChanged(): void {
    const { leader } = this.#replica.consensus;
    if (leader !== this.#leader) {
      this.#leader = leader;
      this.#leaderReport = unlimitedSpace;
      this.#ownDiskFullSince = undefined;
      if (leader === this.#replica.id) this.#endCutOff('this node leads now, and accepts writes');
      this.reportToLeader();
    }
    this.#update();
  }

  onLinkChanged(peer: NodeId, up: boolean): void {
    if (up) this.#downPeers.delete(peer);
    else this.#downPeers.add(peer);
    this.#update();
    if (up) this.#sendReport(peer);
  }

  /**
   * Handles a member's free-space report. The leader replies with its own report, which the member may have missed. It
   * replies only within its own term, because leaders of two terms would answer each other forever.
   */
  onSpaceNotice({ from, term, freeSpace }: SpaceNotice): void {
    if (from === this.#leader) this.#leaderReport = freeSpace;
    else this.#reports.set(from, freeSpace);
    this.#update();
    const { raft } = this.#replica.consensus;
    if (raft?.role === 'leader' && raft.term === term) this.#sendReport(from);
  }

  /** Repeats reports, and checks for a full disk. To be called every second. */
  tick(now: number): void {
    const { id, consensus, log } = this.#replica;
    const hasOwnSpace = this.#hasOwnSpace;
    const isShortOfSpace = Math.min(this.#acceptedSizes.entryBytes, log.freeSpace.entryBytes) < maxChainBytes;
    if (isShortOfSpace) for (const peer of memberIds(consensus.membership)) this.#sendReport(peer);
    this.#checkCutOff(now);
    this.#ownDiskFullSince = this.#leader === id && !hasOwnSpace ? (this.#ownDiskFullSince ?? now) : undefined;
    if (this.#ownDiskFullSince !== undefined && now - this.#ownDiskFullSince >= handOverAfterMs) this.#handOver(now);
  }

  /**
   * Hands leadership to a member with free space. After a recent handover, tries to reclaim space first: if all disks
   * are equally small, sending a snapshot fills each leader's disk, and leadership would rotate forever.
   */
  #handOver(now: number): void {
    const { consensus, log } = this.#replica;
    if (now - this.#handedOverAt < handOverAgainMs && log.reclaim()) return;
    // No client can write during a handover, so choose only a member that can take over at once.
    const hasSpace = (peer: NodeId): boolean => this.#spaceOf(peer).entryBytes > 0 && !this.#downPeers.has(peer);
    const successor = consensus.raft?.chooseSuccessor(hasSpace) ?? 0;
    if (successor === 0) return;
    this.#handedOverAt = now;
    consensus.raftForInput()?.transfer(successor);
  }

  #checkCutOff(now: number): void {
    const { id, store, outbox, reads } = this.#replica;
    if (store.applied !== this.#lastAppliedIndex) {
      this.#lastAppliedIndex = store.applied;
      this.#lastProgressAt = now;
      this.#endCutOff('this node receives new entries again, and accepts writes');
    }
    const waitingSince = outbox.since ?? reads.behindSince;
    if (
      this.isCutOff ||
      this.#hasOwnSpace ||
      waitingSince === undefined ||
      now - Math.max(waitingSince, this.#lastProgressAt) < cutOffAfterMs
    )
      return;
    if (this.#leader === 0 || this.#leader === id) return;
    this.isCutOff = true;
    this.#log(
      'warn',
      'its own disk is full, and it has fallen behind: writes are refused here until there is free space',
      { event: 'disk.cut-off' },
    );
    this.#onAcceptanceChanged();
  }

  #endCutOff(why: string): void {
    if (!this.isCutOff) return;
    this.isCutOff = false;
    this.#log('info', why, { event: 'disk.cut-off-ended' });
    this.#onAcceptanceChanged();
  }

  #log(level: LogLevel, text: string, event: LogEvent): void {
    this.#replica.options.log(level, text, event);
  }

  /** Called when the accepted sizes or `isCutOff` change. */
  #onAcceptanceChanged(): void {
    this.#replica.store.acceptOnlyDeletions(this.refuses !== undefined && !this.isCutOff);
    this.#replica.wake();
  }

  #sendReport(peer: NodeId): void {
    const { id, log, consensus, capacity } = this.#replica;
    const isLeader = this.#leader === id;
    if (peer === 0 || peer === id || (peer !== this.#leader && !isLeader)) return;
    const freeSpace = isLeader ? this.#acceptedSizes : log.freeSpace;
    const { ownCapacityBytes: holds, arenaLimit } = capacity;
    consensus.sendToPeer(peer, { type: 'freeSpace', freeSpace, holds, arenaLimit });
  }

  #update(): void {
    const isLeader = this.#leader === this.#replica.id;
    const freeSpace = isLeader ? this.#majoritySpace() : this.#leaderReport;
    const previousSizes = this.#acceptedSizes;
    if (freeSpace.entryBytes === previousSizes.entryBytes && freeSpace.deletionBytes === previousSizes.deletionBytes)
      return;
    this.#acceptedSizes = freeSpace;
    if (isLeader) for (const peer of memberIds(this.#replica.consensus.membership)) this.#sendReport(peer);
    this.#onAcceptanceChanged();
  }

  #spaceOf(peer: NodeId): EntrySpace {
    return peer === this.#replica.id ? this.#replica.log.freeSpace : (this.#reports.get(peer) ?? unlimitedSpace);
  }

  #majoritySpace(): EntrySpace {
    const { voters = [], outgoing = [] } = this.#replica.consensus.membership ?? {};
    const majorityBytesOf = (bytesOf: (freeSpace: EntrySpace) => number): number =>
      Math.min(this.#majorityBytes(voters, bytesOf), this.#majorityBytes(outgoing, bytesOf));
    return {
      entryBytes: majorityBytesOf((freeSpace) => freeSpace.entryBytes),
      deletionBytes: majorityBytesOf((freeSpace) => freeSpace.deletionBytes),
    };
  }

  /**
   * The largest entry that a majority has space for. A disconnected member counts as full, unless all voters last
   * reported free space.
   */
  #majorityBytes(voters: readonly NodeId[], bytesOf: (freeSpace: EntrySpace) => number): number {
    const smallestVoterBytes = Math.min(maxChainBytes, ...voters.map((voter) => bytesOf(this.#spaceOf(voter))));
    const up = voters.filter((voter) => !this.#downPeers.has(voter)).map((voter) => bytesOf(this.#spaceOf(voter)));
    return Math.max(smallestVoterBytes, up.sort((a, b) => b - a)[Math.floor(voters.length / 2)] ?? 0);
  }
}
