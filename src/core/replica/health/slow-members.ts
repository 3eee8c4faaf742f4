/**
 * Measures this member, exchanges the measurements, and names members that are clearly slower than the others
 * (comparison.ts). A leader that is named hands over (slow-leader.ts), and clients leave a node that names itself.
 *
 * Invariants:
 * - A verdict is advice. No vote, commit or read depends on it.
 * - Members exchange their vitals only while those of one look bad, so a healthy cluster sends nothing more.
 */

import { describeTolerance, type SlowMember } from '../../../shared/base/member-warnings.js';
import { Waits } from '../../../shared/base/waits.js';
import type { NodeId } from '../../raft/types.js';
import type { Links } from '../links.js';
import type { Peers } from '../peers/peer-requests.js';
import { Comparison, isWorrying, parseVitals, type Trouble, type Vitals } from './comparison.js';
import { SlowLeader, type SlowLeaderHost } from './slow-leader.js';

interface Dependencies extends SlowLeaderHost {
  readonly links: Pick<Links, 'roundTripTo' | 'isUp'>;
  readonly peers: Pick<Peers, 'on' | 'askOne'>;
}

/** A suspect's score rises in each bad second and falls in each good one. It is named from `namedScore` until 0. */
const namedScore = 3;
const maxScore = 6;
const vitalsValidMs = 10_000;

const subjects = {
  majority: 'a round trip to the other members',
  leader: 'a round trip to the leader',
  disk: 'a disk write',
};
const describe = (id: NodeId, { kind, ms, othersMs }: Trouble): string =>
  `node ${id} is slow: ${subjects[kind]} often takes ${ms} ms or more, and ${othersMs} ms on another member`;

export class SlowMembers {
  readonly #replica: Dependencies;
  readonly #slowLeader: SlowLeader;
  readonly #received = new Map<NodeId, { readonly vitals: Vitals; readonly at: number }>();
  readonly #scores = new Map<NodeId, number>();
  readonly #named = new Map<NodeId, Trouble>();
  readonly #disk = new Waits();
  readonly #busy = new Waits();
  #thisSecond = { writes: 0, writeMs: 0, busyMs: 0 };
  #cpuMs = 0;
  #lastWriteMs = 0;
  #waitsForSpaceSince: number | undefined;

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.#slowLeader = new SlowLeader(replica);
    replica.peers.on('vitals', ([json], from) => {
      this.#receive(from, json);
      return JSON.stringify(this.#measure());
    });
  }

  has(id: NodeId): boolean {
    return this.#named.has(id);
  }

  /** The delay for which clients should leave this node, or 0. A leader's clients do not wait for its disk. */
  get slowMs(): number {
    const own = this.#named.get(this.#replica.id);
    return own && (own.kind !== 'disk' || this.#replica.raft?.role !== 'leader') ? own.ms : 0;
  }

  /** The fields for STATUS. */
  get status(): { slowMembers: SlowMember[]; slowMs?: number } {
    const { slowMs } = this;
    const slowMembers = [...this.#named].map(([id, trouble]) => ({ id, text: describe(id, trouble) }));
    return { slowMembers, ...(slowMs > 0 && { slowMs }) };
  }

  /** How long the log has been waiting for its current write, or for the space to begin one. */
  get #waitingMs(): number {
    const waitingForSpaceMs = this.#replica.now() - (this.#waitsForSpaceSince ?? Number.POSITIVE_INFINITY);
    return Math.max(this.#replica.log.writeLatency().inFlightMs, waitingForSpaceMs);
  }

  recordWrite(ms: number): void {
    this.#thisSecond.writes++;
    this.#thisSecond.writeMs += ms;
    this.#lastWriteMs = ms;
    this.#waitsForSpaceSince = undefined;
  }

  /** To be called at Raft's ticks. Notes how much of a timer's delay this process has spent computing. */
  recordTick(delayMs: number): void {
    const cpuMs = this.#replica.env.clock.cpu();
    this.#thisSecond.busyMs = Math.max(this.#thisSecond.busyMs, Math.min(delayMs, cpuMs - this.#cpuMs));
    this.#cpuMs = cpuMs;
    this.#slowLeader.handOverIfNamed();
  }

  /** To be called every second. */
  tick(now: number): void {
    const { id, raft, log, links } = this.#replica;
    const { writes, writeMs, busyMs } = this.#thisSecond;
    this.#thisSecond = { writes: 0, writeMs: 0, busyMs: 0 };
    const waitsForSpace = log.freeSpace.entryBytes === 0 && log.lastDurable < log.lastIndex();
    this.#waitsForSpaceSince = waitsForSpace ? (this.#waitsForSpaceSince ?? now) : undefined;
    this.#disk.add(Math.max(writeMs / (writes || 1), this.#waitingMs));
    this.#busy.add(busyMs);
    if (!raft) return;
    const { voters } = raft.membership.membership;
    const comparison = new Comparison(this.#exchange(voters, now), voters);
    // A member without a link is absent, not slow. Otherwise each restart would cause a warning.
    const present = voters.filter((member) => member === id || links.isUp(member));
    for (const member of new Set([...present, ...this.#scores.keys()])) {
      const trouble = present.includes(member) ? comparison.troubleOf(member, raft.leader) : undefined;
      this.#score(member, trouble, () => describeTolerance(voters.length, present.length, this.#named.size));
    }
    this.#slowLeader.tick(comparison, this.has(id));
  }

  /** Returns the recent vitals of all members, and asks for new ones if any look bad. */
  #exchange(voters: readonly NodeId[], now: number): Map<NodeId, Vitals> {
    const { id, peers } = this.#replica;
    const all = new Map([[id, this.#measure()]]);
    for (const [peer, { vitals, at }] of this.#received) {
      if (now - at < vitalsValidMs) all.set(peer, vitals);
      else this.#received.delete(peer);
    }
    if ([...all.values()].some(isWorrying))
      for (const peer of voters)
        void peers.askOne(peer, ['vitals', JSON.stringify(all.get(id))]).then((json) => this.#receive(peer, json));
    return all;
  }

  #measure(): Vitals {
    const { raft, links } = this.#replica;
    return {
      links: Object.fromEntries(raft?.membership.membership.voters.map((id) => [id, links.roundTripTo(id)]) ?? []),
      disk: this.#disk.summary(this.#waitingMs),
      lastWriteMs: Math.ceil(this.#lastWriteMs),
      // The second busiest second, since pings come twice a second and the third longest of them counts.
      busyMs: this.#busy.summary(Number.POSITIVE_INFINITY).often,
      hasYielded: this.#slowLeader.hasYielded,
    };
  }

  #receive(from: NodeId, json: unknown): void {
    const vitals = parseVitals(json);
    if (vitals) this.#received.set(from, { vitals, at: this.#replica.now() });
  }

  #score(id: NodeId, trouble: Trouble | undefined, tolerance: () => string): void {
    const { log } = this.#replica.options;
    const score = Math.min(maxScore, (this.#scores.get(id) ?? 0) + (trouble ? 1 : -1));
    if (score > 0) this.#scores.set(id, score);
    else if (this.#scores.delete(id) && this.#named.delete(id))
      log('info', `node ${id} no longer counts as slow`, { event: 'members.recovered', peer: id });
    if (!trouble || score < namedScore) return;
    const isNew = !this.has(id);
    this.#named.set(id, trouble);
    if (isNew) log('warn', `${describe(id, trouble)}; ${tolerance()}`, { event: 'members.slow', peer: id });
  }
}
