/**
 * The plain data that the Raft core takes and returns.
 *
 * Terms and indexes are safe integers (below 2^53). Index 0 and term 0 stand for the position before the first entry.
 */

/** Id of a node: 1 … 65,535. 0 means none. */
export type NodeId = number;

/**
 * The members of the cluster (§6, dissertation §4). Each list holds an id at most once. No node is both voter and
 * learner. An outgoing voter may also be a voter or a learner of the new membership.
 */
export interface Membership {
  readonly voters: readonly NodeId[];
  /** The previous voters while the membership is joint (dissertation §4.3); otherwise empty. */
  readonly outgoing: readonly NodeId[];
  /** Learners receive the log, but do not vote, and commits do not wait for them (dissertation §4.2.1). */
  readonly learners: readonly NodeId[];
}
/** A membership with its log position: the index of the entry that set it, or the last index of its snapshot. */
export interface MembershipAt {
  readonly index: number;
  readonly membership: Membership;
}

/**
 * An entry of the log. `bytes` is the whole record as on the wire and on disk (header and payload); the core never
 * parses it. The host sets `membership` when it decodes an entry that changes the membership.
 */
export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly bytes: Uint8Array;
  readonly membership?: Membership | undefined;
}

/**
 * A proposed entry, without index or term. `record` has space for the header, and `payloadCrc` saves the host from
 * computing the CRC twice. The core only passes both to `RaftConfig.seal`.
 */
export interface Proposal {
  readonly record: Uint8Array;
  readonly payloadCrc: number;
}

/** The state that must be durable before any message that depends on it leaves (Raft figure 2, "Persistent state"). */
export interface HardState {
  readonly term: number;
  /** The candidate that this node voted for in this term; 0: none. */
  readonly vote: NodeId;
}

/**
 * The log that the host keeps, as the core reads it. It holds all entries that the host received in `Ready.entries`,
 * persisted or not, except for a prefix of committed, persisted entries that a durable snapshot has replaced (§7).
 */
export interface LogReader {
  /**
   * Index of the first entry, or of the one that would come first if the log is empty. 1 until a prefix was dropped.
   */
  firstIndex(): number;
  /** Index of the last entry; firstIndex() - 1 if the log is empty. */
  lastIndex(): number;
  /**
   * Term of the entry at `index`; 0 for index 0. `index` lies between firstIndex() - 1, the last entry of the snapshot,
   * and lastIndex().
   */
  term(index: number): number;
  /**
   * Entries from `from`, which is at least firstIndex(), up to and including `to`: at least one, and more as long as
   * they fit in `maxBytes`.
   */
  entries(from: number, to: number, maxBytes: number): Entry[];
}

/** The fields common to all messages. */
export interface MessageBase {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: number;
}
/** RequestVote (§5.2, §5.4.1). `pre`: a pre-vote, which does not raise terms (dissertation §9.6). */
export interface VoteRequest extends MessageBase {
  readonly type: 'vote';
  readonly pre: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /**
   * The leader requested this election, so voters vote even if they still hear from it (dissertation §3.10, §4.2.3).
   */
  readonly transfer: boolean;
}
export interface VoteResponse extends MessageBase {
  readonly type: 'voteResponse';
  readonly pre: boolean;
  readonly granted: boolean;
}
/** AppendEntries with entries (§5.3). */
export interface AppendRequest extends MessageBase {
  readonly type: 'append';
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly commit: number;
  readonly entries: readonly Entry[];
}
/**
 * The answer to an append. `ok`: the follower has everything up to `index` on disk, and it matches the leader's log.
 * Otherwise `index` is a hint: the logs may match there (the follower's term at that index is `hintTerm`), but not
 * later.
 */
export interface AppendResponse extends MessageBase {
  readonly type: 'appendResponse';
  readonly ok: boolean;
  readonly index: number;
  readonly hintTerm: number;
  /**
   * prevIndex of the refused request (0 when ok), so that the leader can ignore the late rejection of an older request.
   */
  readonly refused: number;
  /** Id of the sender's log repair, during which it counts towards no quorum (abstention.ts); otherwise 0. */
  readonly abstains: number;
}
/**
 * AppendEntries without entries: confirms the leader, and carries the commit index and the number of the read round in
 * flight (0: none).
 */
export interface Heartbeat extends MessageBase {
  readonly type: 'heartbeat';
  /** min(commit index, match index of the receiver). */
  readonly commit: number;
  readonly round: number;
  /** The heartbeat only carries the commit index, and needs no answer. Regular heartbeats check liveness. */
  readonly isNotice: boolean;
  /** Set by the receiver's transport: this heartbeat overtook a large message that is still arriving. */
  readonly overtook?: boolean;
}
export interface HeartbeatResponse extends MessageBase {
  readonly type: 'heartbeatResponse';
  readonly round: number;
  readonly abstains: number;
  /** Echoes `Heartbeat.overtook`: the follower is still receiving a large message. */
  readonly overtook?: boolean;
}
/**
 * A follower asks the leader for a read index (dissertation §6.4). `id` is the follower's own number for the request.
 */
export interface ReadIndexRequest extends MessageBase {
  readonly type: 'readIndex';
  readonly id: number;
  /** True if the sender has lost no votes, so this request itself confirms the leader's term (reads.ts). */
  readonly confirms?: boolean | undefined;
}
/**
 * The response to a ReadIndex request. `index` is -1 if the responder is not the leader. A leader without a committed
 * entry in its term delays the response until it has committed such an entry.
 */
export interface ReadIndexResponse extends MessageBase {
  readonly type: 'readIndexResponse';
  readonly id: number;
  readonly index: number;
}
/** The answer to `Raft.readIndex`. */
export interface ReadIndex {
  readonly id: number;
  readonly index: number;
  /** The message of a remote leader that brought the answer. */
  readonly response?: ReadIndexResponse;
}
/** The leader transfers its leadership: the receiver campaigns at once (dissertation §3.10). */
export interface TimeoutNow extends MessageBase {
  readonly type: 'timeoutNow';
}
/**
 * Tells a follower that its log repair ends once it has persisted up to `index`. The other members have committed that
 * index without it (abstention.ts).
 */
export interface Cleared extends MessageBase {
  readonly type: 'cleared';
  readonly index: number;
  readonly repair: number;
}
export type Message =
  | VoteRequest
  | VoteResponse
  | AppendRequest
  | AppendResponse
  | Heartbeat
  | HeartbeatResponse
  | ReadIndexRequest
  | ReadIndexResponse
  | TimeoutNow
  | Cleared;

/** A learner follows the leader without having a vote. A node that was removed has this role as well. */
export type Role = 'leader' | 'follower' | 'candidate' | 'learner';

/**
 * Why `proposeMembership` refused a change, without appending anything. `too-early`: this leader has not committed an
 * entry of its own term yet. `under-way`: another change has not finished. `not-a-step`: the membership is not one step
 * from the newest one (see `membership.ts`).
 */
export type MembershipRefusal = 'not-leader' | 'transferring' | 'too-early' | 'under-way' | 'not-a-step';

/**
 * Why leadership is not transferred. `not-eligible`: the target is this node, is not a voter in the newest membership,
 * or is repairing its log.
 */
export type TransferRefusal = 'not-leader' | 'transferring' | 'not-eligible';

/** What a leader knows about another member. */
export interface PeerStatus {
  readonly id: NodeId;
  /** The highest log index that the member is known to have on disk. */
  readonly match: number;
  /** `snapshot`: the member needs entries that the log no longer has, so it receives a snapshot first. */
  readonly state: 'probing' | 'replicating' | 'snapshot';
  /** Whether the member is repairing its log, and so counts towards no quorum. */
  readonly abstains: boolean;
  /** Whether the leader has heard from the member within the minimum election timeout. */
  readonly active: boolean;
}

/**
 * The follower `to` needs a snapshot that ends at `least` or later, because the leader's log begins after that index.
 */
export interface SnapshotOrder {
  readonly to: NodeId;
  readonly least: number;
}

/**
 * What the host must do, in this order:
 * 1. make `hardState` durable, if it is set;
 * 2. append `entries` to its log in memory (an entry replaces everything from its index on) and start to persist them;
 * 3. send `messages`;
 * 4. apply entries up to `commit`;
 * 5. serve `reads`;
 * 6. start to send `snapshots`, in the background.
 *
 * Whenever a write completes, the host calls `persisted(index, term)`.
 */
export interface Ready {
  readonly hardState: HardState | undefined;
  readonly entries: readonly Entry[];
  readonly messages: readonly Message[];
  readonly commit: number;
  /** Answers to `readIndex`. Index -1 means ask again: the leader is gone or refused. */
  readonly reads: readonly ReadIndex[];
  /** Snapshots to send. The host reports each result with `snapshotSent`, unless this node has stopped leading. */
  readonly snapshots: readonly SnapshotOrder[];
  /** Whether leader, term, role or `abstaining` changed since the last Ready. */
  readonly changed: boolean;
  /**
   * Whether the newest membership of the log changed since the last Ready, by an append, a truncation or a snapshot.
   */
  readonly membershipChanged: boolean;
  /**
   * Set when a joint membership is committed: the membership that this leader must propose now to end it (dissertation
   * §4.3). Repeated until that has happened.
   */
  readonly leaveJoint: Membership | undefined;
}

/**
 * Configures lease reads, which need no round of heartbeats (dissertation §6.4.1). Optional; either all members use it
 * or none. It rests on an assumption about clocks: from the moment a member hears the leader until its own timer has
 * counted (shortest election timeout − 1 tick), no more than that time minus the margin for drift passes on the
 * leader's `now`. If a clock drifts further than the margin, reads may be stale; nothing else breaks.
 */
export interface Lease {
  /** The host's monotonic clock. It advances while the process is stalled, which ticks do not. */
  readonly now: () => number;
  /**
   * The lease duration in units of `now`, counted from when a heartbeat round was sent. It must be at most
   * (electionTicks[0] − 1) ticks, minus the margin for clock drift.
   */
  readonly length: number;
}

export interface RaftConfig {
  readonly id: NodeId;
  /**
   * The membership before the first entry of the log, from the snapshot or from the bootstrap of the cluster. If it has
   * no voters, this node belongs to no cluster yet, and waits for a leader to send it a log.
   */
  readonly membership: Membership;
  /** The memberships that entries of the log set, in log order. */
  readonly changes?: readonly MembershipAt[];
  readonly hardState: HardState;
  readonly log: LogReader;
  /** Index up to which `log` is known to be durable at construction. */
  readonly persisted: number;
  /** The commit index that is known at construction: the end of the snapshot, or 0 without one. */
  readonly commit: number;
  /** An index that was committed before a restart. No leader may replace the entries up to it. */
  readonly earlierCommit?: number;
  /** Ticks between heartbeats, and the range of the random election timeout in ticks. */
  readonly heartbeatTicks: number;
  readonly electionTicks: readonly [number, number];
  /**
   * The longest recent round trip to these members, in ticks. An election after a transfer may take twice that longer,
   * but at most the shortest election timeout, which also applies without this function.
   */
  readonly roundTripTicks?: (ids: readonly NodeId[]) => number;
  /**
   * Set if the log was corrupt, and so may lack entries that this node had acknowledged. The node neither votes nor
   * counts towards a quorum until it has recovered them (abstention.ts). The host sets this at every start until
   * `abstaining` has become false once.
   */
  readonly abstains?: boolean;
  /** Whether the stored term and vote were lost along with the log. Matters only while the node abstains. */
  readonly votesLost?: boolean;
  /** Asked when a pre-vote is won, and then at each tick and answer: whether the election should wait for more. */
  readonly delaysElection?: () => boolean;
  /** Enables lease reads. Without it, a majority confirms every read. */
  readonly lease?: Lease | undefined;
  /** The initial value of a leader's read round counter. Default 0. */
  readonly firstRound?: number | undefined;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** Maximum bytes of entries in one append (which has at least one entry), and in flight to one follower. */
  readonly maxAppendBytes: number;
  readonly maxInflightBytes: number;
  /**
   * Builds the log record for a new entry by filling in the proposal's header. Without a proposal, builds a no-op entry
   * (§5.4.2, §8). `membership` is set for entries from `proposeMembership`.
   */
  readonly seal: (
    index: number,
    term: number,
    proposal: Proposal | undefined,
    membership: Membership | undefined,
  ) => Uint8Array;
}
