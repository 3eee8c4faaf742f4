/**
 * Terms, votes and roles: which leader a node follows, for which candidate it votes, and when it stands for election
 * itself (§5.1, §5.2, dissertation §9.6).
 */
import { assert } from '../../shared/base/assert.js';
import { failInvariant } from './invariant.js';
import type { LogView } from './log-view.js';
import type { Memberships } from './membership.js';
import type { Quorum, VoteResult } from './quorum.js';
import type { Message, NodeId, RaftConfig, Role, TimeoutNow, VoteRequest, VoteResponse } from './types.js';

interface ElectionHost {
  /** Whether this node repairs its log, and therefore neither votes nor leads (abstention.ts). */
  abstaining(): boolean;
  send(message: Message): void;
  /** Called when the known leader changes or becomes unknown. */
  leaderChanged(): void;
  /** Called when this node has won the election for the current term. */
  elected(): void;
}

export class Election {
  readonly #config: RaftConfig;
  readonly #memberships: Memberships;
  readonly #log: LogView;
  readonly #host: ElectionHost;
  readonly #timer: ElectionTimer;
  role: Exclude<Role, 'learner'> = 'follower';
  term: number;
  vote: NodeId;
  /** The leader of this term; 0: not known. */
  leader: NodeId = 0;
  /** Set while this node is a candidate. */
  #campaign: Campaign | undefined;

  constructor(config: RaftConfig, memberships: Memberships, log: LogView, host: ElectionHost) {
    this.#config = config;
    this.#memberships = memberships;
    this.#log = log;
    this.#host = host;
    this.term = config.hardState.term;
    this.vote = config.hardState.vote;
    this.#timer = new ElectionTimer(config);
  }

  /** Advances the election timer of a non-leader. See `Raft.tick` for `late`. */
  tick(late: boolean): void {
    const hasTimedOut = this.#timer.tick(late);
    // A sole voter campaigns at once, unless it still hears from the leader that is making it the sole voter.
    const isSoleVoter = this.#memberships.quorum.isSoleVoter(this.#config.id) && !this.#hasLeader();
    if (hasTimedOut || isSoleVoter) this.campaign();
    else if (this.#campaign?.pre) this.#countVote(this.#campaign, this.#config.id, true);
  }

  /** See `Raft.campaign`. */
  campaign(): void {
    if (this.role === 'leader') return;
    this.#setLeader(0);
    if (this.#mayLead) this.#requestVotes(true, false);
  }

  get #mayLead(): boolean {
    return !this.#host.abstaining() && this.#memberships.mayLead(this.#config.id);
  }

  /** Becomes a follower of `leader` (0: not known yet) in `term`, which is the current term or a later one. */
  becomeFollower(term: number, leader: NodeId): void {
    if (term !== this.term) this.#setTermAndVote(term, 0);
    if (this.role !== 'follower') {
      this.role = 'follower';
      this.#timer.restart();
    }
    this.#campaign = undefined;
    this.#setLeader(leader);
  }

  /** Called for a message from this term's leader: follows it, and resets the election timer. */
  onLeaderContact(from: NodeId): void {
    if (this.role === 'leader' || (this.leader !== 0 && this.leader !== from)) {
      failInvariant(`nodes ${this.leader} and ${from} both lead term ${this.term}`);
    }
    if (this.role !== 'follower' || this.leader === 0) this.becomeFollower(this.term, from);
    this.#timer.recordLeaderContact();
  }

  /** The only place that changes term and vote: the term rises, or the node gives its first vote in it (figure 2). */
  #setTermAndVote(term: number, vote: NodeId): void {
    const isRegression = term < this.term || (term === this.term && this.vote !== 0 && vote !== this.vote);
    if (isRegression)
      failInvariant(
        `term ${this.term} with a vote for ${this.vote} was followed by term ${term} with a vote for ${vote}`,
      );
    const isNew = term !== this.term;
    this.term = term;
    this.vote = vote;
    if (isNew) this.#setLeader(0);
  }

  #setLeader(leader: NodeId): void {
    if (leader === this.leader) return;
    this.leader = leader;
    this.#host.leaderChanged();
  }

  /**
   * Whether this node heard from a leader within the shortest election timeout. It then ignores requests for votes, so
   * that a node that missed heartbeats does not disturb the others (dissertation §4.2.3). A leader always counts as
   * having a leader. With leases, the leader of an earlier term also counts until its lease has ended.
   */
  #hasLeader(): boolean {
    return (this.leader !== 0 && this.#timer.heardRecently) || this.#timer.boundByLease;
  }

  /**
   * Whether to ignore a vote request because a leader is still active. A leader that transfers its leadership, or asks
   * for votes for a later term itself, has given up its lease.
   */
  ignores({ from, term, transfer }: VoteRequest): boolean {
    if (transfer || term < this.term || (from === this.leader && term > this.term)) return false;
    return this.#timer.boundByLease || (term > this.term && this.#hasLeader());
  }

  /** Begins a pre-vote, or the actual election (figure 2, candidates). */
  #requestVotes(pre: boolean, transfer: boolean): void {
    assert(this.role !== 'leader' && this.leader === 0, 'raft: a node campaigns while it knows a leader');
    this.role = 'candidate';
    const campaign = new Campaign(pre, transfer);
    this.#campaign = campaign;
    this.#timer.restart();
    if (transfer) this.#timer.extend(this.#memberships.quorum.ids);
    if (!pre) this.#setTermAndVote(this.term + 1, this.#config.id);
    for (const id of this.#memberships.quorum.ids) if (id !== this.#config.id) this.#requestVote(campaign, id);
    this.#countVote(campaign, this.#config.id, true);
  }

  #requestVote({ pre, transfer }: Campaign, to: NodeId): void {
    const term = pre ? this.term + 1 : this.term;
    const { lastIndex, lastTerm } = this.#log;
    this.#host.send({ type: 'vote', from: this.#config.id, to, term, pre, lastIndex, lastTerm, transfer });
  }

  /** Called when the link to `id` comes up. Requests its vote again if it has not answered. */
  reachable(id: NodeId): void {
    const campaign = this.#campaign;
    if (campaign?.hasAnswered(id) === false && this.#memberships.quorum.has(id)) this.#requestVote(campaign, id);
  }

  #countVote(campaign: Campaign, from: NodeId, granted: boolean): void {
    const result = campaign.count(from, granted, this.#memberships.quorum);
    if (result === 'lost') this.becomeFollower(this.term, 0);
    else if (result === 'won' && !campaign.pre) this.#becomeLeader();
    else if (result === 'won' && !this.#config.delaysElection?.()) this.#requestVotes(false, false);
  }

  #becomeLeader(): void {
    if (this.vote !== this.#config.id)
      failInvariant(`node ${this.#config.id} leads term ${this.term} but voted for ${this.vote}`);
    assert(this.role === 'candidate', 'raft: a node leads without a campaign');
    assert(!this.#host.abstaining(), 'raft: a node leads while it repairs its log');
    this.role = 'leader';
    this.#campaign = undefined;
    this.#timer.renew();
    this.#setLeader(this.#config.id);
    this.#host.elected();
  }

  /** Handles a vote request. Non-voters answer too, because the entry that promotes them may not have arrived yet. */
  onVoteRequest(request: VoteRequest): void {
    const { from, term, pre } = request;
    const isVoteAvailable = pre ? term > this.term : this.vote === from || (this.vote === 0 && this.leader === 0);
    const canVote = isVoteAvailable && !this.#host.abstaining();
    const granted = canVote && this.#log.notNewerThan(request.lastIndex, request.lastTerm);
    if (granted && !pre) {
      assert(term === this.term, 'raft: a vote is granted for another term');
      this.#setTermAndVote(this.term, from);
      this.#timer.renew();
      if (request.transfer) this.#timer.extend(this.#memberships.quorum.ids);
    }
    this.answerVote(request, granted);
  }

  /**
   * Sends a vote response. A grant carries the requested term, even for a pre-vote; a refusal carries this node's term.
   */
  answerVote({ from: to, term: requestedTerm, pre }: VoteRequest, granted: boolean): void {
    const term = granted ? requestedTerm : this.term;
    this.#host.send({ type: 'voteResponse', from: this.#config.id, to, term, pre, granted });
  }

  onVoteResponse(response: VoteResponse): void {
    const campaign = this.#campaign;
    if (campaign === undefined || response.pre !== campaign.pre) return;
    if (response.granted && response.term !== (campaign.pre ? this.term + 1 : this.term)) return;
    this.#countVote(campaign, response.from, response.granted);
  }

  /** Starts an election at the leader's request, without a pre-vote. */
  onTimeoutNow({ from }: TimeoutNow): void {
    if (from !== this.leader || !this.#mayLead) return;
    this.#setLeader(0);
    this.#requestVotes(false, true);
  }

  /**
   * Records a vote for the current leader after a repair. The node may have lost its vote for this term and must not
   * vote twice. The lost vote cannot have elected any other leader.
   */
  voteForLeader(): void {
    assert(this.leader !== 0, 'raft: a repair ends without a leader');
    if (this.vote === 0) this.#setTermAndVote(this.term, this.leader);
  }
}

/** The election timer of a node that does not lead, in ticks. */
class ElectionTimer {
  readonly #config: RaftConfig;
  /** Ticks since this node last heard from the leader, granted a vote or began a campaign. */
  #elapsedTicks = 0;
  /** The node campaigns after this many ticks; drawn at random for each wait (§5.2). */
  #timeout = 0;
  #skippedLateTick = false;
  /**
   * Remaining ticks during which this node must refuse votes because of a leader's lease; 0 without leases. A restarted
   * node may have answered a leader just before it stopped, so it begins with a full election timeout.
   */
  #leaseTicks: number;

  constructor(config: RaftConfig) {
    this.#config = config;
    this.#leaseTicks = config.lease === undefined ? 0 : config.electionTicks[0];
    this.restart();
  }

  /** Restarts the timer with a new random timeout. */
  restart(): void {
    const [min, max] = this.#config.electionTicks;
    this.#elapsedTicks = 0;
    this.#timeout = min + Math.floor(this.#config.random() * (max - min + 1));
  }

  /** Adds two round trips to this wait, so that a distant successor can finish its election undisturbed. */
  extend(voters: readonly NodeId[]): void {
    const roundTripTicks = this.#config.roundTripTicks?.(voters) ?? Number.POSITIVE_INFINITY;
    this.#elapsedTicks -= Math.min(Math.floor(2 * roundTripTicks), this.#config.electionTicks[0]);
  }

  /** Restarts the timer with the same timeout. */
  renew(): void {
    this.#elapsedTicks = 0;
  }

  /**
   * Resets the timer after a message from the leader. With leases, the leader may answer reads for an election timeout
   * because of this node's answer, so the node refuses votes for that long, even if it learns of a higher term.
   */
  recordLeaderContact(): void {
    this.renew();
    if (this.#config.lease !== undefined) this.#leaseTicks = this.#config.electionTicks[0];
  }

  /** Advances the timer and returns true if it has expired. Skips a late tick, but never two in a row. */
  tick(late: boolean): boolean {
    this.#skippedLateTick = late && !this.#skippedLateTick;
    if (this.#skippedLateTick) return false;
    this.#elapsedTicks++;
    if (this.#leaseTicks > 0) this.#leaseTicks--;
    return this.#elapsedTicks >= this.#timeout;
  }

  /**
   * Whether this node must refuse votes because a leader's lease may rely on it (dissertation §6.4.1). Only a
   * leadership transfer by that leader overrides this.
   */
  get boundByLease(): boolean {
    return this.#leaseTicks > 0;
  }

  /**
   * Whether the timer was reset less than the minimum election timeout ago. If so, a known leader is probably still in
   * contact with a majority (dissertation §4.2.3).
   */
  get heardRecently(): boolean {
    return this.#elapsedTicks < this.#config.electionTicks[0];
  }
}

/** One election attempt of a candidate, and the votes received. */
class Campaign {
  /** A pre-vote: asks whether the node could win, without raising its term. */
  readonly pre: boolean;
  /** The leader asked this node to campaign. */
  readonly transfer: boolean;
  readonly #votes = new Map<NodeId, boolean>();

  constructor(pre: boolean, transfer: boolean) {
    this.pre = pre;
    this.transfer = transfer;
  }

  hasAnswered(id: NodeId): boolean {
    return this.#votes.has(id);
  }

  /** Records an answer. Only voters count, and each counts once. */
  count(id: NodeId, granted: boolean, quorum: Quorum): VoteResult {
    this.#votes.set(id, granted);
    return quorum.voteResult(this.#votes);
  }
}
