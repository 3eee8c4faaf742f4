/**
 * Connects Raft to this node: starts it, proposes entries, and collects its output.
 *
 * Code that may change Raft's state must use `raftForInput`, because only then does the node poll Raft for new work.
 * Read-only code uses `raft`.
 *
 * As the leader the node fills in the header of each new entry: index, term, log time, and a CRC that extends the
 * payload's CRC. So no byte of a payload is read twice.
 */

import { assert } from '../../shared/base/assert.js';
import { HEADER_BYTES } from '../../shared/base/format.js';
import { leaseClock } from '../../shared/base/lease-clock.js';
import { writeRecordHeader } from '../log/record.js';
import { Raft } from '../raft/raft.js';
import type { Membership, MembershipRefusal, NodeId, Proposal, Ready, TransferRefusal } from '../raft/types.js';
import type { Config } from '../store/config.js';
import { HEAP_LIMIT_BYTES } from '../store/resident.js';
import { EntryType } from '../store/store.js';
import type { PeerMessage } from '../transport/types.js';
import { bootstrapLimit } from './health/memory.js';
import type { ReplicaCore } from './host.js';
import type { Links } from './links.js';
import { formatMembers, toInitialMembers } from './membership/members.js';
import type { Roster } from './membership/roster.js';
import { formatSettings } from './settings.js';
import { LogTime, type Stamp } from './time/log-time.js';
import { Outages } from './time/outages.js';
import { ticksPerHeartbeat } from './time/ticker.js';
import { closedUsers, formatUsers } from './users/record.js';

interface Dependencies extends Pick<ReplicaCore, 'env' | 'log' | 'options' | 'wake' | 'store'> {
  readonly capacity: { readonly arenaLimit: number };
  readonly links: Pick<Links, 'send' | 'roundTripTo'>;
  readonly passingTime: { record(ageMs?: number): number | undefined };
  readonly roster: Pick<Roster, 'begin'>;
  readonly versions: { highestCommon(members: readonly NodeId[]): number };
}

/** The default size limit of one AppendEntries message, and the limit on bytes in flight to one follower. */
const maxAppendBytes = 4 * 1024 ** 2;
const maxInflightBytes = 16 * 1024 ** 2;
/** A leader lease is shorter than the minimum election timeout by this fraction, because clocks may differ in speed. */
const leaseDrift = 0.1;
const maxExtraTransferMs = 1_500;
/** A read waits this long, or up to twice that, for a member that was quick before. Then the leader asks the others. */
const partialRoundMs = 3;

/** An entry without a payload, which changes nothing but log time. */
export const emptyEntry = (): Proposal => ({ record: new Uint8Array(HEADER_BYTES), payloadCrc: 0 });

/** A message without its address and term, which `Consensus.sendToPeer` adds. */
type Content<M> = M extends PeerMessage ? Omit<M, 'from' | 'to' | 'term'> : never;

export class Consensus {
  readonly logTime: LogTime;
  readonly outages: Outages;
  readonly #replica: Dependencies;
  #raft: Raft | undefined;
  /** Whether Raft has started or received input since it was last idle. */
  #hasInput = false;
  /** The partial read round for which a timer runs, or 0. */
  #timedRound = 0;
  /** The timestamps that the current round was computed with. Its entries must carry the same timestamps. */
  #roundStamp: Stamp | undefined;

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.outages = new Outages(replica);
    this.logTime = new LogTime(replica.env.clock, replica.log, () =>
      this.outages.measure(this.logTime.lastEntry(), this.logTime.servedUntil, this.membership!),
    );
  }

  /** The Raft instance, or undefined until the node belongs to a cluster. */
  get raft(): Raft | undefined {
    return this.#raft;
  }
  /** The newest membership, or undefined if the node has no cluster yet. */
  get membership(): Membership | undefined {
    return this.#raft?.membership.membership;
  }
  /** The id of the leader; 0: none is known. */
  get leader(): NodeId {
    return this.#raft?.leader ?? 0;
  }

  /** Returns the term and the current log time in ms, or undefined if this node is not the leader. */
  leading(): { readonly term: number; readonly logTime: number } | undefined {
    const raft = this.#raft;
    return raft?.role === 'leader' ? { term: raft.term, logTime: this.logTime.now(raft.term) } : undefined;
  }

  /** Starts Raft, from the log and with everything up to `commit` applied. See `RaftConfig.earlierCommit`. */
  begin(commit: number, earlierCommit: number): void {
    const { options, env, log, roster } = this.#replica;
    assert(log.lastDurable === log.lastIndex(), 'consensus: Raft starts on a log that is not durable');
    const tickMs = options.heartbeatMs / ticksPerHeartbeat;
    const ticks = (ms: number) => Math.max(1, Math.round(ms / tickMs));
    const electionTicks = [ticks(options.electionMs[0]), ticks(options.electionMs[1])] as const;
    const lease = { now: leaseClock(env.clock), length: (electionTicks[0] - 1) * tickMs * (1 - leaseDrift) };
    this.#raft = new Raft({
      id: options.id,
      ...roster.begin(),
      hardState: { term: log.vote.term, vote: log.vote.vote },
      log,
      persisted: log.lastIndex(),
      commit,
      earlierCommit,
      abstains: log.damaged,
      votesLost: log.votesLost,
      heartbeatTicks: ticksPerHeartbeat,
      electionTicks,
      roundTripTicks: (ids) => Math.max(...ids.map((id) => this.#longestRoundTripMs(id))) / tickMs,
      delaysElection: () =>
        this.outages.awaitsAnswers(this.logTime.lastEntry(), this.logTime.servedUntil, this.membership!),
      lease: options.read === 'lease' ? lease : undefined,
      firstRound: options.firstRead,
      random: () => env.random.float(),
      maxAppendBytes: options.appendBytes ?? maxAppendBytes,
      maxInflightBytes,
      seal: (index, term, proposal, membership) => this.#seal(index, term, proposal, membership),
    });
    this.#hasInput = true;
    options.observer?.began(this.#raft, log);
  }

  /** A link that is down may be slow when it returns. */
  #longestRoundTripMs(id: NodeId): number {
    const { options, links } = this.#replica;
    return id === options.id ? 0 : (links.roundTripTo(id)?.longest ?? Number.POSITIVE_INFINITY);
  }

  /** Returns Raft to a caller that may change it. Afterwards the node asks Raft for new work. */
  raftForInput(): Raft | undefined {
    this.#hasInput = true;
    return this.#raft;
  }

  /**
   * To be called before each event. After a long standstill, only an election can tell how much time has passed. A sole
   * voter needs none, which a full disk could not store, unless it must end a long request that holds log time.
   */
  checkWakeUp(): void {
    if (!this.outages.takeWakeUp()) return;
    const raft = this.raftForInput();
    if (raft?.role === 'leader' && raft.isSoleVoter && !this.logTime.isHeld) this.logTime.begin(raft.term);
    else raft?.resign();
    this.#replica.wake();
  }

  /** The outage that this node, as the leader, must count before it serves anybody; ms. */
  get pendingOutageMs(): number {
    return this.#raft?.role === 'leader' ? this.logTime.pendingMs(this.#raft.term) : 0;
  }

  /** The work that Raft has produced since its last input, or undefined if there is none. */
  ready(): Ready | undefined {
    if (!this.#hasInput) return undefined;
    const ready = this.#raft?.ready();
    this.#hasInput = ready !== undefined;
    if (this.#timedRound === 0) this.#timePartialRound();
    return ready;
  }

  /** Times one round at a time, because a timer for each would cost what they save. */
  #timePartialRound(): void {
    this.#timedRound = this.#raft?.partialRound ?? 0;
    if (this.#timedRound !== 0) this.#replica.env.timers.after(partialRoundMs, this.#widenRound);
  }

  readonly #widenRound = (): void => {
    if (this.#raft!.partialRound === this.#timedRound) {
      this.raftForInput()!.widenRound();
      this.#replica.wake();
    }
    this.#timePartialRound();
  };

  /** Appends an entry. Returns its index; undefined if this node does not lead. */
  propose(proposal: Proposal): number | undefined {
    return this.raftForInput()?.propose(proposal);
  }

  /** On the leader: calls `compute` with the current times, and appends its entries with those same times. */
  proposeRound(compute: (logTime: number, wall: number) => readonly Proposal[]): void {
    const stamp = this.logTime.stamp(this.#raft!.term);
    const entries = compute(stamp.logTime, stamp.wall);
    if (entries.length === 0) this.logTime.unstamp();
    this.#roundStamp = stamp;
    for (const entry of entries) this.propose(entry);
    this.#roundStamp = undefined;
  }

  /** Appends an empty entry, which lets log time pass. Returns its index; undefined if this node does not lead. */
  proposeEmpty(): number | undefined {
    const index = this.propose(emptyEntry());
    if (index !== undefined) this.#replica.wake();
    return index;
  }

  /** Begins to hand over the leadership. The successor gets the present log time with the rest of the log. */
  transfer(to: NodeId): TransferRefusal | undefined {
    this.#replica.passingTime.record();
    // It takes two round trips: the last entries and their acknowledgement, then TimeoutNow and the vote request.
    const { links, options } = this.#replica;
    const { often = 0, base = 0 } = links.roundTripTo(to) ?? {};
    const extraMs = Math.min(2 * Math.max(often, base), maxExtraTransferMs);
    return this.raftForInput()?.transfer(to, Math.floor((extraMs / options.heartbeatMs) * ticksPerHeartbeat));
  }

  /** Appends a config entry with this membership and `config`. Returns its index, or the reason for a refusal. */
  proposeMembers(membership: Membership, config: Config): number | MembershipRefusal {
    const index = this.raftForInput()?.proposeMembership(this.#replica.store.configRecord(config), membership);
    if (typeof index === 'number') this.#replica.wake();
    return index ?? 'not-leader';
  }

  /** Sends a non-Raft message to another member. */
  sendToPeer(to: NodeId, content: Content<PeerMessage>): void {
    const { links, options, wake } = this.#replica;
    links.send({ ...content, from: options.id, to, term: this.#raft?.term ?? 0 });
    wake();
  }

  /** Fills in a new entry's header. Entry 1 configures the cluster; later terms begin with a no-op (§5.4.2). */
  #seal(index: number, term: number, proposal: Proposal | undefined, membership: Membership | undefined): Uint8Array {
    const { store } = this.#replica;
    const isBootstrapEntry = proposal === undefined && index === 1;
    const { record, payloadCrc } = isBootstrapEntry ? this.#bootstrapRecord() : (proposal ?? emptyEntry());
    const payloadEntryType = this.#roundStamp ? EntryType.round : EntryType.data;
    const nonConfigType = record.length > HEADER_BYTES ? payloadEntryType : EntryType.noop;
    const type = isBootstrapEntry || membership !== undefined ? EntryType.config : nonConfigType;
    const { logTime, wall, wallLead } = this.#roundStamp ?? this.logTime.stamp(term);
    assert(store.loading || logTime >= store.logTime, 'consensus: log time goes back');
    writeRecordHeader(record, { index, term, logTime, wall, wallLead, type }, payloadCrc, store.crc32c);
    return record;
  }

  #bootstrapRecord(): Proposal {
    const { env, store, log, options, versions } = this.#replica;
    const initialMembers = log.bootstrap!.members;
    return store.configRecord({
      limitBytes: bootstrapLimit(options, this.#replica.capacity.arenaLimit || HEAP_LIMIT_BYTES),
      members: formatMembers(toInitialMembers(initialMembers)),
      version: versions.highestCommon(initialMembers.map(({ id }) => id)),
      // With client certificates, start with users that are denied everything until an administrator grants access.
      users: env.network.tls?.asksClients ? formatUsers(closedUsers) : undefined,
      settings: formatSettings({ databases: 'on' }),
    });
  }
}
