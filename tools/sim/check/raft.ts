/**
 * Checks the five safety properties of Raft (figure 3 of the paper), and the durability of disks, on all nodes of a
 * cluster at every step. The caller reports what each node sends and stores. The checker keeps a mirror of every log,
 * and does not depend on how a node works.
 *
 * - *Election Safety*: each term has at most one leader. This rests on two facts, which are checked, too: a node votes
 *   at most once in a term, across restarts, and a leader has the votes of a majority.
 * - *Leader Append-Only*: a leader never replaces or removes entries of its log.
 * - *Log Matching*: if two logs have an entry with the same index and term, they are the same up to it.
 * - *Leader Completeness*: entries that were committed in a term are in the logs of the leaders of all later terms.
 *   This rests on a rule that is checked, too: a leader counts only entries of its own term as committed (§5.4.2).
 * - *State Machine Safety*: no two nodes commit or apply different entries at the same index, and nodes with the same
 *   applied index have the same state.
 * - *Durability*: when an entry first counts as committed, a majority has reported that it is on disk; with a joint
 *   membership, a majority of each group (§6). All that a node has reported as stored, including term and vote, is
 *   there when the node starts again.
 *
 * A node is `forgetful` if its disk is known to have lied, or while it repairs its directory. Its earlier entries need
 * not be there from then on. But its earlier reports still count, because they may reach the leader late. A node that
 * repairs its directory does not vote until it reports that it counts again.
 */
import { Violation } from './violation.js';

/**
 * Identifies a log entry. `id` is a checksum of the whole entry: it tells apart two entries with the same index and
 * term.
 */
export interface EntryMark {
  readonly index: number;
  readonly term: number;
  readonly id: string | number;
}

interface NodeState {
  readonly term: number;
  readonly leads: boolean;
  readonly commit: number;
  /**
   * The groups of members whose majorities decide: the voters and, while the membership is joint, also the outgoing
   * voters. If undefined, votes are not counted.
   */
  readonly deciders?: readonly (readonly number[])[];
}

/** The checker's model of a node. */
class Mirror {
  /** The entries from index 1 on. */
  log: EntryMark[] = [];
  /** The index up to which the node has reported the mirrored log as stored on disk. */
  persisted = 0;
  commit = 0;
  term = 0;
  /** The term and vote that the node has reported as stored on disk. */
  saved = { term: 0, vote: 0 };
  /** The term that the node led at the last report, or 0; and the groups that decided then. */
  ledTerm = 0;
  deciders: NodeState['deciders'];
  forgetful = false;
  /** The log on disk before the damage that the node is repairing. */
  before: readonly EntryMark[] = [];
  /** How far the current leader's appends have proved that the logs match, since this node last started. */
  shown: ProvenMatch = { term: 0, last: 0, claims: [] };
}

interface ProvenMatch {
  readonly term: number;
  last: number;
  claims: { prevIndex: number; prevTerm: number; last: number }[];
}

interface KnownEntry extends EntryMark {
  /** The term of the previous entry, in the log in which this one was first seen. */
  readonly before: number;
}

interface CommittedEntry extends EntryMark {
  /** The term in which it was committed. */
  readonly by: number;
}

function isSameEntry(a: EntryMark | undefined, b: EntryMark | undefined): boolean {
  return a !== undefined && b !== undefined && a.term === b.term && a.id === b.id;
}

/** Whether a log that ends with `entry` is more up to date than one that ends with `than` (§5.4.1). */
function isMoreUpToDate(
  entry: EntryMark | undefined,
  than: { readonly index: number; readonly term: number },
): boolean {
  if (entry === undefined) return false;
  return entry.term > than.term || (entry.term === than.term && entry.index > than.index);
}

function show(entry: EntryMark | undefined): string {
  return entry === undefined ? 'nothing' : `entry ${entry.index} of term ${entry.term} (${entry.id})`;
}

export class RaftChecker {
  readonly #voters: readonly number[];
  readonly #memberOf: (node: number) => number;
  readonly #mirrors = new Map<number, Mirror>();
  readonly #leaders = new Map<number, number>();
  /** The candidate that each node voted for, keyed by `node term`. */
  readonly #votes = new Map<string, number>();
  /** Each candidate's last log entry when it requested votes, keyed by `node term`. */
  readonly #candidacies = new Map<string, { readonly index: number; readonly term: number }>();
  /** All entries that were ever seen, by index. */
  readonly #knownEntries: KnownEntry[][] = [];
  readonly #committed: CommittedEntry[] = [];
  /** For each applied index: the hash of the state. */
  readonly #hashes = new Map<number, string>();
  #base = 0;
  /** The number of checks of each kind, for reports. */
  readonly counts = { elections: 0, committed: 0, appended: 0, recoveries: 0, installed: 0, hashes: 0 };

  /**
   * `voters`: the number of members, with ids from 1, that decide if a report names no `deciders`. `memberOf` returns
   * the member to which a node belongs.
   */
  constructor(voters: number, memberOf: (node: number) => number = (node) => node) {
    this.#voters = Array.from({ length: voters }, (_, at) => at + 1);
    this.#memberOf = memberOf;
  }

  /**
   * The cluster begins with a snapshot of this entry. The checker counts it as entry 1, so callers must pass every
   * index through `position`.
   */
  beginAt(index: number, term: number): void {
    this.#base = index - 1;
    this.#committed.push({ index: 1, term, id: 'the first snapshot', by: term });
  }

  /** The checker's number for an index of the log. 0 stands for an empty log in both. */
  position(index: number): number {
    if (index === 0 || index > this.#base) return Math.max(index - this.#base, 0);
    throw new Violation('Log Matching', `entry ${index} lies before the cluster's first snapshot, ${this.#base + 1}`);
  }

  /** The first group of `deciders` in which these nodes are no majority; undefined if they are a majority of each. */
  #groupWithoutMajority(nodes: readonly number[], deciders: NodeState['deciders']): readonly number[] | undefined {
    const members = new Set(nodes.map(this.#memberOf));
    return (deciders ?? [this.#voters]).find(
      (group) => group.filter((id) => members.has(id)).length <= group.length / 2,
    );
  }

  /** The index of the last committed entry. */
  get committed(): number {
    return this.#committed.length;
  }

  #mirror(node: number): Mirror {
    const mirror = this.#mirrors.get(node) ?? new Mirror();
    this.#mirrors.set(node, mirror);
    return mirror;
  }

  /** Records that the node's disk has lost, or may have lost, acknowledged data. */
  forget(node: number): void {
    this.#mirror(node).forgetful = true;
  }

  /** Records that the node has repaired its data. */
  markRepaired(node: number): void {
    const mirror = this.#mirror(node);
    mirror.forgetful = false;
    mirror.before = [];
  }

  /**
   * Called when a node starts with this log, term and vote. A snapshot has replaced the first `dropped` entries of the
   * log. `damaged`: the node reports that its disk has lost data.
   */
  began(node: number, behind: readonly EntryMark[], term: number, vote: number, dropped = 0, damaged = false): void {
    const mirror = this.#mirror(node);
    this.counts.recoveries++;
    if (damaged && !mirror.forgetful) {
      mirror.forgetful = true;
      mirror.before = mirror.log.slice(0, mirror.persisted);
    }
    const log = [...this.#snapshotEntries(node, dropped), ...behind];
    if (!mirror.forgetful) this.#checkRecovery(node, mirror, log, term, vote, dropped);
    mirror.log = [...log];
    mirror.persisted = log.length;
    mirror.commit = 0;
    mirror.term = term;
    mirror.saved = { term, vote };
    mirror.ledTerm = 0;
    mirror.deciders = undefined;
    mirror.shown = { term: 0, last: 0, claims: [] };
    for (const [position, entry] of log.entries()) this.#checkLogMatching(node, entry, log[position - 1]);
  }

  /** The entries that a snapshot of a node replaces. All of them must be committed. */
  #snapshotEntries(node: number, index: number): EntryMark[] {
    if (index > this.#committed.length)
      throw new Violation(
        'State Machine Safety',
        `node ${node} has a snapshot of entry ${index}; committed are ${this.#committed.length}`,
      );
    return this.#committed.slice(0, index).map(({ index: at, term, id }) => ({ index: at, term, id }));
  }

  #checkRecovery(
    node: number,
    mirror: Mirror,
    log: readonly EntryMark[],
    term: number,
    vote: number,
    dropped: number,
  ): void {
    // A snapshot of another node has replaced a log without the snapshot's last entry, including uncommitted entries.
    const foreign = dropped > 0 && !isSameEntry(log[dropped - 1], mirror.log[dropped - 1]);
    for (let at = dropped; at < mirror.persisted && !foreign; at++) {
      if (isSameEntry(log[at], mirror.log[at])) continue;
      throw new Violation(
        'log durability',
        `node ${node} had reported that its disk holds ${show(mirror.log[at])}; started again it has ${show(log[at])} there`,
      );
    }
    const { saved } = mirror;
    const voteKept = saved.vote === 0 || saved.vote === vote;
    if (term > saved.term || (term === saved.term && voteKept)) return;
    throw new Violation(
      'vote durability',
      `node ${node} was in term ${saved.term} with a vote for ${saved.vote}; started again it is in term ${term} with a vote for ${vote}`,
    );
  }

  /** Checks Log Matching: an entry is the same in all logs, and follows an entry of the same term. */
  #checkLogMatching(node: number, entry: EntryMark, before: EntryMark | undefined): void {
    this.#knownEntries[entry.index] ??= [];
    const list = this.#knownEntries[entry.index]!;
    const beforeTerm = before?.term ?? 0;
    const known = list.find((other) => other.term === entry.term);
    if (known === undefined) {
      list.push({ ...entry, before: beforeTerm });
      return;
    }
    if (known.id === entry.id && known.before === beforeTerm) return;
    throw new Violation(
      'Log Matching',
      `node ${node} has ${show(entry)} after term ${beforeTerm}; elsewhere it is ${show(known)} after term ${known.before}`,
    );
  }

  /** Called when a node appends entries, which replace its log from the first entry's index on. */
  appended(node: number, entries: readonly EntryMark[], term: number, leads: boolean): void {
    const first = entries[0];
    if (first === undefined) return;
    const mirror = this.#mirror(node);
    if (leads && mirror.ledTerm === term && first.index !== mirror.log.length + 1)
      throw new Violation(
        'Leader Append-Only',
        `node ${node}, leader of term ${term}, puts ${show(first)} in a log that ends at ${mirror.log.length}`,
      );
    if (first.index > mirror.log.length + 1)
      throw new Violation('Log Matching', `node ${node} puts ${show(first)} behind a gap after ${mirror.log.length}`);
    mirror.log.length = first.index - 1;
    mirror.persisted = Math.min(mirror.persisted, first.index - 1);
    for (const entry of entries) {
      this.#checkLogMatching(node, entry, mirror.log.at(-1));
      mirror.log.push(entry);
      this.counts.appended++;
    }
  }

  /**
   * Called when a node has installed a snapshot. Later entries are kept only if its log has the snapshot's last one.
   */
  installed(node: number, index: number, term: number): void {
    const mirror = this.#mirror(node);
    const replaced = this.#snapshotEntries(node, index);
    if (replaced.at(-1)?.term !== term)
      throw new Violation(
        'State Machine Safety',
        `node ${node} installs a snapshot of entry ${index} of term ${term}; committed is ${show(replaced.at(-1))}`,
      );
    if (mirror.ledTerm === mirror.term && mirror.ledTerm > 0)
      throw new Violation('Leader Append-Only', `node ${node}, leader of term ${mirror.ledTerm}, installs a snapshot`);
    const kept = isSameEntry(mirror.log[index - 1], replaced.at(-1)) ? mirror.log.slice(index) : [];
    mirror.log = [...replaced, ...kept];
    mirror.persisted = Math.max(index, Math.min(mirror.persisted, mirror.log.length));
    mirror.commit = Math.max(mirror.commit, index);
    this.counts.installed++;
  }

  /** Records a node's persisted term and vote. A failed step may have had others, but then it sent nothing. */
  saved(node: number, term: number, vote: number): void {
    const { saved } = this.#mirror(node);
    saved.term = term;
    saved.vote = vote;
  }

  /** Records that a node reports all entries up to this one as persisted. */
  persisted(node: number, index: number, term: number): void {
    const mirror = this.#mirror(node);
    if (mirror.log[index - 1]?.term === term) mirror.persisted = Math.max(mirror.persisted, index);
  }

  /** Sets the persisted index exactly, for a caller that inspects the disk itself. */
  stored(node: number, index: number): void {
    this.#mirror(node).persisted = index;
  }

  /** Records a candidate's vote request and its last log entry. */
  asked(candidate: number, term: number, lastIndex: number, lastTerm: number): void {
    this.#candidacies.set(`${candidate} ${term}`, { index: lastIndex, term: lastTerm });
  }

  /** The last entry of a node's log. */
  lastOf(node: number): EntryMark | undefined {
    return this.#mirror(node).log.at(-1);
  }

  /**
   * Checks a node's vote for a candidate or for itself. In the same step its log may change, before or after the
   * vote. `before` is the last entry before the step.
   */
  checkVote(node: number, term: number, candidate: number, before: EntryMark | undefined): void {
    const key = `${node} ${term}`;
    const earlier = this.#votes.get(key);
    if (earlier !== undefined && earlier !== candidate)
      throw new Violation('Election Safety', `in term ${term} node ${node} voted for ${earlier} and for ${candidate}`);
    this.#votes.set(key, candidate);
    if (node === candidate || earlier !== undefined) return;
    const asked = this.#candidacies.get(`${candidate} ${term}`);
    const after = this.lastOf(node);
    if (asked === undefined || !isMoreUpToDate(before, asked) || !isMoreUpToDate(after, asked)) return;
    throw new Violation(
      'Leader Completeness',
      `in term ${term} node ${node}, whose log ends with ${show(before)}, votes for node ${candidate}, whose log ends with entry ${asked.index} of term ${asked.term} (§5.4.1)`,
    );
  }

  /** The leader of this term; undefined if none is known. */
  leaderOf(term: number): number | undefined {
    return this.#leaders.get(term);
  }

  /** Records an append from this term's leader: entries up to `last`, following `prevIndex` of `prevTerm`. */
  received(node: number, term: number, prevIndex: number, prevTerm: number, last: number): void {
    const mirror = this.#mirror(node);
    if (term > mirror.shown.term) mirror.shown = { term, last: 0, claims: [] };
    if (term === mirror.shown.term) mirror.shown.claims.push({ prevIndex, prevTerm, last });
  }

  /**
   * The index up to which the appends of this term's leader have shown the node that the logs match. Appends are
   * evaluated only now, when the mirror has their entries.
   */
  #provenMatchIndex(mirror: Mirror, term: number): number {
    const { shown } = mirror;
    if (shown.term !== term) return 0;
    if (shown.claims.length === 0) return shown.last;
    for (const { prevIndex, prevTerm, last } of shown.claims) {
      const matches = prevIndex <= Math.max(mirror.commit, shown.last) || mirror.log[prevIndex - 1]?.term === prevTerm;
      if (matches) shown.last = Math.max(shown.last, last);
    }
    shown.claims = [];
    return shown.last;
  }

  /**
   * Checks a follower's acknowledgement of the leader's log up to `index`. `commit` is the commit index that the
   * follower learned in this step.
   */
  checkAppendAck(node: number, leader: number, term: number, index: number, commit = 0): void {
    const mirror = this.#mirror(node);
    const theirs = this.#mirror(leader);
    if (mirror.persisted < index && !mirror.forgetful)
      throw new Violation(
        'log durability',
        `node ${node} vouches for entry ${index} to node ${leader}; its disk is reported to hold ${mirror.persisted}`,
      );
    const shown = Math.max(mirror.commit, commit, this.#provenMatchIndex(mirror, term));
    if (index > shown)
      throw new Violation(
        'Log Matching',
        `node ${node} vouches for entry ${index} to node ${leader}, leader of term ${term}, whose appends have shown it no more than ${shown}`,
      );
    if (index === 0 || theirs.ledTerm !== term || isSameEntry(mirror.log[index - 1], theirs.log[index - 1])) return;
    throw new Violation(
      'Log Matching',
      `node ${node} vouches for entry ${index} to node ${leader}, leader of term ${term}: it has ${show(mirror.log[index - 1])}, the leader ${show(theirs.log[index - 1])}`,
    );
  }

  /** Checks a node's state after a step. `appended` must be called before. */
  state(node: number, { term, leads, commit, deciders }: NodeState): void {
    const mirror = this.#mirror(node);
    const ledBefore = mirror.ledTerm === term;
    if (leads && !ledBefore) this.#checkElection(node, mirror, term, deciders);
    mirror.ledTerm = leads ? term : 0;
    this.#provenMatchIndex(mirror, mirror.shown.term);
    mirror.term = term;
    const before = mirror.deciders;
    mirror.deciders = deciders;
    if (commit <= mirror.commit) return;
    if (leads && ledBefore && mirror.log[commit - 1]?.term !== term)
      throw new Violation(
        'Leader Completeness',
        `node ${node} leads term ${term} and commits ${show(mirror.log[commit - 1])} by counting (§5.4.2)`,
      );
    // Within one step, the node may have counted before or after a change of the members.
    const groups = ledBefore && before ? [deciders, before] : [deciders];
    this.#commit(node, mirror, commit, term, groups);
  }

  #checkElection(node: number, mirror: Mirror, term: number, deciders: NodeState['deciders']): void {
    this.counts.elections++;
    const other = this.#leaders.get(term);
    if (other !== undefined && other !== node)
      throw new Violation('Election Safety', `nodes ${other} and ${node} both lead term ${term}`);
    this.#leaders.set(term, node);
    const voters = [...this.#mirrors.keys()].filter((id) => this.#votes.get(`${id} ${term}`) === node);
    const lacking = deciders && this.#groupWithoutMajority(voters, deciders);
    if (lacking)
      throw new Violation(
        'Election Safety',
        `node ${node} leads term ${term} with the votes of ${voters.join(', ')} only: no majority of ${lacking.join(', ')}`,
      );
    for (const [at, entry] of this.#committed.entries()) {
      if (entry.by >= term || isSameEntry(mirror.log[at], entry)) continue;
      throw new Violation(
        'Leader Completeness',
        `node ${node} leads term ${term} without ${show(entry)}, committed in term ${entry.by}; it has ${show(mirror.log[at])}`,
      );
    }
  }

  #commit(
    node: number,
    mirror: Mirror,
    commit: number,
    term: number,
    quorumOptions: readonly NodeState['deciders'][],
  ): void {
    if (commit > mirror.log.length)
      throw new Violation(
        'State Machine Safety',
        `node ${node} commits ${commit}, its log ends at ${mirror.log.length}`,
      );
    for (let index = mirror.commit + 1; index <= commit; index++) {
      const entry = mirror.log[index - 1]!;
      const known = this.#committed[index - 1];
      if (known === undefined) this.#firstCommit(node, entry, term, quorumOptions);
      else if (!isSameEntry(known, entry))
        throw new Violation('State Machine Safety', `node ${node} commits ${show(entry)}, others ${show(known)}`);
    }
    mirror.commit = commit;
  }

  #firstCommit(node: number, entry: EntryMark, term: number, quorumOptions: readonly NodeState['deciders'][]): void {
    const holders = [...this.#mirrors].filter(
      ([, { persisted, log, before }]) =>
        (persisted >= entry.index && isSameEntry(log[entry.index - 1], entry)) ||
        isSameEntry(before[entry.index - 1], entry),
    );
    const ids = holders.map(([id]) => id);
    const lacks = quorumOptions.map((deciders) => this.#groupWithoutMajority(ids, deciders));
    const [lacking] = lacks;
    if (lacking && lacks.every((one) => one !== undefined))
      throw new Violation(
        'commit durability',
        `node ${node} commits ${show(entry)}, which the disks of only ${ids.length} nodes are reported to hold: ${ids.join(', ')}, no majority of ${lacking.join(', ')}`,
      );
    this.counts.committed++;
    this.#committed.push({ ...entry, by: term });
  }

  /** Checks that a node's state hash at `index` equals that of the other nodes. */
  applied(node: number, index: number, hash: string): void {
    const known = this.#hashes.get(index);
    if (known === undefined) this.#hashes.set(index, hash);
    else {
      this.counts.hashes++;
      if (known !== hash)
        throw new Violation('state hash', `at entry ${index} node ${node} has state ${hash}, another had ${known}`);
    }
  }
}
