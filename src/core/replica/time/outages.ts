/**
 * Measures a long time without a leader, so that TTLs run on while a cluster is stopped, suspended or has no majority.
 *
 * Each member carries the log time of its last entry forward by its own clock (member-clock.ts), which gives its
 * *estimate* of the present log time. Members never compare clocks, which may differ by years. Answers to vote requests
 * carry the estimates, so a new leader knows the time that a majority has reached before any read or write
 * (log-time.ts). A leader that has stood still stands for election again, unless it is the only voter.
 *
 * Invariants:
 * - An estimate is a log time, not a duration, so no outage counts twice.
 * - Each entry replaces the estimate, so no outage counts after a later write.
 * - Only the answers of the present campaign count, because a clock may have been corrected since an earlier one.
 * - The estimate of a member that was away includes every pause of log time since, so together with one wrong clock it
 *   could expire a key early. It counts without those pauses (`withoutMissedPauses`).
 */

import { Quorum } from '../../raft/quorum.js';
import type { Membership, NodeId } from '../../raft/types.js';
import type { TimeEstimate } from '../../transport/types.js';
import { MemberClock, type MemberClockHost } from './member-clock.js';

/** A time without a leader counts only if it is longer than this, so a failover costs no lock. */
export const maxPauseMs = 5_000;

/** How long an election waits for the voters that could confirm an outage. */
const maxWaitMs = 3_000;

export type EntryTime = Omit<TimeEstimate, 'now'>;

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
  readonly #host: MemberClockHost;
  readonly #clock: MemberClock;
  #checkedAt: number;
  #wokeAt = Number.NEGATIVE_INFINITY;
  #hasWoken = false;
  /** The other members that have answered in this campaign, and their estimates. */
  readonly #answers = new Map<NodeId, TimeEstimate | undefined>();
  #waitsSince: number | undefined;

  constructor(host: MemberClockHost) {
    this.#host = host;
    this.#clock = new MemberClock(host);
    this.#checkedAt = host.env.clock.elapsed();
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

  /** Called with the last of the entries that the log receives. `isOwn`: this node has made it. */
  recordEntry({ term, logTime }: EntryTime, isOwn: boolean): void {
    const now = this.#now();
    this.#waitsSince = undefined;
    // An entry that arrives after a wake-up may have waited in a socket all the time.
    if (isOwn || term !== this.#clock.term || now - this.#wokeAt >= maxPauseMs) this.#clock.set(term, logTime);
  }

  /** To be called every second. */
  tick(): void {
    this.#clock.tick();
  }

  /** This member's estimate, if it has one for the term of the last entry in its log. */
  estimate(last: EntryTime): TimeEstimate | undefined {
    const now = Math.floor(this.#clock.now(last.logTime));
    const isKnown = last.term !== 0 && last.term === this.#clock.term && now >= 0 && Number.isSafeInteger(now);
    return isKnown ? { term: last.term, logTime: last.logTime, wall: last.wall, now } : undefined;
  }

  beginCampaign(): void {
    this.#answers.clear();
  }

  recordAnswer(from: NodeId, estimate: TimeEstimate | undefined): void {
    this.#answers.set(from, estimate);
  }

  /** A voter's present log time; 0 if it cannot tell, and undefined if it has not answered. */
  #timeOf(id: NodeId, last: EntryTime): number | undefined {
    const isOwn = id === this.#host.options.id;
    const estimate = isOwn ? this.estimate(last) : this.#answers.get(id);
    if (estimate) return withoutMissedPauses(estimate, last);
    return isOwn || this.#answers.has(id) ? 0 : undefined;
  }

  /** The log time that a majority has reached, if the voters that have not answered had reached `missingTime`. */
  #majorityTime(last: EntryTime, membership: Membership, missingTime: number): number {
    return new Quorum(membership).majorityIndex((id) => this.#timeOf(id, last) ?? missingTime);
  }

  /** Whether an election should wait, because more answers could show a longer outage since the log time `from`. */
  awaitsAnswers(last: EntryTime, from: number, membership: Membership): boolean {
    const certain = Math.max(from, this.#majorityTime(last, membership, 0));
    if (this.#majorityTime(last, membership, Number.POSITIVE_INFINITY) <= certain + maxPauseMs) return false;
    this.#waitsSince ??= this.#now();
    return this.#now() - this.#waitsSince < maxWaitMs;
  }

  /** The outage since the log time `from` that a majority has measured, in ms, or 0. Logs it with the estimates. */
  measure(last: EntryTime, from: number, membership: Membership): number {
    const ms = this.#majorityTime(last, membership, 0) - from;
    const times = new Quorum(membership).ids.map((id) => [id, this.#timeOf(id, last)] as const);
    const seconds = (duration: number) => `${Math.round(duration / 1_000)} s`;
    const estimates = times.map(([id, time]) => `node ${id}: ${time ? seconds(time - from) : 'none'}`).join(', ');
    const { log } = this.#host.options;
    if (ms > maxPauseMs) {
      const text = `TTLs count ${seconds(ms)} without a leader (${estimates})`;
      log('info', text, { event: 'outage.counted', ms, estimates });
    } else if (times.some(([, time = 0]) => time > from + Math.max(ms, 0) + maxPauseMs)) {
      const text = `TTLs count no outage, because no majority has measured one (${estimates}); check the clocks`;
      log('warn', text, { event: 'outage.not-counted', estimates });
    }
    return ms > maxPauseMs ? ms : 0;
  }
}
