/**
 * Log time: milliseconds that the leader stamps on its entries. It never goes back, and no jump of a wall clock moves
 * it: a new leader continues from the time of the last entry in its log, by its own monotonic clock. It adds the time
 * between receiving that entry and its last contact with the old leader. Otherwise the time to live of all keys would
 * be extended when a leader crashes after a while without writes. A short time without a leader does not count, nor
 * does the time for which a long request holds it (src/execution/executor/long/reservations.ts). A long one counts as
 * far as a majority has measured it (outages.ts).
 *
 * Nobody can renew a lease during an outage, so the leader must extend the leases before it counts one
 * (src/execution/executor/leases/extension.ts). Until then the outage is *pending*: log time stands still, and no
 * client is served. The entries meanwhile carry the outage as their wall lead, so it survives the death of this leader.
 *
 * Invariant: between two stamps, no more log time passes than real time, whichever nodes stamp them, as long as their
 * clocks run equally fast, and the wall clocks of a majority do not move forward across a reboot. This holds
 * because a node never receives an entry before it was stamped. So no key expires too early.
 */
import type { Clock } from '../../../shared/env/env.js';
import { isCorrupt } from '../../log/files.js';
import type { Log } from '../../log/log.js';
import { type Header, readHeader, stampedMs } from '../../log/record.js';
import { type EntryTime, maxPauseMs } from './outages.js';

/** The wall time in entries may run this many ms ahead of the real clock before it is resynchronized. */
const wallJitterMs = 10;

/** The highest wall lead that a header can hold. */
const maxLeadMs = 2 ** 32 - 1;

/** The times of an entry, in ms (src/core/log/record.ts). */
export type Stamp = Pick<Header, 'logTime' | 'wall' | 'wallLead'>;

const pendingIn = ({ wallLead }: Stamp): number => (wallLead > wallJitterMs ? wallLead : 0);

/** The times that an entry would have if its pending outage had been counted. */
export function countedTimeOf(header: Stamp & Pick<Header, 'term'>): EntryTime {
  const pendingMs = pendingIn(header);
  return { term: header.term, logTime: header.logTime + pendingMs, wall: header.wall - pendingMs };
}

/** The part of the log that log time needs. */
type TimedLog = Pick<Log, 'firstIndex' | 'lastIndex' | 'term' | 'entries' | 'snapshot'>;

export class LogTime {
  readonly #clock: Pick<Clock, 'monotonic' | 'wall'>;
  readonly #log: TimedLog;
  readonly #measureOutage: () => number;
  #term = 0;
  /** Log time minus monotonic time, for this term, ms. */
  #offset = 0;
  #now = 0;
  #pendingMs = 0;
  /** The part of the pending outage for which an earlier leader has begun to extend leases. */
  inheritedMs = 0;
  /** The log time pauses when it reaches this value. */
  #holdLogTime = Number.POSITIVE_INFINITY;
  /** Log time of the last entry. */
  #lastStamp = 0;
  #previousStamp = 0;
  /** Wall clock minus log time in the last entry, ms. */
  #wallOffset = 0;
  /**
   * The index and term of the log's last entry at the latest leader contact, when that entry was first seen (`since`),
   * and the time of that contact (`heardAt`).
   */
  readonly #leaderContact = { index: 0, term: 0, since: 0, heardAt: 0 };

  /** The last result of `wallAt`. */
  readonly #cachedWall = { index: 0, wall: 0 };

  /** `measureOutage` returns the outage since `servedUntil` that a majority has measured, or 0. */
  constructor(clock: Pick<Clock, 'monotonic' | 'wall'>, log: TimedLog, measureOutage: () => number) {
    this.#measureOutage = measureOutage;
    this.#clock = clock;
    this.#log = log;
  }

  /** The present log time, ms, of this node as the leader of `term`. No later entry of the term has a lower stamp. */
  now(term: number): number {
    if (term !== this.#term) this.begin(term);
    if (this.#pendingMs > 0) return this.#now;
    const monotonicMs = this.#clock.monotonic();
    this.#offset = Math.min(this.#offset, this.#holdLogTime - monotonicMs + 0.5);
    this.#now = Math.max(this.#now, Math.floor(monotonicMs + this.#offset));
    return this.#now;
  }

  /** The outage that this node, as the leader of `term`, has not counted yet; ms. */
  pendingMs(term: number): number {
    if (term !== this.#term) this.begin(term);
    return this.#pendingMs;
  }

  /** Makes the time since the last entry a pending outage, unless a long request holds log time. */
  postpone(term: number): boolean {
    const now = this.now(term);
    if (this.isHeld) return false;
    this.#pendingMs += now - this.#lastStamp;
    this.#now = this.#lastStamp;
    return true;
  }

  countOutage(): void {
    this.#now += this.#pendingMs;
    this.#offset = this.#now - this.#clock.monotonic();
    this.#pendingMs = this.inheritedMs = 0;
  }

  get isHeld(): boolean {
    return this.#holdLogTime !== Number.POSITIVE_INFINITY;
  }

  /** Pauses the log time of `term` once it reaches `logTime`. Pass Infinity to remove the hold. */
  holdAt(term: number, logTime: number): void {
    if (term === this.#term) this.now(term);
    this.#holdLogTime = logTime;
  }

  /** Jumps ahead to `logTime`, or returns false if a hold prevents it. This breaks the invariant: test servers only. */
  skipTo(term: number, logTime: number): boolean {
    const now = this.now(term);
    if (logTime > this.#holdLogTime || this.#pendingMs > 0) return false;
    this.#offset += Math.max(0, logTime - now);
    return true;
  }

  /**
   * Returns the times for a new entry of `term`, and records them as the last stamp. The offset of the wall clock from
   * log time is kept constant, so an absolute expiry time reads back unchanged. It is never behind the real clock, so
   * such a key never lives longer than requested.
   */
  stamp(term: number): Stamp {
    // The wall clock is read on both sides, so a pause between the readings cannot look like a change of the offset.
    const earliest = this.#clock.wall();
    const now = this.now(term);
    const latest = this.#clock.wall();
    this.#previousStamp = this.#lastStamp;
    this.#lastStamp = now;
    const shown = now + this.#wallOffset;
    // Add 1 ms of slack, because the two clocks tick at different moments.
    if (shown < earliest || shown > latest + wallJitterMs) this.#wallOffset = latest - now + 1;
    const wall = Math.min(latest, now + this.#wallOffset);
    const wallLead = Math.min(this.#pendingMs, maxLeadMs) || now + this.#wallOffset - wall;
    return { logTime: now, wall: wall + wallLead, wallLead };
  }

  /** Undoes the last `stamp`, which no entry has used. */
  unstamp(): void {
    this.#lastStamp = this.#previousStamp;
  }

  /**
   * The leader's wall-clock time in ms at an applied entry, used to convert deadlines back to Unix times. Falls back to
   * this node's clock if the entry exists only in a snapshot.
   */
  wallAt(index: number): number {
    if (index !== this.#cachedWall.index) {
      this.#cachedWall.index = index;
      this.#cachedWall.wall = this.#headerAt(index)?.wall ?? 0;
    }
    return this.#cachedWall.wall || this.#clock.wall();
  }

  /** The date at which its leader stamped an entry, ms; undefined if the entry is only in a snapshot, or damaged. */
  stampedAt(index: number): number | undefined {
    try {
      const header = this.#headerAt(index);
      return header && stampedMs(header);
    } catch (error) {
      if (isCorrupt(error)) return undefined;
      throw error;
    }
  }

  /** Milliseconds since the last entry of the log. */
  age(term: number): number {
    return this.now(term) - this.#lastStamp;
  }

  /**
   * Records contact with a leader, which may be this node. Called with each heartbeat. A leader that cannot commit its
   * log renews no lease (stalls.ts), so its heartbeats do not count, and its successor finds an outage.
   */
  recordLeaderContact(commit: number): void {
    if (commit < this.#log.lastIndex()) return;
    const contact = this.#leaderContact;
    const now = this.#clock.monotonic();
    if (!this.#isLogUnchanged()) {
      contact.index = this.#log.lastIndex();
      contact.term = this.#log.term(contact.index);
      contact.since = now;
    } else if (now - contact.heardAt > maxPauseMs) {
      // The gap was an outage. A heartbeat may have waited in a socket while this node stood still.
      contact.since += now - contact.heardAt;
    }
    contact.heardAt = now;
  }

  /** Whether the log's last entry is unchanged since the last contact with a leader. */
  #isLogUnchanged(): boolean {
    const { index, term } = this.#leaderContact;
    return index === this.#log.lastIndex() && term === this.#log.term(index);
  }

  /** The log time up to which a leader is known to have served. */
  get servedUntil(): number {
    const last = this.#lastHeader();
    const { since, heardAt } = this.#leaderContact;
    return last.logTime + (this.#isLogUnchanged() && pendingIn(last) === 0 ? Math.floor(heardAt - since) : 0);
  }

  /** Continues from `servedUntil`. A new term does so by itself. */
  begin(term: number): void {
    const last = this.#lastHeader();
    this.#lastStamp = last.logTime;
    this.#wallOffset = last.wall - last.logTime;
    this.#now = this.servedUntil;
    this.inheritedMs = pendingIn(last);
    this.#pendingMs = Math.max(this.inheritedMs, this.#measureOutage());
    this.#offset = this.#now - this.#clock.monotonic();
    this.#term = term;
    this.#holdLogTime = Number.POSITIVE_INFINITY;
  }

  /** The times of the log's last entry. If that is the last one of a snapshot, its wall clock is not known. */
  lastEntry(): EntryTime {
    return countedTimeOf(this.#lastHeader());
  }

  #lastHeader(): Stamp & Pick<Header, 'term'> {
    const { term = 0, logTime = 0 } = this.#log.snapshot ?? {};
    return this.#headerAt(this.#log.lastIndex()) ?? { term, logTime, wall: 0, wallLead: 0 };
  }

  #headerAt(index: number): Header | undefined {
    const log = this.#log;
    if (index < log.firstIndex() || index > log.lastIndex()) return undefined;
    return readHeader(log.entries(index, index, 1)[0]!.bytes);
  }
}
