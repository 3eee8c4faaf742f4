/**
 * A *reservation* lets a long request commit despite constant writes to its keys, and lets the leader validate a read
 * set that it never sees. This file is the members' side; holder.ts is the requester's.
 *
 * The leader grants one reservation at a time, in order of arrival, since two could wait for each other. The holder
 * sends the footprint of each attempt (footprint.ts) to all members. Their fronts then hold writes to these keys back,
 * and the leader's rounds return them. All other writes go on. The leader also *watches* the keys: it notes the last
 * entry that may have written one. The holder checks its reads on a state after that entry, sends its effects as the
 * pieces of a chain, and commits.
 *
 * Invariants:
 *
 * - Safety rests on the watch alone. A member that misses a footprint only causes a conflict.
 * - A commit is valid only for the reservation, the term and all the footprints for which its holder has checked.
 * - A reservation ends with the term, and when its holder is unresponsive. A pause follows, in which the writes that
 *   have waited go on.
 * - A request that waits has had no effect.
 *
 * A reservation does not stop keys from expiring. To avoid such conflicts, the holder reads at a future log time, and
 * the leader pauses the log time there until the commit.
 */

import type { Proposal } from '../../../core/raft/types.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { ArgsOf, ReserveVerbs } from '../../../core/replica/peers/table.js';
import { indexOf, isWellFormed } from '../../../core/store/rounds.js';
import { assert } from '../../../shared/base/assert.js';
import type { Timer } from '../../../shared/env/env.js';
import { refusedFor } from '../errors.js';
import type { ChainReference } from '../request.js';
import { anyKey, KeySet, type Range } from './footprint.js';
import { Upload } from './upload.js';

/** The answer that refuses a holder's request, for example because this member does not know its reservation. */
export const refusedCode = -1;
/** A holder repeats `take` and `keep` at this interval. */
export const renewMs = 500;
const renewalTimeoutMs = 6 * renewMs;
/** The pause after a reservation is half its duration, within these bounds. */
const minPauseMs = 5;
const maxPauseMs = 250;
/** After receiving a footprint, a member waits at most this long for its in-flight writes to be decided. */
const maxWriteDrainMs = 250;
/** The retry delay for a request that hit a reservation which this node does not know about. */
const retryMs = 20;

const verbArgs = <Args extends string[]>([, , , ...args]: [string, string, string, ...Args]): Args => args;

interface Claim {
  readonly id: number;
  renewedAt: number;
  /** Resolves the pending `take` request. */
  granted?: () => void;
}

interface Reservation extends Claim {
  readonly term: number;
  readonly since: number;
  readonly keys: KeySet;
  /** The hashes of the footprint that is arriving. */
  incomingHashes?: Float64Array | undefined;
  /**
   * Leader only: the index of the last entry that may have written a reserved key, and the holder's uploaded effects.
   */
  lastWriteIndex: number;
  upload?: Upload | undefined;
}

export class Reservations {
  readonly #replica: ReplicaApi;
  #reservation: Reservation | undefined;
  #endWaiters: (() => void)[] = [];
  /** On the leader: the requests that wait for a reservation. */
  #queue: Claim[] = [];
  #pauseTimer: Timer | undefined;
  #isStopped = false;

  constructor(replica: ReplicaApi) {
    this.#replica = replica;
    replica.peers.on('reserve', (args) => this.answer(args));
  }

  /** The keys that are reserved. */
  get keys(): KeySet | undefined {
    return this.#reservation?.keys.footprints.length ? this.#reservation.keys : undefined;
  }

  /** How long this node has known the present reservation. */
  get ageMs(): number | undefined {
    return this.#reservation && Math.round(this.#replica.now() - this.#reservation.since);
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Resolves when a request that was blocked by a reservation may be resent. Rejects with a Failure. */
  async waitForEnd(): Promise<void> {
    if (this.#isStopped) throw refusedFor('stopping');
    if (this.#reservation) await new Promise<void>((resolve) => this.#endWaiters.push(resolve));
    else await sleep(this.#replica, retryMs);
  }

  /**
   * Returns a commit's pieces, or undefined if it is invalid. Returns `early` if the commit read at a future log time,
   * or its pieces are not ready.
   */
  piecesOf(chain: ChainReference, logTime: number): readonly Proposal[] | 'early' | undefined {
    assert(!this.#replica.applier.isBusy, 'reservation: a commit is checked before the watch has seen every entry');
    const reservation = this.#reservation;
    if (reservation?.id !== chain.reservation || reservation.term !== this.#replica.raft!.term) return undefined;
    // Ignore the upload for a read-only attempt: it sends no pieces, so any upload is from an earlier attempt.
    const upload = chain.pieces === 0 ? undefined : reservation.upload;
    if (reservation.keys.footprints.length !== chain.footprints || (upload?.count ?? 0) !== chain.pieces)
      return undefined;
    if (reservation.lastWriteIndex > chain.index || logTime >= chain.untilTime) return undefined;
    if (logTime < chain.fromTime) return 'early';
    return upload ? (upload.entriesAt(logTime) ?? 'early') : [];
  }

  /** Frees the uploaded pieces once they are in the log. */
  forgetPieces(): void {
    this.#reservation!.upload = undefined;
  }

  /** Called for each applied entry. The leader records whether it wrote a reserved key. */
  applied(record: Uint8Array): void {
    const reservation = this.#reservation;
    if (reservation && this.#isLeader && reservation.keys.isTouchedByEntry(record))
      reservation.lastWriteIndex = indexOf(record);
  }

  /** Ends reservations and claims from an earlier term or an unresponsive holder. */
  tick(): void {
    const renewalCutoff = this.#replica.now() - renewalTimeoutMs;
    this.#queue = this.#isLeader ? this.#queue.filter(({ renewedAt }) => renewedAt > renewalCutoff) : [];
    const reservation = this.#reservation;
    if (reservation && (reservation.renewedAt <= renewalCutoff || reservation.term !== this.#replica.raft?.term))
      this.end();
  }

  stop(): void {
    this.#isStopped = true;
    this.end();
    this.#pauseTimer?.cancel();
    for (const { granted } of this.#queue.splice(0)) granted?.();
  }

  end(): void {
    const reservation = this.#reservation;
    if (!reservation) return;
    const { store, consensus, env, guard, wake } = this.#replica;
    this.#reservation = undefined;
    store.holdWrites?.(undefined);
    consensus.logTime.holdAt(reservation.term, Number.POSITIVE_INFINITY);
    for (const resolve of this.#endWaiters.splice(0)) resolve();
    wake();
    const pauseMs = Math.min(Math.max((this.#replica.now() - reservation.since) / 2, minPauseMs), maxPauseMs);
    this.#pauseTimer?.cancel();
    this.#pauseTimer = env.timers.after(pauseMs, () => {
      this.#pauseTimer = undefined;
      guard(() => this.#grantNext());
    });
  }

  get #isLeader(): boolean {
    return this.#replica.raft?.role === 'leader';
  }

  // The requests of holders

  answer(request: ArgsOf<'reserve'>): number | Promise<number> {
    const [verb, idText, termText] = request;
    const [id, term] = [Number(idText), Number(termText)];
    this.tick();
    if (this.#isStopped || term !== this.#replica.raft?.term) return refusedCode;
    if (verb === 'take') return this.#isLeader ? this.#take(id) : refusedCode;
    if (verb === 'end') this.#queue = this.#queue.filter((claim) => claim.id !== id);
    // A follower can start the reservation here, because the leader always accepts a footprint first.
    if (verb === 'keys' && !this.#isLeader && this.#reservation?.id !== id) this.#begin(id);
    const reservation = this.#reservation;
    if (reservation?.id !== id) return refusedCode;
    reservation.renewedAt = this.#replica.now();
    if (this.#isLeader) this.#replica.options.observer?.reserved?.(verb);
    if (request[0] === 'keys') return this.#addKeys(reservation, verbArgs(request));
    if (request[0] === 'time') return this.#holdTime(Number(request[3]));
    if (request[0] === 'piece') return this.#addPiece(reservation, verbArgs(request));
    if (verb === 'end') this.end();
    return 0;
  }

  #begin(id: number): void {
    assert(!this.#isLeader || !this.#reservation, 'reservation: the leader grants two at once');
    this.end();
    const [now, { term }] = [this.#replica.now(), this.#replica.raft!];
    this.#reservation = { id, term, since: now, renewedAt: now, keys: new KeySet(), lastWriteIndex: 0 };
  }

  /** Requests the reservation. Resolves with 1 if granted, or 0 if the holder must ask again (keeping its place). */
  async #take(id: number): Promise<number> {
    if (this.#reservation?.id === id) return 1;
    const { env, options } = this.#replica;
    const claim = this.#queue.find((one) => one.id === id) ?? { id, renewedAt: 0 };
    if (!this.#queue.includes(claim)) this.#queue.push(claim);
    claim.renewedAt = this.#replica.now();
    await new Promise<void>((resolve) => {
      const timer = env.timers.after(Math.min(renewMs, options.requestTimeoutMs / 2), resolve);
      claim.granted = () => {
        timer.cancel();
        resolve();
      };
      this.#grantNext();
    });
    return Number(this.#reservation?.id === id);
  }

  #grantNext(): void {
    const nextClaim = this.#reservation || this.#pauseTimer || !this.#isLeader ? undefined : this.#queue.shift();
    if (!nextClaim) return;
    this.#begin(nextClaim.id);
    nextClaim.granted?.();
  }

  /** Adds part of a footprint. The last part is answered with an applied index that covers earlier local writes. */
  #addKeys(
    reservation: Reservation,
    [seed, count, first, text, ...bounds]: ReserveVerbs['keys'],
  ): number | Promise<number> {
    const { store } = this.#replica;
    const part = Buffer.from(text, 'latin1');
    if (first === '0') reservation.incomingHashes = new Float64Array(Number(count));
    const hashes = reservation.incomingHashes;
    const end = 8 * Number(first) + part.length;
    if (hashes?.length !== Number(count) || !(end <= hashes.byteLength)) return refusedCode;
    part.copy(new Uint8Array(hashes.buffer), end - part.length);
    if (end < hashes.byteLength) return 0;
    const patterns = bounds.length % 2 === 1 ? (JSON.parse(bounds.at(-1)!) as string[]) : [];
    const ranges = Array.from(
      { length: bounds.length >> 1 },
      (_, at): Range => [bounds[2 * at]!, bounds[2 * at + 1]!, patterns[at] ?? anyKey],
    );
    reservation.keys.add({ seed: Number(seed), hashes, ranges });
    reservation.incomingHashes = undefined;
    reservation.lastWriteIndex = store.applied;
    store.holdWrites?.(reservation.keys.has);
    return this.#awaitEarlierWrites();
  }

  /** Waits for the writes that were in flight when the keys arrived, because they would cause conflicts. */
  async #awaitEarlierWrites(): Promise<number> {
    const replica = this.#replica;
    const since = replica.now();
    await replica.conditions.until(() => !replica.outbox.hasWritesSince(since), maxWriteDrainMs);
    return replica.store.applied;
  }

  /** Pauses the log time `leadMs` from now until the reservation ends, and returns that log time. */
  #holdTime(leadMs: number): number {
    const { consensus } = this.#replica;
    const leaderState = consensus.leading();
    if (!leaderState) return refusedCode;
    consensus.logTime.holdAt(leaderState.term, leaderState.logTime + leadMs);
    return leaderState.logTime + leadMs;
  }

  /** Stores an uploaded piece. Piece 0 begins a new chain. */
  #addPiece(reservation: Reservation, [number, runTime, ttls, text]: ReserveVerbs['piece']): number {
    const { store, consensus } = this.#replica;
    if (number === '0') reservation.upload = new Upload(store.crc32c, Number(runTime));
    const record = Buffer.from(text, 'latin1');
    if (!consensus.leading() || reservation.upload?.count !== Number(number) || !isWellFormed(record))
      return refusedCode;
    reservation.upload.add({ record, ttls });
    return 0;
  }
}

export const sleep = ({ env }: Pick<ReplicaApi, 'env'>, ms: number): Promise<void> =>
  new Promise((resolve) => env.timers.after(ms, resolve));
