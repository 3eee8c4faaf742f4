/**
 * The Raft core: a pure state machine. Its inputs are clock ticks (`tick`), messages (`step`), proposals, and reports
 * of completed writes (`persisted`). Its output is a `Ready`: what to make durable, what to send, and what is
 * committed. It has no clock, socket, disk or randomness of its own, so the same inputs give the same outputs.
 *
 * The host passes inputs in as they come. Then it calls `ready()` until that returns undefined, and processes each
 * Ready in the order that `types.ts` states. Section numbers refer to the Raft paper (extended version), or to Ongaro's
 * dissertation.
 *
 * Beyond figure 2 of the paper:
 * - Persistence runs in parallel with replication. A follower acknowledges an append when its disk has it, and the
 *   leader's own disk counts like any other (dissertation §10.2.1).
 * - Elections with pre-vote (dissertation §9.6) and check-quorum (§6.2, §4.2.3 there): `election.ts`. A node that was
 *   cut off or stopped does not depose a leader that is in contact with a majority, and a leader that loses that
 *   contact steps down.
 * - ReadIndex, and optionally reads under a lease (dissertation §6.4): `reads.ts`. Flow control and back-off:
 *   `progress.ts`.
 * - Joint consensus and learners (§6, dissertation §4): `membership.ts`. The newest membership in the node's own log
 *   decides. The core does not parse records: the host says which membership an entry sets.
 * - Leadership transfer (dissertation §3.10), also by a leader that is removed: `transfer.ts`.
 * - Log compaction (§7): the host drops a prefix of its log when a snapshot replaces it. The leader's host sends the
 *   snapshot when a follower needs entries that the log no longer has; the core goes on with heartbeats meanwhile.
 * - A member that repairs a corrupt log abstains: `abstention.ts`.
 *
 * Invariants, asserted in production (a violation throws InvariantError, and the node must stop):
 * - the term never falls; a node votes at most once in a term, and a term has at most one leader (Election Safety);
 * - a leader only appends; a follower never replaces committed entries, nor entries that this term's leader sent
 *   before;
 * - the commit index never falls, and never exceeds the last index;
 * - a leader commits by counting only entries of its own term (§5.4.2); this commits all earlier entries as well.
 *
 * Guaranteed by construction:
 * - no message that depends on term or vote is sent before those are durable: the host persists a Ready's hard state
 *   before sending its messages;
 * - a follower acknowledges only entries that are on its disk and verified against its leader's log: `following.ts`.
 *
 * Caveat: a node that lost its disk must not return under the same id, because it has forgotten its votes and
 * acknowledgements.
 */
import { assert } from '../../shared/base/assert.js';
import { Abstention } from './abstention.js';
import { Election } from './election.js';
import { checkEntries, Following } from './following.js';
import { failInvariant, LostEntriesError } from './invariant.js';
import { Leadership } from './leadership.js';
import { LogView } from './log-view.js';
import { afterLeavingJoint, isSingleStep, Memberships } from './membership.js';
import { PendingReads } from './reads.js';
import type {
  AppendRequest,
  AppendResponse,
  Cleared,
  Heartbeat,
  HeartbeatResponse,
  Membership,
  MembershipAt,
  MembershipRefusal,
  Message,
  NodeId,
  PeerStatus,
  Proposal,
  RaftConfig,
  ReadIndex,
  ReadIndexRequest,
  ReadIndexResponse,
  Ready,
  Role,
  TransferRefusal,
} from './types.js';

const none: readonly never[] = [];

export class Raft {
  readonly #config: RaftConfig;
  readonly #memberships: Memberships;
  readonly #log: LogView;

  /** Term, vote, role, and the leader that this node knows. */
  readonly #election: Election;
  #commit: number;
  #leadership: Leadership | undefined;
  /** Set while this node repairs its log. */
  #abstention: Abstention | undefined;
  /** What this node has verified and acknowledged as a follower. */
  readonly #following: Following;
  readonly #pendingReads: PendingReads;

  #outbox: Message[] = [];
  #reads: ReadIndex[] = [];
  /** The state that the last Ready reported. */
  readonly #lastReported: {
    term: number;
    vote: NodeId;
    commit: number;
    leader: NodeId;
    role: Role;
    membership: MembershipAt;
    abstaining: boolean;
  };

  /** Starts as a follower that knows no leader. Throws InvariantError if the configuration is inconsistent. */
  constructor(config: RaftConfig) {
    checkConfig(config);
    this.#config = config;
    this.#memberships = new Memberships(config.membership, config.changes ?? [], config.commit);
    this.#log = new LogView(config.log, config.persisted, this.#memberships);
    this.#commit = config.commit;
    checkLog(this.#log, config);
    this.#following = new Following(this.#log, config.commit);
    this.#pendingReads = new PendingReads(
      Math.floor(config.random() * 2 ** 26) * 2 ** 26 + Math.floor(config.random() * 2 ** 26),
    );
    this.#election = new Election(config, this.#memberships, this.#log, {
      abstaining: () => this.abstaining,
      send: (message) => this.#outbox.push(message),
      leaderChanged: () => this.#leaderChanged(),
      elected: () => this.#becomeLeader(),
    });
    if (config.abstains === true) this.#abstention = new Abstention(1 + Math.floor(config.random() * 2 ** 31));
    const { newest: membership } = this.#memberships;
    const { term, vote, commit, role, abstaining } = this;
    this.#lastReported = { term, vote, commit, leader: 0, role, membership, abstaining };
  }

  get role(): Role {
    const { role } = this.#election;
    return role === 'follower' && !this.isVoter ? 'learner' : role;
  }
  /** Whether the newest membership gives this node a vote. */
  get isVoter(): boolean {
    return this.#memberships.quorum.has(this.#config.id);
  }
  get isSoleVoter(): boolean {
    return this.#memberships.quorum.isSoleVoter(this.#config.id);
  }
  /** Whether this node repairs its log, and therefore counts towards no quorum (abstention.ts). */
  get abstaining(): boolean {
    return this.#abstention !== undefined;
  }
  /**
   * The newest membership in this node's log, the entry that set it (0: none), and whether it is known to be committed.
   */
  get membership(): MembershipAt & { readonly committed: boolean } {
    return this.#memberships.current;
  }
  /** Index of the newest membership entry that no future leader can overwrite. */
  get settledMembershipIndex(): number {
    return this.#memberships.settledIndex;
  }
  get term(): number {
    return this.#election.term;
  }
  /** The leader of this term; 0: not known. */
  get leader(): NodeId {
    return this.#election.leader;
  }
  get vote(): NodeId {
    return this.#election.vote;
  }
  get commit(): number {
    return this.#commit;
  }
  /** Index of the last entry, whether or not it is persisted or handed out. */
  get lastIndex(): number {
    return this.#log.lastIndex;
  }
  /** Index of the last entry that this node has on disk. */
  get lastPersisted(): number {
    return this.#log.persisted;
  }

  /**
   * Advances the clock by one tick. A host that was stalled calls this once, not once per missed tick, and
   * sets `late`: the leader's messages may still wait in its sockets, so such a tick starts no election. A second
   * consecutive late tick does count, so that a host which is always late still campaigns in the end.
   */
  tick(late = false): void {
    this.#pendingReads.tick();
    if (this.#leadership !== undefined) {
      if (!this.#leadership.tick() || this.#hasRetired(this.#leadership)) this.#election.becomeFollower(this.term, 0);
      return;
    }
    this.#election.tick(late);
  }

  /**
   * Returns heartbeats that a leader's host may send at any time, outside `ready`. They only postpone elections: they
   * carry no commit index and get no answer, so no state changes here.
   */
  keepAlive(): Message[] {
    const heartbeat = { type: 'heartbeat', from: this.#config.id, term: this.term, commit: 0, round: 0 } as const;
    return this.#leadership?.status().map(({ id }) => ({ ...heartbeat, to: id, isNotice: true })) ?? [];
  }

  /**
   * Abandons the leader and asks for votes now, without waiting for the election timeout. A pre-vote comes first,
   * which does not raise the term (dissertation §9.6). Does nothing on a leader; a node that may not lead asks for no
   * votes.
   */
  campaign(): void {
    this.#election.campaign();
  }

  /** Makes a leader step down and stand for election again. Does nothing on another node. */
  resign(): void {
    if (this.#leadership === undefined) return;
    this.#election.becomeFollower(this.term, 0);
    this.campaign();
  }

  /** The read round that waits for only some members (reads.ts), or 0. If it lingers, the host calls `widenRound`. */
  get partialRound(): number {
    return this.#leadership?.partialRound ?? 0;
  }

  widenRound(): void {
    this.#leadership?.heartbeatAll();
  }

  /** Whether `propose` would append an entry. */
  get acceptsProposals(): boolean {
    return this.#leadership?.transferring === false;
  }

  /**
   * Appends an entry to the leader's log, and returns its index. Returns undefined, appending nothing, if this node is
   * not the leader or is transferring leadership.
   */
  propose(proposal: Proposal): number | undefined {
    if (this.#leadership === undefined || this.#leadership.transferring) return undefined;
    this.#appendAsLeader(proposal, undefined);
    return this.#log.lastIndex;
  }

  /**
   * Appends an entry that sets a membership. `membership` must match the entry's record, and be one step from the
   * newest membership (see `isSingleStep` in membership.ts). Returns the entry's index, or the reason for a refusal.
   * When a joint membership is committed, `Ready.leaveJoint` asks the leader's host to propose the entry that ends it.
   */
  proposeMembership(proposal: Proposal, membership: Membership): number | MembershipRefusal {
    const leadership = this.#leadership;
    if (leadership === undefined) return 'not-leader';
    if (leadership.transferring) return 'transferring';
    if (!this.#hasCommittedInTerm) return 'too-early';
    const { newest, committed, joint } = this.#memberships;
    if (!committed) return 'under-way';
    if (!isSingleStep(newest.membership, membership)) return joint ? 'under-way' : 'not-a-step';
    this.#appendAsLeader(proposal, membership);
    assert(this.#memberships.newest.index === this.#log.lastIndex, 'raft: a proposed membership is not the newest');
    leadership.reconfigure(this.#log.lastIndex);
    return this.#log.lastIndex;
  }

  /**
   * Transfers leadership to another voter (dissertation §3.10), or returns the reason for a refusal. The leader accepts
   * no proposals until the other node leads, but for no longer than the shortest election timeout, plus `extraTicks`
   * while that node keeps answering.
   */
  transfer(to: NodeId, extraTicks = 0): TransferRefusal | undefined {
    if (this.#leadership === undefined) return 'not-leader';
    if (this.#leadership.transferring) return 'transferring';
    return this.#leadership.transfer(to, extraTicks) ? undefined : 'not-eligible';
  }

  /**
   * Picks a leadership transfer target: the voter with the highest match index. Skips voters that need a snapshot or
   * fail `isSuitable`. Returns 0 if there is no candidate, or if this node is not the leader.
   */
  chooseSuccessor(isSuitable?: (id: NodeId) => boolean): NodeId {
    return this.#leadership?.successor(isSuitable) ?? 0;
  }

  /** Whether a learner has caught up, so that it would not delay commits as a voter (dissertation §4.2.1). */
  caughtUp(id: NodeId): boolean {
    return this.#leadership?.caughtUp(id) ?? false;
  }

  /** What this leader knows about each other member; empty on a node that does not lead. */
  peers(): PeerStatus[] {
    return this.#leadership?.status() ?? [];
  }

  /** Reports that the disk holds everything up to the entry (index, term). Ignored if that entry was replaced. */
  persisted(index: number, term: number): void {
    if (!this.#log.persist(index, term)) return;
    if (this.#leadership !== undefined) this.#commitReplicated(this.#leadership);
    else if (this.leader !== 0) this.#following.persisted();
  }

  /**
   * Reports that a snapshot up to the entry (index, term), with this membership, is durable on this node, and the log
   * now begins after it. If the log contained that entry, later entries are kept; otherwise the log is empty (§7).
   * The host must have processed every Ready before this call.
   */
  installed(index: number, term: number, membership: Membership): void {
    if (index <= this.#commit) {
      this.#log.restart(index, term);
      if (this.#log.lastIndex < this.#commit)
        failInvariant(`a snapshot up to ${index} removed committed entries up to ${this.#commit}`);
      return;
    }
    if (this.#leadership !== undefined)
      failInvariant(`a leader with commit index ${this.#commit} installed a snapshot up to ${index}`);
    if (term > this.term) this.#election.becomeFollower(term, 0);
    this.#log.restart(index, term);
    this.#memberships.install(index, membership);
    this.#advanceCommit(index);
    this.#following.installed(index);
  }

  /** Reports the result of a `Ready.snapshots` request. If `ok`, `to` has the snapshot up to `index` on disk. */
  snapshotSent(to: NodeId, ok: boolean, index: number): void {
    this.#leadership?.snapshotSent(to, ok, index);
  }

  /**
   * Asks for a read index: a read is linearizable once this node has applied everything up to it (dissertation §6.4).
   * `Ready.reads` returns it under the same `id`. Index -1 means that no leader is known, or that the leader changed:
   * ask again.
   */
  readIndex(id: number): void {
    if (this.#leadership !== undefined) this.#addRead(this.#leadership, this.#config.id, id);
    else if (this.leader !== 0) this.#pendingReads.add(id);
    else this.#reads.push({ id, index: -1 });
  }

  /** Stops resending the ReadIndex request `id`. A response may still arrive. */
  cancelRead(id: number): void {
    this.#pendingReads.cancel(id);
  }

  /** Reports that the link to `id` broke, so that messages in flight are treated as lost. This is only a hint. */
  unreachable(id: NodeId): void {
    this.#leadership?.peer(id)?.onLinkDown();
  }

  /** Reports that the link to `id` is up, so that pending requests are resent at once. This is only a hint. */
  reachable(id: NodeId): void {
    this.#leadership?.peer(id)?.onLinkUp();
    if (id === this.leader) this.#pendingReads.resendAll();
    this.#election.reachable(id);
  }

  /** Handles an incoming message, unless it is addressed to another node. */
  step(message: Message): void {
    if (message.to !== this.#config.id || message.from === this.#config.id || !this.#accepts(message)) return;
    if (message.type === 'vote' && this.#election.ignores(message)) return;
    if (message.term < this.term) {
      this.#rejectStale(message);
      return;
    }
    if (message.term > this.term && !isPreVote(message)) {
      const isLeader = message.type === 'append' || message.type === 'heartbeat';
      this.#election.becomeFollower(message.term, isLeader ? message.from : 0);
    }
    if (message.term === this.term) this.#leadership?.recordContact(message.from);
    this.#dispatch(message);
  }

  /**
   * Whether to handle a message from this sender. A request of a candidate or leader counts even if the newest
   * membership here does not list the sender: this node's membership may differ from the one that elected the sender
   * (dissertation §4.2.2). Other messages count only from members, the current leader, and removed members that this
   * leader still replicates to.
   */
  #accepts({ type, from, term }: Message): boolean {
    if (this.#memberships.has(from) || type === 'vote' || type === 'append' || type === 'heartbeat') return true;
    if (from === this.leader) return true;
    return term === this.term && this.#leadership?.peer(from) !== undefined;
  }

  #dispatch(message: Message): void {
    assert(message.term === this.term || isPreVote(message), 'raft: a message of another term is being handled');
    switch (message.type) {
      case 'vote':
        this.#election.onVoteRequest(message);
        break;
      case 'voteResponse':
        this.#election.onVoteResponse(message);
        break;
      case 'append':
        this.#onAppend(message);
        break;
      case 'appendResponse':
        this.#onAppendResponse(message);
        break;
      case 'heartbeat':
        this.#onHeartbeat(message);
        break;
      case 'heartbeatResponse':
        this.#onHeartbeatResponse(message);
        break;
      case 'readIndex':
        this.#onReadIndex(message);
        break;
      case 'readIndexResponse':
        this.#onReadIndexResponse(message);
        break;
      case 'timeoutNow':
        this.#election.onTimeoutNow(message);
        break;
      case 'cleared':
        this.#onCleared(message);
        break;
    }
  }

  /**
   * Returns the host's next work, or undefined if there is none. Messages are built here, so they batch everything that
   * happened since the last call. Call again after processing the Ready, until it returns undefined.
   */
  ready(): Ready | undefined {
    const messages = this.#outbox;
    const leadership = this.#leadership;
    if (leadership !== undefined) {
      this.#answerReads(leadership, messages);
      leadership.collectMessages(this.#commit, messages);
      this.#answerReads(leadership, messages);
    } else if (this.leader !== 0) {
      if (this.#abstention?.isOver(this.#following.durableIndex)) this.#endRepair();
      this.#collectAnswers(messages);
    }
    const entries = this.#log.take();
    const snapshots = leadership?.takeSnapshotOrders() ?? none;
    const reported = this.#lastReported;
    const hardStateChanged = reported.term !== this.term || reported.vote !== this.vote;
    const changed =
      reported.term !== this.term ||
      reported.leader !== this.leader ||
      reported.role !== this.role ||
      reported.abstaining !== this.abstaining;
    const membershipChanged = reported.membership !== this.#memberships.newest;
    const leaveJoint = leadership !== undefined && this.#memberships.joint ? this.#leaveJoint(leadership) : undefined;
    const reads = this.#reads;
    const idle =
      !hardStateChanged &&
      !changed &&
      !membershipChanged &&
      reported.commit === this.#commit &&
      leaveJoint === undefined;
    const length = entries.length + messages.length + reads.length + snapshots.length;
    if (idle && length === 0) return undefined;
    this.#checkBeforeReport();
    this.#report();
    if (messages.length > 0) this.#outbox = [];
    if (reads.length > 0) this.#reads = [];
    const hardState = hardStateChanged ? { term: this.term, vote: this.vote } : undefined;
    const commit = this.#commit;
    return { hardState, entries, messages, commit, reads, snapshots, changed, membershipChanged, leaveJoint };
  }

  /** Checks the invariants before a Ready is returned, because the host persists and acts on this state. */
  #checkBeforeReport(): void {
    const { term, vote, commit } = this.#lastReported;
    const { lastIndex, persisted } = this.#log;
    if (this.#commit < commit) failInvariant(`commit fell from ${commit} to ${this.#commit}`);
    assert(this.term >= term, 'raft: the term fell');
    assert(this.term > term || vote === 0 || this.vote === vote, 'raft: the vote changed within its term');
    assert(this.#commit <= lastIndex, 'raft: the commit index is beyond the log');
    assert(persisted <= lastIndex, 'raft: the persisted index is beyond the log');
    assert((this.#leadership !== undefined) === (this.role === 'leader'), 'raft: role and leadership disagree');
  }

  #report(): void {
    const reported = this.#lastReported;
    reported.term = this.term;
    reported.vote = this.vote;
    reported.commit = this.#commit;
    reported.leader = this.leader;
    reported.role = this.role;
    reported.membership = this.#memberships.newest;
    reported.abstaining = this.abstaining;
  }

  /** Adds a follower's messages: one answer to all appends of the loop iteration, and its requests for a read index. */
  #collectAnswers(out: Message[]): void {
    const from = this.#config.id;
    const to = this.leader;
    const term = this.term;
    const index = this.#following.takeAckIndex();
    if (index !== undefined) {
      const abstains = this.#repairId;
      out.push({ type: 'appendResponse', from, to, term, ok: true, index, hintTerm: 0, refused: 0, abstains });
    }
    const dueReadIds = this.#pendingReads.takeDue(this.#config.heartbeatTicks);
    const confirms = !this.abstaining;
    for (let i = 0; i < dueReadIds.length; i++)
      out.push({ type: 'readIndex', from, to, term, id: dueReadIds[i]!, confirms });
  }

  /**
   * Called when the leader changes. Resets the replication state, and fails the reads that were waiting for the old
   * leader (possibly this node), so that the host retries them.
   */
  #leaderChanged(): void {
    for (const id of this.#pendingReads.drain()) this.#reads.push({ id, index: -1 });
    this.#following.begin(this.#commit);
    this.#abstention?.resetClearedIndex();
    const oldLeadership = this.#leadership;
    this.#leadership = undefined;
    for (const request of oldLeadership?.reads.drain() ?? [])
      this.#answerRead(request.from, request.id, -1, this.#outbox);
  }

  /**
   * Rejects a message from an earlier term. A request gets a response that tells the sender the current term (§5.1).
   */
  #rejectStale(message: Message): void {
    const base = { from: this.#config.id, to: message.from, term: this.term };
    if (message.type === 'vote') {
      this.#election.answerVote(message, false);
    } else if (message.type === 'append') {
      const refused = message.prevIndex;
      this.#outbox.push({
        type: 'appendResponse',
        ...base,
        ok: false,
        index: 0,
        hintTerm: 0,
        refused,
        abstains: this.#repairId,
      });
    } else if (message.type === 'heartbeat') {
      this.#outbox.push({ type: 'heartbeatResponse', ...base, round: 0, abstains: this.#repairId });
    } else if (message.type === 'readIndex') {
      this.#answerRead(message.from, message.id, -1, this.#outbox);
    }
  }

  // The follower's side of replication (§5.3)

  #onAppend(request: AppendRequest): void {
    this.#election.onLeaderContact(request.from);
    checkEntries(request);
    const append = request.prevIndex < this.#log.firstIndex - 1 ? this.#following.trim(request) : request;
    if (append === undefined) return;
    if (this.#log.matches(append.prevIndex, append.prevTerm)) {
      const last = this.#following.accept(append, this.#everCommitted);
      this.#advanceCommit(Math.min(append.commit, last));
    } else {
      this.#rejectAppend(append);
    }
  }

  get #everCommitted(): number {
    return Math.max(this.#commit, this.#config.earlierCommit ?? 0);
  }

  #rejectAppend(request: AppendRequest): void {
    const index = this.#following.conflictHint(request, this.#everCommitted);
    const base = { from: this.#config.id, to: request.from, term: this.term };
    const hintTerm = this.#log.term(index);
    const [refused, abstains] = [request.prevIndex, this.#repairId];
    this.#outbox.push({ type: 'appendResponse', ...base, ok: false, index, hintTerm, refused, abstains });
  }

  #onHeartbeat(heartbeat: Heartbeat): void {
    this.#election.onLeaderContact(heartbeat.from);
    const { from: to, round, commit, isNotice, overtook = false } = heartbeat;
    // During a repair, commit only verified entries: the leader may still assume that this node has its lost entries.
    this.#advanceCommit(this.#abstention === undefined ? commit : Math.min(commit, this.#following.verifiedIndex));
    if (isNotice) return;
    const confirmedRound = this.#abstention !== undefined && this.#config.votesLost === true ? 0 : round;
    const [from, term, abstains] = [this.#config.id, this.term, this.#repairId];
    this.#outbox.push({ type: 'heartbeatResponse', from, to, term, round: confirmedRound, abstains, overtook });
  }

  /** Id of the log repair in progress, or 0 if there is none. */
  get #repairId(): number {
    return this.#abstention?.repair ?? 0;
  }

  /** Records the index that ends this node's repair. If the repair is already over, tells the leader again. */
  #onCleared({ from, index, repair }: Cleared): void {
    if (from !== this.leader) return;
    if (this.#abstention === undefined) this.#following.answerAgain();
    else if (repair === this.#abstention.repair) this.#abstention.setClearedIndex(index);
  }

  #endRepair(): void {
    this.#abstention = undefined;
    this.#election.voteForLeader();
    this.#following.answerAgain();
  }

  #advanceCommit(commit: number): void {
    if (commit <= this.#commit) return;
    const { lastIndex } = this.#log;
    if (commit > lastIndex)
      throw new LostEntriesError(`raft invariant: commit ${commit} is beyond the last entry ${lastIndex}`);
    assert(!this.#leadership || this.#log.term(commit) === this.term, 'raft: a leader counted an earlier term');
    this.#commit = commit;
    this.#memberships.dropSuperseded(commit);
  }

  // The leader's side

  /** Starts this node's term as leader by appending a no-op entry (§5.4.2, §8). */
  #becomeLeader(): void {
    assert(this.#leadership === undefined, 'raft: the leadership of an earlier term has not ended');
    this.#leadership = new Leadership(this.#config, this.term, this.#memberships, this.#log);
    this.#appendAsLeader(undefined, undefined);
  }

  #appendAsLeader(proposal: Proposal | undefined, membership: Membership | undefined): void {
    assert(this.#leadership !== undefined, 'raft: a node that does not lead makes an entry');
    const index = this.#log.lastIndex + 1;
    const bytes = this.#config.seal(index, this.term, proposal, membership);
    const entry = { index, term: this.term, bytes };
    this.#log.append(membership === undefined ? entry : { ...entry, membership });
  }

  /**
   * Whether an entry of this term is committed. Only then is the leader's commit index up to date (dissertation §6.4).
   */
  get #hasCommittedInTerm(): boolean {
    return this.#log.term(this.#commit) === this.term;
  }

  /** Returns the final membership that the host must now propose to end a joint membership, if any. */
  #leaveJoint(leadership: Leadership): Membership | undefined {
    if (leadership.isLeaveJointRequested || !this.#memberships.committed || !this.#hasCommittedInTerm) return undefined;
    leadership.isLeaveJointRequested = true;
    return afterLeavingJoint(this.#memberships.newest.membership);
  }

  /** Whether this node's removal from the voters is committed. */
  get #isRemoved(): boolean {
    return this.#memberships.committed && !this.isVoter;
  }

  /** Transfers leadership to the best successor, because this leader is no longer a voter (dissertation §4.2.2). */
  #retire(leadership: Leadership): void {
    if (leadership.retiring || leadership.transferring) return;
    leadership.retiring = true;
    leadership.transfer(leadership.successor());
  }

  /** Whether this leader was removed and its transfer of leadership has ended. It then steps down. */
  #hasRetired(leadership: Leadership): boolean {
    if (!this.#isRemoved || leadership.transferring) return false;
    if (leadership.retiring) return true;
    this.#retire(leadership);
    return false;
  }

  #onAppendResponse(response: AppendResponse): void {
    const leadership = this.#leadership;
    if (leadership?.onAppendResponse(response)) this.#commitReplicated(leadership);
    if (leadership?.repairEntryDue) this.#appendForRepair(leadership);
  }

  #onHeartbeatResponse(response: HeartbeatResponse): void {
    const leadership = this.#leadership;
    leadership?.onHeartbeatResponse(response);
    if (leadership?.repairEntryDue) this.#appendForRepair(leadership);
  }

  /** Appends a no-op entry for the other members to commit without the repairing follower (abstention.ts). */
  #appendForRepair(leadership: Leadership): void {
    leadership.repairEntryDue = false;
    this.#appendAsLeader(undefined, undefined);
  }

  /** Commits up to the index that a majority has on disk, if that entry is from the current term (§5.4.2, figure 8). */
  #commitReplicated(leadership: Leadership): void {
    const quorumIndex = leadership.quorumMatchIndex();
    if (quorumIndex <= this.#commit || this.#log.term(quorumIndex) !== this.term) return;
    this.#advanceCommit(quorumIndex);
    leadership.reads.open(this.#commit);
    leadership.onCommitAdvanced(this.#commit);
    if (this.#isRemoved) this.#retire(leadership);
  }

  // Reads (dissertation §6.4)

  #addRead(leadership: Leadership, from: NodeId, id: number, confirms = false): void {
    const isConfirmed = confirms && this.#memberships.quorum.majority((of) => of === from || of === this.#config.id);
    if (this.#hasCommittedInTerm && (isConfirmed || (leadership.reads.hasLease && !leadership.transferring))) {
      this.#answerRead(from, id, this.#commit, this.#outbox);
    } else {
      leadership.reads.add({ from, id }, this.#hasCommittedInTerm ? this.#commit : undefined);
    }
  }

  #answerReads(leadership: Leadership, out: Message[]): void {
    if (leadership.reads.current === 0) return;
    for (const { from, id, index } of leadership.reads.take(this.#memberships.quorum)) {
      assert(index <= this.#commit, 'raft: a read index is beyond the commit index');
      this.#answerRead(from, id, index, out);
    }
  }

  #answerRead(to: NodeId, id: number, index: number, out: Message[]): void {
    if (to === this.#config.id) this.#reads.push({ id, index });
    else out.push({ type: 'readIndexResponse', from: this.#config.id, to, term: this.term, id, index });
  }

  #onReadIndex({ from, id, confirms }: ReadIndexRequest): void {
    if (this.#leadership !== undefined) this.#addRead(this.#leadership, from, id, confirms);
    else this.#answerRead(from, id, -1, this.#outbox);
  }

  #onReadIndexResponse(response: ReadIndexResponse): void {
    const id = this.#pendingReads.takeAnswered(response.id);
    if (id !== undefined) this.#reads.push({ id, index: response.index, response });
  }
}

/** Whether a message is a pre-vote request or grant. These carry a future term, which the receiver must not adopt. */
function isPreVote(message: Message): boolean {
  return (
    (message.type === 'vote' && message.pre) || (message.type === 'voteResponse' && message.pre && message.granted)
  );
}

function checkConfig({
  heartbeatTicks,
  electionTicks: [min, max],
  maxAppendBytes,
  maxInflightBytes,
}: RaftConfig): void {
  if (heartbeatTicks < 1 || min <= heartbeatTicks || max < min) {
    failInvariant(`heartbeat ${heartbeatTicks}, election ${min} to ${max} ticks; it must be 1 ≤ heartbeat < min ≤ max`);
  }
  if (maxAppendBytes < 1 || maxInflightBytes < 1)
    failInvariant('maxAppendBytes and maxInflightBytes must be at least 1');
}

/** Checks that the log, the commit index and the stored term fit together. */
function checkLog({ firstIndex, lastIndex, lastTerm }: LogView, { commit, hardState }: RaftConfig): void {
  if (commit > lastIndex) failInvariant(`commit ${commit} is beyond the last entry ${lastIndex}`);
  if (commit < firstIndex - 1) failInvariant(`commit ${commit} is before the log, which begins with ${firstIndex}`);
  if (lastTerm > hardState.term)
    failInvariant(
      `the log ends in term ${lastTerm}, but the stored term is ${hardState.term}: the disk has forgotten what it had confirmed; if other members have the data, start this node with an empty directory`,
    );
}
