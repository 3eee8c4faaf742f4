/**
 * The state of a leader for one term: the progress of each follower, the index that a majority has, pending reads, and
 * the messages that follow from them. Raft creates it when the node wins an election and drops it when the term ends.
 *
 * Messages are made when the host asks for them, not when something happens. So each follower gets at most one append
 * with entries per loop iteration, as many as fit, and an extra heartbeat only if the append does not already carry the
 * commit index.
 */
import { assert } from '../../shared/base/assert.js';
import { CatchUp } from './catch-up.js';
import type { LogView } from './log-view.js';
import type { Memberships } from './membership.js';
import { Progress } from './progress.js';
import { ReadRounds } from './reads.js';
import { Transfer } from './transfer.js';
import type {
  AppendRequest,
  AppendResponse,
  HeartbeatResponse,
  Message,
  NodeId,
  PeerStatus,
  RaftConfig,
  SnapshotOrder,
} from './types.js';

const noSnapshotOrders: readonly SnapshotOrder[] = [];

export class Leadership {
  readonly reads: ReadRounds;
  readonly #config: RaftConfig;
  readonly #term: number;
  readonly #memberships: Memberships;
  readonly #log: LogView;
  readonly #peers = new Map<NodeId, Progress>();
  /** The values of `#peers` as an array, because every loop iteration scans them and an iterator would allocate. */
  #peerList: readonly Progress[] = [];
  #snapshotOrders: SnapshotOrder[] | undefined;
  /** The leadership transfer that is in progress. */
  #transfer: Transfer | undefined;
  /** Whether a follower repairs its log and has not been cleared yet (abstention.ts). */
  #hasUnclearedRepair = false;
  repairEntryDue = false;
  /** This leader has been removed from the cluster, and has begun to transfer its leadership. */
  retiring = false;
  /** Whether the next `collectMessages` must send a heartbeat to every follower. */
  #heartbeatsDue = false;
  /** Whether the next read round may be partial, and whether the last one still is (reads.ts). */
  #mayAskFew = false;
  #hasAskedFew = false;
  /** Ticks since this leader's term began. */
  #now = 0;
  /** Whether the host has been asked, since the last heartbeat, to propose leaving the joint membership. */
  isLeaveJointRequested = false;
  readonly #heardWithinTimeout = (id: NodeId): boolean =>
    id === this.#config.id || this.#now - this.#peers.get(id)!.lastHeardTick < this.#config.electionTicks[1];
  readonly #matchOf = (id: NodeId): number => {
    if (id === this.#config.id) return this.#log.persisted;
    const peer = this.#peers.get(id)!;
    return peer.repair === 0 ? peer.match : 0;
  };

  constructor(config: RaftConfig, term: number, memberships: Memberships, log: LogView) {
    this.#config = config;
    this.#term = term;
    this.#memberships = memberships;
    this.#log = log;
    this.reads = new ReadRounds(config.lease, config.firstRound);
    this.reconfigure(log.lastIndex + 1);
  }

  /**
   * Adopts the newest membership. The leader first probes a new member with entries from `next` on. A removed member
   * counts towards no quorum, but keeps receiving the log until it is told that its removal is committed. It then stops
   * instead of starting elections.
   */
  reconfigure(next: number): void {
    this.isLeaveJointRequested = false;
    const { index, membership } = this.#memberships.newest;
    const { voters, outgoing, learners } = membership;
    const members = new Set([...voters, ...outgoing, ...learners]);
    members.delete(this.#config.id);
    for (const [id, peer] of this.#peers) {
      if (peer.removalIndex > 0 && members.has(id)) this.#peers.delete(id);
      else if (peer.removalIndex === 0 && !members.has(id)) peer.removalIndex = index;
    }
    for (const id of members) {
      const peer = this.#peers.get(id) ?? this.#add(id, next);
      const isLearner = learners.includes(id) && !this.#memberships.quorum.has(id);
      peer.catchUp = isLearner ? (peer.catchUp ?? new CatchUp(this.#log.lastIndex, this.#now)) : undefined;
    }
    this.#peerList = [...this.#peers.values()];
  }

  #add(id: NodeId, next: number): Progress {
    const peer = new Progress(id, next);
    peer.lastHeardTick = this.#now;
    this.#peers.set(id, peer);
    return peer;
  }

  peer(id: NodeId): Progress | undefined {
    return this.#peers.get(id);
  }

  /**
   * Advances the leader's clock by one tick. Returns false if no majority has responded within the longest election
   * timeout, so that another node may be leader by now (dissertation §6.2).
   */
  tick(): boolean {
    this.#now++;
    if (this.#now % this.#config.heartbeatTicks === 0) {
      this.heartbeatAll();
      this.#mayAskFew = false;
      this.isLeaveJointRequested = false;
      this.#transfer?.repeat();
    }
    if (this.#transfer !== undefined && this.#hasExpired(this.#transfer)) this.#transfer = undefined;
    return this.#memberships.quorum.majority(this.#heardWithinTimeout);
  }

  #hasExpired(transfer: Transfer): boolean {
    return transfer.expired(this.#now, this.#config.electionTicks[0], this.#isActive(this.#peers.get(transfer.to)!));
  }

  /** Schedules a heartbeat to every follower for the next `collectMessages`. */
  heartbeatAll(): void {
    this.#heartbeatsDue = true;
    this.#hasAskedFew = false;
    for (let i = 0; i < this.#peerList.length; i++) this.#peerList[i]!.heartbeatDue = true;
  }

  get partialRound(): number {
    return this.#hasAskedFew ? this.reads.current : 0;
  }

  #askForRound(): void {
    const { wasQuick } = this.reads;
    this.#hasAskedFew = this.#mayAskFew && this.#memberships.quorum.majority(wasQuick);
    this.#mayAskFew = true;
    for (let i = 0; i < this.#peerList.length; i++) {
      const peer = this.#peerList[i]!;
      if (!this.#hasAskedFew || wasQuick(peer.id)) peer.heartbeatDue = true;
    }
  }

  /** Records that a message of this term has arrived from a follower. */
  recordContact(id: NodeId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    peer.lastHeardTick = this.#now;
    if (peer.unreachable) peer.onLinkUp();
  }

  /** Handles a follower's answer to an append. Returns true if that may allow the leader to commit more. */
  onAppendResponse(message: AppendResponse): boolean {
    const peer = this.#peers.get(message.from);
    if (peer === undefined || !this.#isCurrent(peer, message)) return false;
    if (!message.ok) {
      peer.refused(message.refused, message.index, message.hintTerm, this.#log);
      return false;
    }
    const hasAdvanced = peer.onAccepted(message.index, this.#now, this.#log.firstIndex);
    peer.catchUp?.recordMatch(peer.match, this.#log.lastIndex, this.#now, this.#config.electionTicks[0]);
    return hasAdvanced;
  }

  /**
   * Handles a follower's answer to a heartbeat. Even an abstaining follower, if it kept its term and vote, confirms for
   * pending reads that this node still leads.
   */
  onHeartbeatResponse(message: HeartbeatResponse): void {
    const peer = this.#peers.get(message.from);
    if (peer === undefined) return;
    if (message.abstains !== 0 && message.abstains !== peer.repair) this.#startRepair(peer, message.abstains);
    const isReceiving = peer.isReceivingLarge(message.overtook === true, this.#now);
    if (!isReceiving && peer.match < this.#log.lastIndex) peer.nudgeIfStalled(this.#now, this.#config.heartbeatTicks);
    this.reads.confirm(message.from, message.round);
  }

  /**
   * Whether an append response reflects the follower's current log. False for responses sent before the follower's log
   * repair, and for the first response that reports the repair.
   */
  #isCurrent(peer: Progress, { ok, index, abstains }: AppendResponse): boolean {
    if (abstains === peer.repair) return true;
    if (abstains !== 0) {
      this.#startRepair(peer, abstains);
      return false;
    }
    if (!ok || peer.clearedIndex === 0 || index < peer.clearedIndex) return false;
    peer.repair = 0;
    peer.clearedIndex = 0;
    return true;
  }

  /**
   * Discards the earlier acknowledgements of a follower that has begun to repair its log. Ignores a late message
   * about a repair that the leader knows already.
   */
  #startRepair(peer: Progress, repair: number): void {
    if (peer.repairs.includes(repair)) return;
    this.#peers.set(peer.id, peer.startRepair(repair, this.#log.lastIndex));
    this.#peerList = [...this.#peers.values()];
    this.#hasUnclearedRepair = true;
    this.repairEntryDue = true;
  }

  /**
   * Called when the commit index advances. Clears each repairing follower once the commit index passes its
   * `logEndAtRepair`, which proves that the other members committed that index without it.
   */
  onCommitAdvanced(commit: number): void {
    if (!this.#hasUnclearedRepair) return;
    this.#hasUnclearedRepair = false;
    for (const peer of this.#peerList) {
      if (peer.repair === 0 || peer.clearedIndex > 0) continue;
      if (commit > peer.logEndAtRepair) {
        peer.clearedIndex = commit;
        peer.heartbeatDue = true;
      } else {
        this.#hasUnclearedRepair = true;
      }
    }
  }

  /** The last entry that a majority has on disk; the leader's own disk counts like any other (dissertation §10.2.1). */
  quorumMatchIndex(): number {
    return this.#memberships.quorum.majorityIndex(this.#matchOf);
  }

  /** Whether the leader heard from this follower within the shortest election timeout. */
  #isActive(peer: Progress): boolean {
    return this.#now - peer.lastHeardTick < this.#config.electionTicks[0];
  }

  /** Whether a learner has caught up enough to become a voter without delaying commits (dissertation §4.2.1). */
  caughtUp(id: NodeId): boolean {
    const peer = this.#peers.get(id);
    if (peer?.catchUp === undefined || peer.repair !== 0 || !this.#isActive(peer)) return false;
    return peer.catchUp.isCaughtUp(peer.match, this.#log.lastIndex, this.#now, this.#config.electionTicks[0]);
  }

  snapshotSent(to: NodeId, ok: boolean, index: number): void {
    this.#peers.get(to)?.snapshotSent(ok, Math.min(index, this.#log.lastIndex), this.#now);
  }

  /** Returns the snapshots that the host must send, and forgets them. */
  takeSnapshotOrders(): readonly SnapshotOrder[] {
    const orders = this.#snapshotOrders ?? noSnapshotOrders;
    this.#snapshotOrders = undefined;
    return orders;
  }

  get transferring(): boolean {
    return this.#transfer !== undefined;
  }

  /** Begins to transfer leadership to `to`. Returns false if `to` cannot take over. */
  transfer(to: NodeId, extraTicks = 0): boolean {
    if (!this.#memberships.newest.membership.voters.includes(to) || this.#peers.get(to)?.repair !== 0) return false;
    assert(this.#transfer === undefined, 'raft: two transfers of leadership at once');
    this.#transfer = new Transfer(to, this.#now, extraTicks);
    return true;
  }

  /**
   * Picks a leadership transfer target: the recently active voter with the highest match index, or 0 if there is none.
   */
  successor(isSuitable: (id: NodeId) => boolean = () => true): NodeId {
    let best: Progress | undefined;
    for (const peer of this.#peerList) {
      if (!this.#memberships.newest.membership.voters.includes(peer.id)) continue;
      if (peer.unreachable || peer.repair !== 0 || !this.#isActive(peer)) continue;
      if (peer.state === 'snapshot' || !isSuitable(peer.id)) continue;
      if (best === undefined || peer.match > best.match) best = peer;
    }
    return best?.id ?? 0;
  }

  status(): PeerStatus[] {
    return this.#peerList
      .filter(({ removalIndex }) => removalIndex === 0)
      .map((peer) => ({
        id: peer.id,
        match: peer.match,
        state: peer.state,
        abstains: peer.repair !== 0,
        active: this.#isActive(peer),
      }));
  }

  /** Adds each follower's pending messages to `out`: at most one append with entries, and a heartbeat if needed. */
  collectMessages(commit: number, out: Message[]): void {
    if (this.reads.start(this.#config.id, this.#heartbeatsDue)) this.#askForRound();
    this.#heartbeatsDue = false;
    for (let i = 0; i < this.#peerList.length; i++) {
      const peer = this.#peerList[i]!;
      if (peer.heartbeatDue) this.#heartbeat(peer, commit, out);
      this.#append(peer, commit, out);
      if (peer.takeCheckRequest()) this.#checkArrival(peer, commit, out);
      if (peer.state === 'snapshot' && peer.takeSnapshotRequest()) this.#orderSnapshot(peer);
      if (peer.commitSent < Math.min(commit, peer.match)) this.#heartbeat(peer, commit, out, true);
      if (peer.removalIndex > 0) this.#dropRemoved(peer, commit);
    }
    if (this.#transfer !== undefined) this.#sendTimeoutNow(this.#transfer, out);
  }

  /** Tells the transfer target to campaign, once it has the whole log (dissertation §3.10). */
  #sendTimeoutNow(transfer: Transfer, out: Message[]): void {
    const { to } = transfer;
    if (this.#peers.get(to)!.match < this.#log.lastIndex || !transfer.shouldSendTimeoutNow()) return;
    this.reads.endLease();
    out.push({ type: 'timeoutNow', from: this.#config.id, to, term: this.#term });
  }

  #orderSnapshot({ id: to }: Progress): void {
    this.#snapshotOrders ??= [];
    this.#snapshotOrders.push({ to, least: this.#log.firstIndex - 1 });
  }

  /** Stops sending to a removed member once it was sent the commit of its removal, or after an election timeout. */
  #dropRemoved(peer: Progress, commit: number): void {
    if (commit < peer.removalIndex) return;
    if (peer.removalCommittedAt === 0) peer.removalCommittedAt = this.#now;
    if (peer.commitSent < peer.removalIndex && this.#now - peer.removalCommittedAt < this.#config.electionTicks[1])
      return;
    this.#peers.delete(peer.id);
    this.#peerList = this.#peerList.filter((other) => other !== peer);
  }

  #heartbeat(peer: Progress, leaderCommit: number, out: Message[], isNotice = false): void {
    const commit = Math.min(leaderCommit, peer.match);
    const round = this.reads.current;
    out.push({ type: 'heartbeat', from: this.#config.id, to: peer.id, term: this.#term, commit, round, isNotice });
    peer.heartbeatDue = false;
    peer.commitSent = Math.max(peer.commitSent, commit);
    if (peer.clearedIndex > 0) this.#sendCleared(peer, out);
  }

  #sendCleared({ id: to, clearedIndex: index, repair }: Progress, out: Message[]): void {
    out.push({ type: 'cleared', from: this.#config.id, to, term: this.#term, index, repair });
  }

  #append(peer: Progress, commit: number, out: Message[]): void {
    const { lastIndex } = this.#log;
    if (!peer.needsAppend(lastIndex)) return;
    const { maxAppendBytes, maxInflightBytes } = this.#config;
    const budget = peer.budget(maxAppendBytes, maxInflightBytes);
    if (budget === 0) return;
    if (peer.next < this.#log.firstIndex) {
      peer.needSnapshot();
      return;
    }
    const entries = peer.next > lastIndex ? [] : this.#log.entries(peer.next, budget);
    let bytes = 0;
    for (let i = 0; i < entries.length; i++) bytes += entries[i]!.bytes.length;
    if (!peer.admits(bytes, maxInflightBytes)) return;
    const last = this.#sendEntries(peer, entries, commit, out);
    peer.recordSent(last, bytes, this.#now);
    peer.commitSent = Math.max(peer.commitSent, Math.min(commit, last));
  }

  /**
   * Sends an empty append, even at the limit on bytes in flight. It also tells the commit index, but that does not
   * count as sent, because the follower may refuse it.
   */
  #checkArrival(peer: Progress, commit: number, out: Message[]): void {
    if (peer.next < this.#log.firstIndex) peer.needSnapshot();
    else this.#sendEntries(peer, [], commit, out);
  }

  /** Sends the entries from `peer.next` on, and returns the last index of the append. */
  #sendEntries(peer: Progress, entries: AppendRequest['entries'], commit: number, out: Message[]): number {
    const prevIndex = peer.next - 1;
    const prevTerm = this.#log.term(prevIndex);
    const last = prevIndex + entries.length;
    assert(entries.length === 0 || entries[entries.length - 1]!.index === last, 'raft: an append has a gap');
    out.push({
      type: 'append',
      from: this.#config.id,
      to: peer.id,
      term: this.#term,
      prevIndex,
      prevTerm,
      commit,
      entries,
    });
    return last;
  }
}
