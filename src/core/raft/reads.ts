/**
 * Linearizable reads without log entries (ReadIndex, dissertation §6.4).
 *
 * `ReadRounds` is the leader's side. The leader notes its commit index when a request arrives. It answers with that
 * index once a majority has confirmed that it still leads, by answering a heartbeat sent after the request arrived. One
 * round of heartbeats is in flight at a time, and requests that arrive meanwhile share the next round. Until an entry
 * of the leader's own term is committed, its commit index may lag behind that of an earlier leader, so requests wait
 * for that entry.
 *
 * A *partial* round asks only the majority that completed the round before, which saves two messages of four. The
 * first round after each regular heartbeat asks all, to find the quickest again. The host widens a partial round that
 * lingers. Whom a round asks affects only its speed.
 *
 * A follower's ReadIndex request carries the leader's term and is sent after the follower's reads arrived. So it
 * confirms the leadership just as a heartbeat response would. Where leader and follower are a majority, as among three
 * voters, no later leader was elected before those reads arrived, and the leader answers without a round.
 *
 * With a lease (dissertation §6.4.1; `Lease` states the assumption on clocks), the heartbeats of every interval count
 * as a round, even without a request. A node that answers a heartbeat votes for no other candidate during the shortest
 * election timeout. So for slightly less than that time after the round was *sent*, the leader answers requests at
 * once. Voters keep this promise even after a restart, when they do not remember a leader. The lease ends when the
 * leader tells another node to campaign (transfer.ts).
 *
 * `PendingReads` is the follower's side: its requests to the leader.
 */
import { assert } from '../../shared/base/assert.js';
import type { Quorum } from './quorum.js';
import type { Lease, NodeId } from './types.js';

interface ReadRequestor {
  readonly from: NodeId;
  readonly id: number;
}
interface ReadAnswer extends ReadRequestor {
  readonly index: number;
}

const noAnswers: readonly ReadAnswer[] = [];

export class ReadRounds {
  /**
   * Requests that arrived before an entry of this term was committed. Keyed by sender and id to drop duplicates,
   * because followers keep resending while stalled disks delay the commit.
   */
  readonly #beforeFirstCommit = new Map<string, ReadRequestor>();
  /** Requests that arrived after the last heartbeat round was sent, and so must wait for the next round. */
  #nextRound: ReadAnswer[] = [];
  /** Requests that the round in flight confirms. */
  #thisRound: ReadAnswer[] = [];
  #confirmedBy = new Set<NodeId>();
  #confirmedLast = new Set<NodeId>();
  #round: number;
  #inFlight = false;
  #lease: Lease | undefined;
  /**
   * Send times, on the lease clock, of the heartbeat round in flight and of the last round that a majority confirmed.
   */
  #sentAt = Number.NEGATIVE_INFINITY;
  #leaseStart = Number.NEGATIVE_INFINITY;

  constructor(lease: Lease | undefined, firstRound = 0) {
    this.#round = firstRound;
    this.#lease = lease;
  }

  /** Number of the round in flight; 0: none. */
  get current(): number {
    return this.#inFlight ? this.#round : 0;
  }

  /** Whether the lease still holds: no other node can have been elected, so a read needs no round. */
  get hasLease(): boolean {
    return this.#lease !== undefined && this.#lease.now() - this.#leaseStart < this.#lease.length;
  }

  /** Gives up the lease, because another node may now be elected at any time. */
  endLease(): void {
    this.#lease = undefined;
  }

  /** Queues a read request. `commit` is undefined until an entry of this term is committed. */
  add(request: ReadRequestor, commit: number | undefined): void {
    if (commit === undefined) this.#beforeFirstCommit.set(`${request.from} ${request.id}`, request);
    else this.#nextRound.push({ from: request.from, id: request.id, index: commit });
  }

  /** Called once an entry of this term is committed. Queues the reads that waited for that. */
  open(commit: number): void {
    if (this.#beforeFirstCommit.size === 0) return;
    for (const request of this.#beforeFirstCommit.values()) this.add(request, commit);
    this.#beforeFirstCommit.clear();
  }

  /**
   * Begins a round if none is in flight, and either requests wait or heartbeats that are due anyway (`isHeartbeatDue`)
   * can renew the lease. Returns true if the leader must send heartbeats for it. The leader itself (`self`) confirms at
   * once.
   */
  start(self: NodeId, isHeartbeatDue: boolean): boolean {
    const isNeeded = this.#nextRound.length > 0 || (isHeartbeatDue && this.#lease !== undefined);
    if (this.#inFlight || !isNeeded) return false;
    assert(this.#thisRound.length === 0, 'raft: reads of the last round were never answered');
    this.#thisRound = this.#nextRound;
    this.#nextRound = [];
    this.#inFlight = true;
    this.#round++;
    if (this.#lease !== undefined) this.#sentAt = this.#lease.now();
    const spare = this.#confirmedLast;
    this.#confirmedLast = this.#confirmedBy;
    this.#confirmedBy = spare;
    this.#confirmedBy.clear();
    this.#confirmedBy.add(self);
    return true;
  }

  /** Whether this member has confirmed the round before the one in flight. */
  readonly wasQuick = (id: NodeId): boolean => this.#confirmedLast.has(id);

  /** Records that `from` answered a heartbeat of `round`. */
  confirm(from: NodeId, round: number): void {
    if (round !== 0 && round === this.current) this.#confirmedBy.add(from);
  }

  /** Ends the heartbeat round in flight if a majority has confirmed it, and returns that round's read requests. */
  take(quorum: Quorum): readonly ReadAnswer[] {
    if (!this.#inFlight || !quorum.majority((id) => this.#confirmedBy.has(id))) return noAnswers;
    this.#inFlight = false;
    this.#leaseStart = this.#sentAt;
    const answers = this.#thisRound;
    this.#thisRound = [];
    return answers;
  }

  /** Removes and returns all pending read requests. Called when leadership is lost. */
  drain(): readonly ReadRequestor[] {
    const all = [...this.#thisRound, ...this.#nextRound, ...this.#beforeFirstCommit.values()];
    this.#inFlight = false;
    this.#thisRound = [];
    this.#nextRound = [];
    this.#beforeFirstCommit.clear();
    return all;
  }
}

interface PendingRead {
  readonly id: number;
  /** Ticks since the request was sent. It is sent again after a heartbeat interval, because messages can be lost. */
  age: number;
}

const none: readonly number[] = [];

export class PendingReads {
  /**
   * Pending reads, keyed by request number. Numbers start at a new random value each time the node starts. Otherwise a
   * late answer to a request from before the restart could match a new request, and give it a stale read index.
   */
  readonly #pendingReads = new Map<number, PendingRead>();
  #nextRequestNumber: number;

  /** `start`: a random integer below 2^52. */
  constructor(start: number) {
    this.#nextRequestNumber = start;
  }

  /** Adds a request; the next call of `takeDue` returns it for sending. */
  add(id: number): void {
    this.#pendingReads.set(this.#nextRequestNumber++, { id, age: Number.POSITIVE_INFINITY });
  }

  /** Stops sending the request to which the host gave this id. */
  cancel(id: number): void {
    for (const [number, request] of this.#pendingReads) if (request.id === id) this.#pendingReads.delete(number);
  }

  tick(): void {
    if (this.#pendingReads.size === 0) return;
    for (const request of this.#pendingReads.values()) request.age++;
  }

  /** Marks all pending requests for resending. Called when the link to the leader is back. */
  resendAll(): void {
    for (const request of this.#pendingReads.values()) request.age = Number.POSITIVE_INFINITY;
  }

  /** Returns the numbers of the requests to send now: new requests, and requests unanswered for `ticks` ticks. */
  takeDue(ticks: number): readonly number[] {
    if (this.#pendingReads.size === 0) return none;
    const numbers: number[] = [];
    for (const [number, request] of this.#pendingReads) {
      if (request.age < ticks) continue;
      request.age = 0;
      numbers.push(number);
    }
    return numbers;
  }

  /**
   * Removes the pending request with this number and returns the host's id for it, or undefined if it is not pending.
   */
  takeAnswered(number: number): number | undefined {
    const request = this.#pendingReads.get(number);
    this.#pendingReads.delete(number);
    return request?.id;
  }

  /** Gives up all requests because their leader is gone. Returns the ids that the host gave to them. */
  drain(): number[] {
    const ids = Array.from(this.#pendingReads.values(), (request) => request.id);
    this.#pendingReads.clear();
    return ids;
  }
}
