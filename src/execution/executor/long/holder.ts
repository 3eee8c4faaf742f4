/**
 * The requesting side of a reservation (reservations.ts). Each step reports whether the leader accepted it. After a
 * refusal, the reservation is lost, and the request has to take another.
 */

import type { NodeId } from '../../../core/raft/types.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { ArgsOf, ReserveVerbs } from '../../../core/replica/peers/table.js';
import { assert } from '../../../shared/base/assert.js';
import type { Timer } from '../../../shared/env/env.js';
import type { Trace } from '../activity/trace.js';
import { refusedFor } from '../errors.js';
import { pause } from '../pause.js';
import type { Piece } from './commit.js';
import type { Footprint } from './footprint.js';
import { type Reservations, refusedCode, renewMs, sleep } from './reservations.js';

interface Dependencies {
  readonly replica: ReplicaApi;
  readonly reservations: Reservations;
}

/** The maximum number of footprint hashes per message (1 MiB). */
const maxHashesPerMessage = 131_072;
/** The most pieces that are uploaded at once. Pieces in flight delay other clients' writes on the link. */
const maxPiecesInFlight = 4;
/** The wait for a follower to accept a footprint is twice the leader's response time, plus this margin. */
const followerTimeoutMs = 300;
const retryMs = 20;

const textOf = (view: ArrayBufferView): string =>
  Buffer.from(view.buffer, view.byteOffset, view.byteLength).toString('latin1');

export class ReservationHolder {
  readonly id: number;
  /** The footprints that the leader has accepted. */
  readonly footprints = new Set<Footprint>();
  /** The log time at which the leader will pause its clock (0 if none), and the local time when that will happen. */
  heldTime = 0;
  #heldTimeReachedAt = 0;
  readonly #replica: ReplicaApi;
  readonly #reservations: Reservations;
  readonly #trace: Trace;
  #leader: NodeId = 0;
  #term = 0;
  #isRefused = false;
  #renewalTimer: Timer | undefined;

  constructor({ replica, reservations }: Dependencies, trace: Trace) {
    this.#trace = trace;
    this.#replica = replica;
    this.#reservations = reservations;
    this.id = Math.floor(replica.env.random.float() * 2 ** 52);
  }

  get isLost(): boolean {
    return this.#isRefused || this.#term !== this.#replica.raft?.term;
  }

  /** Waits for the reservation to be granted, as long as there is a leader. Rejects with a Failure. */
  async take(): Promise<void> {
    const replica = this.#replica;
    assert(this.#term === 0, 'reservation: a holder takes a second one');
    for (let answeredAt = replica.now(), answer = 0; answer !== 1; ) {
      if (this.#reservations.isStopped) throw refusedFor('stopping');
      if (replica.now() - answeredAt > replica.options.requestTimeoutMs) throw refusedFor('no-leader');
      [this.#leader, this.#term] = [replica.consensus.leader, replica.raft?.term ?? 0];
      answer = await this.#ask(this.#leader, 'take');
      if (answer === refusedCode) await sleep(replica, retryMs);
      else answeredAt = replica.now();
    }
    this.#renewalTimer = replica.env.timers.every(renewMs, () => this.#broadcast('keep'));
  }

  /** Reserves the keys of a footprint, and waits until this node has applied the writes that were in flight. */
  async add(footprint: Footprint): Promise<boolean> {
    if (this.footprints.has(footprint)) return !this.isLost;
    const replica = this.#replica;
    const startedAt = replica.now();
    let index = await this.#send(this.#leader, footprint);
    if (!this.#checkAnswer(index)) return false;
    this.footprints.add(footprint);
    this.#trace.onReserved(footprint.hashes.length);
    const timeoutMs = 2 * (replica.now() - startedAt) + followerTimeoutMs;
    let pendingFollowers = 0;
    for (const member of this.#members.filter((id) => id !== this.#leader)) {
      pendingFollowers++;
      void this.#send(member, footprint).then((appliedIndex) => {
        index = Math.max(index, appliedIndex);
        if (--pendingFollowers === 0) replica.wake();
      });
    }
    await replica.conditions.until(() => pendingFollowers === 0, timeoutMs);
    const isApplied = () => replica.store.applied >= index || this.isLost;
    await replica.conditions.until(isApplied, replica.options.requestTimeoutMs);
    return true;
  }

  async #send(member: NodeId, { seed, hashes, ranges }: Footprint): Promise<number> {
    // The patterns of the ranges are the last argument.
    const args = [...ranges.flatMap((range) => range.slice(0, 2)), JSON.stringify(ranges.map((range) => range[2]))];
    for (let first = 0; ; first += maxHashesPerMessage) {
      const isLast = first + maxHashesPerMessage >= hashes.length;
      const part = textOf(hashes.subarray(first, first + maxHashesPerMessage));
      const bounds = isLast ? args : [];
      const answer = await this.#ask(member, 'keys', `${seed}`, `${hashes.length}`, `${first}`, part, ...bounds);
      if (isLast || answer === refusedCode) return answer;
    }
  }

  /** Asks the leader to pause the log time `leadMs` from now. */
  async holdTime(leadMs: number): Promise<void> {
    const logTime = await this.#ask(this.#leader, 'time', `${leadMs}`);
    if (this.#checkAnswer(logTime)) [this.heldTime, this.#heldTimeReachedAt] = [logTime, this.#replica.now() + leadMs];
  }

  /** Waits until the leader's log time has probably reached `heldTime`. */
  async reachTime(): Promise<void> {
    const remainingMs = () => this.#heldTimeReachedAt - this.#replica.now();
    while (remainingMs() > 0 && !this.isLost && !this.#reservations.isStopped)
      await sleep(this.#replica, Math.min(remainingMs() + 1, renewMs));
  }

  /** Uploads the pieces of an attempt that read at log time `runTime`. Empties `pieces` as it goes, to free memory. */
  async upload(pieces: Piece[], runTime: number): Promise<boolean> {
    const inFlight: Promise<number>[] = [];
    for (let number = 0; pieces.length + inFlight.length > 0; ) {
      const piece = inFlight.length < maxPiecesInFlight ? pieces.shift() : undefined;
      if (piece)
        inFlight.push(this.#ask(this.#leader, 'piece', `${number++}`, `${runTime}`, piece.ttls, textOf(piece.record)));
      else if (!this.#checkAnswer(await inFlight.shift()!)) return false;
    }
    return true;
  }

  end(): void {
    this.#trace.onReleased();
    this.#renewalTimer?.cancel();
    this.#isRefused = true;
    this.#broadcast('end');
  }

  get #members(): NodeId[] {
    const { id, roster } = this.#replica;
    return [id, ...roster.peers.map((peer) => peer.id).filter((other) => other !== id)];
  }

  #broadcast(verb: 'keep' | 'end'): void {
    for (const member of this.#members) void this.#ask(member, verb);
  }

  #checkAnswer(answer: number): boolean {
    this.#isRefused ||= answer === refusedCode;
    return !this.#isRefused;
  }

  async #ask<Verb extends keyof ReserveVerbs>(
    member: NodeId,
    verb: Verb,
    ...args: ReserveVerbs[Verb]
  ): Promise<number> {
    const replica = this.#replica;
    const commandArgs = [verb, this.id, this.#term, ...args].map(String) as ArgsOf<'reserve'>;
    if (replica.isStopped) return refusedCode;
    if (member === replica.id) {
      await pause(replica);
      return this.#reservations.answer(commandArgs);
    }
    const answer = await replica.peers.askOne(member, ['reserve', ...commandArgs]);
    return typeof answer === 'number' ? answer : refusedCode;
  }
}
