/**
 * The start of a node with `--moved`: it finds the other members from its hints, and starts Raft only when that is safe
 * even if the operator is wrong, and its directory is a copy whose original still runs behind a partition.
 *
 * ## Concept
 *
 * The node repeatedly asks its hints (the addresses in `--peers` or `--join`), and the members to which those have
 * links, for their status. It dials them once none has a link to another process with its id. A member that accepts it
 * fences that process (moves.ts). The node is *cleared* when one of these has a link to it:
 *
 * - a leader that has committed its new address. Every later leader has that record, and refuses the original.
 * - every other voter. Then no voter accepts the original any more. So a cluster can move as a whole, without a leader.
 *
 * A majority is not enough in the second case: with three voters, the copy and the original could each form a majority
 * with one other voter.
 *
 * The original may have voted and acknowledged since the copy was made. Every vote and acknowledgement that had an
 * effect is covered by the terms and logs that the clearing members report. So the node acts as if it had voted in the
 * highest of those terms, and as if it had the newest of those logs (compare the recovery protocol of Viewstamped
 * Replication Revisited, §4.3).
 *
 * ## Invariants
 *
 * - Until it is cleared, the node has no Raft: it neither votes nor acknowledges.
 * - It takes no part in the election of a candidate, itself included, whose log is older than the one reported.
 *
 * ## Caveats
 *
 * This protects against only one mistaken use of `--moved`. Copies of running members clear each other, and an original
 * that is restarted with `--moved` takes its place back. Then there may be two clusters; no node can tell that from a
 * move.
 */

import { toHex } from '../../../shared/base/bytes.js';
import type { ClusterStatus } from '../../../shared/protocol/cluster.js';
import { NodeError } from '../../config/options.js';
import type { VoteRequest } from '../../raft/types.js';
import type { ReplicaCore, RunningHost } from '../host.js';
import type { Links } from '../links.js';
import { askStatus } from './ask.js';
import { isOutgoing, isVoter, memberAtAddress, takesPart } from './members.js';
import type { Moves } from './moves.js';
import { RetriedNote } from './notes.js';
import type { Roster } from './roster.js';

interface Dependencies
  extends Pick<RunningHost, 'env' | 'options' | 'address' | 'stopping' | 'log' | 'nonce' | 'store'> {
  readonly links: Pick<Links, 'isUp'>;
  readonly moves: Pick<Moves, 'locate' | 'recordSighting' | 'hasFound'>;
  readonly replica: Pick<ReplicaCore, 'guard'>;
  readonly roster: Pick<Roster, 'peers' | 'asOf' | 'members' | 'own' | 'index'>;
}

const queryTimeoutMs = 2_000;
/** The pause between two polling rounds, before and after the node is cleared to start Raft. */
const pollPauseMs = 300;
const clearedPollPauseMs = 1_000;
/**
 * How many polling rounds in a row must find no other process with this node's id. One round is too few, because a
 * member that has just started has no links yet.
 */
const minPollsWithoutRival = 2;
/** A rival process counts as alive if its link lasts this long. Links to dead processes close after 2 s. */
const rivalAliveMs = 5_000;
/** The node logs what it is waiting for only after this long, because shorter waits are normal during a move. */
const logDelayMs = 3_000;

type Position = ClusterStatus['position'];
type LogEnd = Pick<Position, 'lastTerm' | 'lastIndex'>;
/** The status of a cluster member, and the address at which it answered. */
type Report = ClusterStatus & { readonly at: string };

const compareLogEnds = (a: LogEnd, b: LogEnd): number => a.lastTerm - b.lastTerm || a.lastIndex - b.lastIndex;

export class MovedNodeStartup {
  readonly #host: Dependencies;
  readonly #startedAt: number;
  readonly #note: RetriedNote;
  /** The addresses to poll: those given as hints, and those that the polled members are linked to. */
  readonly #addresses: Set<string>;
  /** The callback that starts Raft. Set to undefined once it has been called. */
  #startRaft: (() => void) | undefined;
  /** The most up-to-date log position among the members that cleared this node. */
  #minLogEnd: LogEnd = { lastTerm: 0, lastIndex: 0 };
  #pollsWithoutRival = 0;
  /** When a member first reported a link to another process with this node's id. */
  #rivalSince: number | undefined;
  #isMoveRecorded = false;
  readonly #loggedReasons = new Set<string>();

  constructor(host: Dependencies, begin: () => void) {
    this.#host = host;
    this.#startRaft = begin;
    this.#note = new RetriedNote(host, 'moved');
    this.#startedAt = host.env.clock.monotonic();
    const { peers, join = [] } = host.options;
    this.#addresses = new Set(peers?.map((peer) => peer.address) ?? join);
    this.#addresses.delete(host.address);
    this.#pollMembers();
  }

  get isCleared(): boolean {
    return this.#startRaft === undefined;
  }

  /** Whether to let an incoming or outgoing vote request through. The candidate's log must reach `#minLogEnd`. */
  permits(request: VoteRequest): boolean {
    return compareLogEnds(request, this.#minLogEnd) >= 0;
  }

  #pollMembers(): void {
    const { env, replica, links, moves, roster } = this.#host;
    if (this.#host.stopping) return;
    // Also poll members that have dialled this node, because `--peers` or `--join` may not list them.
    for (const { id, address } of moves.locate(roster.peers)) if (links.isUp(id)) this.#addresses.add(address);
    const reports: Report[] = [];
    let unansweredCount = this.#addresses.size;
    const conclude = (): void => replica.guard(() => this.#evaluateReports(reports));
    if (unansweredCount === 0) env.timers.defer(conclude);
    for (const at of this.#addresses)
      askStatus(env, at, queryTimeoutMs, (status, failure) => {
        const report = status ? this.#reportOf(status, at) : failure;
        if (typeof report === 'string') this.#logWaitReason(report);
        else if (report.id !== this.#host.options.id) reports.push(report);
        if (--unansweredCount === 0) conclude();
      });
  }

  /** Validates a member's status. */
  #reportOf(status: ClusterStatus, at: string): Report | string {
    const { cluster } = status;
    if (cluster !== toHex(this.#host.log.bootstrap!.clusterId))
      return `the node at ${at} belongs to ${cluster ? 'another cluster' : 'no cluster'}; correct --peers or --join`;
    return { ...status, at };
  }

  #evaluateReports(reports: readonly Report[]): void {
    const { env, options, links, moves, roster } = this.#host;
    if (this.#host.stopping) return;
    for (const link of reports.flatMap(({ position }) => position.links))
      if (link.id !== options.id) this.#addresses.add(link.address);
    if (this.isCleared || this.#hasNoRival(reports)) {
      for (const { id, at } of reports) if (!links.isUp(id)) moves.recordSighting({ id, address: at });
      const witnesses = this.#witnesses(reports);
      if (witnesses) this.#clearToStart(witnesses);
      this.#checkRecord();
    }
    if (!this.#isMoveRecorded || roster.peers.some(({ id }) => !moves.hasFound(id)))
      env.timers.after(this.isCleared ? clearedPollPauseMs : pollPauseMs, () => this.#pollMembers());
  }

  /** Whether no member has had a link to another process with this id. Throws NodeError if such a link persists. */
  #hasNoRival(reports: readonly Report[]): boolean {
    const { env, options, nonce } = this.#host;
    for (const { id, position } of reports) {
      const rival = position.links.find((link) => link.id === options.id && link.nonce !== nonce);
      if (!rival) continue;
      const now = env.clock.monotonic();
      this.#pollsWithoutRival = 0;
      this.#rivalSince ??= now;
      if (now - this.#rivalSince < rivalAliveMs) return false;
      throw new NodeError(
        `node ${options.id} still answers at ${rival.address}, as node ${id} says, so ${options.dataDir} is a copy of its directory; --moved needs that process gone. For one more member, use an empty directory and another --id`,
      );
    }
    this.#rivalSince = undefined;
    return ++this.#pollsWithoutRival >= minPollsWithoutRival;
  }

  /** The reports of the members that clear this node to start Raft (see above), or undefined if there are too few. */
  #witnesses(reports: readonly Report[]): readonly Report[] | undefined {
    const { options, nonce } = this.#host;
    const linkedReports = reports.filter(({ position }) =>
      position.links.some((link) => link.id === options.id && link.nonce === nonce),
    );
    const leader = linkedReports.find((report) => report.leader === report.id && this.#hasRecorded(report));
    if (leader) return [leader];
    const voters = this.#otherVoters(reports);
    const missingVoters = voters.filter((id) => linkedReports.every((report) => report.id !== id));
    if (missingVoters.length === 0) return linkedReports.filter(({ id }) => voters.includes(id));
    this.#logWaitReason(
      `it needs a leader among the other members, or else all other voters, and has no link from node ${missingVoters.join(', ')}; start all members, and name them in --peers or --join`,
    );
    return undefined;
  }

  /** The other voters in the newest members record, which may be newer than this node's own. */
  #otherVoters(reports: readonly Report[]): number[] {
    const { roster, options } = this.#host;
    const [newerReport] = reports.filter(({ asOf }) => asOf > roster.asOf).sort((a, b) => b.asOf - a.asOf);
    const voters =
      newerReport?.members.filter(({ kind }) => kind === 'voter' || kind === 'outgoing') ??
      roster.members.filter((member) => isVoter(member) || isOutgoing(member));
    return voters.map(({ id }) => id).filter((id) => id !== options.id);
  }

  #hasRecorded({ committed, members }: Report): boolean {
    const { options, address } = this.#host;
    return committed && members.some((member) => member.id === options.id && member.address === address);
  }

  /**
   * Starts Raft on the first call. Later calls replace `#minLogEnd`, because a reported entry may not have been
   * durable, and no candidate may ever have it.
   */
  #clearToStart(witnesses: readonly Report[]): void {
    const { log, options, address } = this.#host;
    const positions = witnesses.map(({ position }) => position);
    this.#minLogEnd = positions.sort(compareLogEnds).at(-1) ?? this.#minLogEnd;
    const begin = this.#startRaft;
    if (begin === undefined) return;
    const term = Math.max(0, ...positions.map((position) => position.term));
    if (term > log.vote.term || (term > 0 && term === log.vote.term && log.vote.vote === 0))
      log.saveVote({ ...log.vote, term, vote: options.id });
    this.#note.write([`${log.vote.starts}`, address]);
    this.#startRaft = undefined;
    begin();
  }

  #checkRecord(): void {
    const { options, address, roster, log, store } = this.#host;
    const addressOwner = memberAtAddress(roster.members, address);
    if (addressOwner && addressOwner.id !== options.id) {
      const remedy = takesPart(addressOwner)
        ? 'start that one with --moved too, or remove it'
        : 'remove that invitation';
      this.#logWaitReason(`${address} is still the address of node ${addressOwner.id}; ${remedy}`);
    }
    // The move is not complete until the `moved` note is on disk, because a later start without --moved needs it.
    if (this.#note.isPending) this.#logWaitReason(`cannot write ${options.dataDir}/moved; free space on its disk`);
    if (this.#isMoveRecorded || !this.isCleared || this.#note.isPending || roster.own?.address !== address) return;
    const ownLogEnd = { lastIndex: log.lastIndex(), lastTerm: log.term(log.lastIndex()) ?? 0 };
    this.#isMoveRecorded = store.applied >= roster.index && compareLogEnds(ownLogEnd, this.#minLogEnd) >= 0;
    if (this.#isMoveRecorded)
      options.log(
        'info',
        `the cluster has recorded node ${options.id} at ${address}; its next start needs no --moved`,
        { event: 'move.recorded', address },
      );
  }

  /** Logs why the move is not complete, once per reason. */
  #logWaitReason(reason: string): void {
    const { env, options, stopping } = this.#host;
    if (stopping || this.#isMoveRecorded || this.#loggedReasons.has(reason)) return;
    if (env.clock.monotonic() - this.#startedAt < logDelayMs) return;
    this.#loggedReasons.add(reason);
    options.log('warn', `the move is not complete: ${reason}`, {
      event: 'move.waiting',
      reason,
      ...(this.isCleared ? {} : { unavailable: true }),
    });
  }
}
