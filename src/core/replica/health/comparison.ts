/**
 * Finds members that are clearly slower than the others. A suspect's frequent waits are compared with another member's
 * longest wait, so trouble that all members share accuses none. Neither does a missing measurement.
 */
import type { Wait } from '../../../shared/base/waits.js';
import type { NodeId } from '../../raft/types.js';

/** What one member has measured. Later releases may add fields. */
export interface Vitals {
  /** The round trips to the voters to which it has a link. */
  readonly links: Readonly<Record<NodeId, Wait | undefined>>;
  readonly disk: Wait;
  /** The time that its latest disk write took, however long ago. */
  readonly lastWriteMs: number;
  /** The recent delay of the event loop that the member's own work explains. */
  readonly busyMs: number;
  /** Whether it has recently given up the leadership for being slow. */
  readonly hasYielded: boolean;
}

export interface Trouble {
  /** What the member waits for. */
  readonly kind: 'majority' | 'leader' | 'disk';
  readonly ms: number;
  readonly othersMs: number;
}

const isMs = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;
const isWait = (wait: Wait | undefined): boolean =>
  !!wait && [wait.often, wait.longest, wait.latest, wait.base].every(isMs);

/** Returns undefined for a malformed report. */
export function parseVitals(json: unknown): Vitals | undefined {
  try {
    const vitals: Vitals = JSON.parse(String(json));
    const { busyMs, lastWriteMs, disk, links } = vitals;
    return [busyMs, lastWriteMs].every(isMs) && [disk, ...Object.values(links)].every(isWait) ? vitals : undefined;
  } catch {
    return undefined;
  }
}

const marginMs = 40;
export const isClearlyLonger = (ms: number, thanMs: number): boolean => ms >= 2 * thanMs + marginMs;

/** One slow disk write is enough, so that the peers have reported by the time that a leader compares its disk. */
export const isWorrying = ({ links, disk }: Vitals): boolean =>
  isClearlyLonger(disk.longest, 0) ||
  Object.values(links).some((link) => link && isClearlyLonger(link.often, link.base));

const compare = (kind: Trouble['kind'], ms: number, othersMs: number, baseMs = 0): Trouble | undefined =>
  Number.isFinite(ms) && isClearlyLonger(ms, Math.max(othersMs, baseMs)) ? { kind, ms, othersMs } : undefined;

export class Comparison {
  readonly vitals: ReadonlyMap<NodeId, Vitals>;
  readonly #voters: readonly NodeId[];

  constructor(vitals: ReadonlyMap<NodeId, Vitals>, voters: readonly NodeId[]) {
    this.vitals = vitals;
    this.#voters = voters;
  }

  troubleOf(id: NodeId, leader: NodeId = 0): Trouble | undefined {
    const others = this.#voters.filter((other) => other !== id);
    const bestMs = Math.min(...others.map((other) => this.toMajority(other, 'longest')));
    const { disk, busyMs = 0 } = this.vitals.get(id) ?? {};
    const trouble =
      compare('majority', this.toMajority(id, 'often'), bestMs, this.toMajority(id, 'base')) ??
      compare('disk', (disk?.often ?? 0) - 2 * busyMs, Math.min(...others.map((other) => this.longestWriteMs(other))));
    if (trouble || !others.includes(leader)) return trouble;
    const leadersMs = this.toMajority(leader, 'longest');
    return compare('leader', this.#link(id, leader, 'often'), leadersMs, this.#link(id, leader, 'base'));
  }

  /** For an idle member, its last write counts. One that has never written has not shown that its disk is fast. */
  longestWriteMs(id: NodeId): number {
    const vitals = this.vitals.get(id);
    return vitals?.disk.longest || vitals?.lastWriteMs || Number.POSITIVE_INFINITY;
  }

  /** The round trip from a member to its nearest majority. It is infinite if too many links are down. */
  toMajority(id: NodeId, field: keyof Wait): number {
    const times = this.#voters.map((other) => (other === id ? 0 : this.#link(id, other, field)));
    return times.sort((a, b) => a - b)[times.length >> 1]!;
  }

  #link(a: NodeId, b: NodeId, field: keyof Wait): number {
    const ofA = this.vitals.get(a);
    const ofB = this.vitals.get(b);
    const times = [ofA?.links[b], ofB?.links[a]].flatMap((wait) => wait?.[field] ?? []);
    // The link is down, unless neither end has reported. Then it may be fast.
    if (times.length === 0) return field === 'often' && !ofA && !ofB ? 0 : Number.POSITIVE_INFINITY;
    if (field !== 'often') return field === 'base' ? Math.min(...times) : Math.max(...times);
    // Load would follow the leadership and the clients. A ping waits for up to two loop iterations at each end.
    return Math.max(0, Math.max(...times) - 2 * ((ofA?.busyMs ?? 0) + (ofB?.busyMs ?? 0)));
  }
}
