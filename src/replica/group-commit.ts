/**
 * Decides when clients' writes go on to the log.
 *
 * A *cycle* of replication costs a disk write on each node and two packets for each follower, whether it carries one
 * command or a hundred. Where disks and network are quick, many clients cause so many small cycles that these take most
 * of the processor. So under load one cycle is under way, and all that arrives meanwhile is the next one:
 *
 * - the leader appends its own entry and the forwarded ones together, when its log is committed. The append then also
 *   tells the commit index;
 * - a follower seals its entry when its log is on disk, so that entry and acknowledgement share a packet.
 *
 * Nothing waits where that would only add latency: with few commands, with slow cycles, or with many bytes.
 *
 * The executor's batches go the same way, until the leader makes a round of them (src/executor/leader.ts).
 *
 * Invariants: forwarded entries keep their order, and are appended only in the term for which they were sent. Their
 * origins send them again in the next one (outbox.ts).
 */

import { HEADER_BYTES } from '../format/format.js';
import { getU32 } from '../log/bytes.js';
import type { Raft } from '../raft/raft.js';
import type { Forward } from '../transport/types.js';
import type { Replica } from './replica.js';

/** The node is under load for `loadedMs` after so many commands went on together. */
const manyCommands = 4;
const loadedMs = 10;
/** Cycles are quick for `quickForMs` after one took less than this. */
const quickMs = 1.5;
const quickForMs = 1_000;
/** So many bytes are worth a cycle of their own. */
const manyBytes = 262_144;
/** Where a record has the number of its commands (docs/formats.md, "Payload of a data entry"). */
const COMMANDS_AT = HEADER_BYTES + 32;

/** Up to this index, the node has done its part of all cycles. */
const doneBy = (raft: Raft): number => (raft.role === 'leader' ? raft.commit : raft.lastPersisted);

export class GroupCommit {
  readonly #replica: Replica;
  #forwarded: Forward[] = [];
  #forwardedBytes = 0;
  #loadedUntil = Number.NEGATIVE_INFINITY;
  #quickUntil = Number.NEGATIVE_INFINITY;
  /** The last index of the cycle whose time is being taken, and when it began; 0: none. */
  #timedIndex = 0;
  #timedSince = 0;

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  get hasForwarded(): boolean {
    return this.#forwarded.length > 0;
  }

  /** Takes another member's entry for the next cycle. */
  add(entry: Forward): void {
    this.#forwarded.push(entry);
    this.#forwardedBytes += entry.record.length;
  }

  /** Whether `send` would begin a cycle now. */
  canSend(now: number): boolean {
    const { outbox, application } = this.#replica;
    const { forwarder, rounds } = application;
    return rounds.canProceed || ((this.hasForwarded || forwarder.canSeal || outbox.canSeal(now)) && !this.#waits(now));
  }

  /** Passes on all writes that need not wait. */
  send(now: number): void {
    const { store, outbox, raft, application } = this.#replica;
    const { forwarder, rounds } = application;
    if (!this.#waits(now)) {
      // Batches first: behind a plain entry of its origin, a batch would have to wait for the next round.
      const tasks = forwarder.seal();
      if (tasks > 0 || this.#forwarded.some(({ record }) => rounds.wants(record))) rounds.expectBatch();
      const commands = tasks + this.#proposeForwarded() + store.openCommands;
      outbox.send(now);
      if (commands - store.openCommands >= manyCommands) this.#loadedUntil = now + loadedMs;
    }
    rounds.proceed();
    if (raft) this.#takeTime(raft, now);
  }

  #waits(now: number): boolean {
    const { raft, store } = this.#replica;
    if (!raft || now >= this.#loadedUntil || now >= this.#quickUntil) return false;
    return doneBy(raft) < raft.lastIndex && this.#forwardedBytes + store.openBytes < manyBytes;
  }

  /** Returns the number of commands. */
  #proposeForwarded(): number {
    if (!this.hasForwarded) return 0;
    const { raft, consensus, application } = this.#replica;
    const { rounds } = application;
    let commands = 0;
    for (const entry of this.#forwarded) {
      commands += getU32(entry.record, COMMANDS_AT);
      if (entry.term !== raft?.term || !this.#replica.accepts(entry.record)) continue;
      if (rounds.wants(entry.record)) rounds.add(entry);
      else consensus.propose(entry);
    }
    this.#forwarded = [];
    this.#forwardedBytes = 0;
    return commands;
  }

  #takeTime(raft: Raft, now: number): void {
    const done = doneBy(raft);
    if (done < this.#timedIndex) return;
    if (this.#timedIndex > 0 && now - this.#timedSince < quickMs) this.#quickUntil = now + quickForMs;
    this.#timedIndex = done < raft.lastIndex ? raft.lastIndex : 0;
    this.#timedSince = now;
  }
}
