/**
 * The replica: one loop that connects store, Raft, log and transport. It knows no commands. To its application
 * (application.ts) it offers `outbox` to propose, `reads` as the read barrier, applied entries, and `peers` for
 * requests to other members.
 *
 * ## Concept
 *
 * The node only takes in what arrives: clients' bytes, members' messages, completed disk writes, ticks. One *iteration*
 * of its loop, deferred until the event loop has delivered pending I/O, then handles all of it: first Raft's messages,
 * so that disk and network start early; then parse, seal and propose; then apply and answer. Under load an iteration
 * handles everything that arrived in the meantime. So batches grow by themselves (group-commit.ts), and no step handles
 * one command. While only heartbeats and their answers arrive, the node handles them immediately: an idle node wakes up
 * rarely, and does little.
 *
 *     clients → store.ingest → outbox: seal → Raft or the leader
 *     Raft → log (one write in flight) and peers → commit → applier: store.apply → replies
 *
 * consensus.ts runs Raft, and applier.ts brings what is committed into the store. `Replica` itself only decides
 * what happens when. A part reaches the other parts through the replica, and declares those that it uses (host.ts).
 *
 * The members of the cluster are a record in the log (members.ts). roster.ts decides which of them this node connects
 * to. The leader changes the record (changes.ts); requests for that come through admin.ts, ask.ts and joining.ts.
 *
 * ## Invariants
 *
 * - The node handles each `Ready` in order: it makes the hard state durable, synchronously, before it sends any
 *   message of the same Ready.
 * - The store gets each entry once, in the order of the indexes, and only when it is committed.
 * - While a snapshot replaces the log, Raft gets nothing that makes it append. While the store loads a snapshot, the
 *   node neither parses into it, nor applies to it, nor reads from it (snapshots.ts).
 * - The node acknowledges only entries that its disk has stored: `onPersisted` comes from the log alone.
 * - A failed assertion or disk write stops the node, which then answers no more requests.
 *
 * ## Caveats
 *
 * Entries travel as buffers of the JavaScript heap. The node copies them out of the store's memory once, and back in
 * once to apply them, so that no socket or disk write reads memory that the store reuses.
 */

import { assert } from '../../shared/base/assert.js';
import { HEADER_BYTES } from '../../shared/base/format.js';
import type { Env, Timer } from '../../shared/env/env.js';
import { type NodeOptions, notMemberError } from '../config/options.js';
import type { Log } from '../log/log.js';
import { readHeader } from '../log/record.js';
import type { Raft } from '../raft/raft.js';
import type { Ready } from '../raft/types.js';
import { MAX_RECORD_BYTES, type SealedEntry, type Store } from '../store/store.js';
import type { Forward, PeerMessage, TimedMessage, TimedReadIndexResponse } from '../transport/types.js';
import type { Application } from './application.js';
import { Applier } from './applier.js';
import { Backups } from './backup/backups.js';
import { CommitNote } from './commit-note.js';
import { Conditions } from './conditions.js';
import { Consensus } from './consensus.js';
import { GroupCommit } from './group-commit.js';
import { Capacity } from './health/capacity.js';
import { CertificateExpiry } from './health/certificate-expiry.js';
import { ClientCertificates } from './health/client-certificates.js';
import { ClusterSpace } from './health/free-space.js';
import { LeaderlessWarning } from './health/leaderless.js';
import { Readiness } from './health/readiness.js';
import { SelfCheck } from './health/self-check.js';
import { Shortages } from './health/shortages.js';
import { SlowMembers } from './health/slow-members.js';
import { TwoVotersWarning } from './health/two-voters.js';
import type { ReplicaCore, RunningHost } from './host.js';
import type { Links } from './links.js';
import type { MovedNodeStartup } from './membership/arrival.js';
import { Changes } from './membership/changes.js';
import type { ClusterChoice } from './membership/cluster-choice.js';
import { Kind } from './membership/members.js';
import type { Moves } from './membership/moves.js';
import type { Rejoining } from './membership/rejoining.js';
import { isRequest, type Roster } from './membership/roster.js';
import { Versions } from './membership/versions.js';
import { Meters } from './metrics/meters.js';
import { type Dispatch, Outbox, withFreshHeader } from './outbox.js';
import { Peers } from './peers/peer-requests.js';
import { ReadBarrier } from './read-barrier.js';
import { Snapshots } from './snapshots/snapshots.js';
import { ExpiryClock } from './time/expiry.js';
import { KeepAlive } from './time/keep-alive.js';
import { countedTimeOf } from './time/log-time.js';
import { PassingTime } from './time/passing-time.js';
import { Stalls } from './time/stalls.js';
import { Ticker } from './time/ticker.js';
import { type LoggedUsers, Users } from './users/users.js';

/** The maximum number of passes in one loop iteration, before yielding to other events. */
const maxPasses = 8;
/** A loop iteration starts no further pass once it has run for this long. */
const maxIterationMs = 20;

/** The data directory, and the parts that connect it with its cluster. They exist before the replica. */
export interface ReplicaHost extends RunningHost {
  readonly roster: Roster;
  readonly choice: ClusterChoice;
  readonly moves: Moves;
  readonly links: Links;
  /** The startup procedure of a `--moved` node. Undefined without that flag. */
  readonly arrival: MovedNodeStartup | undefined;
  readonly loggedUsers: LoggedUsers | undefined;
  /** The index of the last cache declaration found in the log at startup, or 0 if there is none. */
  readonly cachesIndex: number;
  readonly replica: Replica;
}

export class Replica implements ReplicaCore {
  readonly application: Application;
  readonly env: Env;
  readonly options: NodeOptions;
  readonly address: string;
  readonly store: Store;
  readonly log: Log;
  readonly roster: Roster;
  readonly links: Links;
  readonly rejoining: Rejoining;
  readonly moves: Moves;

  readonly meters: Meters;
  readonly consensus: Consensus;
  readonly commitNote: CommitNote;
  readonly applier: Applier;
  readonly users: Users;
  readonly peers: Peers;
  readonly slowMembers: SlowMembers;
  readonly outbox: Outbox;
  readonly reads: ReadBarrier;
  readonly passingTime: PassingTime;
  readonly changes: Changes;
  readonly versions: Versions;
  readonly snapshots: Snapshots;
  readonly selfCheck: SelfCheck;
  readonly freeSpace: ClusterSpace;
  readonly capacity: Capacity;
  readonly shortages = new Shortages(this);
  readonly stalls = new Stalls(this);
  readonly readiness = new Readiness(this);
  readonly backups = new Backups(this);
  readonly #groupCommit: GroupCommit;
  readonly #expiry: ExpiryClock;
  readonly clientCertificates: ClientCertificates;
  readonly #certificateExpiry: CertificateExpiry;
  readonly #leaderlessWarning: LeaderlessWarning;
  readonly #twoVotersWarning: TwoVotersWarning;
  /** The clock for long-running work. Reading it sends overdue heartbeats. */
  readonly workClock = new KeepAlive(this);
  readonly conditions: Conditions;
  readonly #ticker: Ticker;
  readonly #everySecondTimer: Timer;

  #isScheduled = false;
  #isIterating = false;
  #stopped = false;

  /** Does not call `application` yet, so the application can create its replica from within its own constructor. */
  constructor(host: ReplicaHost, application: Application) {
    const { env, options, store, log } = host;
    this.application = application;
    this.env = env;
    this.options = options;
    this.address = host.address;
    this.store = store;
    this.log = log;
    this.roster = host.roster;
    this.links = host.links;
    this.rejoining = host.choice.rejoining;
    this.meters = new Meters(env.clock);
    this.moves = host.moves;
    this.consensus = new Consensus(this);
    this.commitNote = new CommitNote(this);
    this.applier = new Applier(this);
    this.users = new Users(this, host.loggedUsers);
    this.peers = new Peers(this);
    this.slowMembers = new SlowMembers(this);
    this.outbox = new Outbox(store, this.#dispatch, this.meters, () => this.versions.allowsSealing);
    this.reads = new ReadBarrier(this);
    this.#groupCommit = new GroupCommit(this);
    this.passingTime = new PassingTime(this);
    this.changes = new Changes(this);
    this.versions = new Versions(this);
    this.snapshots = new Snapshots(this);
    this.selfCheck = new SelfCheck(this);
    this.freeSpace = new ClusterSpace(this);
    this.capacity = new Capacity(this);
    this.#expiry = new ExpiryClock(this);
    this.#certificateExpiry = new CertificateExpiry(env, options.log);
    this.clientCertificates = new ClientCertificates(env.clock, options.log);
    this.#leaderlessWarning = new LeaderlessWarning(options.log);
    this.#twoVotersWarning = new TwoVotersWarning(options);
    log.onSpace = () => this.guard(this.#spaceChanged);
    log.onPersisted = (index, term) => this.#onPersisted(index, term);
    log.onWritten = (ms) => {
      this.meters.diskWrites.add(ms);
      this.slowMembers.recordWrite(ms);
    };
    log.onFailed = (error) => this.fail(error);
    this.conditions = new Conditions(this.env.timers);
    this.#ticker = new Ticker(env.timers, options.heartbeatMs, () => this.guard(this.#tick));
    this.#everySecondTimer = env.timers.every(1_000, () => this.guard(this.#tickEverySecond));
  }

  get id(): number {
    return this.options.id;
  }
  get raft(): Raft | undefined {
    return this.consensus.raft;
  }

  now(): number {
    return this.env.clock.monotonic();
  }

  /** Starts Raft. The directory belongs to a cluster, the log is durable, and the store has its snapshot. */
  begin(): void {
    this.consensus.begin(this.applier.stagedIndex, this.commitNote.read());
    this.snapshots.begin();
    this.wake();
  }

  // The event loop

  /** Runs the handler of an event; an error in it stops the node, not the process that contains it. */
  readonly guard = (action: () => void): void => this.guardWith(action, undefined);

  /** A `guard` that passes an argument, to avoid a closure per event. */
  readonly guardWith = <T>(action: (argument: T) => void, argument: T): void => {
    if (this.#stopped) return;
    try {
      action(argument);
    } catch (error) {
      this.fail(error instanceof Error ? error : new Error(String(error)));
    }
  };

  /** Schedules an iteration, to run after pending I/O. */
  readonly wake = (): void => {
    if (this.#isScheduled || this.#stopped) return;
    this.#isScheduled = true;
    this.env.timers.defer(this.#runScheduledIteration);
  };

  readonly #runScheduledIteration = (): void => {
    this.#isScheduled = false;
    this.guard(this.#iterate);
  };

  /** Handles everything that has arrived: in one pass, or in several while the node has more to do at once. */
  readonly #iterate = (): void => {
    if (this.#isIterating) throw new Error('an iteration began inside an iteration');
    this.#isIterating = true;
    this.consensus.checkWakeUp();
    const startedAt = this.now();
    let hasMoreWork = this.#runPass();
    for (let passes = 1; hasMoreWork && passes < maxPasses && this.now() - startedAt < maxIterationMs; passes++)
      hasMoreWork = this.#runPass();
    this.changes.tick();
    if (!this.snapshots.loading) {
      // Skip expiry entries while a round is waiting. They would delay the round, which removes expired keys anyway.
      if (!this.#groupCommit.awaitsRound && !this.stalls.holdsEntries) this.#expiry.tick();
      this.application.endIteration();
    }
    this.links.flush();
    this.conditions.check();
    const isSweeping = !this.applier.isBusy && this.store.sweep();
    if (hasMoreWork || isSweeping) this.wake();
    this.#isIterating = false;
  };

  /** Takes in what clients sent, replicates, applies and answers. Returns true if another pass can follow at once. */
  #runPass(): boolean {
    const { store, outbox, reads, freeSpace, snapshots, application } = this;
    // Handle peer messages first, so that disk and network start early. Skip this if forwarded entries wait, because
    // their append also carries the commit index.
    if (!this.#groupCommit.hasForwarded) this.settle();
    // Then parse client input, seal it into an entry, and request the read index.
    const now = this.#ingest();
    if (freeSpace.refuses === 'all') outbox.refuseOpen(freeSpace.refusal);
    this.stalls.check(now);
    this.#groupCommit.send(now);
    this.stalls.check(now);
    reads.start(now);
    this.settle();
    this.log.flush();
    this.links.flush();
    // Finally apply the committed entries, evaluate reads, and reply.
    const commit = snapshots.loading ? 0 : Math.min(this.raft?.commit ?? 0, this.log.lastApplicable);
    const hasEntries = this.applier.apply(commit);
    // Reads see only published state, so they need not wait for the applier, which a flood of writes keeps busy.
    const hasUnfinishedWork = (!snapshots.loading && reads.evaluate(now)) || hasEntries;
    if (freeSpace.isCutOff) reads.refuseBehind();
    snapshots.proceed(now);
    application.connections.flush();
    this.#groupCommit.checkCycleEnd();
    // If the application has replies to send after this iteration, stop here so that another round cannot delay them.
    const hasRepliesDue = application.proceed();
    if (hasUnfinishedWork || hasRepliesDue) this.wake();
    const isReady = store.ready && !snapshots.loading;
    return !hasUnfinishedWork && !hasRepliesDue && (isReady || this.#groupCommit.canSend(now) || reads.canStart);
  }

  /** Parses client input. Returns a time by which all commands of the next cycle had arrived. */
  #ingest(): number {
    const now = this.workClock.monotonic();
    if (this.snapshots.loading) return now;
    this.store.ingest(now);
    if (!this.#groupCommit.canSend(now)) return now;
    // Flush now to hand runs to the executor. Otherwise they would miss this replication cycle and wait for the next.
    this.application.connections.flush();
    return this.workClock.monotonic();
  }

  // Raft's output

  /** Handles Raft's pending output until there is none. Returns true if there was any. */
  settle(): boolean {
    let hadOutput = false;
    for (let ready = this.consensus.ready(); ready; ready = this.consensus.ready()) {
      this.#handleReady(this.raft!, ready);
      hadOutput = true;
    }
    return hadOutput;
  }

  #handleReady(raft: Raft, ready: Ready): void {
    const { options, log } = this;
    options.observer?.ready(raft, ready);
    if (ready.hardState) log.saveVote({ ...ready.hardState, starts: log.vote.starts });
    const { term, vote } = log.vote;
    assert(term === raft.term && vote === raft.vote, 'replica: messages would leave before the vote is saved');
    options.observer?.saved(raft);
    if (ready.entries.length > 0) {
      assert(ready.entries[0]!.index > this.applier.stagedIndex, 'replica: an applied entry is replaced');
      log.append(ready.entries);
      log.flush();
      this.consensus.outages.recordEntry(
        countedTimeOf(readHeader(ready.entries.at(-1)!.bytes)),
        raft.role === 'leader',
      );
    }
    assert(log.lastIndex() === raft.lastIndex, 'replica: Raft and the log end at different entries');
    assert(log.term(log.lastIndex()) <= term, 'replica: the log has an entry of a term that is not saved');
    if (ready.membershipChanged)
      for (const change of this.roster.refreshAndDescribe(raft.membership.index, raft.settledMembershipIndex))
        options.log('info', change, { event: 'members.changed', index: raft.membership.index });
    if (ready.leaveJoint) this.changes.leaveJoint();
    this.#sendMessages(ready);
    this.snapshots.handleReady(raft, ready);
    if (ready.changed || ready.membershipChanged) this.freeSpace.roleChanged();
    if (ready.changed) this.#roleChanged(raft);
  }

  /** Called when the log is durable up to this entry. */
  #onPersisted(index: number, term: number): void {
    this.options.observer?.persisted(index, term);
    this.guard(() => this.consensus.raftForInput()?.persisted(index, term));
    this.wake();
  }

  /** Sends messages to the members, and read indexes to this node's own reads. */
  #sendMessages({ messages, reads }: Ready): void {
    const { consensus } = this;
    const logTime = this.passingTime.now;
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i]!;
      if (message.type === 'appendResponse' && message.ok)
        assert(message.index <= this.log.lastDurable, 'replica: an entry is acknowledged before it is durable');
      if (message.type === 'vote' && (message.pre || message.transfer)) consensus.outages.beginCampaign();
      if (message.type === 'voteResponse')
        this.links.send({ ...message, estimate: consensus.outages.estimate(consensus.logTime.lastEntry()) });
      else if (message.type !== 'readIndexResponse' || message.index < 0) this.links.send(message);
      else this.links.send(this.#mayRead(message.index) ? { ...message, logTime } : { ...message, index: -1 });
    }
    for (let i = 0; i < reads.length; i++) {
      const read = this.#mayRead(reads[i]!.index) ? reads[i]! : { ...reads[i]!, index: -1 };
      const response: TimedReadIndexResponse | undefined = read.response;
      const leaderTime = response?.logTime ?? logTime;
      this.backups.onReadIndex(read.id, read.index, leaderTime);
      if (read.id < 0) this.readiness.onReadIndex(read.id, read.index);
      else this.reads.onReadIndex(read.id, read.index, leaderTime);
    }
  }

  #mayRead(index: number): boolean {
    return !this.rejoining.refusesClients && this.passingTime.hasCountedOutageAt(index);
  }

  /** Called when the leader, term or role changes, or the node has repaired its log. */
  #roleChanged(raft: Raft): void {
    const { log } = this.options;
    if (this.log.damaged && !raft.abstaining) {
      this.log.markRepaired();
      log('info', 'the data directory is repaired: this node votes and acknowledges again', { event: 'log.repaired' });
    }
    this.#ticker.adaptToRole(raft.role);
    this.meters.recordLeader(raft.leader, raft.term);
    if (raft.role === 'leader')
      log('info', `leader of term ${raft.term}`, { event: 'leader.elected', term: raft.term });
    else if (raft.leader !== 0)
      log('info', `follows node ${raft.leader} in term ${raft.term}`, {
        event: 'leader.followed',
        leader: raft.leader,
        term: raft.term,
      });
    this.application.roleChanged();
    this.readiness.tick(this.now());
    this.#sendAgain();
  }

  /** Resends pending writes and reads after the leader, or the link to it, has changed. */
  #sendAgain(): void {
    this.outbox.sendAgain();
    this.reads.repeat(this.now(), true);
  }

  /** Proposes an entry with clients' commands, or sends it to the leader. */
  readonly #dispatch: Dispatch = (entry: SealedEntry) => {
    const { raft, links, application } = this;
    if (!raft || !this.#canWrite) return 'waits';
    if (!this.accepts(entry.record)) return this.freeSpace.refusal;
    if (raft.role === 'leader' && application.rounds.wants(entry.record)) {
      // Queue a copy, because the outbox replaces an entry's record when it gives the entry up.
      const record = application.isBatch(entry.record) ? entry.record : withFreshHeader(entry.record);
      application.rounds.add({ ...entry, record });
      return 'sent';
    }
    if (raft.role === 'leader') return this.consensus.propose(entry) === undefined ? 'waits' : 'proposed';
    if (!links.isUp(raft.leader)) return 'waits';
    const { sequence, record, payloadCrc } = entry;
    links.send({ type: 'forward', from: this.id, to: raft.leader, term: raft.term, sequence, record, payloadCrc });
    return 'sent';
  };

  get #canWrite(): boolean {
    return this.consensus.leader !== 0 && !this.rejoining.refusesClients && this.versions.allowsWrites;
  }

  accepts(record: Uint8Array): boolean {
    return this.application.isBatch(record) || this.freeSpace.accepts(record);
  }

  // Peer messages

  /** Handles a message from another member, which the transport has checked. */
  receive(message: PeerMessage): void {
    this.guardWith(this.#handleMessage, message);
  }

  readonly #handleMessage = (message: PeerMessage): void => {
    this.consensus.checkWakeUp();
    const raft = this.consensus.raftForInput();
    if (!raft) return;
    if (this.roster.isStranger(message.from) && !isRequest(message)) return;
    if (message.type === 'forward') {
      // Silently drop forwards for another leader or term. A refusal would only make the sender retry too early.
      if (raft.role === 'leader' && message.term === raft.term) this.#onForward(message);
    } else if (message.type === 'state') this.selfCheck.onHash(message.from, message.index, message.hash);
    else if (message.type === 'rebuild') this.snapshots.onRebuildRequest(message);
    else if (message.type === 'freeSpace') this.capacity.onSpaceNotice(message);
    else if (message.type === 'peerRequest' || message.type === 'peerResponse') this.peers.receive(message);
    else if (
      message.type === 'snapshotOffer' ||
      message.type === 'snapshotRequest' ||
      message.type === 'snapshotChunk' ||
      message.type === 'snapshotDone'
    )
      this.snapshots.receive(message);
    else if (!this.snapshots.shouldDrop(message)) this.#stepRaft(raft, message);
    const isHeartbeat = message.type === 'heartbeat' || (message.type === 'heartbeatResponse' && message.round === 0);
    if (!isHeartbeat || this.#isScheduled || !this.#settleInline()) this.wake();
  };

  /** Accepts a forwarded entry. An oversized one, which no store creates, is dropped: it would stop every node. */
  #onForward(entry: Forward): void {
    const { length } = entry.record;
    if (this.rejoining.refusesClients) return;
    if (length === HEADER_BYTES) this.passingTime.requestRecentEntry();
    else if (length <= MAX_RECORD_BYTES) this.#groupCommit.add(entry);
  }

  /** Passes a message to Raft, with the membership that its entries set. */
  #stepRaft(raft: Raft, message: TimedMessage): void {
    this.options.observer?.received(message);
    if (message.type === 'voteResponse') this.consensus.outages.recordAnswer(message.from, message.estimate);
    if (message.type !== 'append') {
      raft.step(message);
      if (message.type !== 'heartbeat' || message.from !== raft.leader) return;
      this.consensus.logTime.recordLeaderContact(raft.commit);
      if (message.round !== 0) this.meters.askedRounds++;
      return;
    }
    const entries = this.roster.withMemberships(message.entries);
    raft.step(entries === message.entries ? message : { ...message, entries });
  }

  /** Handles Raft's output at once. Returns false if the caller must run an iteration for other work. */
  #settleInline(): boolean {
    if (!this.#needsNoIteration) return false;
    if (this.settle()) this.links.flush();
    return this.#needsNoIteration;
  }

  get #needsNoIteration(): boolean {
    // The store holds some input of a starting node. Only an iteration times it out, or resumes it afterwards.
    if (this.versions.isCatchingUp || this.store.ready) return false;
    return this.isIdle && !this.applier.isBusy && (this.raft?.commit ?? 0) <= this.applier.stagedIndex;
  }

  /** Whether no client is waiting for an answer. */
  get isIdle(): boolean {
    const { outbox, store, reads } = this;
    const hasWrites = outbox.undecided > 0 || store.openCommands > 0 || this.#groupCommit.hasForwarded;
    return !hasWrites && reads.idle && !store.delaying && this.application.isIdle;
  }

  link(peer: number, up: boolean): void {
    this.guard(() => {
      const raft = this.consensus.raftForInput();
      if (!raft) return;
      if (up) {
        raft.reachable(peer);
        this.peers.onLinkUp(peer);
        void this.versions.checkRelease(peer);
        this.application.linked(peer);
      } else {
        raft.unreachable(peer);
        this.peers.onLinkDown(peer);
        this.snapshots.onLinkDown(peer);
      }
      this.freeSpace.onLinkChanged(peer, up);
      if (up && peer === raft.leader) this.#sendAgain();
      this.wake();
    });
  }

  // Timers

  readonly #tick = (): void => {
    this.consensus.checkWakeUp();
    const raft = this.consensus.raftForInput();
    this.changes.tick();
    this.#stopIfRemoved(raft);
    if (this.#stopped) return;
    const now = this.now();
    const delayMs = this.#ticker.deliverTicks(raft, now);
    this.meters.loopDelays.add(delayMs);
    this.slowMembers.recordTick(delayMs);
    if (raft?.role === 'leader') this.consensus.logTime.recordLeaderContact(raft.commit);
    this.snapshots.tick(now);
    this.workClock.recordHeartbeat(now);
    if (this.#settleInline()) return;
    // Send heartbeats first, because the iteration below may run a long round.
    if (this.settle()) this.links.flush();
    this.#handleTimeouts(now);
    this.#iterate();
  };

  /** Repeats requests without an answer, and answers clients that have waited for too long. */
  #handleTimeouts(now: number): void {
    const { requestTimeoutMs } = this.options;
    const deadline = this.applier.startOfWait(now, requestTimeoutMs);
    const hasLeader = this.#canWrite;
    this.reads.repeat(now, false);
    const placeBy = Math.max(deadline, this.applier.startOfWait(now, requestTimeoutMs / 2));
    this.application.forwarder.refuse(placeBy, this.outbox.giveUp(deadline, placeBy, hasLeader));
    this.outbox.resendIfStalled(now);
    this.reads.giveUp(deadline, hasLeader);
  }

  /** Stops a removed node once its removal is committed and it does not lead. */
  #stopIfRemoved(raft: Raft | undefined): void {
    const { roster } = this;
    if (!raft || !roster.isRemoved || raft.role === 'leader' || !raft.membership.committed) return;
    const isReplaced = roster.members.some((member) => member.id === this.id && member.kind !== Kind.removed);
    this.fail(notMemberError(this.options, isReplaced));
  }

  /** Runs the once-per-second checks of disk, memory, members and idle transactions. */
  readonly #tickEverySecond = (): void => {
    const { log, links, snapshots, store } = this;
    const now = this.now();
    this.consensus.checkWakeUp();
    this.consensus.outages.tick();
    log.checkAlone();
    this.commitNote.tick();
    log.checkSpace();
    this.slowMembers.tick(now);
    this.freeSpace.tick(now);
    this.#certificateExpiry.tick();
    this.readiness.tick(now);
    this.application.everySecond(now);
    this.#leaderlessWarning.tick(now, this.raft, this.id, (peer) => links.isUp(peer));
    this.#twoVotersWarning.tick(now, this.raft?.membership.membership);
    if (snapshots.loading) return;
    this.versions.tick();
    this.passingTime.tick();
    this.changes.recordMoves();
    store.rollBackIdle(now - this.options.transactionIdleMs);
    this.capacity.tick(now);
    this.shortages.tick(now);
    snapshots.maintain();
  };

  /** Called when the free disk space changes. The log may need an immediate snapshot to free some. */
  readonly #spaceChanged = (): void => {
    this.freeSpace.onLocalSpaceChanged();
    if (this.log.freeSpace.pressed) this.env.timers.defer(() => this.guard(() => this.snapshots.maintain()));
  };

  // Shutdown

  /** Stops at once, without answering clients. */
  fail(error: Error): void {
    if (this.#stopped) return;
    this.halt();
    this.readiness.end(error.message);
    this.application.failed(error);
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  /** Ends the loop and its timers. */
  halt(): void {
    this.#stopped = true;
    this.#ticker.stop();
    this.#everySecondTimer.cancel();
    this.#expiry.stop();
    this.#groupCommit.stop();
    this.backups.stop();
    this.snapshots.stop();
    this.application.halted();
  }
}
