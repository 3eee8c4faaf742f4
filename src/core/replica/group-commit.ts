/**
 * Decides when clients' writes go on to the log.
 *
 * A *cycle* of replication costs a disk write on each node and two packets for each follower, whether it carries one
 * command or a hundred. Where disks and network are quick, many clients cause a flood of small cycles, which take most
 * of the processor. So under load one cycle is in flight, and all that arrives meanwhile is the next one:
 *
 * - the leader appends its own entry and the forwarded ones together, when its log is committed. The append then also
 *   tells the commit index;
 * - a follower seals its entry when its log is on disk, so that entry and acknowledgement share a packet.
 *
 * That would only add latency with few commands, or with slow cycles. In those cases, writes wait only to batch
 * request-response clients into one cycle (gathering.ts). Writes that fill a cycle never wait.
 *
 * The executor's batches go the same way, until the leader makes a round of them
 * (src/execution/executor/round-scheduler.ts). A round takes no batch that follows a plain entry of its origin, so
 * batches and entries that were sealed alternately would need a round for each pair. The leader therefore seals both
 * only when the round can begin.
 *
 * Invariants: forwarded entries keep their order, and are appended only in the term for which they were sent. Their
 * origins send them again in the next one (outbox.ts).
 */

import { getU32 } from '../../shared/base/bytes.js';
import { HEADER_BYTES } from '../../shared/base/format.js';
import type { Raft } from '../raft/raft.js';
import type { Forward } from '../transport/types.js';
import type { Application } from './application.js';
import type { Consensus } from './consensus.js';
import { Gathering, stalledMs } from './gathering.js';
import type { ReplicaCore } from './host.js';
import type { Outbox } from './outbox.js';
import type { KeepAlive } from './time/keep-alive.js';

interface Dependencies extends Pick<ReplicaCore, 'env' | 'wake' | 'raft' | 'store' | 'accepts'> {
  readonly application: Pick<Application, 'rounds' | 'forwarder'>;
  readonly consensus: Pick<Consensus, 'propose'>;
  readonly outbox: Pick<Outbox, 'canSeal' | 'send' | 'since'>;
  readonly workClock: Pick<KeepAlive, 'monotonic'>;
}

/** The node counts as under load for `loadWindowMs` after a cycle with at least this many commands. */
const loadThresholdCommands = 4;
const loadWindowMs = 10;
/** Cycles count as fast for `fastWindowMs` after one took less than this. */
const fastCycleMs = 1.5;
const fastWindowMs = 1_000;
/** With this many bytes waiting, a cycle starts without delay. */
const fullCycleBytes = 262_144;
/** The offset of the command count in a record (docs/internals/formats.md, "Payload of a data entry"). */
const COMMANDS_AT = HEADER_BYTES + 32;

/** The index up to which this node's work is done: committed on the leader, persisted on a follower. */
const completedIndexOf = (raft: Raft): number => (raft.role === 'leader' ? raft.commit : raft.lastPersisted);

export class GroupCommit {
  readonly #replica: Dependencies;
  readonly #gathering: Gathering;
  #forwardedEntries: Forward[] = [];
  #forwardedBytes = 0;
  #forwardedCommands = 0;
  /** The newest cycle's start time and, on the leader, its last log index (undefined while it waits for a round). */
  #sentAt = 0;
  #sentIndex: number | undefined = 0;
  #underLoadUntil = Number.NEGATIVE_INFINITY;
  #fastCyclesUntil = Number.NEGATIVE_INFINITY;
  /** The last index (0 if none) and the start time of the cycle that is being timed. */
  #timedCycleIndex = 0;
  #timedCycleStartedAt = 0;

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.#gathering = new Gathering(replica.env.timers, replica.wake);
  }

  get hasForwarded(): boolean {
    return this.#forwardedEntries.length > 0;
  }

  /** Whether this node leads and has requests for a round, which any new entry in the log would delay. */
  get awaitsRound(): boolean {
    const { raft, application } = this.#replica;
    return raft?.role === 'leader' && (application.rounds.isWaiting || application.forwarder.canSeal);
  }

  /** Takes another member's entry for the next cycle. */
  add(entry: Forward): void {
    this.#forwardedEntries.push(entry);
    this.#forwardedBytes += entry.record.length;
    this.#forwardedCommands += getU32(entry.record, COMMANDS_AT);
  }

  /** Whether `send` would begin a cycle now. */
  canSend(now: number): boolean {
    const { outbox, application } = this.#replica;
    const { forwarder, rounds } = application;
    return (
      rounds.canProceed || ((this.hasForwarded || forwarder.canSeal || outbox.canSeal(now)) && !this.#shouldWait(now))
    );
  }

  /** Passes on all writes that need not wait. */
  send(now: number): void {
    const { store, outbox, raft, application } = this.#replica;
    const { forwarder, rounds } = application;
    if (!this.#shouldWait(now)) {
      const waitingCount = this.#waitingCommands;
      // Batches first: behind a plain entry of its origin, a batch would have to wait for the next round.
      const tasks = forwarder.seal();
      if (tasks > 0 || this.#forwardedEntries.some(({ record }) => rounds.wants(record))) rounds.expectBatch();
      const commands = tasks + this.#forwardedCommands + store.openCommands;
      this.#proposeForwarded();
      outbox.send(now);
      const sentCount = commands - store.openCommands;
      if (sentCount >= loadThresholdCommands) this.#underLoadUntil = now + loadWindowMs;
      if (this.#waitingCommands < waitingCount)
        this.#onCycleStart(now, waitingCount - this.#waitingCommands, sentCount);
    }
    rounds.proceed();
    if (!raft) return;
    if (!rounds.isWaiting) this.#sentIndex ??= raft.lastIndex;
    this.#measureCycleTime(raft, now);
  }

  #onCycleStart(now: number, commands: number, requests: number): void {
    this.#sentAt = now;
    this.#sentIndex = undefined;
    this.#gathering.onCycleStart(now, commands, requests);
  }

  /** Notes the end of the newest cycle. To be called after replies are written, and before more input is parsed. */
  checkCycleEnd(): void {
    if (!this.#gathering.isInFlight) return;
    const { raft, store, outbox, workClock } = this.#replica;
    const hasEnded =
      raft?.role === 'leader'
        ? this.#sentIndex !== undefined && store.applied >= this.#sentIndex
        : outbox.since === undefined || outbox.since > this.#sentAt;
    if (hasEnded) this.#gathering.onCycleEnd(workClock.monotonic(), this.#waitingCommands);
  }

  stop(): void {
    this.#gathering.stop();
  }

  /**
   * The number of commands waiting for the next cycle. A run counts as one, because its connection waits for the
   * replies.
   */
  get #waitingCommands(): number {
    const { store, application } = this.#replica;
    return this.#forwardedCommands + store.openCommands + application.forwarder.waitingRuns;
  }

  #shouldWait(now: number): boolean {
    const { raft, store, application } = this.#replica;
    if (!raft || this.#forwardedBytes + store.openBytes >= fullCycleBytes) return false;
    if (!application.forwarder.fillsRound) {
      // Ask `#gathering` first, because it must see the commands that arrive during a cycle.
      if (this.#gathering.holds(now, this.#waitingCommands)) return true;
      // The wait is bounded, because unsealed runs are refused after only half of the request timeout.
      if (this.awaitsRound && store.applied < raft.lastIndex && now - this.#sentAt < stalledMs) return true;
    }
    return now < this.#underLoadUntil && now < this.#fastCyclesUntil && completedIndexOf(raft) < raft.lastIndex;
  }

  #proposeForwarded(): void {
    if (!this.hasForwarded) return;
    const { raft, consensus, application } = this.#replica;
    const { rounds } = application;
    for (const entry of this.#forwardedEntries) {
      if (entry.term !== raft?.term || !this.#replica.accepts(entry.record)) continue;
      if (rounds.wants(entry.record)) rounds.add(entry);
      else consensus.propose(entry);
    }
    this.#forwardedEntries = [];
    this.#forwardedBytes = 0;
    this.#forwardedCommands = 0;
  }

  #measureCycleTime(raft: Raft, now: number): void {
    const completedIndex = completedIndexOf(raft);
    if (completedIndex < this.#timedCycleIndex) return;
    if (this.#timedCycleIndex > 0 && now - this.#timedCycleStartedAt < fastCycleMs)
      this.#fastCyclesUntil = now + fastWindowMs;
    this.#timedCycleIndex = completedIndex < raft.lastIndex ? raft.lastIndex : 0;
    this.#timedCycleStartedAt = now;
  }
}
