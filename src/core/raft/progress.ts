/**
 * What a leader knows about one follower, and what it may send to it (nextIndex and matchIndex of figure 2, with flow
 * control).
 *
 *   probing      the leader does not know where the logs match, or messages were lost: it sends one append at a time
 *                until one matches, or is not refused (`nudgeIfStalled`)
 *   replicating  the leader sends appends back to back, each on the assumption that the one before arrived
 *                (dissertation §10.2.1), as long as the bytes in flight stay within the limit
 *   snapshot     the follower needs entries that the leader's log no longer has: no appends until the host has sent
 *                it a snapshot (§7)
 *
 * Invariants: match < next. Match never falls within a term, because it counts what the follower has on disk. While
 * replicating, the entries in flight lie between match and next.
 */
import { assert } from '../../shared/base/assert.js';
import type { CatchUp } from './catch-up.js';
import type { LogView } from './log-view.js';
import type { NodeId, PeerStatus } from './types.js';

/** An append that is not acknowledged yet: its last entry, and its size. */
interface InFlight {
  readonly last: number;
  readonly bytes: number;
  /** The append that was sent after this one. */
  next: InFlight | undefined;
}

/** Maximum wait before checking unacknowledged appends, in heartbeat intervals. */
const MAX_BACKOFF = 4;
/**
 * The share of the limit on bytes in flight that a stalled follower gets. If its disk is full, it applies entries that
 * it cannot store, and must find space for all of them before a snapshot can shorten its log.
 */
const STALLED_SHARE = 1 / 4;

export class Progress {
  readonly id: NodeId;
  /** The highest index that the follower has on disk and that matches the leader's log (matchIndex). */
  match = 0;
  /** Index of the next entry to send. */
  next: number;
  /** Send a heartbeat in the next Ready. */
  heartbeatDue = false;
  /** The newest commit index that was sent to the follower. It knows this index unless the message was lost. */
  commitSent = 0;
  /** The leader's tick at which it last heard from the follower. */
  lastHeardTick = 0;
  /**
   * The link is down, so appends would only be dropped. Heartbeats continue; any message from the follower clears this.
   */
  unreachable = false;
  /** The follower has been nudged, and has shown no progress since. */
  #isStalled = false;
  /** Id of the follower's log repair, during which it counts towards no quorum (abstention.ts); otherwise 0. */
  repair = 0;
  /** Ids of all this follower's log repairs that the leader has seen, used to ignore late messages about them. */
  repairs: readonly number[] = [];
  /**
   * `logEndAtRepair` is the leader's last index when it learned of the follower's repair. `clearedIndex` is a later
   * index committed without this follower, or 0 if there is none yet.
   */
  logEndAtRepair = 0;
  clearedIndex = 0;
  /** Tracks a learner's catch-up progress. Undefined for a voter. */
  catchUp: CatchUp | undefined;
  /**
   * `removalIndex` is the index of the entry that removes this follower from the cluster, or 0. `removalCommittedAt` is
   * the tick at which the leader saw that entry committed, or 0.
   */
  removalIndex = 0;
  removalCommittedAt = 0;

  state: PeerStatus['state'] = 'probing';
  /** The append in flight while probing. */
  #probe: InFlight | undefined;
  /** The first entry of the last probe. */
  #probedFrom: number;
  /** The appends in flight while replicating, a list from the oldest to the newest. */
  #oldestInFlight: InFlight | undefined;
  #newestInFlight: InFlight | undefined;
  inflightBytes = 0;
  /** Whether sending is paused because the next entry would exceed the limit on bytes in flight. */
  #limitReached = false;
  /** Whether an empty append must ask the follower if the appends in flight have arrived. */
  #isCheckDue = false;
  /** Tick since which the leader has waited for an answer that shows progress. */
  #waitingSince = 0;
  #backoff = 1;
  /** Whether the follower's last heartbeat response said that it was receiving a large message. */
  #wasReceivingLarge = false;
  /** Whether the host must be asked for a snapshot, and whether its last attempt failed. */
  #snapshotDue = false;
  #snapshotFailed = false;

  constructor(id: NodeId, next: number) {
    this.id = id;
    this.next = next;
    this.#probedFrom = next;
  }

  /** Returns a fresh Progress for a follower that has begun a log repair, discarding its earlier acknowledgements. */
  startRepair(repair: number, last: number): Progress {
    const progress = new Progress(this.id, last + 1);
    progress.repair = repair;
    progress.repairs = [...this.repairs, repair];
    progress.logEndAtRepair = last;
    progress.lastHeardTick = this.lastHeardTick;
    progress.catchUp = this.catchUp;
    progress.removalIndex = this.removalIndex;
    return progress;
  }

  /**
   * Whether the follower needs an append, now or later: it lacks entries, or the leader does not know that it has them.
   */
  needsAppend(lastIndex: number): boolean {
    return this.next <= lastIndex || (this.state === 'probing' && this.match < lastIndex);
  }

  /** Maximum bytes that the next append should have; 0: send nothing now. */
  budget(maxAppendBytes: number, maxInflightBytes: number): number {
    if (this.unreachable || this.#limitReached || this.state === 'snapshot') return 0;
    if (this.state === 'probing') return this.#probe !== undefined ? 0 : maxAppendBytes;
    return Math.max(0, Math.min(maxAppendBytes, this.#limit(maxInflightBytes) - this.inflightBytes));
  }

  #limit(maxInflightBytes: number): number {
    return this.#isStalled ? Math.ceil(maxInflightBytes * STALLED_SHARE) : maxInflightBytes;
  }

  /**
   * Whether an append of `bytes` may be sent. An append can exceed `budget()`, because an entry is never split, but it
   * may exceed the limit on bytes in flight only if nothing else is in flight.
   */
  admits(bytes: number, maxInflightBytes: number): boolean {
    this.#limitReached = this.inflightBytes > 0 && this.inflightBytes + bytes > this.#limit(maxInflightBytes);
    return !this.#limitReached;
  }

  recordSent(last: number, bytes: number, now: number): void {
    assert(this.state !== 'snapshot', 'raft: an append is sent to a follower that needs a snapshot');
    assert(this.match < this.next, 'raft: an append repeats acknowledged entries');
    if (this.state === 'probing') {
      assert(this.#probe === undefined, 'raft: two probes are in flight');
      this.#probe = { last, bytes, next: undefined };
      this.#waitingSince = now;
    } else {
      if (this.#oldestInFlight === undefined) this.#waitingSince = now;
      this.#addInFlight({ last, bytes, next: undefined });
    }
  }

  #addInFlight(flight: InFlight): void {
    if (this.#newestInFlight === undefined) this.#oldestInFlight = flight;
    else this.#newestInFlight.next = flight;
    this.#newestInFlight = flight;
    this.inflightBytes += flight.bytes;
    this.next = flight.last + 1;
  }

  /**
   * Records that the follower has persisted up to `index`. True if `match` advanced. `first` is the log's first index.
   */
  onAccepted(index: number, now: number, first: number): boolean {
    const hasAdvanced = index > this.match;
    if (hasAdvanced) {
      this.match = index;
      this.#waitingSince = now;
      this.#backoff = 1;
      this.#isStalled = false;
    }
    if (this.state === 'probing') {
      if (index >= this.next - 1) this.#replicate();
    } else if (this.state === 'replicating') {
      this.#removeAcknowledged();
    } else if (index >= first - 1) {
      this.#removeAcknowledged();
      this.#replicate();
    }
    return hasAdvanced;
  }

  #replicate(): void {
    const probe = this.#probe;
    this.#probe = undefined;
    this.state = 'replicating';
    this.next = this.match + 1;
    if (probe !== undefined && probe.last > this.match) this.#addInFlight(probe);
  }

  /** Removes acknowledged appends from those in flight. */
  #removeAcknowledged(): void {
    while (this.#oldestInFlight !== undefined && this.#oldestInFlight.last <= this.match) {
      this.inflightBytes -= this.#oldestInFlight.bytes;
      this.#oldestInFlight = this.#oldestInFlight.next;
      this.#limitReached = false;
    }
    if (this.#oldestInFlight === undefined) this.#newestInFlight = undefined;
    assert(
      this.#oldestInFlight !== undefined || this.inflightBytes === 0,
      'raft: bytes are in flight without an append',
    );
    if (this.next <= this.match) this.next = this.match + 1;
  }

  /**
   * Handles the rejection of the append that follows entry `refused`. The follower's log may match at `index`, where
   * its term is `term`. The leader skips a whole term at a time (§5.3, last paragraphs). It ignores late refusals that
   * later answers have made obsolete.
   */
  refused(refused: number, index: number, term: number, log: LogView): void {
    if (refused <= this.match || this.state === 'snapshot') return;
    if (this.state === 'probing' ? refused !== this.next - 1 : refused >= this.next) return;
    const high = Math.max(this.match, Math.min(index, refused - 1));
    const low = Math.max(this.match, log.firstIndex - 1);
    this.#probeFrom((high > low ? log.lastWithTerm(low, high, term) : high) + 1);
  }

  /** Switches to sending a snapshot, because the leader's log no longer has the next entry. */
  needSnapshot(): void {
    this.state = 'snapshot';
    this.#snapshotDue = true;
    this.#snapshotFailed = false;
  }

  /** Whether the host must be asked for a snapshot now. Returns true once for each request. */
  takeSnapshotRequest(): boolean {
    const due = this.#snapshotDue;
    this.#snapshotDue = false;
    return due;
  }

  /**
   * Called when the host has finished sending the snapshot up to `index`. If it arrived, the leader probes with an
   * append, empty if need be, and the answer tells what the follower has on disk. If the attempt failed, the leader
   * orders a snapshot again later.
   */
  snapshotSent(ok: boolean, index: number, now: number): void {
    if (this.state !== 'snapshot') return;
    if (ok) {
      this.#probeFrom(Math.max(this.match, index) + 1);
    } else {
      this.#snapshotFailed = true;
      this.#waitingSince = now;
    }
  }

  /**
   * Treats all appends in flight as lost, and resends from `match + 1`, but from no earlier than the last probe:
   * `match` may still be 0, which would resend the whole log.
   */
  #resend(): void {
    if (this.state !== 'snapshot') this.#probeFrom(Math.max(this.match + 1, this.#probedFrom));
  }

  /** Begins to probe again, with entry `next`. */
  #probeFrom(next: number): void {
    assert(this.match < next, 'raft: a probe begins among acknowledged entries');
    this.state = 'probing';
    this.#probe = undefined;
    this.#oldestInFlight = undefined;
    this.#newestInFlight = undefined;
    this.inflightBytes = 0;
    this.#limitReached = false;
    this.#isStalled = false;
    this.next = next;
    this.#probedFrom = next;
  }

  /**
   * Whether the follower is receiving a large message, or has just received one. If so, the appends in flight are
   * delayed rather than lost. `overtook` is true if the follower reports a partly received message.
   */
  isReceivingLarge(overtook: boolean, now: number): boolean {
    const isReceivingLarge = overtook || this.#wasReceivingLarge;
    this.#wasReceivingLarge = overtook;
    if (isReceivingLarge && this.state !== 'snapshot') this.#waitingSince = now;
    return isReceivingLarge;
  }

  /**
   * Acts when the follower answers heartbeats, but has shown no progress for a heartbeat interval, and then at doubling
   * intervals.
   *
   * Appends that it has not refused are taken to wait for its disk. The leader goes on behind them, and the follower
   * refuses the next append if one was lost. Going back instead would withhold the newer entries that the follower's
   * clients wait for, and could order a snapshot of entries that it has.
   */
  nudgeIfStalled(now: number, heartbeatTicks: number): void {
    if (!this.#awaitsAnswer || now - this.#waitingSince < heartbeatTicks * this.#backoff) return;
    this.#backoff = Math.min(this.#backoff * 2, MAX_BACKOFF);
    if (this.state === 'snapshot') {
      this.needSnapshot();
      return;
    }
    if (this.state === 'probing') this.#replicate();
    this.#isCheckDue = true;
    this.#isStalled = true;
    this.#waitingSince = now;
  }

  /** Whether an empty append must follow those in flight. Returns true once for each request. */
  takeCheckRequest(): boolean {
    if (!this.#isCheckDue) return false;
    this.#isCheckDue = false;
    return this.state === 'replicating';
  }

  get #awaitsAnswer(): boolean {
    if (this.state === 'snapshot') return this.#snapshotFailed;
    return this.state === 'probing' ? this.#probe !== undefined : this.#oldestInFlight !== undefined;
  }

  /** Called when the link breaks. Treats all appends in flight as lost. */
  onLinkDown(): void {
    this.unreachable = true;
    this.#resend();
  }

  /** Called when the link is back. Resends missing entries, and a heartbeat with the commit index and read round. */
  onLinkUp(): void {
    this.unreachable = false;
    this.#backoff = 1;
    this.heartbeatDue = true;
    this.#resend();
  }
}
