/**
 * Measures a long time without a leader, so that TTLs run on while a cluster is stopped, suspended or has no majority.
 *
 * Each member carries the log time of its last entry forward by its own clock, which gives its *estimate* of the
 * present log time. Members never compare clocks, which may differ by years. A running member uses a clock that nobody
 * sets; only a restarted one depends on its wall clock (clock-note.ts). Answers to vote requests carry the estimates,
 * so a new leader stamps its first entry with the time that a majority has reached, before any read or write. A leader
 * that has stood still stands for election again.
 *
 * Invariants:
 * - An estimate is a log time, not a duration, so no outage counts twice.
 * - The estimate of a member that was away includes every pause of log time since, so together with one wrong clock it
 *   could expire a key early. It counts without those pauses (`withoutMissedPauses`).
 */
import { Quorum } from '../../raft/quorum.js';
import type { Membership, NodeId, TimeEstimate } from '../../raft/types.js';
import { ClockNote, type ClockNoteHost } from './clock-note.js';

/** A time without a leader counts only if it is longer than this, so a failover costs no lock. */
export const maxPauseMs = 5_000;

type EntryTime = Omit<TimeEstimate, 'now'>;

/**
 * A member's estimate, less the pauses of log time between its last entry and the entry `last`. Each pause has put the
 * dates in entries further ahead of log time. A leader's wrong clock moves them too, in either direction, so any change
 * counts as a pause.
 */
function withoutMissedPauses({ term, logTime, wall, now }: TimeEstimate, last: EntryTime): number {
  if (term === last.term && logTime >= last.logTime - maxPauseMs) return now;
  if (wall === 0 || last.wall === 0) return 0;
  return Math.max(0, now - Math.abs(last.wall - last.logTime - (wall - logTime)));
}

export class Outages {
  readonly #host: ClockNoteHost;
  readonly #note: ClockNote;
  /** Log time minus `Clock.elapsed`, as of the latest entry, and that entry's term. Term 0: not known. */
  #term: number;
  #offset: number;
  #checkedAt: number;
  #wokeAt = Number.NEGATIVE_INFINITY;
  #hasWoken = false;
  /** The estimates that other members have sent since the latest entry. */
  readonly #answers = new Map<NodeId, TimeEstimate>();

  constructor(host: ClockNoteHost) {
    this.#host = host;
    this.#note = new ClockNote(host);
    this.#checkedAt = host.env.clock.elapsed();
    const { term, logTime } = this.#note.read();
    this.#term = term;
    this.#offset = logTime - this.#checkedAt;
  }

  #now(): number {
    const now = this.#host.env.clock.elapsed();
    if (now - this.#checkedAt > maxPauseMs) {
      this.#wokeAt = now;
      this.#hasWoken = true;
    }
    this.#checkedAt = now;
    return now;
  }

  /** Whether the node has stood still for longer than `maxPauseMs` since the last call, which comes every second. */
  takeWakeUp(): boolean {
    this.#now();
    const hasWoken = this.#hasWoken;
    this.#hasWoken = false;
    return hasWoken;
  }

  /** Called with the last of the entries that the log receives. */
  recordEntry({ term, logTime }: EntryTime): void {
    const now = this.#now();
    if (this.#answers.size > 0) this.#answers.clear();
    // An entry that arrives after a wake-up may have waited in a socket all the time.
    if (term === this.#term && now - this.#wokeAt < maxPauseMs) return;
    this.#term = term;
    this.#offset = logTime - now;
    this.#note.keep(term, logTime);
  }

  /** To be called every second, because the wall clock may have been set. */
  tick(): void {
    if (this.#term !== 0) this.#note.keep(this.#term, this.#now() + this.#offset);
  }

  /** This member's estimate, if it has one for the term of the last entry in its log. */
  estimate(last: EntryTime): TimeEstimate | undefined {
    const now = Math.floor(this.#now() + this.#offset);
    const isKnown = this.#term !== 0 && last.term === this.#term && now >= 0 && Number.isSafeInteger(now);
    return isKnown ? { term: last.term, logTime: last.logTime, wall: last.wall, now } : undefined;
  }

  recordAnswer(from: NodeId, estimate: TimeEstimate): void {
    this.#answers.set(from, estimate);
  }

  /** The log time that a majority of the voters has reached since the entry `last`, or 0. */
  majorityTime(last: EntryTime, membership: Membership): number {
    return new Quorum(membership).majorityIndex((id) => {
      const estimate = id === this.#host.options.id ? this.estimate(last) : this.#answers.get(id);
      return estimate ? withoutMissedPauses(estimate, last) : 0;
    });
  }
}
