/**
 * The members of the cluster, and how they change (§6, dissertation §4).
 *
 * A change of voters takes two entries. The first sets a joint membership: elections and commits then need a majority
 * of the old voters and a majority of the new ones. When it is committed, the leader of that time proposes the second,
 * which sets the new membership alone. So, however many voters change at once, no two majorities without a common
 * member can ever decide. Learners have no vote, so a change of learners alone takes one entry.
 *
 *     {1,2,3} ── joint: voters {2,3,4}, outgoing {1,2,3} ── {2,3,4}
 *
 * Each node follows the newest membership in its own log, committed or not (dissertation §4.1). A membership takes
 * effect when its entry is appended, and loses effect when that entry is truncated.
 */
import { failInvariant } from './invariant.js';
import { Quorum } from './quorum.js';
import type { Membership, MembershipAt, NodeId } from './types.js';

function isJoint({ outgoing }: Membership): boolean {
  return outgoing.length > 0;
}

/** The final membership that follows a joint membership. */
export function afterLeavingJoint({ voters, learners }: Membership): Membership {
  return { voters, outgoing: [], learners };
}

/** Validates a membership. Returns a description of the problem, or undefined if it is valid. */
export function membershipProblem({ voters, outgoing, learners }: Membership): string | undefined {
  const lists = [voters, outgoing, learners];
  if (voters.length === 0 && outgoing.length + learners.length > 0) return 'there are no voters';
  if (lists.some((ids) => new Set(ids).size !== ids.length)) return 'each id must be in a list at most once';
  if (lists.some((ids) => ids.some((id) => !Number.isInteger(id) || id < 1 || id > 65_535))) {
    return 'ids are integers from 1 to 65535';
  }
  if (learners.some((id) => voters.includes(id))) return 'a node cannot be voter and learner';
  return undefined;
}

/** The ids of all members, each once: voters, outgoing voters and learners. */
export function memberIds(membership: Membership | undefined): readonly NodeId[] {
  if (membership === undefined) return [];
  return [...new Set([...membership.voters, ...membership.outgoing, ...membership.learners])];
}

/**
 * Whether `next` may follow `current`. A joint membership must be followed by its final membership. Otherwise, `next`
 * must keep the current voters, either as its voters or, if joint, as its outgoing voters.
 */
export function isSingleStep(current: Membership, next: Membership): boolean {
  if (membershipProblem(next) !== undefined || next.voters.length === 0) return false;
  if (isJoint(current)) {
    return !isJoint(next) && sameIds(next.voters, current.voters) && sameIds(next.learners, current.learners);
  }
  return sameIds(isJoint(next) ? next.outgoing : next.voters, current.voters);
}

function sameIds(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

function describe({ voters, outgoing, learners }: Membership): string {
  const joint = outgoing.length > 0 ? `, outgoing [${outgoing.join(', ')}]` : '';
  return `voters [${voters.join(', ')}]${joint}, learners [${learners.join(', ')}]`;
}

/** Throws an invariant error unless an entry or a snapshot may set this membership. */
function check(source: string, membership: Membership): void {
  const problem = membership.voters.length === 0 ? 'there are no voters' : membershipProblem(membership);
  if (problem !== undefined) failInvariant(`${source} sets ${describe(membership)}: ${problem}`);
}

/** Tracks a log's newest committed membership and all later, uncommitted memberships. */
export class Memberships {
  /** In log order; the first is the newest one that is known to be committed. */
  #list: MembershipAt[];
  newest: MembershipAt;
  /** Computes majorities for the newest membership. */
  quorum: Quorum;
  /** The newest membership, and whether it is committed. The object's identity changes only when one of these does. */
  current: MembershipAt & { readonly committed: boolean };

  constructor(base: Membership, changes: readonly MembershipAt[], commit: number) {
    const problem = membershipProblem(base);
    if (problem !== undefined) failInvariant(`${describe(base)}: ${problem}`);
    this.newest = { index: 0, membership: base };
    this.#list = [this.newest];
    this.quorum = new Quorum(base);
    this.current = { ...this.newest, committed: true };
    for (const { index, membership } of changes) this.add(index, membership);
    this.dropSuperseded(commit);
  }

  /** Whether the newest membership is known to be committed. */
  get committed(): boolean {
    return this.current.committed;
  }
  /** Index of a committed membership: the newest if it is known to be committed, otherwise the previous one. */
  get settledIndex(): number {
    return (this.#list.at(-2) ?? this.newest).index;
  }
  get joint(): boolean {
    return isJoint(this.newest.membership);
  }

  /** Whether the newest membership lists this node, as a voter or as a learner. */
  has(id: NodeId): boolean {
    return this.quorum.has(id) || this.newest.membership.learners.includes(id);
  }

  /**
   * Whether this node may stand for election: it is a voter, or its removal as a voter is not known to be committed. In
   * the second case it may be the only node that has the entry of its removal, and then no other node can be elected
   * (dissertation §4.2.2, figure 4.6).
   */
  mayLead(id: NodeId): boolean {
    return this.#list.some(({ membership }) => membership.voters.includes(id) || membership.outgoing.includes(id));
  }

  /** Adds the membership of an entry that was appended. */
  add(index: number, membership: Membership): void {
    check(`entry ${index}`, membership);
    if (index <= this.newest.index)
      failInvariant(`entry ${index} sets a membership, but entry ${this.newest.index} has set a newer one`);
    this.#list.push({ index, membership });
    this.#update();
  }

  /** Drops the memberships of all entries from `first` on. */
  truncate(first: number): void {
    if (this.newest.index < first) return;
    while (this.#list.length > 1 && this.#list.at(-1)!.index >= first) this.#list.pop();
    this.#update();
  }

  /** Called when the commit index advances. Drops memberships that no truncation can restore. */
  dropSuperseded(commit: number): void {
    if (this.committed) return;
    let supersededCount = 0;
    while (supersededCount + 1 < this.#list.length && this.#list[supersededCount + 1]!.index <= commit)
      supersededCount++;
    this.#list.splice(0, supersededCount);
    this.#updateCurrent();
  }

  /** Adopts the membership of a snapshot that ends with `index`, which is after the commit index. */
  install(index: number, membership: Membership): void {
    check('a snapshot', membership);
    this.#list = [{ index, membership }, ...this.#list.filter((later) => later.index > index)];
    this.#update();
  }

  #update(): void {
    this.newest = this.#list.at(-1)!;
    this.quorum = new Quorum(this.newest.membership);
    this.#updateCurrent();
  }

  #updateCurrent(): void {
    this.current = { ...this.newest, committed: this.#list.length === 1 };
  }
}
