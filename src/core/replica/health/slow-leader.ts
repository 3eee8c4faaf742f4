/**
 * Hands the leadership to a clearly better member if this leader's links, processor or disk are slow.
 *
 * Invariant: for `yieldMs` after a member has yielded, it is not chosen, and does not yield again. So slowness that
 * follows the leadership cannot circle. The exceptions are a disk that hangs, and peers that report nothing.
 */
import type { NodeId } from '../../raft/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import { type Comparison, isClearlyLonger } from './comparison.js';

export interface SlowLeaderHost extends Pick<ReplicaCore, 'raft' | 'wake' | 'env' | 'id' | 'log' | 'options' | 'now'> {
  readonly consensus: Pick<Consensus, 'transfer'>;
}

/**
 * Followers commit without the leader's disk, so only a very slow one is worth a handover: for `slowSeconds` in a row,
 * the median write takes longer than `slowMedianMs`, or the current one longer than `stuckWriteMs`. Earlier fast writes
 * can outnumber the slow ones for ten seconds, so once this member is named, its latest writes count like the median.
 */
const slowMedianMs = 200;
const stuckWriteMs = 1_000;
const slowSeconds = 3;
const hungWriteMs = 3_000;
const yieldMs = 15 * 60_000;
const maxPauseMs = 60_000;
/**
 * The pause after an attempt. It doubles within a term, because each attempt holds writes back. It is no whole number
 * of seconds, or the retry would meet a fault that recurs every second in the same phase.
 */
const retryMs = 1_500;

export class SlowLeader {
  readonly #replica: SlowLeaderHost;
  #slowDiskSeconds = 0;
  /** The latest comparison, while this member is named. */
  #namedIn: Comparison | undefined;
  #attempt = { at: Number.NEGATIVE_INFINITY, term: 0, pauseMs: 0 };

  constructor(replica: SlowLeaderHost) {
    this.#replica = replica;
  }

  get #sinceAttemptMs(): number {
    return this.#replica.now() - this.#attempt.at;
  }

  get hasYielded(): boolean {
    return this.#sinceAttemptMs < yieldMs && this.#replica.raft?.term !== this.#attempt.term;
  }

  /** To be called every second. `isNamed`: whether this member has been slower than the others for a while. */
  tick(comparison: Comparison, isNamed: boolean): void {
    const { id, raft, log, options } = this.#replica;
    const { writes, medianMs, inFlightMs } = log.writeLatency();
    const isLeader = raft?.role === 'leader';
    const { disk, busyMs } = comparison.vitals.get(id)!;
    const latestMs = isNamed ? Math.min(disk.often, disk.latest) : 0;
    const isDiskSlow = Math.max(writes >= 3 ? medianMs : 0, latestMs) > slowMedianMs || inFlightMs > stuckWriteMs;
    this.#slowDiskSeconds = isLeader && isDiskSlow ? this.#slowDiskSeconds + 1 : 0;
    this.#namedIn = isNamed ? comparison : undefined;
    this.handOverIfNamed();
    if (!this.#mayAttempt || this.#slowDiskSeconds < slowSeconds) return;
    const ms = Math.round(Math.max(medianMs, latestMs, inFlightMs));
    const diskMs = ms - 2 * busyMs;
    const peer = this.#transfer(
      (to) =>
        comparison.vitals.has(to) &&
        (this.#isEligible(to, comparison) || inFlightMs > hungWriteMs) &&
        isClearlyLonger(diskMs, comparison.longestWriteMs(to)),
    );
    const text = `the disk takes ${ms} ms for a write: transferring leadership to node ${peer}`;
    if (peer) options.log('warn', text, { event: 'disk.slow', ms, peer });
  }

  /** To be called at each of Raft's ticks too, because over flapping links a successor is only briefly in reach. */
  handOverIfNamed(): void {
    const comparison = this.#namedIn;
    if (!comparison || !this.#mayAttempt) return;
    const { id, options } = this.#replica;
    const trouble = comparison.troubleOf(id);
    if (trouble?.kind !== 'majority') return;
    const { ms } = trouble;
    // A verdict outlasts its cause by seconds. A handover for a delay that has ended would only use up the next one.
    const presentMs = Math.min(ms, comparison.toMajority(id, 'latest'));
    const peer = this.#transfer(
      (to) => this.#isEligible(to, comparison) && isClearlyLonger(presentMs, comparison.toMajority(to, 'longest')),
    );
    const text = `this node is slow: transferring leadership to node ${peer}`;
    if (peer) options.log('warn', text, { event: 'leader.slow', ms, peer });
  }

  get #mayAttempt(): boolean {
    const { raft, options } = this.#replica;
    return raft?.role === 'leader' && !options.keepLeader && this.#sinceAttemptMs >= this.#attempt.pauseMs;
  }

  #isEligible(peer: NodeId, comparison: Comparison): boolean {
    return !this.hasYielded && comparison.vitals.get(peer)?.hasYielded === false && !comparison.troubleOf(peer);
  }

  /** Returns the successor, if a transfer has begun. */
  #transfer(isSuitable: (peer: NodeId) => boolean): NodeId | undefined {
    const { raft, consensus } = this.#replica;
    const to = raft!.chooseSuccessor(isSuitable);
    if (to === 0 || consensus.transfer(to) !== undefined) return undefined;
    const { term } = raft!;
    const pauseMs = term === this.#attempt.term ? Math.min(2 * this.#attempt.pauseMs, maxPauseMs) : retryMs;
    this.#attempt = { at: this.#replica.now(), term, pauseMs };
    this.#replica.wake();
    return to;
  }
}
